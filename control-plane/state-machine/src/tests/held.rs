//! Tests of mail that a policy rule holds at acceptance.
use super::*;
use crate::cluster_version::{NeedsUpgrade, for_version};

fn held(n: u8) -> v1::EnqueueOp {
    let Op::Enqueue(mut o) = enqueue(n, 2, 5, 0) else { panic!() };
    o.entry = Some(v1::EntryRecord { hold: "rule court: not signed".into(), ..Default::default() });
    // Request a lease with the enqueue, as an older relay would even for held mail.
    o.holder = "r".into();
    o.lease_until_ms = 500;
    o
}

fn states(log: &Log, n: u8) -> Vec<State> {
    let m = log.message(n).unwrap();
    m.recipients.iter().map(|r| r.state()).collect()
}

#[test]
fn it_is_held_from_the_start_and_goes_on_when_an_operator_says_so() {
    let mut log = Log::default();
    let Answer::Enqueued(answer) = log.commit(Op::Enqueue(held(1)), 5) else { panic!() };
    assert_eq!(answer.lease_epoch, 0);
    assert_eq!(log.message(1).unwrap().record.hold, "rule court: not signed");
    assert_eq!(states(&log, 1), [State::Held, State::Held]);
    let release = v1::HoldOp { ids: vec![raw(1)], ..Default::default() };
    log.commit(Op::Hold(release), 0);
    assert_eq!(log.message(1).unwrap().record.hold, "");
    assert_eq!(states(&log, 1), [State::Waiting, State::Waiting]);
}

#[test]
fn a_held_message_can_be_withdrawn_before_its_client_gets_a_reply() {
    let mut log = Log::default();
    log.commit(Op::Enqueue(held(1)), 5);
    let abort = v1::AbortOp { id: raw(1) };
    assert_eq!(log.commit(Op::Abort(abort), 0), Answer::Aborted(v1::Aborted {}));
    assert!(log.message(1).is_none());
}

#[test]
fn it_waits_for_the_upgrade_of_all_members() {
    let command = v1::Command { op: Some(Op::Enqueue(held(1))), ..Default::default() };
    assert_eq!(for_version(1, &command.encode_to_vec()), Err(NeedsUpgrade));
}
