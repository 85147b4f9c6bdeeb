//! Tests of expiry, consumers and forgetting.
use super::*;

/// Returns a shard with the events 1 to `count`, each in a row of its own. Event n has the time
/// n × 1000.
fn filled(count: u8) -> Log {
    let mut log = shard();
    for n in 1..=count {
        log.now = u64::from(n) * 1000;
        accept(&mut log, n, 1);
    }
    log
}

fn effective(answer: Answer) -> u32 {
    match answer {
        Answer::Counted(counted) => counted.effective,
        other => panic!("{other:?}"),
    }
}

/// Sweeps, and returns the number of events that have expired so far.
fn sweep(log: &mut Log, before_ms: u64, held_before_ms: u64, max_events: u64) -> u64 {
    let op = v1::SweepEventsOp { before_ms, held_before_ms, max_events, limit: 120 };
    log.commit(Op::SweepEvents(op), 0);
    let range = events::range(&log.tables).unwrap().unwrap();
    let rows = log.tables.scan(Table::Event, b"", b"", usize::MAX).unwrap();
    assert_eq!(rows.len() as u64, range.last - range.expired);
    range.expired
}

fn move_consumer(log: &mut Log, position: u64, remove: bool) -> Option<u64> {
    let op = v1::MoveEventConsumerOp { name: "reader".into(), position, remove };
    log.commit(Op::MoveEventConsumer(op), 0);
    events::consumer(&log.tables, "reader").unwrap()
}

#[test]
fn the_oldest_events_expire_by_age_or_by_count_and_a_reader_learns_what_it_missed() {
    let mut log = filled(200);
    assert_eq!(sweep(&mut log, 0, 0, 0), 0);
    assert_eq!(sweep(&mut log, 3000, 0, 0), 2);
    assert_eq!(sweep(&mut log, 0, 0, 10), 122, "one command is bounded");
    assert_eq!(sweep(&mut log, 0, 0, 10), 190);
    for (after, missed, first) in [(0, 190, 191), (190, 0, 191), (195, 0, 196)] {
        let page = events::read(&log.tables, after, 2).unwrap();
        let found = (page.missed, page.events[0].sequence, page.position);
        assert_eq!(found, (missed, first, first + 1));
    }
    assert_eq!(sweep(&mut log, u64::MAX, 0, 0), 199, "by the group's time");
    log.now += 1;
    assert_eq!(sweep(&mut log, u64::MAX, 0, 0), 200);
    let page = events::read(&log.tables, 150, 9).unwrap();
    assert_eq!((page.missed, page.events.len(), page.position), (50, 0, 200));
    accept(&mut log, 201, 1);
    assert_eq!(all(&log)[0].sequence, 201, "numbers are never used again");
}

#[test]
fn a_consumer_holds_back_the_expiry_by_age_but_not_the_bounds() {
    let mut log = filled(10);
    assert_eq!(move_consumer(&mut log, 2, false), Some(2));
    assert_eq!(move_consumer(&mut log, 1, false), Some(2));
    assert_eq!(sweep(&mut log, 9000, 0, 0), 2);
    assert_eq!(sweep(&mut log, 9000, 4000, 0), 3);
    assert_eq!(sweep(&mut log, 9000, 4000, 5), 5);
    assert_eq!(move_consumer(&mut log, 0, true), None);
    assert_eq!(sweep(&mut log, 9000, 0, 0), 8);
    assert_eq!(move_consumer(&mut log, 99, false), Some(10));
}

#[test]
fn a_time_leads_to_the_position_before_its_first_event() {
    let mut log = filled(10);
    sweep(&mut log, 0, 0, 8);
    for (at_ms, position) in [(0, 2), (4000, 3), (4001, 4), (10_000, 9), (10_001, 10)] {
        assert_eq!(events::position_at(&log.tables, at_ms).unwrap(), position);
    }
}

#[test]
fn a_forgotten_event_leaves_no_content_and_no_gap() {
    let mut log = shard();
    accept(&mut log, 1, 2);
    let outcomes = [(0, Outcome::Delivered), (1, Outcome::Failed)];
    attempt(&mut log, 1, &outcomes, None);
    let op = Op::ForgetEvents(v1::ForgetEventsOp { sequences: vec![2, 0, 1, 99, 2], redactions: Vec::new() });
    assert_eq!(effective(log.commit(op.clone(), 0)), 2);
    assert_eq!(effective(log.commit(op, 0)), 0);
    assert_eq!(lines(&log), ["forgotten", "forgotten", "bounced r1"]);
    let left = v1::Event { sequence: 2, at_ms: 1100, ..Default::default() };
    assert_eq!(all(&log)[1], left);
}
