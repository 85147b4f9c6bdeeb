//! Tests of the pauses that hold back only a part of a destination's mail.
use super::*;
use crate::{BlockReason, QueueCounts, TlsDemand, pauses::MAX_PAUSES};
use std::collections::HashMap;

fn from<'a>(sender: &'a str, tls: TlsDemand, n: u64, destination: &'a str) -> NewItem<'a> {
    NewItem { sender: key(sender), traits: Traits::new(sender, "a@sender.example", tls), ..item(n, destination, 0) }
}

/// Returns a scheduler in which the mail 1 to `messages` of the sender "bad" is parked for a second.
fn with_paused_sender(messages: u64) -> Scheduler {
    let mut s = with_relay(1_000_000);
    for n in 0..=messages {
        s.upsert(from("bad", TlsDemand::Policy, n, "a"));
    }
    assert_eq!(taken(s.next(0, 1, &free_slots(8))), [0]);
    s.finish(0, refused(PauseScope::Sender), 0, &free_slots(8));
    assert!(s.next(0, 100, &free_slots(8)).is_empty());
    s
}

#[test]
fn mail_that_requires_tls_pauses_no_other_mail_for_its_domain() {
    let mut s = with_relay(100);
    let limits = free_slots(8);
    for n in 0..12 {
        s.upsert(from("s", TlsDemand::Required, n, "a"));
    }
    for n in taken(s.next(0, 3, &limits)) {
        s.finish(n, refused(PauseScope::TlsDemand), 0, &limits);
    }
    s.upsert(from("s", TlsDemand::Policy, 20, "a"));
    assert_eq!(taken(s.next(1, 100, &limits)), [20]);
    assert!(s.reserve(id(21), to("a"), "r", 1, &limits));
    // A delivery without that demand does not end the pause.
    s.finish(20, Verdict::Delivered, 1, &limits);
    assert!(s.next(999, 100, &limits).is_empty());
    assert_eq!(taken(s.next(1_000, 100, &limits)), [3]);
}

#[test]
fn a_paused_sender_is_probed_with_one_message_and_resumes_slowly_in_order() {
    let mut s = with_paused_sender(20);
    let limits = free_slots(8);
    let mail = Mail { traits: from("bad", TlsDemand::Policy, 0, "a").traits, ..to("a") };
    assert!(!s.reserve(id(50), mail, "r", 0, &limits));
    let reason = |s: &Scheduler, now| s.parked(id(9), "a", now).map(|(reason, _)| reason);
    assert_eq!(reason(&s, 0), Some(BlockReason::Paused(1_000)));
    assert_eq!(taken(s.next(1_000, 100, &limits)), [1]);
    assert!(s.next(2_000, 100, &limits).is_empty());
    assert_eq!(reason(&s, 2_000), Some(BlockReason::Probing));
    s.finish(1, Verdict::Delivered, 2_000, &limits);
    assert_eq!(taken(s.next(2_000, 100, &limits)), [2, 3, 4, 5, 6]);
}

#[test]
fn parked_mail_is_counted_and_a_retry_releases_a_probe() {
    let mut s = with_paused_sender(5);
    let mut all: HashMap<String, QueueCounts> = HashMap::new();
    s.tally(0, 100, &mut all);
    assert_eq!((all["a"].parked, all["a"].waiting()), (5, 5));
    let bad = from("bad", TlsDemand::Policy, 0, "a");
    s.lift_pauses(to("a"));
    assert!(s.next(1, 100, &free_slots(8)).is_empty());
    s.lift_pauses(Mail { traits: bad.traits, ..to("a") });
    assert_eq!(taken(s.next(1, 100, &free_slots(8))), [1]);
}

#[test]
fn a_parked_backlog_costs_other_mail_no_steps() {
    let mut s = with_paused_sender(20_000);
    let limits = free_slots(8);
    for _ in 0..5 {
        s.limits_changed();
        s.next(0, 100, &limits);
    }
    let before = s.steps;
    s.upsert(from("good", TlsDemand::Policy, 30_000, "a"));
    assert_eq!(taken(s.next(1, 100, &limits)), [30_000]);
    assert_eq!(taken(s.next(1_000, 100, &limits)), [1]);
    assert!(s.steps - before < 10, "{}", s.steps - before);
}

#[test]
fn a_forged_sender_pauses_nobody() {
    let mut s = with_relay(100);
    let limits = free_slots(8);
    (0..2).for_each(|n| s.upsert(from("", TlsDemand::Policy, n, "a")));
    assert_eq!(taken(s.next(0, 1, &limits)), [0]);
    s.finish(0, refused(PauseScope::Sender), 0, &limits);
    assert_eq!(taken(s.next(0, 1, &limits)), [1]);
}

#[test]
fn parked_mail_expires() {
    let mut s = with_paused_sender(1);
    assert_eq!(s.expired_messages(1_000_000_000, 9), [id(1)]);
}

#[test]
fn the_mail_of_a_held_domain_does_not_keep_a_pause_from_being_probed() {
    let mut s = with_relay(1_000);
    let limits = free_slots(8);
    s.set_routing(routes(&[("held", "smart"), ("open", "smart")], Limit::NONE));
    for n in 0..100 {
        s.upsert(from("bad", TlsDemand::Policy, n, "held"));
    }
    assert_eq!(taken(s.next(0, 1, &limits)), [0]);
    s.finish(0, refused(PauseScope::Sender), 0, &limits);
    assert!(s.next(0, 100, &limits).is_empty());
    s.upsert(from("bad", TlsDemand::Policy, 100, "open"));
    assert!(s.next(0, 100, &limits).is_empty());
    let holding = |name: &str| free_slots(if name == "held" { 0 } else { 8 })(name);
    assert_eq!(taken(s.next(1_000, 100, &holding)), [100]);
}

#[test]
fn mail_leaves_a_pause_with_its_route() {
    for scope in [PauseScope::Hop, PauseScope::Source, PauseScope::Sender] {
        let mut s = with_relay(100);
        let limits = free_slots(8);
        s.set_routing(routes(&[("a", "broken")], Limit::NONE));
        (0..4).for_each(|n| s.upsert(from("bad", TlsDemand::Policy, n, "a")));
        assert_eq!(taken(s.next(0, 1, &limits)), [0]);
        s.finish(0, refused(scope), 0, &limits);
        assert!(s.next(0, 100, &limits).is_empty());
        s.set_routing(routes(&[("a", "broken")], Limit::NONE));
        assert_eq!(taken(s.next(0, 100, &limits)), [1], "one probe: {scope:?}");
        s.set_routing(routes(&[("a", "repaired")], Limit::NONE));
        // The old host's failure does not pause the new one.
        s.finish(1, refused(PauseScope::Hop), 1, &limits);
        assert_eq!(taken(s.next(1, 100, &limits)), [2, 3], "{scope:?}");
    }
}

#[test]
fn the_number_of_pauses_is_bounded() {
    let mut s = with_relay(1_000_000);
    let limits = free_slots(8);
    for n in 0..MAX_PAUSES as u64 + 5 {
        s.upsert(from(&format!("s{n}"), TlsDemand::Policy, n, "a"));
        assert_eq!(taken(s.next(0, 1, &limits)), [n]);
        s.finish(n, refused(PauseScope::Sender), 0, &limits);
    }
    assert_eq!(s.pause_count(), MAX_PAUSES);
    s.upsert(item(20_000, "down", 0));
    assert_eq!(taken(s.next(0, 1, &limits)), [20_000]);
    s.finish(20_000, refused(PauseScope::Source), 0, &limits);
    assert!(s.refuses("down"));
}
