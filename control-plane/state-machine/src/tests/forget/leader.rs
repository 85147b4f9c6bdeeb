//! The mail that the tests of `message forget` need, and the work of the leaders during that command.
use crate::{
    history::forget::{FoundEvents, FoundRecords, Granularity, Person, find_letters, find_tls_clients},
    policy::suppressions,
    tests::{
        groups::{DAY, Groups, HOUR, bytes_of},
        *,
    },
};

/// An address that is compared byte for byte.
pub(in crate::tests) struct Exact(pub(in crate::tests) &'static str);

impl Person for Exact {
    fn has_address(&self, address: &str) -> bool {
        address == self.0
    }

    fn is_recipient(&self, recipient: &v1::Recipient) -> bool {
        recipient.mailbox == self.0 || recipient.orcpt.strip_prefix("rfc822;") == Some(self.0)
    }

    fn is_named_in(&self, text: &str) -> bool {
        text.contains(self.0)
    }
}

impl Exact {
    pub(in crate::tests) fn occurs_in(&self, bytes: &[u8]) -> bool {
        bytes.windows(self.0.len()).any(|w| w == self.0.as_bytes())
    }
}

/// What a run has found.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::tests) struct Totals {
    pub(super) deleted: usize,
    pub(super) shared: u64,
    pub(super) mentions: u64,
    pub(super) queued: u64,
    pub(super) letters: u32,
    pub(super) open_letters: u32,
}

pub(in crate::tests) fn envelope(from: &str, to: &[&str]) -> v1::Envelope {
    let recipient = |mailbox: &&str| v1::Recipient { mailbox: (*mailbox).to_owned(), ..Default::default() };
    v1::Envelope { reverse_path: from.to_owned(), recipients: to.iter().map(recipient).collect(), ..Default::default() }
}

impl Groups {
    /// Enqueues a message in shard 1, after `edit` has changed its command.
    pub(in crate::tests) fn submit(
        &mut self,
        envelope: v1::Envelope,
        edit: impl FnOnce(&mut v1::EnqueueOp),
    ) -> MessageId {
        let (id, mut op) = self.new_message(1);
        op.envelope = Some(envelope);
        edit(&mut op);
        self.commit_with(1, Op::Enqueue(op), 5);
        id
    }

    /// Records an attempt in which these recipients get the same outcome and reply.
    pub(in crate::tests) fn answer(&mut self, id: MessageId, to: &[u32], is: Outcome, text: &str) {
        let lease = v1::LeaseOp {
            holder: "relay-1".into(),
            until_ms: self.now + HOUR,
            items: vec![v1::LeaseItem { id: bytes_of(id), recipients: to.to_vec() }],
        };
        self.commit(1, Op::Lease(lease));
        let result = |recipient: &u32| v1::RecipientResult {
            recipient: *recipient,
            outcome: is.into(),
            retry_at_ms: self.now,
            reply: Some(v1::Reply {
                text: text.into(),
                bounce: v1::reply::Bounce::Suppress.into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let results =
            v1::ResultsOp { id: bytes_of(id), epoch: self.index, results: to.iter().map(result).collect(), dsn: None };
        self.commit(1, Op::Results(results));
    }

    /// Offers a message to its first recipient, who has a day to answer. Returns the offer's record.
    pub(in crate::tests) fn offer(&mut self, id: MessageId, from: &str, to: &str) -> Answer {
        let offer = v1::OfferMessageOp {
            message: bytes_of(id),
            offer: format!("from: {from}\nto: {to}\n"),
            key: vec![1; 32].into(),
            offer_id: vec![2; 32].into(),
            answer_by_ms: self.now + DAY,
            ..Default::default()
        };
        self.commit(0, Op::OfferMessage(offer))
    }

    /// Registers a link for the first recipient of a message.
    pub(in crate::tests) fn link(
        &mut self,
        id: MessageId,
        kind: v1::PickupKind,
        [sender, mailbox]: [&str; 2],
    ) -> v1::PickupReply {
        let registration = v1::PickupRegistration {
            secret: vec![3; 16].into(),
            sender: sender.into(),
            mailbox: mailbox.into(),
            deadline_ms: self.now + DAY,
            ..Default::default()
        };
        let op = v1::PickupOp {
            message: bytes_of(id),
            recipient: 0,
            kind: kind.into(),
            step: Some(v1::pickup_op::Step::Register(registration)),
        };
        match self.commit(0, Op::Pickup(Box::new(op))) {
            Answer::Pickup(reply) => *reply,
            other => panic!("{other:?}"),
        }
    }

    /// Forgets an address in all groups. Each command is committed twice, as after a lost reply.
    pub(in crate::tests) fn forget(&mut self, person: &Exact, granularity: Granularity) -> Totals {
        let mut totals = Totals::default();
        for shard in self.shards() {
            self.forget_records(shard, person, granularity, &mut totals);
            let mut position = Some(0);
            while let Some(after) = position {
                let mut found = FoundEvents::default();
                position = found.read_page(self.of(shard), after, person, granularity).unwrap();
                self.commit_twice(shard, Op::ForgetEvents(found.op), person);
            }
            if granularity == Granularity::Parts {
                self.forget_in_group_zero(shard, person, &mut totals);
            }
        }
        let lists = suppressions::submitters(self.of(0)).unwrap();
        let entry = |list: &String| suppressions::entry(self.of(0), list, person.0).unwrap();
        let entries = lists.iter().filter_map(entry).collect();
        let change = v1::suppression_op::Change::Remove(v1::SuppressionEntries { entries });
        let change = Some(change);
        let actor = "admin/root".to_owned();
        self.commit(0, Op::Suppression(v1::SuppressionOp { change, actor }));
        if !crate::policy::learnt_keys::of_address(self.of(0), person.0).unwrap().is_empty() {
            let key = learnt_keys::certificate(person.0, 0);
            learnt_keys::change(self, v1::learnt_key_op::Change::Forget(key));
        }
        totals
    }

    fn commit_twice(&mut self, group: u32, op: Op, person: &Exact) {
        let mut encoded = Vec::new();
        op.encode(&mut encoded);
        assert!(!person.occurs_in(&encoded), "the log names the address");
        self.commit(group, op.clone());
        self.commit(group, op);
    }

    fn forget_records(&mut self, shard: u32, person: &Exact, by: Granularity, all: &mut Totals) {
        let mut position = Vec::new();
        loop {
            let mut found = FoundRecords::default();
            position = found.read_page(self.of(shard), &position, person, by).unwrap();
            all.deleted += found.ids.len();
            all.shared += found.shared;
            all.mentions += found.mentions;
            all.queued += found.queued;
            let op = v1::ForgetRecordsOp { ids: found.ids, redactions: found.redactions, ..Default::default() };
            self.commit_twice(shard, Op::ForgetRecords(op), person);
            if position.is_empty() {
                return;
            }
        }
    }

    fn forget_in_group_zero(&mut self, shard: u32, person: &Exact, all: &mut Totals) {
        let mut rows =
            v1::ForgetInGroupZero { tls_clients: find_tls_clients(self.of(0), person).unwrap(), ..Default::default() };
        let id = ShardId::new(shard).unwrap();
        let mut position = Vec::new();
        loop {
            let (letters, next) = find_letters(self.of(0), id, &position, person, self.now).unwrap();
            for letter in letters {
                if letter.is_open(self.of(shard)).unwrap() {
                    all.open_letters += 1;
                } else {
                    all.letters += 1;
                    letter.add_to(&mut rows);
                }
            }
            position = next;
            if position.is_empty() {
                break;
            }
        }
        let op = v1::ForgetRecordsOp { group_zero: Some(rows), ..Default::default() };
        self.commit_twice(0, Op::ForgetRecords(op), person);
    }
}
