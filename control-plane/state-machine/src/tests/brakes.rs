//! The records of brakes.
use super::*;
use sealane_types::DAY_MS;
use v1::brake_op::Change;

fn change(user: &str, change: Change) -> Op {
    Op::Brake(Box::new(v1::BrakeOp { login: v1::SenderLogin::new("users", user), change: Some(change) }))
}

pub(super) fn trip(user: &str, since_ms: u64) -> Op {
    change(user, Change::Trip(v1::BrakeTrip { since_ms, ..Default::default() }))
}

fn end(user: &str) -> Op {
    change(user, Change::End("admin/admin".into()))
}

fn takes_effect(log: &mut Log, op: Op) -> bool {
    matches!(log.commit_in(GroupId::META, op, 0), Answer::Counted(counted) if counted.effective > 0)
}

#[test]
fn only_a_count_that_began_after_its_end_trips_a_brake_again() {
    let mut log = Log::default();
    let ahead = log.now + 5000;
    let steps = [
        (end("ann"), false),
        (trip("ann", ahead), true),
        (trip("ann", 1), false),
        (end("ann"), true),
        (trip("ann", ahead), false),
        (trip("bob", 1), true),
        (trip("ann", ahead + 1), true),
    ];
    for (number, (op, expected)) in steps.into_iter().enumerate() {
        assert_eq!(takes_effect(&mut log, op), expected, "{number}");
    }
}

#[test]
fn one_message_a_day_gets_the_summary_and_a_brake_that_is_on_is_never_forgotten() {
    let mut log = Log::default();
    // Day 0 means that there was no summary.
    log.now += DAY_MS;
    let summarize = |id: &'static str| change("ann", Change::Summarize(id.into()));
    for op in [trip("ann", 1), trip("bob", 1), end("bob"), trip("cid", 1)] {
        assert!(takes_effect(&mut log, op));
    }
    assert_eq!(["a", "b", "a"].map(|id| takes_effect(&mut log, summarize(id))), [true, false, true]);
    log.now += 101 * DAY_MS;
    assert!(takes_effect(&mut log, summarize("b")) && takes_effect(&mut log, end("cid")));
    let stored = crate::cluster::brakes::all(&log.tables).unwrap();
    assert_eq!(Vec::from_iter(stored.into_iter().map(|record| record.login.unwrap().user)), ["ann", "cid"]);
}
