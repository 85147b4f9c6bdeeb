//! A property test: mail that can be delivered is delivered as if the mail that fails were not there.
//!
//! A generated world has next hops that refuse some mail. The same deliverable mail runs through it
//! twice, with and without the mail that is refused.
use super::*;
use crate::{TlsDemand, destination_via};
use proptest::prelude::*;

/// The length of an attempt, which is also the step of the simulated time.
const STEP_MS: u64 = 500;
const RETRY_MS: u64 = 20_000;
/// Mail arrives until this time, which is long enough for a pause to reach its greatest length.
const ARRIVALS_MS: u64 = 600_000;
const REPAIR_MS: u64 = 700_000;
/// The number of pauses, at their shortest, that fit before the repair.
const MAX_PROBES: usize = 11;

/// Each destination's domain, Flow rule and next hop. "big" is a provider, the hop "mx" has one
/// destination, and the others are routes.
const DESTINATIONS: [(&str, Option<&str>, &str); 7] = [
    ("alone", None, "mx"),
    ("hosted-1", None, "big"),
    ("hosted-2", None, "big"),
    ("routed-1", None, "smart"),
    ("routed-2", None, "smart"),
    ("ours", None, "old"),
    ("ours", Some("move/users"), "new"),
];
/// Each sender's submitter, reverse-path and source address.
const SENDERS: [(&str, &str, &str); 5] = [
    ("shop", "a@one.example", ""),
    ("shop", "a@two.example", ""),
    ("news", "a@one.example", "192.0.2.9"),
    ("", "a@one.example", ""),
    ("", "b@one.example", ""),
];
const DEMANDS: [TlsDemand; 3] = [TlsDemand::Policy, TlsDemand::Required, TlsDemand::Waived];

#[derive(Debug, Clone, Copy)]
struct Message {
    destination: usize,
    sender: usize,
    tls: TlsDemand,
    arrives_ms: u64,
}

impl Message {
    fn hop(&self) -> &'static str {
        DESTINATIONS[self.destination].2
    }

    fn destination(&self) -> String {
        match DESTINATIONS[self.destination] {
            (domain, Some(rule), _) => destination_via(domain, rule),
            (domain, None, _) => domain.to_owned(),
        }
    }
}

/// A failure of `like`, and of all mail that is the same in `scope`.
#[derive(Debug, Clone, Copy)]
struct Fault {
    scope: PauseScope,
    like: Message,
}

impl Fault {
    fn refuses(&self, m: &Message) -> bool {
        let like = &self.like;
        m.hop() == like.hop()
            && match self.scope {
                PauseScope::Hop => true,
                PauseScope::Source => SENDERS[m.sender].2 == SENDERS[like.sender].2,
                PauseScope::Destination => m.destination == like.destination,
                PauseScope::TlsDemand => (m.destination, m.tls) == (like.destination, like.tls),
                PauseScope::Sender => m.sender == like.sender,
            }
    }
}

/// Returns the scope of the failure that a message meets first.
fn failure(faults: &[Fault], m: &Message) -> Option<PauseScope> {
    let met = faults.iter().filter(|fault| fault.refuses(m));
    met.map(|fault| fault.scope).max()
}

#[derive(Debug)]
struct World;

impl Routing for World {
    fn route(&self, destination: &str) -> Option<(String, Route)> {
        let hop = match destination {
            "routed-1" | "routed-2" => "smart",
            "ours" => "old",
            "ours move/users" => "new",
            _ => return None,
        };
        Some((hop.to_owned(), static_route(hop, Limit::NONE)))
    }

    fn source(&self, _: &str, sender: &SenderKey) -> &str {
        let found = SENDERS.iter().find(|(submitter, ..)| *submitter == sender.submitter);
        found.map_or("", |(.., source)| source)
    }
}

#[derive(Debug, Default)]
struct History {
    /// When each message was delivered.
    delivered_ms: BTreeMap<u64, u64>,
    /// When each failed attempt began, with its message.
    failed: Vec<(u64, u64)>,
}

/// Runs numbered messages until all are delivered, which those that fail are after the repair.
fn run(messages: &BTreeMap<u64, Message>, faults: &[Fault], leases: u32) -> History {
    let mut s = Scheduler::new();
    let limits = free_slots(leases);
    s.set_providers(["big"], |_| true);
    s.set_routing(Arc::new(World));
    s.learn_provider("hosted-1", "big", 0);
    s.learn_provider("hosted-2", "big", 0);
    let queue = |s: &mut Scheduler, n: u64, due_ms| {
        let m = messages[&n];
        let (sender, reverse_path, _) = SENDERS[m.sender];
        s.upsert(NewItem {
            sender: key(sender),
            traits: Traits::new(sender, reverse_path, m.tls),
            ..item(n, &m.destination(), due_ms)
        });
    };
    for (n, m) in messages {
        queue(&mut s, *n, m.arrives_ms);
    }
    let mut history = History::default();
    let mut now = 0;
    while history.delivered_ms.len() < messages.len() {
        assert!(now < 3 * REPAIR_MS, "mail is stuck: {history:?}");
        s.worker("r", 10_000);
        s.limits_changed();
        let leased = taken(s.next(now, 10_000, &limits));
        let began = now;
        now += STEP_MS;
        for n in leased {
            let m = &messages[&n];
            let failure = failure(faults, m).filter(|_| now < REPAIR_MS);
            let attempt = Attempt {
                id: id(n),
                epoch: 1,
                verdict: failure.map_or(Verdict::Delivered, refused),
                provider: Some(m.hop()),
            };
            s.report(attempt, now, 0, &limits);
            s.remove(id(n));
            if failure.is_some() {
                history.failed.push((began, n));
                queue(&mut s, n, now + RETRY_MS);
            } else {
                history.delivered_ms.insert(n, now);
            }
        }
    }
    s.next(now + 10_000_000, 1, &limits);
    s.worker_gone("r");
    assert_eq!((s.remembered().0, s.pause_count()), (0, 0));
    history
}

fn message() -> impl Strategy<Value = Message> {
    // Half of the mail arrives in a few bursts.
    let arrival = prop_oneof![0..ARRIVALS_MS, (0..3u64).prop_map(|n| n * 250_000)];
    let parts = (0..DESTINATIONS.len(), 0..SENDERS.len(), 0..DEMANDS.len());
    (parts, arrival).prop_map(|((destination, sender, demand), arrives_ms)| Message {
        destination,
        sender,
        tls: DEMANDS[demand],
        arrives_ms,
    })
}

fn fault() -> impl Strategy<Value = Fault> {
    use PauseScope::{Destination, Hop, Sender, Source, TlsDemand};
    let scope = prop::sample::select(vec![Sender, TlsDemand, Destination, Source, Hop]);
    (scope, message()).prop_map(|(scope, like)| Fault { scope, like })
}

proptest! {
    #[test]
    fn deliverable_mail_is_delivered_as_if_the_failing_mail_were_not_there(
        messages in prop::collection::vec(message(), 1..200),
        faults in prop::collection::vec(fault(), 1..8),
        leases in prop_oneof![Just(1_000), 1..5u32],
    ) {
        let all: BTreeMap<u64, Message> = (0..).zip(messages).collect();
        let mut deliverable = all.clone();
        deliverable.retain(|_, m| failure(&faults, m).is_none());
        let alone = run(&deliverable, &[], leases);
        let beside = run(&all, &faults, leases);

        for (n, m) in &deliverable {
            let expected = alone.delivered_ms[n];
            let delivered = beside.delivered_ms[n];
            if leases as usize >= all.len() {
                prop_assert_eq!(delivered, expected, "message {}", n);
                continue;
            }
            // Under tight limits a message waits for attempts that use its hop, but never for a pause.
            let begins = m.arrives_ms.next_multiple_of(STEP_MS);
            for step in (begins..delivered - STEP_MS).step_by(STEP_MS as usize) {
                let failed = beside.failed.iter().map(|(began, n)| (*began, n));
                let delivered = beside.delivered_ms.iter().map(|(n, at)| (at - STEP_MS, n));
                let mut attempts = failed.chain(delivered);
                let is_busy = attempts.any(|(began, n)| began == step && all[n].hop() == m.hop());
                prop_assert!(is_busy, "message {n} waits at {step} for nothing");
            }
        }

        // Once a fault has shown, only probes meet it, unless a wider one hides it.
        let is_forgeable = |f: &Fault| f.scope == PauseScope::Sender && SENDERS[f.like.sender].0.is_empty();
        for fault in faults.iter().filter(|fault| !is_forgeable(fault)) {
            let meets = |n: &u64| fault.refuses(&all[n]) && failure(&faults, &all[n]) == Some(fault.scope);
            let attempts: Vec<u64> = beside.failed.iter().filter(|(_, n)| meets(n)).map(|(at, _)| *at).collect();
            let probes = attempts.iter().filter(|at| Some(*at) > attempts.first()).count();
            prop_assert!(probes <= MAX_PROBES, "{probes} probes for {fault:?}");
        }
    }
}
