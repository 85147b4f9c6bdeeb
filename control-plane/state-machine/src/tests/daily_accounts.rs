//! Tests of the books. `walk` compares them with the queue after every entry of random logs.
mod walk;

use super::*;
use crate::history::daily_accounts::{self, KEPT_DAYS};
use v1::{BookAccount, restore_op::Step, shard_day::State as DayState, steer_op::Action};

const DAY: u64 = 86_400_000;
/// The day on which the books begin.
const FIRST: u32 = 100;

type Accounts = BTreeMap<Bytes, BookAccount>;

fn noon(day: u32) -> u64 {
    u64::from(day) * DAY + DAY / 2
}

fn record_version(version: u32) -> Op {
    Op::RecordClusterVersion(v1::RecordClusterVersionOp { version })
}

fn at_version(version: u32) -> Log {
    let mut log = Log { now: noon(FIRST), ..Log::default() };
    log.commit(record_version(version), 0);
    log
}

fn sweep(limit: u32) -> Op {
    Op::Sweep(v1::SweepOp { limit, ..Default::default() })
}

/// Sets the leader's clock. A shard believes a jump only from the second entry on.
fn jump(log: &mut Log, day: u32) {
    log.now = noon(day);
    log.commit(sweep(10), 0);
    log.commit(sweep(10), 0);
}

/// Returns the command that enqueues five bytes from a client, which is `submitter` unless that is
/// empty.
fn message_of(submitter: &str, n: u8, recipients: usize) -> v1::EnqueueOp {
    let Op::Enqueue(mut op) = enqueue(n, recipients, 5, 0) else { panic!() };
    op.entry =
        Some(v1::EntryRecord { peer: "192.0.2.1:4000".into(), submitter: submitter.into(), ..Default::default() });
    op
}

fn submit(log: &mut Log, submitter: &str, n: u8, recipients: usize) {
    log.commit(Op::Enqueue(message_of(submitter, n, recipients)), 5);
}

fn attempt(log: &mut Log, n: u8, outcomes: &[(u32, Outcome)]) {
    log.commit(lease(n, outcomes.iter().map(|(r, _)| *r).collect()), 0);
    log.commit(results(n, log.index, outcomes, None), 0);
}

/// Returns the command that deletes the recipients of a message whose bits are not set in `spared`.
fn delete(n: u8, spared: u8) -> Op {
    Op::Steer(v1::SteerOp {
        action: Action::Delete.into(),
        ids: vec![raw(n)],
        spared: vec![vec![spared].into()],
        ..Default::default()
    })
}

fn restore_step(step: Step) -> Op {
    Op::Restore(v1::RestoreOp { backup: vec![7; 32].into(), step: Some(step) })
}

/// Returns the command that restores the first message of a shard, with recipients in `states`.
fn restored(submitter: &str, n: u8, states: &[State]) -> Op {
    let op = message_of(submitter, n, states.len());
    let recipient = |state: &State| v1::RecipientRecord { state: (*state).into(), ..Default::default() };
    restore_step(Step::Message(v1::RestoredMessage {
        id: op.id,
        record: Some(v1::MessageRecord { envelope: op.envelope, entry: op.entry, size: op.size, ..Default::default() }),
        recipients: states.iter().map(recipient).collect(),
        ..Default::default()
    }))
}

fn read(log: &Log, day: u32) -> (DayState, Accounts) {
    let found = daily_accounts::day(&log.tables, day).unwrap();
    let state = found.state();
    let accounts = found.accounts.into_iter().map(|held| (held.holder, held.account.unwrap()));
    (state, accounts.collect())
}

/// Returns a day's state, and the six terms of the equation for the submitter `app`.
fn terms(log: &Log, day: u32) -> (DayState, [u64; 6]) {
    let (state, accounts) = read(log, day);
    let a = accounts.get(&b"app"[..]).copied().unwrap_or_default();
    let terms = [a.waiting_before, a.accepted, a.delivered, a.bounced, a.deleted, a.waiting_after];
    (state, terms)
}

#[test]
fn no_books_are_kept_while_an_older_node_may_be_a_member() {
    let mut log = at_version(7);
    submit(&mut log, "app", 1, 1);
    jump(&mut log, FIRST + 1);
    assert_eq!(read(&log, FIRST), (DayState::NotBegun, Accounts::new()));
    for table in [Table::Account, Table::ClosedDay] {
        assert!(log.tables.scan(table, b"", b"", 1).unwrap().is_empty());
    }
}

#[test]
fn each_outcome_has_its_term_and_waiting_mail_is_carried_over() {
    let mut log = at_version(8);
    submit(&mut log, "app", 1, 5);
    submit(&mut log, "other", 2, 1);
    submit(&mut log, "app", 3, 2);
    log.commit(Op::Abort(v1::AbortOp { id: raw(3) }), 0);
    attempt(&mut log, 1, &[(0, Outcome::Delivered), (1, Outcome::Failed)]);
    attempt(&mut log, 1, &[(2, Outcome::Deferred)]);
    log.commit(delete(1, 0b0_1111), 0);
    assert_eq!(terms(&log, FIRST), (DayState::Open, [0, 7, 1, 1, 3, 2]));
    assert_eq!(read(&log, FIRST).1[&b"app"[..]].withdrawn, 2);
    // Until the shard's next entry, the day stays open and the next one is idle.
    assert_eq!(terms(&log, FIRST + 1), (DayState::Open, [2, 0, 0, 0, 0, 2]));

    jump(&mut log, FIRST + 3);
    log.commit(delete(1, 0), 0);
    assert_eq!(terms(&log, FIRST), (DayState::Closed, [0, 7, 1, 1, 3, 2]));
    let skipped = (DayState::Closed, [2, 0, 0, 0, 0, 2]);
    assert_eq!(terms(&log, FIRST + 1), skipped);
    assert_eq!(terms(&log, FIRST + 3), (DayState::Open, [2, 0, 0, 0, 2, 0]));
    jump(&mut log, FIRST + 4);
    assert_eq!(terms(&log, FIRST + 1), skipped);
    let holders: Vec<Bytes> = read(&log, FIRST + 4).1.into_keys().collect();
    assert_eq!(holders, ["other"], "an idle account is deleted");
}

#[test]
fn the_members_of_a_resolved_group_are_accepted_once_and_only_from_the_present_envelope() {
    let mut log = at_version(12);
    submit(&mut log, "app", 1, 2);
    log.commit(lease(1, vec![1]), 0);
    let epoch = log.index;
    let old = log.message(1).unwrap().record.envelope.unwrap();
    let mut new = old.clone();
    new.recipients.extend(old.recipients.clone());
    let replan = |from: &v1::Envelope, epoch| {
        Op::Replan(v1::ReplanOp {
            id: raw(1),
            epoch,
            recipients: vec![1],
            replaces: crate::envelope_digest(from).to_vec().into(),
            envelope: Some(new.clone()),
        })
    };
    assert!(matches!(log.commit(replan(&new, epoch), 0), Answer::Refused(_)));
    for (epoch, effective) in [(epoch + 1, 0), (epoch, 1), (epoch, 0)] {
        let answer = log.commit(replan(&old, epoch), 0);
        assert!(matches!(answer, Answer::Counted(c) if c.effective == effective));
    }
    let recipients = log.message(1).unwrap().recipients;
    let states: Vec<_> = recipients.iter().map(|r| (r.state(), r.attempts)).collect();
    assert_eq!(states, [(State::Waiting, 0); 4]);
    attempt(&mut log, 1, &[(1, Outcome::Delivered), (3, Outcome::Failed)]);
    assert_eq!(terms(&log, FIRST).1, [0, 4, 1, 1, 0, 2]);
}

#[test]
fn mail_from_before_the_upgrade_was_waiting_before_the_first_day() {
    let mut log = at_version(7);
    for n in 1..=4 {
        submit(&mut log, "app", n, 2);
    }
    log.commit(record_version(8), 0);
    log.commit(sweep(1), 0);
    // The recount has reached message 1, but neither 2 nor 3.
    attempt(&mut log, 1, &[(0, Outcome::Delivered)]);
    attempt(&mut log, 2, &[(0, Outcome::Delivered)]);
    log.commit(delete(3, 0), 0);
    submit(&mut log, "app", 5, 1);
    assert_eq!(read(&log, FIRST).0, DayState::Recounting);
    log.commit(sweep(10), 0);
    assert_eq!(terms(&log, FIRST), (DayState::Open, [8, 1, 2, 0, 2, 5]));
    let waiting = daily_accounts::waiting(&log.tables, "app").unwrap();
    assert_eq!((waiting.waiting_messages, waiting.waiting_bytes), (4, 20));
}

#[test]
fn the_open_recipients_of_restored_mail_count_as_accepted() {
    let mut log = at_version(8);
    log.commit(restore_step(Step::Open(v1::RestoreOpen::default())), 0);
    let states = [State::Delivered, State::Leased, State::Waiting];
    log.commit(restored("app", 1, &states), 5);
    log.commit(restored("app", 1, &states), 5);
    assert_eq!(terms(&log, FIRST), (DayState::Open, [0, 2, 0, 0, 0, 2]));
    assert_eq!(read(&log, FIRST).1[&b"app"[..]].restored, 2);
}

#[test]
fn a_clock_that_is_behind_reopens_no_day() {
    let mut log = at_version(8);
    for day in 1..=3 {
        jump(&mut log, FIRST + day);
    }
    for (n, day) in [(1, FIRST + 2), (2, FIRST), (3, FIRST - 50)] {
        jump(&mut log, day);
        submit(&mut log, "app", n, 1);
    }
    assert_eq!(terms(&log, FIRST + 3), (DayState::Open, [0, 3, 0, 0, 0, 3]));
}

#[test]
fn the_books_return_from_the_future_once_the_clock_is_corrected() {
    let mut log = at_version(8);
    submit(&mut log, "app", 1, 1);
    jump(&mut log, FIRST + 900);
    submit(&mut log, "app", 2, 1);
    jump(&mut log, FIRST);
    submit(&mut log, "app", 3, 1);
    jump(&mut log, FIRST + 2);
    assert_eq!(terms(&log, FIRST), (DayState::Closed, [0, 1, 0, 0, 0, 1]));
    let next = (DayState::Closed, [1, 2, 0, 0, 0, 3]);
    assert_eq!(terms(&log, FIRST + 1), next);
}

#[test]
fn only_the_newest_closed_days_are_kept() {
    let mut log = at_version(8);
    submit(&mut log, "app", 1, 1);
    for day in 1..=KEPT_DAYS + 2 {
        jump(&mut log, FIRST + day);
    }
    assert_eq!(read(&log, FIRST + 1).0, DayState::NotKept);
    let oldest = (DayState::Closed, [1, 0, 0, 0, 0, 1]);
    assert_eq!(terms(&log, FIRST + 2), oldest);
    let rows = log.tables.scan(Table::ClosedDay, b"", b"", usize::MAX);
    assert_eq!(rows.unwrap().len(), 1 + 2 * KEPT_DAYS as usize);
}

#[test]
fn the_mail_of_one_submitter_at_a_time_touches_no_row() {
    let mut log = at_version(8);
    submit(&mut log, "other", 1, 1);
    submit(&mut log, "app", 2, 1);
    let rows = |log: &Log| log.tables.scan(Table::Account, b"", b"", 9).unwrap();
    let before = rows(&log);
    submit(&mut log, "app", 3, 1);
    attempt(&mut log, 2, &[(0, Outcome::Delivered)]);
    assert_eq!(before.len(), 1);
    assert_eq!(rows(&log), before);
}
