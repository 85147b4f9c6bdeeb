//! Runs random logs with an upgrade, a restore and jumping clocks. An observer that sees only the
//! queue before and after each entry keeps books of its own, and the shard's must agree with them.
use super::*;

const SUBMITTERS: [&str; 3] = ["app", "shop", ""];
const OUTCOMES: [Outcome; 3] = [Outcome::Delivered, Outcome::Failed, Outcome::Deferred];

#[derive(Debug, Clone)]
enum Act {
    /// The message, its submitter and its number of recipients.
    Submit(u8, usize, usize),
    Restore(u8),
    Abort(u8),
    /// The message, the recipients that are leased, their outcome, and whether a DSN is attached.
    Attempt(u8, Vec<u32>, usize, bool),
    Bounce(u8, u32),
    Delete(u8, u8),
    Hold(u8, bool),
    Upgrade,
    Sweep(u32),
    /// The clock is set to this many days after the first, which may be backwards.
    Jump(u32),
    Repeat,
}

fn act() -> impl Strategy<Value = Act> {
    let n = || 1u8..12;
    let recipients = prop::collection::vec(0u32..3, 1..4);
    prop_oneof![
        8 => (n(), 0usize..3, 1usize..4).prop_map(|(n, by, to)| Act::Submit(n, by, to)),
        1 => n().prop_map(Act::Restore),
        2 => n().prop_map(Act::Abort),
        8 => (n(), recipients, 0usize..3, any::<bool>()).prop_map(|(n, to, o, dsn)| Act::Attempt(n, to, o, dsn)),
        2 => (n(), 0u32..3).prop_map(|(n, to)| Act::Bounce(n, to)),
        3 => (n(), 0u8..8).prop_map(|(n, spared)| Act::Delete(n, spared)),
        1 => (n(), any::<bool>()).prop_map(|(n, on)| Act::Hold(n, on)),
        2 => Just(Act::Upgrade),
        4 => (0u32..5).prop_map(Act::Sweep),
        3 => (0u32..9).prop_map(Act::Jump),
        2 => Just(Act::Repeat),
    ]
}

/// The holder and the number of open recipients of each queued message.
fn queue(log: &Log) -> BTreeMap<MessageId, (Bytes, u64)> {
    let is_open = |r: &&v1::RecipientRecord| matches!(r.state(), State::Waiting | State::Leased | State::Held);
    let all = queries::list(&log.tables, None, usize::MAX, None).unwrap();
    let summary = |m: &queries::StoredMessage| {
        let holder = Bytes::copy_from_slice(m.record.account_key());
        let open = m.recipients.iter().filter(is_open).count();
        (m.id, (holder, open as u64))
    };
    all.iter().map(summary).collect()
}

struct Observer {
    log: Log,
    /// The accounts of the open day, or `None` before the upgrade.
    accounts: Option<Accounts>,
    /// The accounts of each closed day, as they were when it closed.
    closed: BTreeMap<u32, Accounts>,
    last: Option<(Op, usize)>,
    next_dsn: u8,
}

/// Returns the terms that an entry adds to for each recipient that it ends.
fn ending(op: &Op) -> BookAccount {
    let mut terms = BookAccount::default();
    match op {
        Op::Results(o) if o.results[0].outcome() == Outcome::Delivered => terms.delivered = 1,
        Op::Results(_) | Op::ReturnRecipients(_) => terms.bounced = 1,
        Op::Steer(_) => terms.deleted = 1,
        Op::Abort(_) => (terms.deleted, terms.withdrawn) = (1, 1),
        _ => panic!("{op:?} has ended a recipient"),
    }
    terms
}

/// Returns the accounts of a day that begins with this queue.
fn opening(queue: &BTreeMap<MessageId, (Bytes, u64)>) -> Accounts {
    let mut accounts = Accounts::new();
    for (holder, open) in queue.values() {
        accounts.entry(holder.clone()).or_default().waiting_before += open;
    }
    accounts
}

impl Observer {
    fn commit(&mut self, op: Op, body: usize) {
        let before = queue(&self.log);
        let day_before = daily_accounts::open_day(&self.log.tables).unwrap();
        self.log.commit(op.clone(), body);
        self.last = Some((op.clone(), body));
        let Some(day) = daily_accounts::open_day(&self.log.tables).unwrap() else {
            return;
        };
        let mut accounts = self.accounts.take().unwrap_or_else(|| opening(&before));
        if let Some(ended) = day_before.filter(|before| *before < day) {
            let accounts = std::mem::replace(&mut accounts, opening(&before));
            assert_eq!(self.closed.insert(ended, accounts), None, "closed twice");
        }

        let after = queue(&self.log);
        for (id, (holder, open)) in &before {
            for _ in after.get(id).map_or(0, |(_, open)| *open)..*open {
                accounts.get_mut(holder).unwrap().add_counts(&ending(&op));
            }
        }
        for a in accounts.values_mut() {
            a.waiting_after = 0;
            a.waiting_messages = 0;
            a.waiting_bytes = 0;
        }
        for (id, (holder, open)) in &after {
            let a = accounts.entry(holder.clone()).or_default();
            if !before.contains_key(id) {
                a.accepted += open;
                a.restored += open * u64::from(matches!(op, Op::Restore(_)));
            }
            a.waiting_after += open;
            a.waiting_messages += 1;
            a.waiting_bytes += 5;
        }

        let (state, found) = read(&self.log, day);
        if state != DayState::Recounting {
            assert_eq!((state, &found), (DayState::Open, &accounts));
            assert!(found.values().all(BookAccount::is_balanced));
        }
        for (day, accounts) in &self.closed {
            assert_eq!(read(&self.log, *day), (DayState::Closed, accounts.clone()));
        }
        self.accounts = Some(accounts);
    }

    fn perform(&mut self, act: Act) {
        match act {
            Act::Submit(n, by, to) => self.commit(Op::Enqueue(message_of(SUBMITTERS[by], n, to)), 5),
            Act::Restore(n) => {
                let states = [State::Failed, State::Leased, State::Waiting];
                self.commit(restored("app", n, &states), 5);
            }
            Act::Abort(n) => self.commit(Op::Abort(v1::AbortOp { id: raw(n) }), 0),
            Act::Attempt(n, to, outcome, has_dsn) => {
                let outcomes: Vec<_> = to.iter().map(|r| (*r, OUTCOMES[outcome])).collect();
                self.commit(lease(n, to), 0);
                self.next_dsn += 1;
                let Op::Enqueue(dsn) = enqueue(self.next_dsn, 1, 5, 0) else { panic!() };
                let op = results(n, self.log.index, &outcomes, has_dsn.then_some(dsn));
                self.commit(op, if has_dsn { 5 } else { 0 });
            }
            Act::Bounce(n, to) => {
                let Op::Results(mut expiry) = results(n, 0, &[(to, Outcome::Failed)], None) else { panic!() };
                expiry.results[0].expired = true;
                let op = v1::ReturnOp { results: Some(expiry), actor: "ann".into() };
                self.commit(Op::ReturnRecipients(op), 0);
            }
            Act::Delete(n, spared) => self.commit(delete(n, spared), 0),
            Act::Hold(n, on) => {
                let op = v1::HoldOp {
                    ids: vec![raw(n)],
                    reason: if on { "why" } else { "" }.into(),
                    actor: "ann".into(),
                    ..Default::default()
                };
                self.commit(Op::Hold(op), 0);
            }
            Act::Upgrade => self.commit(record_version(8), 0),
            Act::Sweep(limit) => self.commit(sweep(limit), 0),
            Act::Jump(days) => self.log.now = noon(FIRST + days),
            Act::Repeat => {
                if let Some((op, body)) = self.last.take() {
                    self.commit(op, body);
                }
            }
        }
    }
}

proptest! {
    #[test]
    fn the_books_balance_agree_with_the_queue_and_never_change_a_closed_day(
        acts in prop::collection::vec(act(), 0..90),
    ) {
        let mut observer = Observer {
            log: at_version(7),
            accounts: None,
            closed: BTreeMap::new(),
            last: None,
            next_dsn: 100,
        };
        observer.commit(restore_step(Step::Open(v1::RestoreOpen::default())), 0);
        for act in acts.into_iter().chain([Act::Upgrade, Act::Sweep(1000)]) {
            observer.perform(act);
        }
        let day = daily_accounts::open_day(&observer.log.tables).unwrap().unwrap();
        prop_assert_eq!(read(&observer.log, day).0, DayState::Open);
    }
}
