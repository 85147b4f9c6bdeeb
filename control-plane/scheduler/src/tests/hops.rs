//! Tests of the limits, backoff and holds that the destinations of a provider or a route share.
use super::*;
use crate::{BlockReason, destination_via};

/// Returns a scheduler in which the provider "p" hosts the domains "d0" to "d9". Message `n` of
/// `messages` is due for the domain `n % 10`.
fn hosted(messages: u64) -> Scheduler {
    let mut s = with_relay(1_000);
    s.set_providers(["p"], |_| true);
    for n in 0..10 {
        s.learn_provider(&format!("d{n}"), "p", 0);
    }
    for n in 0..messages {
        s.upsert(item(n, &format!("d{}", n % 10), 0));
    }
    s
}

/// Returns limits of four leases, and of none for the destination `held`.
fn holding(held: &'static str) -> impl Fn(&str) -> Limit {
    move |name: &str| free_slots(if name == held { 0 } else { 4 })(name)
}

#[test]
fn the_domains_of_a_provider_share_its_leases_in_turn_and_delay_no_other_domain() {
    let mut s = hosted(100);
    s.upsert(item(500, "other", 0));
    assert_eq!(taken(s.next(0, 100, &free_slots(4))), [0, 500, 1, 2, 3]);
    let block = s.hop_block("d7", 0, &free_slots(4)).unwrap();
    assert_eq!((block.name, block.reason), ("p", BlockReason::Full));
    s.remove(id(0));
    assert_eq!(taken(s.next(0, 100, &free_slots(4))), [4]);
}

#[test]
fn a_domain_whose_provider_is_learnt_late_joins_it_with_its_due_mail() {
    let mut s = hosted(4);
    assert_eq!(taken(s.next(0, 100, &free_slots(4))).len(), 4);
    for n in 100..110 {
        s.upsert(item(n, "new", 0));
    }
    let first = s.next(0, 1, &free_slots(4)).remove(0).items.remove(0);
    assert_eq!((first.provider, first.provider_is_settled), (None, false));
    // The relay returns the lease, and names the provider.
    s.learn_provider("new", "p", 5);
    s.remove(first.id);
    assert!(s.next(5, 100, &free_slots(4)).is_empty());
    assert!(!s.reserve(id(200), to("d9"), "r", 5, &free_slots(9)));
    for (finished, now, is_settled) in [(0, 60_004, true), (1, 60_005, false)] {
        s.remove(id(finished));
        let next = s.next(now, 100, &free_slots(4)).remove(0).items.remove(0);
        assert_eq!(next.provider.as_deref(), Some("p"));
        assert_eq!(next.provider_is_settled, is_settled);
    }
}

#[test]
fn a_hold_of_the_provider_stops_all_its_domains_and_that_of_a_domain_no_other() {
    let mut s = hosted(10);
    assert!(s.next(0, 100, &holding("p")).is_empty());
    s.limits_changed();
    assert_eq!(taken(s.next(0, 100, &holding("d0"))), [1, 2, 3, 4]);
}

#[test]
fn a_refusal_pauses_the_provider_which_is_then_probed_with_one_message() {
    let mut s = hosted(100);
    let limits = free_slots(4);
    assert_eq!(taken(s.next(0, 1, &limits)), [0]);
    s.finish(0, refused(PauseScope::Hop), 0, &limits);
    assert!(s.next(999, 100, &limits).is_empty());
    let block = s.hop_block("d5", 999, &limits).unwrap();
    assert_eq!(block.reason, BlockReason::Paused(1_000));
    assert!(block.last_error.is_some());
    assert_eq!(taken(s.next(1_000, 100, &limits)), [1]);
    s.finish(1, Verdict::Delivered, 1_001, &limits);
    assert_eq!(taken(s.next(1_001, 100, &limits)), [2, 3, 4]);
}

#[test]
fn a_domain_in_backoff_does_not_pause_its_provider() {
    let mut s = hosted(20);
    let limits = free_slots(100);
    assert_eq!(taken(s.next(0, 1, &limits)), [0]);
    // No host of the provider has replied.
    let attempt = Attempt { id: id(0), epoch: 1, verdict: refused(PauseScope::Hop), provider: None };
    s.report(attempt, 0, 500, &limits);
    s.remove(id(0));
    let others = taken(s.next(1, 100, &limits));
    assert!(others.len() == 18 && !others.contains(&10), "{others:?}");
    assert_eq!(s.hop_block("d0", 1, &limits), None);
}

#[test]
fn rate_tokens_are_requested_for_the_provider_and_not_for_its_held_domains() {
    let limits = |name: &str| Limit { rated: true, ..holding("d0")(name) };
    let mut s = hosted(3);
    assert!(s.next(0, 100, &limits).is_empty());
    let short = s.short(0, 10, &limits);
    let short: Vec<_> = short.iter().map(|d| (&*d.destination, d.tokens)).collect();
    assert_eq!(short, [("p", 2)]);
    s.tokens("p", 1, 100);
    assert_eq!(taken(s.next(0, 100, &limits)), [1]);
}

#[test]
fn a_change_of_the_policy_frees_domains_from_their_provider_and_leaves_no_state() {
    let mut s = hosted(10);
    let mut all = taken(s.next(0, 100, &free_slots(1)));
    s.set_providers(["p"], |domain| domain != "d5");
    all.extend(taken(s.next(0, 100, &free_slots(1))));
    assert_eq!(all, [0, 5]);
    s.set_providers([], |_| true);
    all.extend(taken(s.next(0, 100, &free_slots(1))));
    assert_eq!(all.len(), 10);
    for n in all {
        s.remove(id(n));
    }
    s.worker_gone("r");
    assert_eq!(s.remembered(), (0, 0, 0));
}

#[test]
fn the_limits_of_a_route_hold_for_all_its_domains_beside_their_own() {
    let mut s = with_relay(100);
    s.set_routing(routes(&[("a", "smart"), ("b", "smart")], free_slots(3)("")));
    assert!(s.reserve(id(0), to("a"), "r", 0, &free_slots(2)));
    for n in 1..10 {
        s.upsert(item(n, if n < 5 { "a" } else { "b" }, 0));
    }
    assert_eq!(taken(s.next(0, 100, &free_slots(2))), [1, 5]);
    s.remove(id(5));
    assert_eq!(taken(s.next(0, 100, &free_slots(2))), [6]);
}

#[test]
fn the_rate_tokens_of_a_route_are_those_of_its_first_host() {
    let mut s = with_relay(100);
    let limits = free_slots(9);
    let rated = Limit { rated: true, ..limits("") };
    s.set_routing(routes(&[("a", "smart"), ("b", "smart")], rated));
    s.upsert(item(1, "a", 0));
    s.upsert(item(2, "b", 0));
    assert!(s.next(0, 100, &limits).is_empty());
    let demand = s.short(0, 10, &limits).remove(0);
    assert_eq!((&*demand.destination, demand.tokens), ("smart", 2));
    s.grant(&demand, 1, 100);
    assert_eq!(taken(s.next(0, 100, &limits)), [1]);
}

#[test]
fn a_route_without_limits_is_paused_as_a_whole_and_resumes_slowly() {
    let mut s = with_relay(100);
    let limits = free_slots(8);
    s.set_routing(routes(&[("a", "smart"), ("b", "smart")], Limit::NONE));
    for n in 0..40 {
        s.upsert(item(n, if n % 2 == 0 { "a" } else { "b" }, 0));
    }
    assert_eq!(taken(s.next(0, 1, &limits)), [0]);
    s.finish(0, refused(PauseScope::Hop), 0, &limits);
    assert!(s.refuses("b") && s.last_failure("b").is_some());
    assert!(s.next(999, 100, &limits).is_empty());
    assert_eq!(taken(s.next(1_000, 100, &limits)), [1]);
    s.finish(1, Verdict::Delivered, 1_000, &limits);
    assert_eq!(taken(s.next(1_000, 100, &limits)).len(), 5);
}

#[test]
fn destinations_that_share_a_rate_limit_take_turns() {
    let rated = |name: &str| Limit { rated: true, ..free_slots(9)(name) };
    let mut s = with_relay(100);
    let routed = destination_via("a", "move/users");
    for n in 0..5 {
        s.upsert(item(n, "a", 0));
        s.upsert(item(10 + n, &routed, 0));
    }
    let mut all = taken(s.next(0, 100, &rated));
    for _ in 0..4 {
        let [demand] = &s.short(0, 10, &rated)[..] else { unreachable!("one demand for one limit") };
        assert_eq!(demand.destination, "a");
        s.grant(demand, 1, 100);
        all.extend(taken(s.next(0, 100, &rated)));
    }
    assert_eq!(all, [0, 10, 1, 11]);
}

#[test]
fn an_attempt_that_hangs_does_not_keep_its_route_from_being_probed() {
    let mut s = with_relay(100);
    let limits = free_slots(8);
    s.set_routing(routes(&[("a", "smart")], Limit::NONE));
    (0..9).for_each(|n| s.upsert(item(n, "a", 0)));
    assert_eq!(taken(s.next(0, 2, &limits)), [0, 1]);
    s.finish(1, refused(PauseScope::Hop), 0, &limits);
    for (now, probes) in [(1_000, &[2][..]), (30_999, &[]), (31_000, &[3])] {
        s.limits_changed();
        assert_eq!(taken(s.next(now, 100, &limits)), probes, "at {now}");
    }
}

#[test]
fn the_hold_of_a_provider_reaches_mail_that_a_flow_rule_sends_to_its_mx_hosts() {
    let mut s = hosted(0);
    let routed = destination_via("new", "direct/mx");
    (0..2).for_each(|n| s.upsert(item(n, &routed, 0)));
    assert_eq!(taken(s.next(0, 1, &holding("p"))), [0]);
    s.learn_provider("new", "p", 0);
    assert!(s.next(0, 100, &holding("p")).is_empty());
}
