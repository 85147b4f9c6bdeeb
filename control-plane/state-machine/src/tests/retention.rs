//! Tests of the retention of evidence records. The evidence log itself keeps their hashes forever.
use super::*;
use crate::{evidence, history::message, letters::certified};

fn traced(log: &mut Log, n: u8) {
    let Op::Enqueue(mut o) = enqueue(n, 1, 5, 0) else { panic!() };
    o.entry = Some(v1::EntryRecord {
        relay_trace: Some(v1::RelayTrace { hashes: vec![n; 128].into(), ..Default::default() }),
        ..Default::default()
    });
    log.commit(Op::Enqueue(o), 5);
    log.commit(Op::CloseTraceBatch(v1::CloseTraceBatchOp {}), 0);
}

fn deliver(log: &mut Log, n: u8) {
    let Answer::Leased(lease) = log.commit(lease(n, vec![0]), 0) else { panic!() };
    let delivered = results(n, lease.epoch, &[(0, Outcome::Delivered)], None);
    log.commit(delivered, 0);
}

/// Sweeps, and returns for messages 1 to 3 whether the history record and the trace record still
/// exist.
fn sweep(log: &mut Log, history_before_ms: u64, trace_before_ms: u64) -> Vec<(bool, bool)> {
    let op = v1::SweepOp {
        limit: 9,
        history_before_ms,
        history_messages: 1000,
        trace_before_ms,
        last_logged_batch: Some(u64::MAX),
        ..Default::default()
    };
    log.commit(Op::Sweep(op), 0);
    let known = (1..=3).map(|n| {
        let record = message(&log.tables, id(n)).unwrap();
        let place = evidence::find(&log.tables, id(n)).unwrap();
        (record.is_some(), place.is_some())
    });
    known.collect()
}

#[test]
fn records_are_kept_for_their_own_time_and_leave_nothing() {
    let mut log = Log::default();
    for n in 1..=3 {
        log.now = 1000 * u64::from(n);
        traced(&mut log, n);
    }
    // Message 1 finishes last.
    for (n, at) in [(2, 3500), (3, 3600), (1, 9000)] {
        log.now = at;
        deliver(&mut log, n);
    }
    log.now = 10_000;
    let all = vec![(true, true); 3];
    assert_eq!(sweep(&mut log, 0, 1), all);
    assert_eq!(sweep(&mut log, 5000, 1), all, "the history is over for two");
    // The trace record of message 1 has expired, but its history record is still within its
    // retention.
    let expected = [(true, false), (false, false), (true, true)];
    assert_eq!(sweep(&mut log, 5000, 2500), expected);
    let expected = [(false, false), (false, false), (true, true)];
    assert_eq!(sweep(&mut log, 9500, 2500), expected);
    assert_eq!(sweep(&mut log, 9500, 3500), [(false, false); 3]);
    for table in [Table::History, Table::TraceBatch] {
        // Start after the empty key, which holds the batches' cursor and stays.
        let rows = log.tables.scan(table, &[0], b"", 9).unwrap();
        assert_eq!(rows, [], "{table:?}");
    }
}

#[test]
fn without_a_time_of_their_own_records_go_with_the_history() {
    let mut log = Log::default();
    for n in 1..=3 {
        log.now = 1000 * u64::from(n);
        traced(&mut log, n);
        deliver(&mut log, n);
    }
    log.now = 10_000;
    let expected = [(false, false), (false, false), (true, true)];
    assert_eq!(sweep(&mut log, 2500, 0), expected);
}

/// Returns a log with `messages` delivered messages, each in a batch of its own, and a sweep for
/// which none of them has expired.
fn delivered(messages: u8) -> (Log, v1::SweepOp) {
    let mut log = Log::default();
    for n in 1..=messages {
        log.now = 1000 * u64::from(n);
        traced(&mut log, n);
        deliver(&mut log, n);
    }
    let op = v1::SweepOp { limit: 1000, last_logged_batch: Some(u64::MAX), ..Default::default() };
    (log, op)
}

/// Sweeps once, and returns the messages that still have a trace record.
fn left_by(log: &mut Log, op: v1::SweepOp) -> Vec<u8> {
    log.commit(Op::Sweep(op), 0);
    let has_record = |n: &u8| evidence::find(&log.tables, id(*n)).unwrap().is_some();
    (1..=u8::MAX).filter(has_record).collect()
}

#[test]
fn one_sweep_deletes_expired_batches_up_to_its_limit_and_reports_that_it_reached_it() {
    let (mut log, mut op) = delivered(23);
    op.trace_before_ms = 21_500;
    op.limit = 15;
    let reply = log.commit(Op::Sweep(op), 0);
    assert!(matches!(reply, Answer::Counted(c) if c.effective == 15));
    assert_eq!(left_by(&mut log, op), [22, 23]);
}

#[test]
fn the_limit_on_the_number_of_messages_in_the_history_bounds_the_batches() {
    let (mut log, mut op) = delivered(23);
    op.history_messages = 3;
    assert_eq!(left_by(&mut log, op), [21, 22, 23]);
}

#[test]
fn a_retention_of_their_own_keeps_batches_however_short_the_history_is() {
    let (mut log, mut op) = delivered(4);
    op.history_messages = 1;
    op.trace_before_ms = 1500;
    assert_eq!(left_by(&mut log, op), [2, 3, 4]);
}

#[test]
fn a_batch_is_kept_until_group_0_has_received_it() {
    let (mut log, mut op) = delivered(4);
    let second = evidence::find(&log.tables, id(2)).unwrap().unwrap();
    op.history_messages = 1;
    op.history_before_ms = u64::MAX;
    op.last_logged_batch = Some(second.batch.last);
    assert_eq!(left_by(&mut log, op), [3, 4]);
}

#[test]
fn a_sweep_of_cluster_version_3_deletes_one_batch_and_only_by_its_age() {
    let (mut log, mut op) = delivered(4);
    op.history_messages = 1;
    op.last_logged_batch = None;
    assert_eq!(left_by(&mut log, op), [1, 2, 3, 4]);
    op.history_before_ms = u64::MAX;
    assert_eq!(left_by(&mut log, op), [2, 3, 4]);
}

fn certified(log: &mut Log, op: Op) -> v1::CertifiedRecord {
    match log.commit_in(GroupId::META, op, 0) {
        Answer::Certified(record) => *record,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_forgotten_delivery_leaves_its_state_and_what_the_log_has() {
    use v1::certified_record::State;
    let mut log = Log::default();
    let offer = |n| {
        Op::OfferMessage(v1::OfferMessageOp {
            message: raw(n),
            offer: "to: bob@b.example".into(),
            key: vec![n; 32].into(),
            offer_id: vec![n].into(),
            answer_by_ms: 1000,
            ..Default::default()
        })
    };
    let answer = |n| {
        Op::AnswerOffer(v1::AnswerOfferOp {
            message: raw(n),
            offer_id: vec![n].into(),
            accepts: true,
            ..Default::default()
        })
    };
    let follow = |n| Op::FollowOffer(v1::FollowOfferOp { message: raw(n), ..Default::default() });
    (1..=2).for_each(|n| drop(certified(&mut log, offer(n))));
    certified(&mut log, answer(1));
    let entries = evidence::size(&log.tables).unwrap();
    let forget = |log: &mut Log, before_ms| {
        let any = certified::is_any_old(&log.tables, before_ms).unwrap();
        let op = Op::ForgetCertified(v1::ForgetCertifiedOp { before_ms });
        let Answer::Counted(c) = log.commit_in(GroupId::META, op, 0) else { panic!() };
        assert_eq!(any, c.effective > 0);
        c.effective
    };
    log.now = 5000;
    assert_eq!(forget(&mut log, 1000), 0, "its answer may still come");
    // The second delivery is still open, so it is expired first and deleted by a later call.
    assert_eq!(forget(&mut log, 1001), 2);
    assert_eq!(evidence::size(&log.tables).unwrap(), entries + 1);
    assert_eq!(forget(&mut log, 5000), 0);
    log.now = 6000;
    assert_eq!(forget(&mut log, 5001), 1);
    for (n, state) in [(1, State::Released), (2, State::Expired)] {
        assert_eq!(certified::find(&log.tables, id(n), 0).unwrap(), None);
        let expected = v1::CertifiedRecord { message: raw(n), state: state.into(), ..Default::default() };
        // A message that was held for the whole retention period must not get a second offer.
        for op in [follow(n), offer(n), answer(n)] {
            assert_eq!(certified(&mut log, op), expected);
        }
    }
    assert_eq!(evidence::size(&log.tables).unwrap(), entries + 1);
}
