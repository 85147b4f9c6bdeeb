//! Tests of delay DSNs and success DSNs.
use super::*;
use sealane_types::Notify;

fn notice(n: u8, recipients: &[u32], report: u8) -> Op {
    let Op::Enqueue(report) = enqueue(report, 1, 7, 0) else { panic!() };
    Op::Notice(v1::NoticeOp { id: raw(n), recipients: recipients.to_vec(), report: Some(report) })
}

fn effective(answer: Answer) -> u32 {
    match answer {
        Answer::Counted(c) => c.effective,
        other => panic!("{other:?}"),
    }
}

/// Returns a log in which message 1, with three recipients, was enqueued ten minutes ago.
fn waiting() -> Log {
    let mut log = Log::default();
    log.commit(enqueue(1, 3, 5, 0), 5);
    log.now += crate::MIN_DELAY_DSN_AGE_MS + 1000;
    log
}

#[test]
fn a_recipient_causes_at_most_one_delay_dsn() {
    let mut log = waiting();
    assert_eq!(effective(log.commit(notice(1, &[0, 2], 9), 7)), 2);
    assert!(log.message(9).is_some());
    // A second DSN that covers recipient 0 again, as from another leader or a repeated proposal,
    // has no effect.
    assert_eq!(effective(log.commit(notice(1, &[0, 1], 8), 7)), 0);
    assert!(log.message(8).is_none());
    assert_eq!(effective(log.commit(notice(1, &[1], 8), 7)), 1);
    assert_eq!(queries::delay_notified(&log.tables, id(1)).unwrap(), [0, 2, 1]);
    // The notice record is deleted with the message.
    let Answer::Leased(l) = log.commit(lease(1, vec![0, 1, 2]), 0) else { panic!() };
    let all = [0, 1, 2].map(|r| (r, Outcome::Delivered));
    log.commit(results(1, l.epoch, &all, None), 0);
    let left = log.tables.scan(Table::Notice, b"", b"", 10).unwrap();
    assert!(log.message(1).is_none() && left.is_empty());
}

#[test]
fn no_delay_dsn_is_sent_without_a_delay() {
    let mut young = Log::default();
    young.commit(enqueue(1, 1, 5, 0), 5);
    let answer = young.commit(notice(1, &[0], 9), 7);
    assert!(matches!(answer, Answer::Refused(_)), "{answer:?}");
    let mut log = waiting();
    let Answer::Leased(l) = log.commit(lease(1, vec![0]), 0) else { panic!() };
    log.commit(results(1, l.epoch, &[(0, Outcome::Delivered)], None), 0);
    assert_eq!(effective(log.commit(notice(1, &[0, 1], 9), 7)), 0);
    assert_eq!(effective(log.commit(notice(1, &[], 9), 7)), 0);
    assert_eq!(effective(log.commit(notice(2, &[0], 9), 7)), 0);
    assert!(log.message(9).is_none());
}

#[test]
fn a_success_dsn_is_sent_if_requested_and_not_passed_on() {
    for (notify, passed_on, reported) in
        [("SUCCESS", false, true), ("SUCCESS", true, false), ("FAILURE", false, false), ("NEVER", false, false)]
    {
        let mut log = Log::default();
        let Op::Enqueue(mut o) = enqueue(1, 1, 5, 0) else { panic!() };
        o.envelope.as_mut().unwrap().recipients[0].notify = Notify::parse(notify).unwrap().bits();
        log.commit(Op::Enqueue(o), 5);
        let Answer::Leased(l) = log.commit(lease(1, vec![0]), 0) else { panic!() };
        let Op::Enqueue(report) = enqueue(9, 1, 7, 0) else { panic!() };
        let delivered = results(1, l.epoch, &[(0, Outcome::Delivered)], Some(report));
        let Op::Results(mut op) = delivered else { panic!() };
        op.results[0].dsn_passed_on = passed_on;
        log.commit(Op::Results(op), 7);
        assert_eq!(log.message(9).is_some(), reported, "{notify} {passed_on}");
    }
}
