//! Tests of fairness among destinations and senders, and of the choice of relay.
use super::*;
use crate::BlockReason;
use proptest::prelude::*;

#[test]
fn a_black_hole_delays_nobody_else() {
    let mut s = with_relay(100);
    for n in 0..50 {
        s.upsert(item(n, "hole", 0));
    }
    s.upsert(item(99, "good", 0));
    let got = taken(s.next(0, 100, &free_slots(2)));
    assert_eq!(got.len(), 3);
    assert!(got.contains(&99));
}

#[test]
fn a_bulk_sender_delays_nobody_else() {
    let mut s = with_relay(1000);
    for n in 0..500 {
        s.upsert(NewItem { sender: key("bulk"), ..item(n, "a", 0) });
    }
    s.upsert(NewItem { sender: key("one"), ..item(900, "a", 0) });
    assert!(taken(s.next(0, 3, &free_slots(1000))).contains(&900));
}

/// Fifty unresponsive destinations and a sender with nine tenths of the mail must not delay anyone
/// else's mail, however many relay credits they could use up.
#[test]
fn black_holes_and_bulk_delay_nobody() {
    let mut s = with_relay(500);
    let mut n = 0;
    let mut add = |s: &mut Scheduler, destination: &str, sender: &str, count: u64| {
        for _ in 0..count {
            n += 1;
            s.upsert(NewItem { sender: key(sender), ..item(n, destination, 0) });
        }
        n
    };
    for hole in 0..50 {
        add(&mut s, &format!("hole{hole}"), "bulk", 200);
    }
    add(&mut s, "good", "bulk", 900);
    let last = add(&mut s, "good", "one", 100);
    let got = taken(s.next(0, 500, &free_slots(4)));
    // In the first round, each unresponsive destination gets four leases. So does "good", with two
    // of them for the small sender.
    assert_eq!(got.len(), 51 * 4);
    let small = |got: &[u64]| got.iter().filter(|n| **n > last - 100).count();
    assert_eq!(small(&got), 2);
    // The unresponsive destinations never answer, while "good" accepts its mail.
    let mut delivered = small(&got);
    let mut good: Vec<u64> = got.into_iter().filter(|n| *n > 50 * 200).collect();
    for round in 1..=50 {
        for n in good {
            s.outcome("good", Outcome::Delivered, round, 0, &free_slots(4));
            s.remove(id(n));
        }
        good = taken(s.next(round, 400, &free_slots(4)));
        assert_eq!(good.len(), 4);
        delivered += small(&good);
    }
    assert!(delivered >= 100, "{delivered}");
}

proptest! {
    /// However much mail the others have, a message waits for one turn of each of them at most.
    #[test]
    fn nobody_starves(bulk in 1usize..300, destinations in 1usize..10) {
        let mut s = with_relay(100_000);
        for n in 0..bulk * destinations {
            let name = format!("d{}", n % destinations);
            s.upsert(NewItem { sender: key("bulk"), ..item(n as u64, &name, 0) });
        }
        s.upsert(NewItem { sender: key("one"), ..item(900_000, "d0", 0) });
        let got = taken(s.next(0, 2 * destinations, &free_slots(1_000_000)));
        prop_assert!(got.contains(&900_000));
    }
}

#[test]
fn the_body_is_where_it_was_accepted_else_where_connections_are_warm() {
    let mut s = with_relay(5);
    s.worker("q", 9);
    s.upsert(NewItem { prefer: "r", ..item(1, "a", 0) });
    let one = s.next(0, 1, &free_slots(9));
    assert_eq!(one[0].worker, "r");
    s.upsert(item(2, "a", 0));
    assert_eq!(s.next(0, 1, &free_slots(9))[0].worker, "r");
    s.upsert(item(3, "b", 0));
    assert_eq!(s.next(0, 1, &free_slots(9))[0].worker, "q");
    s.worker_gone("r");
    s.upsert(NewItem { prefer: "r", ..item(4, "a", 0) });
    assert_eq!(s.next(0, 1, &free_slots(9))[0].worker, "q");
}

/// Relays take turns because the destination may have blocklisted one of them.
#[test]
fn relays_take_turns_while_a_destination_refuses_and_who_is_let_in_stays() {
    let mut s = Scheduler::new();
    for relay in ["p", "q", "r"] {
        s.worker(relay, 9);
    }
    for n in 0..6 {
        let prefer = if n < 5 { "q" } else { "" };
        s.upsert(NewItem { prefer, ..item(n, "a", 0) });
    }
    let mut asked = Vec::new();
    for now in (0..6_000_000).step_by(1_000_000) {
        let one = s.next(now, 1, &free_slots(9)).remove(0);
        let outcome = match one.worker.as_str() {
            "p" => Outcome::Delivered,
            _ => Outcome::Refused,
        };
        s.outcome("a", outcome, now, 500, &free_slots(9));
        s.remove(one.items[0].id);
        asked.push(one.worker);
    }
    assert_eq!(asked, ["q", "r", "p", "q", "r", "p"]);
    s.upsert(item(6, "a", 0));
    assert_eq!(s.next(6_000_000, 1, &free_slots(9))[0].worker, "p");
}

/// Limits under which only the relay "far" may deliver mail from the sender "picky".
struct Apart;

impl Limits for Apart {
    fn of(&self, destination: &str) -> Limit {
        free_slots(9)(destination)
    }
    fn suits(&self, relay: &str, _: &str, sender: &SenderKey) -> bool {
        sender.submitter != "picky" || relay == "far"
    }
}

#[test]
fn mail_that_needs_a_certain_relay_blocks_no_other_mail() {
    let mut s = with_relay(100);
    s.upsert(NewItem { sender: key("picky"), ..item(1, "a", 0) });
    s.upsert(item(2, "a", 0));
    assert_eq!(taken(s.next(0, 10, &Apart)), [2]);
    assert_eq!(s.block("a", 0, &Apart), BlockReason::Stranded);
    s.worker("far", 1);
    s.limits_changed();
    assert_eq!(s.block("a", 0, &Apart), BlockReason::Nothing);
    let work = s.next(0, 10, &Apart);
    assert_eq!(work[0].worker, "far");
    assert_eq!(taken(work), [1]);
}

/// RFC 6710 section 5.1.
#[test]
fn rfc6710_5_1_urgent_mail_goes_first_and_starves_nobody() {
    let mut s = with_relay(1000);
    for n in 0..60 {
        let priority = [-3, 0, 5][(n % 3) as usize];
        s.upsert(NewItem { priority, ..item(n, "a", 0) });
    }
    let got = taken(s.next(0, 60, &free_slots(100)));
    assert_eq!(got.len(), 60);
    let of = |rest: u64| got.iter().position(|n| n % 3 == rest).unwrap();
    assert!(got[..4].iter().all(|n| n % 3 == 2), "{got:?}");
    assert!(of(0) < 8 && of(1) < 8, "{got:?}");
    let urgent = got[..30].iter().filter(|n| *n % 3 == 2).count();
    assert!(urgent >= 18, "{got:?}");
}

#[test]
fn rfc6710_5_1_a_destination_with_urgent_mail_does_not_wait_for_all_others() {
    let mut s = with_relay(1000);
    for n in 0..100 {
        s.upsert(item(n, &format!("d{n}"), 0));
    }
    for n in 200..300 {
        s.upsert(NewItem { priority: 9, ..item(n, "urgent", 0) });
    }
    let got = taken(s.next(0, 50, &free_slots(100)));
    let urgent = got.iter().filter(|n| **n >= 200).count();
    assert_eq!((urgent, got[0] >= 200), (40, true), "{got:?}");
    // Every message is assigned exactly once.
    let mut all = [got, taken(s.next(0, 500, &free_slots(100)))].concat();
    all.sort_unstable();
    assert!(all.len() == 200 && all.windows(2).all(|w| w[0] < w[1]));
}
