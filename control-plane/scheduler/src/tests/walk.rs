//! A property test that checks the scheduler's invariants under random operations.
use super::*;
use proptest::prelude::*;
use sealane_quota::Tokens;

#[derive(Debug, Clone)]
enum Do {
    New { n: u64, destination: u8, sender: u8, delay: u64 },
    Work { max: usize },
    Settle { keep: bool },
    Refuse { destination: u8 },
    Tokens { n: u32, ms: u64 },
    Crowded,
    Reserve { n: u64, destination: u8 },
    Pass { ms: u64 },
}

fn step() -> impl Strategy<Value = Do> {
    prop_oneof![
        6 => (0u64..40, 0u8..4, 0u8..3, 0u64..300)
            .prop_map(|(n, destination, sender, delay)| Do::New { n, destination, sender, delay }),
        4 => (1usize..6).prop_map(|max| Do::Work { max }),
        4 => any::<bool>().prop_map(|keep| Do::Settle { keep }),
        1 => (0u8..4).prop_map(|destination| Do::Refuse { destination }),
        2 => (1u32..4, 1u64..500).prop_map(|(n, ms)| Do::Tokens { n, ms }),
        1 => Just(Do::Crowded),
        2 => (100u64..140, 0u8..4).prop_map(|(n, destination)| Do::Reserve { n, destination }),
        3 => (1u64..400).prop_map(|ms| Do::Pass { ms }),
    ]
}

proptest! {
    /// At every step, concurrency limits hold, every rate-limited delivery has a token, and nothing
    /// is assigned early, twice or during a pause. At the end, everything has been assigned and no
    /// state is left.
    #[test]
    fn random_work_keeps_every_rule(
        steps in prop::collection::vec(step(), 1..120),
        limit in 1u32..4,
        credits in 1u32..6,
    ) {
        let limits = |d: &str| Limit { leases: limit, first: limit, rated: d == "d0" };
        let mut s = with_relay(credits);
        let mut now = 1_000u64;
        let mut waiting: BTreeMap<u64, (String, u64)> = BTreeMap::new();
        let mut held: Vec<(u64, String)> = Vec::new();
        let mut pauses: BTreeMap<String, u64> = BTreeMap::new();
        let mut tokens = Tokens::default();
        let check = |held: &Vec<(u64, String)>| {
            for d in 0..4 {
                let name = format!("d{d}");
                let n = held.iter().filter(|(_, h)| *h == name).count();
                prop_assert!(n <= limit as usize, "{n} at {name}");
            }
            Ok(())
        };
        for step in steps {
            match step {
                Do::New { n, destination, sender, delay } => {
                    if held.iter().any(|(h, _)| *h == n) { continue; }
                    let destination = format!("d{destination}");
                    let sender = format!("s{sender}");
                    // Each message has one destination in this test, so remove its earlier item
                    // first.
                    s.remove(id(n));
                    s.upsert(NewItem { sender: key(&sender), ..item(n, &destination, now + delay) });
                    waiting.insert(n, (destination, now + delay));
                }
                Do::Work { max } => {
                    let spent = u32::try_from(held.len()).unwrap();
                    s.worker("r", credits.saturating_sub(spent));
                    for i in s.next(now, max, &limits).into_iter().flat_map(|a| a.items) {
                        let n = i.id.time_ms();
                        let (destination, due) = waiting.remove(&n).expect("assigned twice or never offered");
                        prop_assert_eq!(&destination, &i.destination);
                        prop_assert!(due <= now);
                        prop_assert!(pauses.get(&destination).is_none_or(|until| now >= *until * 8 / 10));
                        prop_assert!(destination != "d0" || tokens.take(now), "no token");
                        held.push((n, destination));
                    }
                    check(&held)?;
                    prop_assert!(held.len() <= credits as usize || spent as usize >= held.len());
                }
                Do::Settle { keep } => {
                    if held.is_empty() { continue; }
                    let (n, destination) = held.remove(0);
                    if keep {
                        s.leased(id(n), &destination, 3, now + 10_000_000);
                        held.push((n, destination));
                    } else {
                        s.outcome(&destination, Outcome::Delivered, now, 0, &limits);
                        s.remove(id(n));
                    }
                }
                Do::Refuse { destination } => {
                    let name = format!("d{destination}");
                    s.outcome(&name, Outcome::Refused, now, 0, &limits);
                }
                Do::Tokens { n, ms } => {
                    // The scheduler ignores tokens for a destination that it does not know.
                    let known = waiting.values().any(|(d, _)| d == "d0") || held.iter().any(|(_, d)| d == "d0");
                    if known {
                        s.tokens("d0", n, now + ms);
                        tokens.add(n, now + ms);
                    }
                }
                Do::Crowded => {
                    if let Some((n, _)) = held.first() {
                        s.no_connection_slot(id(*n), 3, now, &limits);
                    }
                }
                Do::Reserve { n, destination } => {
                    let name = format!("d{destination}");
                    if held.iter().any(|(h, _)| *h == n) { continue; }
                    let due = waiting.values().any(|(d, due)| *d == name && *due <= now);
                    s.next(now, 0, &limits);
                    if s.reserve(id(n), to(&name), "r", now, &limits) {
                        prop_assert!(!due, "before those that wait");
                        prop_assert!(destination != 0 || tokens.take(now), "no token");
                        held.push((n, name));
                    }
                    check(&held)?;
                }
                Do::Pass { ms } => now += ms,
            }
            pauses.clear();
            for b in s.busiest(10) {
                if let Some(until) = b.held_until_ms { pauses.insert(b.destination, until); }
            }
        }
        let mut rounds = 0;
        while !waiting.is_empty() || !held.is_empty() {
            for (n, destination) in std::mem::take(&mut held) {
                s.outcome(&destination, Outcome::Delivered, now, 0, &limits);
                s.remove(id(n));
            }
            now += 2_000;
            s.worker("r", credits);
            for short in s.short(now, 10, &limits) {
                prop_assert_eq!(&short.destination, "d0");
                prop_assert!(short.tokens <= limit);
                s.tokens("d0", short.tokens, now + 1_000);
            }
            for i in s.next(now, 1000, &limits).into_iter().flat_map(|a| a.items) {
                let n = i.id.time_ms();
                let (destination, _) = waiting.remove(&n).expect("assigned twice or never offered");
                held.push((n, destination));
            }
            check(&held)?;
            rounds += 1;
            prop_assert!(rounds < 2_000, "stuck with {waiting:?} {:?}", s.busiest(10));
        }
        s.next(now + 10_000_000, 10, &limits);
        s.worker_gone("r");
        prop_assert_eq!(s.remembered(), (0, 0, 0));
    }
}
