//! Tests of per-destination concurrency limits, backoff and rate tokens.
use super::*;
use crate::ExpiredLease;

#[test]
fn a_destination_that_never_answered_holds_few_leases() {
    let limits = |_: &str| Limit { leases: 8, first: 2, rated: false };
    let mut s = with_relay(100);
    for n in 1..=20 {
        s.upsert(item(n, "a", 0));
    }
    assert_eq!(taken(s.next(1, 100, &limits)).len(), 2);
    // Once the destination has answered, the full concurrency limit applies.
    s.outcome("a", Outcome::Answered, 2, 0, &limits);
    assert_eq!(taken(s.next(2, 100, &limits)).len(), 6);
    s.outcome("a", Outcome::Refused, 3, 0, &limits);
    s.remove(id(1));
    assert!(s.next(4, 100, &limits).is_empty());
}

#[test]
fn the_leases_of_an_earlier_leader_do_not_keep_a_destination_from_answering() {
    let limits = |_: &str| Limit { leases: 8, first: 2, rated: false };
    let mut s = with_relay(100);
    for n in 1..=3 {
        s.leased(id(n), "a", 7, 60_000);
    }
    for n in 4..=20 {
        s.upsert(item(n, "a", 0));
    }
    assert_eq!(taken(s.next(1, 100, &limits)), [4]);
    s.outcome("a", Outcome::Answered, 2, 0, &limits);
    assert_eq!(taken(s.next(2, 100, &limits)).len(), 4);
}

#[test]
fn a_removed_lease_frees_its_destination() {
    let mut s = with_relay(100);
    s.upsert(item(1, "a", 0));
    s.upsert(item(2, "a", 0));
    assert_eq!(taken(s.next(0, 10, &free_slots(1))), [1]);
    s.leased(id(1), "a", 7, 500);
    assert!(s.next(0, 10, &free_slots(1)).is_empty());
    let lease = ExpiredLease { id: id(1), epoch: 7 };
    assert_eq!(s.expired_leases(501, 10), std::slice::from_ref(&lease));
    assert!(s.expired_leases(10_501, 10).is_empty());
    assert_eq!(s.expired_leases(10_502, 10), [lease]);
    s.remove(id(1));
    assert_eq!(taken(s.next(0, 10, &free_slots(1))), [2]);
}

#[test]
fn a_message_that_is_leased_and_due_again_counts_once() {
    let mut s = with_relay(100);
    for round in 0..5 {
        // One recipient is leased until 500, another one is due.
        s.leased(id(1), "a", 7 + round, 500);
        s.upsert(item(1, "a", 0));
        assert_eq!(taken(s.next(0, 10, &free_slots(2))), [1]);
        s.remove(id(1));
    }
    s.upsert(item(2, "a", 0));
    s.upsert(item(3, "a", 0));
    assert_eq!(taken(s.next(0, 10, &free_slots(2))), [2, 3]);
    assert!(s.expired_leases(501, 10).is_empty());
}

#[test]
fn a_message_may_be_leased_with_its_enqueue_if_nobody_waits_before_it() {
    let mut s = with_relay(4);
    assert!(!s.reserve(id(1), to("a"), "unknown", 0, &free_slots(2)));
    assert!(s.reserve(id(1), to("a"), "r", 0, &free_slots(2)));
    assert_eq!(s.credits("r"), 3);
    s.leased(id(1), "a", 5, 100);
    assert!(s.reserve(id(2), to("a"), "r", 0, &free_slots(2)));
    assert!(!s.reserve(id(3), to("a"), "r", 0, &free_slots(2)));
    s.remove(id(2));
    s.upsert(item(4, "a", 0));
    assert!(s.next(0, 0, &free_slots(2)).is_empty());
    assert!(!s.reserve(id(3), to("a"), "r", 0, &free_slots(2)));
    assert_eq!(taken(s.next(0, 9, &free_slots(2))), [4]);
    s.remove(id(4));
    assert!(s.reserve(id(5), to("a"), "r", 0, &free_slots(2)));
    s.remove(id(5));
    assert!(!s.reserve(id(6), to("a"), "r", 0, &free_slots(2)), "credits are spent");
}

#[test]
fn a_destination_that_refuses_is_left_alone_then_probed_with_one_message() {
    let mut s = with_relay(100);
    for n in 0..10 {
        s.upsert(item(n, "a", 0));
    }
    let first = taken(s.next(0, 3, &free_slots(8)));
    assert_eq!(first.len(), 3);
    for n in &first {
        s.outcome("a", Outcome::Refused, 0, 500, &free_slots(8));
        s.remove(id(*n));
    }
    assert!(s.next(999, 10, &free_slots(8)).is_empty());
    let probe = taken(s.next(1_000, 10, &free_slots(8)));
    assert_eq!(probe.len(), 1);
    s.outcome("a", Outcome::Delivered, 1_001, 500, &free_slots(8));
    s.remove(id(probe[0]));
    // The refusal halved the concurrency limit, and each delivery raises it by one.
    assert_eq!(taken(s.next(1_002, 10, &free_slots(8))).len(), 5);
}

#[test]
fn a_destination_that_refuses_is_not_asked_out_of_turn_by_an_enqueue() {
    let mut s = with_relay(9);
    assert!(s.reserve(id(1), to("a"), "r", 0, &free_slots(9)));
    s.outcome("a", Outcome::Refused, 0, 500, &free_slots(9));
    s.remove(id(1));
    assert!(!s.reserve(id(2), to("a"), "r", 1_000_000, &free_slots(9)));
    s.upsert(item(2, "a", 0));
    assert_eq!(taken(s.next(1_000_000, 9, &free_slots(9))), [2]);
}

#[test]
fn a_destination_with_a_rate_begins_what_it_has_tokens_for() {
    let rated = |_: &str| Limit { leases: 9, first: 9, rated: true };
    let mut s = with_relay(100);
    assert!(!s.reserve(id(9), to("a"), "r", 0, &rated), "it waits for a token");
    for n in 0..5 {
        s.upsert(item(n, "a", 0));
    }
    assert!(s.next(0, 10, &rated).is_empty());
    assert_eq!(s.short(0, 10, &rated)[0].tokens, 5);
    s.tokens("a", 2, 100);
    assert_eq!(taken(s.next(50, 10, &rated)), [0, 1]);
    assert_eq!(s.short(50, 10, &rated)[0].tokens, 3);
    s.tokens("a", 2, 100);
    assert!(s.next(100, 10, &rated).is_empty(), "their time is over");
    s.worker("r", 0);
    assert!(s.short(100, 10, &rated).is_empty(), "nobody could take it");
    s.worker("r", 5);
    assert!(s.short(100, 10, &free_slots(9)).is_empty(), "no rate any more");
    assert_eq!(taken(s.next(100, 10, &free_slots(9))), [2, 3, 4]);
}

#[test]
fn a_lack_of_connection_slots_lowers_concurrency_until_mail_is_delivered() {
    let mut s = with_relay(100);
    for n in 0..16 {
        s.upsert(item(n, "a", 0));
    }
    let first = taken(s.next(0, 100, &free_slots(8)));
    assert_eq!(first.len(), 8);
    for n in &first {
        s.leased(id(*n), "a", 7, 100_000);
    }
    s.no_connection_slot(id(first[0]), 6, 10, &free_slots(8));
    // A lease is matched by its epoch, and leases that are returned together lower the limit only
    // once.
    for n in &first {
        s.no_connection_slot(id(*n), 7, 10, &free_slots(8));
        s.remove(id(*n));
    }
    assert_eq!(taken(s.next(20, 100, &free_slots(8))).len(), 4);
    s.outcome("a", Outcome::Delivered, 30, 0, &free_slots(8));
    assert_eq!(taken(s.next(30, 100, &free_slots(8))).len(), 1);
}
