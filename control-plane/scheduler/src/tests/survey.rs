//! Tests of the queue statistics and searches for operators.
use super::*;
use crate::{BlockReason, QueueCounts, WaitState};
use std::collections::HashMap;

fn error(text: &str) -> LastError {
    LastError { text: text.into(), ..LastError::default() }
}

fn last_error(s: &Scheduler) -> Option<&str> {
    s.last_failure("a").map(|error| &*error.text)
}

fn all(s: &Scheduler, part: usize) -> HashMap<String, QueueCounts> {
    let mut all = HashMap::new();
    let mut from = Some(0);
    while let Some(at) = from {
        from = s.tally(at, part, &mut all);
    }
    all
}

#[test]
fn everything_that_waits_is_counted_once_whatever_the_parts_are() {
    let mut s = with_relay(2);
    for n in 1..=10 {
        s.upsert(item(n, "due", 0));
    }
    s.upsert(item(11, "later", 70));
    s.upsert(item(12, "later", 50));
    s.upsert(NewItem { held: true, ..item(13, "later", 0) });
    s.upsert(item(14, "gone", 0));
    s.remove(id(14));
    assert_eq!(taken(s.next(1, 9, &free_slots(9))), [1, 2]);
    for part in [1, 3, 100] {
        let all = all(&s, part);
        assert_eq!(all.len(), 2, "{all:?}");
        let due = QueueCounts { ready: 8, under_way: 2, oldest_ms: 1, ..QueueCounts::default() };
        let later = QueueCounts { deferred: 2, held: 1, oldest_ms: 11, next_ms: 50, ..QueueCounts::default() };
        assert_eq!((all["due"], all["later"]), (due, later), "parts of {part}");
        assert_eq!(due.waiting(), 10);
    }
}

#[test]
fn mail_that_is_being_delivered_has_an_age_and_a_recent_reason() {
    let mut s = with_relay(1);
    s.upsert(item(7, "a", 0));
    assert_eq!(taken(s.next(1, 9, &free_slots(9))), [7]);
    let tally = all(&s, 100)["a"];
    assert_eq!((tally.under_way, tally.oldest_ms), (1, 7));
    s.record_error("a", 50, || error("no greeting"));
    assert_eq!(s.last_failure("a").map(|e| e.at_ms), Some(50));
}

#[test]
fn a_search_names_what_may_be_wanted_and_all_that_is_under_way() {
    let mut s = with_relay(1);
    s.upsert(item(1, "a", 0));
    assert_eq!(taken(s.next(1, 9, &free_slots(9))), [1]);
    let bloom_filter = BloomFilter::default().with_recipient("ann@a");
    for (n, destination, due_ms) in [(2, "a", 5), (3, "a", 50), (4, "b", 50), (5, "a", 50)] {
        let item = item(n, destination, due_ms);
        s.upsert(NewItem { bloom_filter, ..item });
    }
    s.upsert(item(6, "a", 50));
    s.upsert(NewItem { id: id_in(2, 7), bloom_filter, ..item(7, "a", 50) });
    s.remove(id(5));
    let found = |destination: &str| {
        let all = s.search(id(0).shard(), &bloom_filter, destination, 10);
        let each = |c: &crate::Candidates| c.ids.iter().map(|id| (id.time_ms(), c.wait_state)).collect::<Vec<_>>();
        let mut all: Vec<_> = all.iter().flat_map(each).collect();
        all.sort_by_key(|(n, _)| *n);
        all
    };
    let under_way = (1, WaitState::Unknown);
    let due = (2, WaitState::Due);
    let [a, b] = [3, 4].map(|n| (n, WaitState::Deferred));
    assert_eq!(found(""), [under_way, due, a, b]);
    assert_eq!(found("b"), [under_way, b]);
    assert_eq!(found("nowhere"), [under_way]);
}

#[test]
fn the_reason_that_blocks_a_destination_is_reported() {
    let rated = |_: &str| Limit { leases: 9, first: 9, rated: true };
    let mut s = Scheduler::new();
    s.upsert(item(1, "a", 0));
    s.upsert(item(2, "a", 0));
    assert_eq!(s.block("a", 0, &free_slots(1)), BlockReason::NoRelay);
    s.worker("r", 0);
    assert_eq!(s.block("a", 0, &free_slots(1)), BlockReason::Busy);
    s.worker("r", 9);
    assert_eq!(s.block("a", 0, &free_slots(1)), BlockReason::Nothing);
    assert_eq!(s.block("a", 0, &rated), BlockReason::Tokens);
    s.next(0, 1, &free_slots(1));
    assert_eq!(s.block("a", 0, &free_slots(1)), BlockReason::Full);
    s.outcome("a", Outcome::Refused, 0, 500, &free_slots(1));
    assert_eq!(s.block("a", 10, &free_slots(1)), BlockReason::Paused(1_000));
    assert_eq!(s.block("a", 1_000, &free_slots(1)), BlockReason::Probing);
}

#[test]
fn lifting_a_pause_allows_one_probe_at_once() {
    let mut s = with_relay(100);
    for n in 0..10 {
        s.upsert(item(n, "a", 0));
    }
    for at in [0, 1_000, 3_000, 7_000] {
        let n = taken(s.next(at, 1, &free_slots(8)))[0];
        s.outcome("a", Outcome::Refused, at, 500, &free_slots(8));
        s.remove(id(n));
    }
    assert!(s.next(7_001, 9, &free_slots(8)).is_empty());
    s.lift_pauses(to("a"));
    let asks = taken(s.next(7_001, 9, &free_slots(8)));
    assert_eq!(asks.len(), 1);
    // After a pause was lifted, another refusal starts with a short pause again.
    s.outcome("a", Outcome::Refused, 7_002, 500, &free_slots(8));
    assert_eq!(s.block("a", 7_003, &free_slots(8)), BlockReason::Paused(9_002));
}

#[test]
fn the_last_error_of_a_destination_is_kept_while_mail_is_queued() {
    let mut s = with_relay(1);
    s.record_error("a", 9, || error("nobody waits for it"));
    s.upsert(item(1, "a", 50));
    s.record_error("a", 5, || error("full"));
    s.record_error("a", 4, || error("an older word"));
    assert_eq!(last_error(&s), Some("full"));
    s.record_error("a", 7, || error("greylisted"));
    s.upsert(item(2, "a", 60));
    s.remove(id(1));
    assert_eq!(last_error(&s), Some("greylisted"));
    s.remove(id(2));
    assert_eq!(last_error(&s), None);
}

/// `cargo test --release -p sealane-scheduler -- --ignored --nocapture million`
#[test]
#[ignore = "prints how long it takes"]
fn a_million_waiting_messages_are_summed_up() {
    let mut s = with_relay(0);
    for n in 0..1_000_000 {
        let destination = format!("d{}.example", n % 20_000);
        s.upsert(item(n, &destination, n % 3 * 1_000_000));
    }
    let begin = std::time::Instant::now();
    let all = all(&s, 1 << 16);
    let took = begin.elapsed();
    assert_eq!(all.values().map(QueueCounts::waiting).sum::<u64>(), 1_000_000);
    println!("{} destinations in {took:?}", all.len());
}
