//! Tests of the cluster-wide daily limit per warming source address and destination domain.
use super::*;

const DAY: u64 = 86_400_000;

/// Counts one more message, and returns whether the limit `most` allowed it.
fn count(log: &mut Log, destination: &str, most: u32) -> bool {
    let op = Op::CountWarmUp(v1::CountWarmUpRequest {
        address: "192.0.2.9".into(),
        destination: destination.into(),
        day: u32::try_from(log.now / DAY).unwrap(),
        most,
    });
    match log.commit_in(GroupId::META, op, 0) {
        Answer::Counted(c) => c.effective == 1,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_domain_gets_its_messages_of_the_day_and_no_more() {
    let mut log = Log { now: 100 * DAY, ..Log::default() };
    let first = [2, 2, 2, 3].map(|most| count(&mut log, "a.example", most));
    assert_eq!(first, [true, true, false, true]);
    assert!(count(&mut log, "b.example", 1), "it has its own");
    let listed = queries::warm_ups(&log.tables, "a.example", log.now).unwrap();
    assert_eq!((listed.len(), listed[0].messages), (1, 3));
    log.now += DAY;
    assert!(count(&mut log, "a.example", 1));
    // Yesterday's row is kept for relays with a slow clock, and older ones are deleted.
    log.now += DAY;
    assert!(count(&mut log, "a.example", 1));
    let rows = log.tables.scan(Table::WarmUp, b"", b"", 10).unwrap();
    assert_eq!(rows.len(), 2);
}
