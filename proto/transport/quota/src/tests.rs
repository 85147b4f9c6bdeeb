//! A simulation of holders and coordinators on a faulty network. The limits must always hold, and
//! every holder must be served once the faults stop.
use crate::{Coordinator, Grant, Limit, Need, Quota, QuotaRequest, RENEW_MS, Timing, TokenCounts, TokenKind, VALID_MS};
use proptest::prelude::*;

const STEP: u64 = 10;
const OVERLAP: u64 = 1_200;
/// A holder's timeout for a reply, in milliseconds.
const REPLY_TIMEOUT_MS: u64 = 700;

/// A seeded random number generator (xorshift).
struct Rng(u64);

impl Rng {
    fn roll(&mut self, sides: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % sides
    }
    fn one_in(&mut self, sides: u64) -> bool {
        self.roll(sides) == 0
    }
}

struct Holder {
    /// The name of this run of the holder, which changes when it restarts.
    name: String,
    /// Milliseconds by which the holder's clock is ahead.
    ahead: u64,
    quota: Quota,
    /// The number of attempts that are waiting to start.
    backlog: u32,
    /// The maximum number of attempts that it runs at once.
    concurrency: u32,
    /// The end times of the running attempts.
    busy: Vec<u64>,
    open: u32,
    sequence: u64,
    next_ask: u64,
    /// The pending request: its time by the holder's clock, its sequence number and its content.
    asked: Option<(u64, u64, Need)>,
    begun: u64,
}

impl Holder {
    fn new(number: u64, run: u64, ahead: u64) -> Self {
        Self {
            name: format!("h{number}/{run}"),
            ahead,
            quota: Quota::default(),
            backlog: 0,
            concurrency: 0,
            busy: Vec::new(),
            open: 0,
            sequence: 0,
            next_ask: 0,
            asked: None,
            begun: 0,
        }
    }

    fn held(&self, now: u64) -> u32 {
        self.quota.allowed(now + self.ahead).max(self.open)
    }
}

#[derive(Clone)]
enum Packet {
    Request { holder: usize, name: String, sequence: u64, need: Need, coordinator: usize },
    Reply { holder: usize, name: String, sequence: u64, grant: Grant },
}

struct World {
    now: u64,
    rng: Rng,
    limit: Limit,
    holders: Vec<Holder>,
    runs: u64,
    /// The coordinators, each with the time at which it stops answering.
    coordinators: Vec<(Coordinator, u64)>,
    packets: Vec<(u64, Packet)>,
    faults: bool,
    opened: Vec<u64>,
}

impl World {
    fn new(seed: u64, limit: Limit, holders: u64) -> Self {
        let mut rng = Rng(seed | 1);
        let holders = (0..holders).map(|n| Holder::new(n, 0, rng.roll(1_000_000))).collect();
        Self {
            now: 5_000_000,
            rng,
            limit,
            holders,
            runs: 0,
            coordinators: vec![(Coordinator::new(5_000_000, Timing::with_overlap(OVERLAP)), u64::MAX)],
            packets: Vec::new(),
            faults: true,
            opened: Vec::new(),
        }
    }

    fn step(&mut self) {
        self.now += STEP;
        if self.faults {
            self.inject_fault();
        }
        for n in 0..self.holders.len() {
            self.work(n);
            self.ask(n);
        }
        let now = self.now;
        let due: Vec<Packet> = self.packets.extract_if(.., |(at, _)| *at <= now).map(|(_, p)| p).collect();
        for packet in due {
            self.arrive(packet);
        }
    }

    fn inject_fault(&mut self) {
        if self.rng.one_in(600) {
            // Elect a new leader. The old one keeps granting for a while.
            let until = self.now + self.rng.roll(OVERLAP);
            if let Some((_, end)) = self.coordinators.last_mut() {
                *end = until;
            }
            self.coordinators.push((Coordinator::new(self.now, Timing::with_overlap(OVERLAP)), u64::MAX));
        }
        if self.rng.one_in(500) {
            let n = self.rng.roll(self.holders.len() as u64);
            self.runs += 1;
            let ahead = self.rng.roll(1_000_000);
            self.holders[n as usize] = Holder::new(n, self.runs, ahead);
        }
        if self.rng.one_in(40) {
            let n = self.rng.roll(self.holders.len() as u64) as usize;
            let backlog = self.rng.roll(60);
            let concurrency = 1 + self.rng.roll(8);
            self.holders[n].backlog = backlog as u32;
            self.holders[n].concurrency = concurrency as u32;
        }
    }

    fn work(&mut self, n: usize) {
        let now = self.now;
        let rated = self.limit.connections_per_minute.is_some();
        let h = &mut self.holders[n];
        let own = now + h.ahead;
        let before = h.busy.len();
        h.busy.retain(|end| *end > now);
        for _ in h.busy.len()..before {
            h.quota.end();
        }
        // Close idle connections that exceed the quota, and sometimes all idle ones.
        let idle = h.open.saturating_sub(h.busy.len() as u32);
        let mut close = idle.min(h.quota.excess(own));
        if self.rng.one_in(100) {
            close = idle;
        }
        for _ in 0..close {
            h.open -= 1;
            h.quota.close();
        }
        while h.backlog > 0 && (h.busy.len() as u32) < h.concurrency && h.quota.begin(own) {
            if h.open <= h.busy.len() as u32 {
                if rated && !h.quota.spend(TokenKind::Connection, own) {
                    h.quota.end();
                    break;
                }
                assert!(h.quota.open(own), "a place for each attempt that began");
                h.open += 1;
                self.opened.push(now);
            }
            h.backlog -= 1;
            h.begun += 1;
            h.busy.push(now + 10 + self.rng.roll(800));
        }
    }

    fn ask(&mut self, n: usize) {
        let now = self.now;
        let h = &mut self.holders[n];
        let own = now + h.ahead;
        if h.asked.is_some_and(|(at, _, _)| own >= at + REPLY_TIMEOUT_MS) {
            h.asked = None;
            h.next_ask = own + 200;
        }
        let urgent = h.backlog > 0 && h.quota.allowed(own) == 0;
        if h.asked.is_some() || own < h.next_ask && !(urgent && self.rng.one_in(3)) {
            return;
        }
        let waiting = h.backlog.min(h.concurrency.saturating_sub(h.busy.len() as u32));
        let tokens = if self.limit.connections_per_minute.is_some() { waiting } else { 0 };
        let need = h.quota.need(waiting, TokenCounts { connections: tokens, ..TokenCounts::default() }, own);
        h.sequence += 1;
        h.next_ask = own + RENEW_MS;
        h.asked = Some((own, h.sequence, need));
        // Ask the newest coordinator or, as a fault, its predecessor.
        let mut coordinator = self.coordinators.len() - 1;
        if self.faults && coordinator > 0 && self.rng.one_in(3) {
            coordinator -= 1;
        }
        let packet = Packet::Request { holder: n, name: h.name.clone(), sequence: h.sequence, need, coordinator };
        self.send(packet);
    }

    fn send(&mut self, packet: Packet) {
        let delay = if !self.faults {
            1
        } else if self.rng.one_in(12) {
            return;
        } else if self.rng.one_in(8) {
            self.rng.roll(4_000)
        } else {
            self.rng.roll(30)
        };
        self.packets.push((self.now + delay, packet));
    }

    fn arrive(&mut self, packet: Packet) {
        let now = self.now;
        let limit = self.limit;
        match packet {
            Packet::Request { holder, name, sequence, need, coordinator } => {
                let Some((coordinator, end)) = self.coordinators.get_mut(coordinator) else {
                    return;
                };
                if now > *end {
                    return;
                }
                let asks = [QuotaRequest { destination: "d.example", need }];
                if let Some(grants) = coordinator.answer(&name, sequence, asks, now, |_| limit) {
                    self.send(Packet::Reply { holder, name, sequence, grant: grants[0] });
                }
            }
            Packet::Reply { holder, name, sequence, grant } => {
                let h = &mut self.holders[holder];
                if let Some((at, asked, need)) = h.asked.filter(|_| h.name == name)
                    && asked == sequence
                {
                    h.asked = None;
                    h.quota.granted(at, VALID_MS, need, grant);
                    if h.quota.holds_less_than_reserved(now + h.ahead) {
                        h.next_ask = now + h.ahead;
                    }
                }
            }
        }
    }

    fn held(&self) -> u32 {
        self.holders.iter().map(|h| h.held(self.now)).sum()
    }

    fn stop_faults(&mut self) {
        self.faults = false;
        for _ in 0..1_000 {
            self.step();
        }
    }
}

fn slots(connections: u32) -> Limit {
    Limit { connections, connections_per_minute: None, messages_per_minute: None }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    /// The slot limit holds at every step, despite lost, late and repeated replies, dead holders,
    /// and two coordinators at once. After the faults, every holder is served and all slots are
    /// released.
    #[test]
    fn slots_never_exceed_the_limit_and_every_holder_gets_a_turn(
        seed in any::<u64>(),
        limit in 1u32..8,
        holders in 1u64..7,
    ) {
        let mut w = World::new(seed, slots(limit), holders);
        for _ in 0..4_000 {
            w.step();
            prop_assert!(w.held() <= limit, "{} of {limit} at {}", w.held(), w.now);
        }
        w.stop_faults();
        for h in &mut w.holders {
            h.backlog = 1_000_000;
            h.concurrency = 5;
            h.begun = 0;
        }
        // Allow one second per turn, two for the handover, and about one for a transaction.
        let rounds = (4 * holders / u64::from(limit) + 8) * 100;
        for _ in 0..rounds {
            w.step();
            prop_assert!(w.held() <= limit);
        }
        for h in &w.holders {
            prop_assert!(
                h.begun > 0,
                "{} never began; {:?}",
                h.name,
                w.holders.iter().map(|h| h.begun).collect::<Vec<_>>()
            );
        }
        for h in &mut w.holders {
            h.backlog = 0;
        }
        w.stop_faults();
        for h in &mut w.holders {
            while h.open > 0 { h.open -= 1; h.quota.close(); }
        }
        w.stop_faults();
        let (coordinator, _) = w.coordinators.last_mut().unwrap();
        let need = Need { needs: limit, ..Need::default() };
        let ask = QuotaRequest { destination: "d.example", need };
        let grants = coordinator.answer("newcomer", 1, [ask], w.now, |_| slots(limit)).unwrap();
        prop_assert_eq!(grants[0].slots, limit, "unused places came back");
    }

    /// The connection rate holds over every period, under the same faults.
    #[test]
    fn tokens_never_exceed_the_rate_and_everybody_gets_some(
        seed in any::<u64>(),
        rate in 1u32..600,
        holders in 1u64..6,
    ) {
        let limit = Limit { connections_per_minute: Some(rate), ..slots(50) };
        let mut w = World::new(seed, limit, holders);
        for _ in 0..6_000 {
            w.step();
        }
        w.stop_faults();
        for h in &mut w.holders {
            h.backlog = 1_000_000;
            h.concurrency = 5;
            h.begun = 0;
            h.open = 0;
            h.quota = Quota::default();
            h.busy.clear();
        }
        let all_once = 60_000 * holders / u64::from(rate) + 10_000;
        for _ in 0..all_once / STEP {
            w.step();
        }
        for (i, first) in w.opened.iter().enumerate() {
            for (j, last) in w.opened.iter().enumerate().skip(i).step_by(1 + (w.opened.len() - i) / 40) {
                let max = (last - first + 3_000) * u64::from(rate) / 60_000 + 1;
                prop_assert!((j - i + 1) as u64 <= max, "{} in {} ms at {rate} per minute", j - i + 1, last - first);
            }
        }
        for h in &w.holders {
            prop_assert!(h.begun > 0, "{} got no token in {all_once} ms", h.name);
        }
    }
}

#[test]
fn only_the_first_coordinator_of_a_cluster_grants_at_once() {
    let timing = Timing::with_overlap(OVERLAP);
    for (mut coordinator, grants_at_once) in
        [(Coordinator::first(7, timing), true), (Coordinator::new(7, timing), false)]
    {
        let need = Need { needs: 5, ..Need::default() };
        let ask = QuotaRequest { destination: "d", need };
        let grants = coordinator.answer("a", 1, [ask], 8, |_| slots(20)).unwrap();
        assert_eq!(grants[0].slots > 0, grants_at_once);
    }
}

#[test]
fn shares_follow_the_backlog() {
    let mut d = Coordinator::new(0, Timing::with_overlap(OVERLAP));
    let mut ask = |name: &str, n: u64, now: u64, holds: u32, needs: u32| {
        let need = Need { holds, needs, open: holds, ..Need::default() };
        let ask = QuotaRequest { destination: "d", need };
        d.answer(name, n, [ask], now, |_| slots(20)).unwrap()[0].slots
    };
    assert_eq!(ask("a", 1, 10_000, 0, 90), 20);
    assert_eq!(ask("b", 1, 10_100, 0, 30), 0, "all are taken");
    assert_eq!(ask("a", 2, 11_000, 20, 90), 15);
    assert_eq!(ask("b", 2, 11_100, 0, 30), 0, "not before they are given back");
    assert_eq!(ask("a", 3, 12_000, 15, 90), 15);
    assert_eq!(ask("b", 3, 12_100, 0, 30), 5);
    // The demand of the busiest holder drops, and its slots move to the other.
    assert_eq!(ask("a", 4, 13_000, 15, 2), 2);
    assert_eq!(ask("a", 5, 13_001, 2, 2), 2);
    assert_eq!(ask("b", 4, 13_100, 5, 30), 18);
}

#[test]
fn a_new_coordinator_confirms_and_gives_nothing_for_a_while() {
    let mut d = Coordinator::new(0, Timing::with_overlap(OVERLAP));
    let mut ask = |name: &str, n: u64, now: u64, holds: u32, needs: u32| {
        let need = Need { holds, needs, open: holds, ..Need::default() };
        let ask = QuotaRequest { destination: "d", need };
        d.answer(name, n, [ask], now, |_| slots(20)).map(|g| g[0].slots)
    };
    assert_eq!(ask("a", 7, 10, 4, 9), Some(4));
    assert_eq!(ask("b", 3, 20, 0, 9), Some(0));
    assert_eq!(ask("b", 3, 30, 0, 9), None, "an old question");
    assert_eq!(ask("a", 8, 4_499, 4, 9), Some(4));
    assert_eq!(ask("a", 9, 4_500, 4, 9), Some(9));
}

#[test]
fn nothing_is_remembered_of_holders_that_are_gone() {
    let mut d = Coordinator::new(0, Timing::with_overlap(OVERLAP));
    let limit = Limit { messages_per_minute: Some(60), ..slots(2) };
    for n in 0..100 {
        let need = Need { needs: 1, ..Need::default() };
        let name = format!("d{n}");
        d.answer("a", n + 1, [QuotaRequest { destination: &name, need }], 10_000 + n, |_| limit);
    }
    assert_eq!(d.destinations(), 100);
    d.answer("b", 1, [], 20_000, |_| limit);
    assert_eq!(d.destinations(), 0);
    assert!(d.answer("a", 1, [], 30_000, |_| limit).is_some(), "its numbers too");
}
