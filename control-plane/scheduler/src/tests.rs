//! Tests of the scheduler's rules, and of its invariants under random operations.
use crate::{
    Assignment, Attempt, BloomFilter, LastError, Limit, Limits, Mail, NewItem, PauseScope, Route, Routing, Scheduler,
    SenderKey, Traits, Verdict, backoff::Outcome,
};
use sealane_types::{MessageId, ShardId};
use std::{collections::BTreeMap, sync::Arc};

mod bulk;
mod hops;
mod isolation;
mod limits;
mod pauses;
mod stalls;
mod survey;
mod turns;
mod waiting;
mod walk;

fn id_in(shard: u8, n: u64) -> MessageId {
    MessageId::new(ShardId::new(shard.into()).unwrap(), n, [0; 9])
}

fn id(n: u64) -> MessageId {
    id_in(1, n)
}

fn item(n: u64, destination: &str, due_ms: u64) -> NewItem<'_> {
    NewItem {
        id: id(n),
        destination,
        sender: key("s"),
        traits: Traits::default(),
        prefer: "",
        due_ms,
        expires_ms: 1_000_000_000,
        held: false,
        priority: 0,
        bloom_filter: BloomFilter::default(),
        uneven: false,
        trouble: crate::Trouble::None,
    }
}

fn to(destination: &str) -> Mail<'_> {
    Mail { destination, sender: key(""), traits: Traits::default() }
}

fn refused(scope: PauseScope) -> Verdict {
    Verdict::Refused(scope, LastError::default())
}

impl Scheduler {
    /// Ends the uncommitted lease of message `n` with this verdict, which a host of the provider "p" gave.
    fn finish(&mut self, n: u64, verdict: Verdict, now_ms: u64, limits: &impl Limits) {
        let attempt = Attempt { id: id(n), epoch: 1, verdict, provider: Some("p") };
        self.report(attempt, now_ms, 500, limits);
        self.remove(id(n));
    }
}

fn static_route(host: &str, limit: Limit) -> Route {
    Route { first_host: host.to_owned(), limit, is_static: true }
}

/// The host of each routed destination, and the limit of every host.
#[derive(Debug)]
struct Routes(BTreeMap<&'static str, &'static str>, Limit);

impl Routing for Routes {
    fn route(&self, destination: &str) -> Option<(String, Route)> {
        let host = self.0.get(destination)?;
        Some((format!("via {host}"), static_route(host, self.1)))
    }

    fn source(&self, _: &str, _: &SenderKey) -> &str {
        ""
    }
}

fn routes(hosts: &[(&'static str, &'static str)], limit: Limit) -> Arc<dyn Routing> {
    Arc::new(Routes(hosts.iter().copied().collect(), limit))
}

fn free_slots(n: u32) -> impl Fn(&str) -> Limit {
    move |_: &str| Limit { leases: n, first: n, rated: false }
}

fn taken(a: Vec<Assignment>) -> Vec<u64> {
    a.into_iter().flat_map(|a| a.items).map(|i| i.id.time_ms()).collect()
}

fn with_relay(credits: u32) -> Scheduler {
    let mut s = Scheduler::new();
    s.worker("r", credits);
    s
}

/// Returns the key of a submitter, which outlives the test.
fn key(submitter: &str) -> &'static SenderKey {
    Box::leak(Box::new(SenderKey::of_submitter(submitter)))
}
