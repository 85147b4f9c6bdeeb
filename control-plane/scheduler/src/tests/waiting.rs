//! Tests of due times, expiry, and the time and memory that queued mail costs.
use super::*;
use std::collections::BTreeSet;

#[test]
fn nothing_is_assigned_before_it_is_due_or_without_credit() {
    let mut s = with_relay(0);
    s.upsert(item(1, "a", 50));
    assert!(s.next(49, 10, &free_slots(9)).is_empty());
    s.worker("r", 5);
    assert!(s.next(49, 10, &free_slots(9)).is_empty());
    assert_eq!(taken(s.next(50, 10, &free_slots(9))), [1]);
    assert_eq!(s.credits("r"), 4);
    assert!(s.next(50, 10, &free_slots(9)).is_empty());
}

#[test]
fn what_expires_is_named_whether_it_waits_is_due_blocked_or_held() {
    let mut s = with_relay(1);
    let expiring = |n, destination, due_ms| NewItem { expires_ms: 10, ..item(n, destination, due_ms) };
    s.upsert(expiring(1, "later", 100));
    s.upsert(expiring(2, "due", 0));
    s.upsert(NewItem { held: true, ..expiring(3, "held", 0) });
    s.upsert(expiring(4, "full", 0));
    assert!(s.expired_messages(9, 10).is_empty());
    assert!(s.next(9, 10, &free_slots(0)).is_empty());
    let mut named = s.expired_messages(10, 10);
    named.sort_unstable();
    assert_eq!(named, [id(1), id(2), id(3), id(4)]);
    assert!(s.next(100, 10, &free_slots(9)).is_empty());
    assert_eq!(s.waiting(), 0);
}

#[test]
fn a_held_message_is_never_due_until_it_is_let_go() {
    let mut s = with_relay(9);
    s.upsert(NewItem { held: true, ..item(1, "a", 0) });
    assert!(s.next(1_000, 10, &free_slots(9)).is_empty());
    s.upsert(item(1, "a", 0));
    assert_eq!(taken(s.next(1_000, 10, &free_slots(9))), [1]);
}

#[test]
fn a_message_to_two_destinations_has_two_items() {
    let mut s = with_relay(9);
    s.upsert(item(1, "a", 0));
    s.upsert(item(1, "b", 5));
    s.upsert(item(1, "a", 0));
    assert_eq!(s.waiting(), 2);
    assert_eq!(taken(s.next(0, 9, &free_slots(1))), [1]);
    assert_eq!(taken(s.next(5, 9, &free_slots(1))), [1]);
    s.remove(id(1));
    s.upsert(item(2, "a", 0));
    s.upsert(item(2, "b", 0));
    assert_eq!(taken(s.next(5, 9, &free_slots(1))).len(), 2);
}

#[test]
fn the_same_slot_is_used_again_without_confusion() {
    let mut s = with_relay(100);
    s.upsert(item(1, "a", 0));
    assert!(s.next(0, 0, &free_slots(1)).is_empty());
    // A due item is removed and its slot is reused, so its stale ticket must not release the new
    // item early.
    s.remove(id(1));
    s.upsert(item(2, "a", 50));
    assert!(s.next(10, 10, &free_slots(9)).is_empty());
    assert_eq!(taken(s.next(50, 10, &free_slots(9))), [2]);
    let seen: BTreeSet<u64> = taken(s.next(60, 10, &free_slots(9))).into_iter().collect();
    assert!(seen.is_empty());
}

#[test]
fn nothing_is_left_of_a_shard_that_goes() {
    let mut s = with_relay(1000);
    for n in 0..100 {
        for shard in 1..=2 {
            let destination = format!("d{}", n % 7);
            s.upsert(NewItem { id: id_in(shard, n), sender: key("someone"), ..item(0, &destination, n) });
        }
    }
    s.next(50, 30, &free_slots(3));
    s.drop_shard(ShardId::new(1).unwrap());
    assert!(s.next(100, 1000, &free_slots(1000)).iter().all(|a| {
        let mut ids = a.items.iter().map(|i| i.id);
        ids.all(|id| id.shard() == ShardId::new(2).unwrap())
    }));
    s.drop_shard(ShardId::new(2).unwrap());
    assert_eq!(s.waiting(), 0);
    s.worker_gone("r");
    assert_eq!(s.remembered(), (0, 0, 0));
    assert!(s.expired_leases(u64::MAX, 10).is_empty());
}

#[test]
fn a_deferred_message_costs_little_memory_and_no_work() {
    let steps = |n: u64| {
        let mut s = with_relay(10);
        for n in 0..n {
            let destination = format!("d{}.example", n % 1000);
            s.upsert(item(n, &destination, 10_000_000 + n));
        }
        s.upsert(item(n + 1, "now.example", 0));
        assert_eq!(taken(s.next(1, 10, &free_slots(1))), [n + 1]);
        (s.steps, s.memory() as u64 / n)
    };
    let (few, _) = steps(1_000);
    let (many, bytes) = steps(200_000);
    assert_eq!(few, many);
    assert!(bytes <= 190, "{bytes} bytes per message");
}

/// Returns this process's peak resident memory, in MiB.
fn peak_memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|l| l.starts_with("VmHWM:")).unwrap();
    let kib: u64 = line.split_whitespace().nth(1).unwrap().parse().unwrap();
    kib >> 10
}

/// When one of three nodes is lost, another may win all of its elections. It then leads six of
/// eight shards. The default limit is 2 GiB, of which 640 MiB are left for all else.
#[test]
#[ignore = "measures the memory of its process, and needs 1.2 GiB"]
fn ten_million_messages_fit_the_default_memory_limit_of_two_nodes() {
    let mut s = Scheduler::new();
    for n in 0..10_000_000 / 8 {
        let destination = format!("d{}.example", n % 10_000);
        for shard in 1..=6 {
            s.upsert(NewItem { id: id_in(shard, n), ..item(n, &destination, n) });
        }
    }
    // All are due, and each has a ticket in the queue of its destination.
    s.worker("r", 1);
    assert_eq!(taken(s.next(10_000_000, 1, &free_slots(1))).len(), 1);
    let peak = peak_memory();
    println!("{} messages wait in {peak} MiB", s.waiting());
    assert!(peak <= 2048 - 640);
}

#[test]
fn a_step_costs_the_same_however_much_waits() {
    let steps = |n: u64| {
        let mut s = with_relay(1_000_000);
        for n in 0..n {
            s.upsert(item(n, &format!("d{}", n % 100), 0));
        }
        // The first call processes the backlog of due timers. After that, cost depends only on the
        // work done.
        s.next(0, 100, &free_slots(1));
        let before = s.steps;
        for round in 0..100 {
            s.remove(id(round));
            s.next(1, 100, &free_slots(1));
        }
        s.steps - before
    };
    assert_eq!(steps(1_000), steps(50_000));
}
