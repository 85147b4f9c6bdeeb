//! Tests of attempts that get no greeting.
use super::*;

/// Gives each submitter a source address of its own. With a limit, all domains go through one host.
#[derive(Debug)]
struct OwnAddresses(Option<Limit>);

impl Routing for OwnAddresses {
    fn route(&self, _: &str) -> Option<(String, Route)> {
        self.0.map(|limit| ("via h".to_owned(), static_route("h", limit)))
    }

    fn source(&self, _: &str, sender: &SenderKey) -> &str {
        if sender.submitter == "ignored" { "192.0.2.1" } else { "192.0.2.2" }
    }
}

fn from<'a>(sender: &str, n: u64, destination: &'a str) -> NewItem<'a> {
    NewItem { sender: key(sender), ..item(n, destination, 0) }
}

#[test]
fn attempts_without_a_greeting_leave_a_shared_limit_to_other_sources() {
    let limits = free_slots(4);
    for (host, other_domain) in [(None, "a"), (Some(limits("h")), "b")] {
        let mut s = with_relay(100);
        s.set_routing(Arc::new(OwnAddresses(host)));
        (0..30).for_each(|n| s.upsert(from("ignored", n, "a")));
        let hanging = taken(s.next(0, 100, &limits));
        s.upsert(from("other", 99, other_domain));
        assert_eq!((hanging.len(), taken(s.next(1, 100, &limits))), (4, vec![]));
        for n in &hanging {
            s.stalled(id(*n), 1);
            s.stalled(id(*n), 1);
        }
        assert_eq!(taken(s.next(2, 100, &limits)), [99]);
        // A lease that gave up its slot lowers no limit, and one more attempt takes its place.
        s.no_connection_slot(id(hanging[0]), 1, 3, &limits);
        s.remove(id(hanging[0]));
        s.remove(id(hanging[1]));
        let probes = taken(s.next(3, 100, &limits));
        assert_eq!(probes.len(), 1);
        s.finish(99, Verdict::Delivered, 4, &limits);
        assert!(s.next(1_000, 100, &limits).is_empty());
        s.finish(probes[0], Verdict::Delivered, 1_001, &limits);
        assert_eq!(taken(s.next(1_001, 100, &limits)).len(), 2, "the source has its limit again");
        (0..30).for_each(|n| s.remove(id(n)));
        s.next(10_000_000, 1, &limits);
        assert_eq!((s.pause_count(), s.remembered().0), (0, 0));
    }
}

#[test]
fn one_connection_that_hangs_does_not_stop_its_source() {
    let mut s = with_relay(100);
    let limits = free_slots(4);
    s.upsert(item(1, "a", 0));
    assert_eq!(taken(s.next(0, 100, &limits)), [1]);
    s.stalled(id(1), 1);
    s.upsert(item(2, "a", 0));
    assert_eq!(taken(s.next(1, 100, &limits)), [2]);
}
