//! Tests of the records of refused mail.
use super::*;
use crate::history::{mail_records, refusals, traffic};

/// Builds a batch with a refusal for each of the ids `numbers`, for a table of three records.
pub(super) fn batch(numbers: &[u8], dropped: u64) -> v1::RecordRefusalsOp {
    let refusal = |n: &u8| v1::RefusalRecord { id: raw(*n), ..Default::default() };
    v1::RecordRefusalsOp { refusals: numbers.iter().map(refusal).collect(), dropped, max_records: 3 }
}

fn log_at(now: u64) -> Log {
    Log { now, ..Log::default() }
}

fn stored(log: &Log) -> Vec<u64> {
    let ids = mail_records::ended_ids(&log.tables).unwrap();
    ids.into_iter().map(MessageId::time_ms).collect()
}

#[test]
fn the_oldest_refusals_give_way_even_if_they_arrive_late() {
    let mut log = log_at(100);
    log.commit(Op::RecordRefusals(batch(&[4, 5, 6, 7], 0)), 0);
    assert_eq!(stored(&log), [5, 6, 7]);
    log.commit(Op::RecordRefusals(batch(&[2, 8], 0)), 0);
    assert_eq!(stored(&log), [6, 7, 8]);
}

#[test]
fn a_repeated_batch_counts_once_and_what_does_not_fit_counts_as_dropped() {
    let mut log = log_at(100);
    let mut op = batch(&[1, 2, 3], 5);
    op.refusals[1].reason = "x".repeat(v1::RefusalRecord::MAX_BYTES);
    op.refusals[2].id = vec![2; 16].into();
    for _ in 0..2 {
        log.commit(Op::RecordRefusals(op.clone()), 0);
    }
    assert_eq!(stored(&log), [1]);
    let dropped = [100, 101].map(|since| refusals::dropped(&log.tables, since).unwrap());
    assert_eq!(dropped, [7, 0]);
    let buckets = traffic::buckets(&log.tables).unwrap().unwrap();
    assert_eq!(buckets.iter().map(|b| b.refused).sum::<u64>(), 8);
}

#[test]
fn refusals_and_their_count_expire_with_the_history() {
    let mut log = log_at(100);
    log.commit(Op::RecordRefusals(batch(&[10, 20], 1)), 0);
    log.now = 200;
    for (history_before_ms, left, dropped) in [(0, 2, 1), (15, 1, 1), (101, 0, 0)] {
        let sweep = v1::SweepOp { history_before_ms, limit: 10, ..Default::default() };
        log.commit(Op::Sweep(sweep), 0);
        assert_eq!(stored(&log).len(), left);
        assert_eq!(refusals::dropped(&log.tables, 0).unwrap(), dropped);
    }
}
