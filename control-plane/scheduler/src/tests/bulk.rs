//! Tests that bulk mail delays no other mail, and is not starved by it.
use super::*;

const RESET: u64 = 900_000;

/// Returns a scheduler with `messages` of bulk mail, spread over `domains` of the provider "p".
fn newsletter(credits: u32, messages: u64, domains: u64) -> Scheduler {
    let mut s = with_relay(credits);
    s.set_providers(["p"], |_| true);
    s.set_bulk_senders(["news"]);
    for n in 0..domains {
        s.learn_provider(&format!("d{n}"), "p", 0);
    }
    for n in 0..messages {
        s.upsert(NewItem { sender: key("news"), ..item(n, &format!("d{}", n % domains), 0) });
    }
    s
}

fn rated(_: &str) -> Limit {
    Limit { leases: 4, first: 4, rated: true }
}

#[test]
fn other_mail_is_leased_at_once_although_bulk_mail_has_all_leases_of_the_provider() {
    for domains in [1, 1_000] {
        let mut s = newsletter(100, 100_000, domains);
        let limits = free_slots(4);
        s.next(0, 1, &limits);
        s.outcome("d0", Outcome::Delivered, 0, 0, &limits);
        assert_eq!(taken(s.next(0, 100, &limits)).len(), 3);
        s.upsert(item(RESET, &format!("d{}", domains - 1), 0));
        let before = s.steps;
        assert_eq!(taken(s.next(0, 100, &limits)), [RESET]);
        assert!(s.steps - before < 10);
    }
}

#[test]
fn other_mail_borrows_a_rate_token_which_bulk_mail_then_does_not_get() {
    for domains in [1, 1_000] {
        let mut s = newsletter(100, 2_000, domains);
        assert!(s.next(0, 100, &rated).is_empty());
        s.upsert(item(RESET, &format!("d{}", domains - 1), 0));
        assert_eq!(taken(s.next(0, 100, &rated)), [RESET]);
        s.remove(id(RESET));
        s.tokens("p", 2, 100);
        assert_eq!(taken(s.next(0, 100, &rated)), [0]);
    }
}

#[test]
fn bulk_mail_leaves_a_quarter_of_the_credit() {
    let mut s = newsletter(100, 1_000, 500);
    s.set_providers([], |_| true);
    assert_eq!(taken(s.next(0, 1_000, &free_slots(20))).len(), 75);
    s.upsert(item(RESET, "d499", 0));
    assert_eq!(taken(s.next(0, 1_000, &free_slots(20))), [RESET]);
}

#[test]
fn bulk_mail_is_not_starved_by_credit_leases_or_tokens() {
    for (credits, is_rated) in [(1, false), (100, false), (100, true)] {
        for domain in ["d0", "d1"] {
            let limits = |_: &str| Limit { leases: 1, first: 1, rated: is_rated };
            let mut s = newsletter(credits, 1_000, 1);
            s.learn_provider(domain, "p", 0);
            for n in 0..1_000 {
                s.upsert(item(RESET + n, domain, 0));
            }
            let mut all = Vec::new();
            for now in 0..200 {
                s.worker("r", credits);
                s.tokens("p", 1, now + 1);
                for n in taken(s.next(now, 100, &limits)) {
                    s.remove(id(n));
                    all.push(n);
                }
            }
            let bulk = all.iter().filter(|n| **n < RESET).count();
            let case = format!("{credits} {is_rated} {domain}: {bulk} of {}", all.len());
            assert!(bulk >= 20 && bulk * 3 < all.len(), "{case}");
        }
    }
}

#[test]
fn a_sender_that_becomes_bulk_or_ceases_to_takes_its_due_mail_along() {
    let mut s = newsletter(100, 10, 1);
    let limits = free_slots(100);
    for n in 0..10 {
        s.upsert(item(RESET + n, "d0", 0));
    }
    assert_eq!(taken(s.next(0, 2, &limits)), [RESET, RESET + 1]);
    s.set_bulk_senders(["s"]);
    assert_eq!(taken(s.next(0, 2, &limits)), [0, 1]);
    assert_eq!(taken(s.next(0, 100, &limits)).len(), 16);
}

#[test]
fn a_lease_that_is_read_again_still_counts_as_bulk_mail() {
    let mut s = newsletter(100, 10, 1);
    s.leased_for(Mail { sender: key("news"), ..to("d0") }, id(500), 7, 9_000);
    s.upsert(item(RESET, "d0", 0));
    assert_eq!(taken(s.next(0, 100, &free_slots(1))), [RESET]);
}
