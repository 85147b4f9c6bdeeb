//! Tests of the counts of mail over the last day.
use super::*;
use crate::{history::traffic, step::ApplyContext};
use v1::TrafficBucket;

const INTERVAL: u64 = TrafficBucket::INTERVAL_MS;
const DAY: u64 = TrafficBucket::WINDOW_MS;
const START: u64 = 100 * DAY;

fn record_version(version: u32) -> Op {
    Op::RecordClusterVersion(v1::RecordClusterVersionOp { version })
}

fn counting() -> Log {
    let mut log = Log { now: START, ..Log::default() };
    log.commit(record_version(7), 0);
    log
}

/// Returns the command that enqueues a client's message.
fn submission(n: u8, recipients: usize) -> Op {
    let Op::Enqueue(mut op) = enqueue(n, recipients, 5, 0) else { panic!() };
    op.entry = Some(v1::EntryRecord { peer: "192.0.2.1:4000".into(), ..Default::default() });
    Op::Enqueue(op)
}

/// Leases these recipients, and returns the command that records their outcomes.
fn attempt(log: &mut Log, n: u8, outcomes: &[(u32, Outcome)]) -> v1::ResultsOp {
    log.commit(lease(n, outcomes.iter().map(|(r, _)| *r).collect()), 0);
    let Op::Results(op) = results(n, log.index, outcomes, None) else { panic!() };
    op
}

fn buckets(log: &Log) -> Vec<TrafficBucket> {
    traffic::buckets(&log.tables).unwrap().unwrap()
}

/// Returns the start of each bucket relative to `START`, and its accepted recipients.
fn accepted(log: &Log) -> Vec<(u64, u64)> {
    buckets(log).into_iter().map(|b| (b.start_ms - START, b.accepted)).collect()
}

/// Counts refusals as the handler of an entry at time `now` does.
fn refuse(tables: &mut MemoryTables, group: GroupId, now: u64, refusals: u64) {
    let mut effects = Vec::new();
    let mut s = ApplyContext {
        clock: crate::records::clock(tables).unwrap(),
        tables,
        group,
        index: 1,
        now,
        latest: now,
        bytes: 0,
        body_len: 0,
        effects: &mut effects,
        traffic: TrafficBucket::default(),
        accounts: None,
        outcomes: None,
        events: None,
    };
    traffic::count_refusals(&mut s, refusals);
    traffic::store(&mut s).unwrap();
    crate::records::put(s.tables, Table::Clock, b"", &s.clock);
}

#[test]
fn nothing_is_counted_while_an_older_node_may_be_a_member() {
    let mut log = Log { now: START, ..Log::default() };
    log.commit(record_version(6), 0);
    log.commit(submission(1, 1), 5);
    log.now += INTERVAL;
    log.commit(submission(2, 1), 5);
    assert_eq!(traffic::buckets(&log.tables).unwrap(), None);
    log.commit(record_version(7), 0);
    assert!(buckets(&log).is_empty());
    log.commit(submission(3, 1), 5);
    assert_eq!(accepted(&log), [(INTERVAL, 1)]);
}

#[test]
fn repeated_commands_and_retries_count_each_recipient_once() {
    let mut log = counting();
    log.commit(submission(1, 3), 5);
    log.commit(submission(1, 3), 5);
    let first = [(0, Outcome::Delivered), (1, Outcome::Failed), (2, Outcome::Deferred)];
    for outcomes in [&first[..], &first[2..], &[(2, Outcome::Delivered)][..]] {
        let op = attempt(&mut log, 1, outcomes);
        let items = vec![op.clone(), op.clone()];
        log.commit(Op::ResultsBatch(v1::ResultsBatchOp { items }), 0);
        log.commit(Op::Results(op), 0);
    }
    assert!(log.message(1).is_none());
    let expected =
        TrafficBucket { accepted: 3, delivered: 2, deferred: 1, bounced: 1, local: 2, ..TrafficBucket::empty(START) };
    assert_eq!(buckets(&log), [expected]);
}

#[test]
fn a_bounce_message_is_neither_accepted_nor_delivered() {
    let mut log = counting();
    log.commit(submission(1, 1), 5);
    let mut failure = attempt(&mut log, 1, &[(0, Outcome::Failed)]);
    let Op::Enqueue(dsn) = enqueue(2, 1, 7, 0) else { panic!() };
    failure.dsn = Some(dsn);
    log.commit(Op::Results(failure), 7);
    assert!(log.message(2).is_some());
    let delivery = attempt(&mut log, 2, &[(0, Outcome::Delivered)]);
    log.commit(Op::Results(delivery), 0);
    assert!(log.message(2).is_none());
    let expected = TrafficBucket { accepted: 1, bounced: 1, ..TrafficBucket::empty(START) };
    assert_eq!(buckets(&log), [expected]);
}

#[test]
fn deliveries_are_counted_by_how_the_next_hop_was_authenticated() {
    let mut log = counting();
    let verifications = [
        "dane",
        "dane+webpki",
        "webpki",
        "secure:mx.example",
        "secure:other.example",
        "pinned",
        "failed:expired",
        "failed:dane",
        "none",
        "of a later version",
    ];
    for (n, verification) in (1..).zip(verifications) {
        log.commit(submission(n, 1), 5);
        let mut op = attempt(&mut log, n, &[(0, Outcome::Delivered)]);
        op.results[0].tls = Some(v1::TlsFacts { verification: verification.into(), ..Default::default() });
        log.commit(Op::Results(op), 0);
    }
    let expected = TrafficBucket {
        accepted: 10,
        delivered: 10,
        tls_dane: 2,
        tls_ca: 3,
        tls_pinned: 1,
        tls_unverified: 4,
        ..TrafficBucket::empty(START)
    };
    assert_eq!(buckets(&log), [expected]);
}

#[test]
fn a_withdrawn_message_is_subtracted_from_the_interval_that_counted_it() {
    let mut log = counting();
    log.commit(submission(1, 1), 5);
    log.commit(submission(2, 2), 5);
    log.now += INTERVAL;
    log.commit(submission(3, 4), 5);
    log.commit(submission(4, 8), 5);
    for n in [2, 2, 4, 4] {
        log.commit(Op::Abort(v1::AbortOp { id: raw(n) }), 0);
    }
    assert_eq!(accepted(&log), [(0, 1), (INTERVAL, 4)]);
}

#[test]
fn a_leader_whose_clock_is_behind_adds_to_an_earlier_bucket() {
    let mut log = counting();
    for (n, interval) in (1..).zip([0, 1, 0, 0]) {
        log.now = START + interval * INTERVAL;
        log.commit(submission(n, 1), 5);
    }
    assert_eq!(accepted(&log), [(0, 3), (INTERVAL, 1)]);
    log.now = START + INTERVAL;
    log.commit(submission(5, 1), 5);
    assert_eq!(accepted(&log), [(0, 3), (INTERVAL, 2)]);
}

#[test]
fn mail_within_one_interval_writes_no_row_of_its_own() {
    let mut log = counting();
    log.commit(submission(1, 1), 5);
    log.now += INTERVAL - 1;
    log.commit(submission(2, 1), 5);
    assert_eq!(accepted(&log), [(0, 2)]);
    let rows = log.tables.scan(Table::Traffic, b"", b"", 1).unwrap();
    assert!(rows.is_empty());
}

#[test]
fn any_group_keeps_the_refusals_of_one_day_and_no_more() {
    for group in [GroupId::META, SHARD] {
        let mut log = Log::default();
        log.commit_in(group, record_version(7), 0);
        let intervals = 3 * DAY / INTERVAL;
        for n in 0..=intervals {
            refuse(&mut log.tables, group, START + n * INTERVAL, n + 1);
        }
        let last_day = (2 * DAY / INTERVAL..=intervals)
            .map(|n| TrafficBucket { refused: n + 1, ..TrafficBucket::empty(START + n * INTERVAL) });
        assert_eq!(buckets(&log), last_day.collect::<Vec<_>>());
    }
}
