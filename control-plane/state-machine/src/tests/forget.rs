//! Tests of deleting records ahead of their time. `growth/forgetting.rs` checks all tables.
pub(super) mod leader;
mod letters;
mod shared;

use super::*;
use crate::history::forget::{FoundRecords, Granularity};

fn forget(log: &mut Log, numbers: &[u8]) -> (usize, u32) {
    let op = v1::ForgetRecordsOp {
        ids: numbers.iter().map(|n| raw(*n)).collect(),
        actor: "admin/ann".into(),
        reason: "ticket 7".into(),
        ..Default::default()
    };
    let Answer::Counted(counted) = log.commit(Op::ForgetRecords(op), 0) else { panic!() };
    (counted.accepted.len(), counted.effective)
}

/// Leaves a finished message with a Message-ID and with a step in the history.
fn finish(log: &mut Log, n: u8) {
    let Op::Enqueue(mut op) = enqueue(n, 1, 5, 0) else { panic!() };
    op.entry = Some(v1::EntryRecord { message_id: "1@b.example".into(), ..Default::default() });
    log.commit(Op::Enqueue(op), 5);
    for outcome in [Outcome::Deferred, Outcome::Delivered] {
        log.commit(lease(n, vec![0]), 0);
        log.commit(results(n, log.index, &[(0, outcome)], None), 0);
    }
}

fn history_rows(log: &Log) -> usize {
    let rows = |table| log.tables.scan(table, b"", b"", usize::MAX).unwrap().len();
    rows(Table::History) + rows(Table::HistoryIndex)
}

/// Returns the records that a walk finds for the sender of all messages, and the number of her queued
/// messages.
fn walked(log: &Log) -> (Vec<Bytes>, u64) {
    let mut found = FoundRecords::default();
    let mut position = Vec::new();
    loop {
        let sender = leader::Exact("a@b.example");
        position = found.read_page(&log.tables, &position, &sender, Granularity::Parts).unwrap();
        if position.is_empty() {
            return (found.ids, found.queued);
        }
    }
}

#[test]
fn finished_and_refused_mail_is_forgotten_and_queued_mail_stays() {
    let mut log = Log::default();
    finish(&mut log, 1);
    log.commit(enqueue(2, 1, 5, 0), 5);
    log.commit(Op::RecordRefusals(refusals::batch(&[3], 0)), 0);
    assert_eq!(walked(&log), (vec![raw(1)], 1));
    assert_eq!(forget(&mut log, &[1, 2, 3, 4]), (4, 2));
    assert_eq!((walked(&log), history_rows(&log)), ((vec![], 1), 0));
    let (_, audit) = queries::audit(&log.tables, 0).unwrap().pop().unwrap();
    assert_eq!([audit.actor, audit.action, audit.detail], ["admin/ann", "forget", "records removed: 2; ticket 7"]);
}

#[test]
fn a_message_with_many_steps_is_forgotten_in_several_entries() {
    let mut log = Log::default();
    finish(&mut log, 1);
    for recipient in 1..3000_u16 {
        let key = [&raw(1)[..], &recipient.to_be_bytes(), &[1]].concat();
        crate::WriteTables::put(&mut log.tables, Table::History, &key, b"");
    }
    assert_eq!(walked(&log), (vec![raw(1)], 0));
    assert_eq!(forget(&mut log, &[1]), (0, 0));
    assert_eq!(forget(&mut log, &[1]), (1, 1));
    assert_eq!(history_rows(&log), 0);
}
