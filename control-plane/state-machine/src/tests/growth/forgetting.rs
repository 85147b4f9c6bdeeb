//! Holds every table to its declared [`OnForget`], with the workload that fills them all.
use super::workload::{Retention, Workload};
use crate::{
    OnForget,
    history::forget::Granularity,
    tests::{
        forget::leader::{Exact, envelope},
        groups::{Groups, bytes_of},
        *,
    },
};

const MARKER: &str = "marker@m.example";
const OTHER: &str = "other@o.example";
/// The marker, and the addresses of the workload itself, which has to fill every new table.
const ADDRESSES: [&str; 4] = [MARKER, "a@b.example", "r0@c.example", "bob@b.example"];

/// Returns the tables that have this address in a key or a value.
fn holders(groups: &Groups, address: &'static str) -> BTreeSet<Table> {
    let holds = |table: &Table| {
        let mut rows = groups.tables.iter().flat_map(|t| t.scan(*table, b"", b"", usize::MAX).unwrap());
        rows.any(|(key, value)| Exact(address).occurs_in(&[key, value].concat()))
    };
    Table::ALL.into_iter().filter(holds).collect()
}

/// The tables that have had a row, and those that have had an address.
#[derive(Default)]
struct Observed {
    filled: BTreeSet<Table>,
    addressed: BTreeSet<Table>,
}

impl Observed {
    fn look_at(&mut self, groups: &Groups) {
        let tables = Table::ALL.into_iter();
        self.filled.extend(tables.filter(|t| groups.bytes(*t) > 0));
        for address in ADDRESSES {
            self.addressed.extend(holders(groups, address));
        }
    }
}

/// Returns an envelope for each part that the marker can have in a message, and for none.
fn envelopes() -> Vec<v1::Envelope> {
    let mut aliased = envelope(OTHER, &[OTHER, "target@t.example"]);
    aliased.recipients[1].orcpt = format!("rfc822;{MARKER}");
    vec![
        envelope(MARKER, &[OTHER]),
        envelope(OTHER, &[MARKER]),
        envelope(OTHER, &[MARKER, OTHER]),
        aliased,
        envelope(OTHER, &[OTHER]),
    ]
}

/// Returns an entry record whose free texts all name the marker.
fn gossip(entry: v1::EntryRecord) -> v1::EntryRecord {
    let text = || format!("about <{MARKER}>");
    let label = v1::MessageLabel { name: "customer".into(), value: text() };
    v1::EntryRecord {
        subject: text(),
        checks: vec![v1::MailCheck { about: text(), reason: text(), ..Default::default() }],
        content: vec![v1::ContentCheck { signer: text(), reason: text(), ..Default::default() }],
        manifest: Some(Box::new(v1::Manifest {
            subject: text(),
            attachments: vec![v1::ManifestAttachment { name: text(), ..Default::default() }],
            incomplete: false,
        })),
        labels: Some(Box::new(v1::MessageLabels {
            tags: vec![label.clone()],
            fields: vec![label],
            from: vec![text()],
            to: vec![text()],
            ..Default::default()
        })),
        ..entry
    }
}

/// Takes a message through a certified offer, a pick-up, a deferral and a final result, and has the
/// same mail refused.
fn send(groups: &mut Groups, seen: &mut Observed, mail: &v1::Envelope, origin: &v1::EntryRecord) {
    let reply = format!("<{MARKER}> is unwell");
    let id = groups.submit(mail.clone(), |op| {
        let traced = op.entry.take().unwrap();
        op.entry = Some(gossip(v1::EntryRecord { user: origin.user.clone(), flow: origin.flow.clone(), ..traced }));
        op.idempotency_key = Some(Box::new(v1::IdempotencyKey { digest: op.id.clone(), ..Default::default() }));
    });
    let parties = [mail.reverse_path.as_str(), &mail.recipients[0].mailbox];
    groups.offer(id, parties[0], parties[1]);
    groups.link(id, v1::PickupKind::Offer, parties);
    groups.link(id, v1::PickupKind::Message, parties);
    let answer = v1::AnswerOfferOp {
        message: bytes_of(id),
        offer_id: vec![2; 32].into(),
        accepts: true,
        answer: format!("signed by {}", parties[1]),
        recipient: 0,
    };
    groups.commit(0, Op::AnswerOffer(answer));
    let all: Vec<u32> = (0..).take(mail.recipients.len()).collect();
    for outcome in [Outcome::Deferred, Outcome::Failed] {
        groups.answer(id, &all, outcome, &reply);
        groups.log_traces();
        seen.look_at(groups);
    }
    let refusal = v1::RefusalRecord {
        id: groups.new_message(1).1.id,
        envelope: Some(mail.clone()),
        entry: Some(origin.clone()),
        reply: Some(v1::Reply { text: reply, ..Default::default() }),
        ..Default::default()
    };
    let batch = v1::RecordRefusalsOp { refusals: vec![refusal], dropped: 0, max_records: 1000 };
    groups.commit(1, Op::RecordRefusals(batch));
}

fn use_the_marker(groups: &mut Groups, seen: &mut Observed) {
    let enabled = true;
    let salt_key = vec![1; 32].into();
    groups.commit(1, Op::LogOutcomes(v1::LogOutcomesOp { enabled, salt_key }));
    for mail in envelopes() {
        send(groups, seen, &mail, &v1::EntryRecord::default());
    }
    let login = v1::EntryRecord { user: MARKER.into(), ..Default::default() };
    let rewritten = v1::EntryRecord {
        flow: Some(Box::new(v1::FlowRecord { original_sender: MARKER.into(), ..Default::default() })),
        ..Default::default()
    };
    for origin in [login, rewritten] {
        send(groups, seen, &envelope(OTHER, &[OTHER]), &origin);
    }
    let complaint = v1::Event {
        kind: v1::event::Kind::Complained.into(),
        id: groups.new_message(1).1.id,
        recipients: vec![MARKER.into()],
        ..Default::default()
    };
    let event = Some(complaint);
    groups.commit(1, Op::RecordEvent(v1::RecordEventOp { event }));
    let entries = vec![suppressions::entry("shop", MARKER, v1::suppression::Reason::Complaint)];
    let change = v1::suppression_op::Change::Add(v1::SuppressionEntries { entries });
    let change = Some(change);
    let actor = "admin/root".to_owned();
    groups.commit(0, Op::Suppression(v1::SuppressionOp { change, actor }));
    learnt_keys::learn(groups, learnt_keys::certificate(MARKER, 1));
    let clients = vec![v1::TlsRefusal { network: "192.0.2.9".into(), sender: MARKER.into(), ..Default::default() }];
    let note = v1::NoteTlsRefusalsRequest { clients };
    groups.commit(0, Op::NoteTlsRefusals(note));
    seen.look_at(groups);
}

/// Deletes the queued mail, whose events and letters would stay.
fn empty_the_queue(groups: &mut Groups) {
    for shard in groups.shards() {
        let queued = groups.of(shard).scan(Table::Message, b"", b"", usize::MAX);
        let delete = v1::SteerOp {
            action: v1::steer_op::Action::Delete.into(),
            ids: queued.unwrap().into_iter().map(|(id, _)| id).collect(),
            ..Default::default()
        };
        if !delete.ids.is_empty() {
            groups.commit(shard, Op::Steer(delete));
        }
    }
}

#[test]
fn forgetting_does_to_each_table_what_the_table_declares() {
    let mut workload = Workload::new(Retention { history_days: 7, history_messages: 1_000_000, trace_days: Some(1) });
    let mut seen = Observed::default();
    // By then the first certified delivery is so old that only its end is left.
    for _ in 0..6 {
        workload.run_day();
        seen.look_at(&workload.groups);
    }
    let groups = &mut workload.groups;
    use_the_marker(groups, &mut seen);
    empty_the_queue(groups);
    let marked = holders(groups, MARKER);
    let mut left = BTreeSet::new();
    for address in ADDRESSES {
        groups.forget(&Exact(address), Granularity::Parts);
        left.extend(holders(groups, address));
    }
    seen.look_at(groups);
    for table in Table::ALL {
        assert!(seen.filled.contains(&table), "{table:?} is not filled");
        match table.handling().forget {
            OnForget::NoAddress => {
                assert!(!seen.addressed.contains(&table), "{table:?} had an address");
            }
            OnForget::Removes => {
                assert!(marked.contains(&table), "{table:?} never had the marker");
                assert!(!left.contains(&table), "{table:?} still has an address");
            }
            OnForget::Keeps => {}
        }
    }
    assert!(!left.contains(&Table::Audit), "the command is audited by name");
}
