//! The route watch: it shares what attempts have shown of each route, and probes a route that has had none lately.
//!
//! The observations are replicated, so one relay's attempt spares all others the probe. A relay claims a probe by
//! changing the observation at the revision that it has read.
use super::{DeliveryEngine, QueueControl, report::route_log::is_silent_on};
use sealane_client::MonitoringClient;
use sealane_policy::{PolicySnapshot, WatchedRoute};
use sealane_runtime::{
    blocking,
    panics::{Scope, contain},
    world,
};
use sealane_types::DAY_MS;
use sealane_wire::v1::{self, observation::About, route_observation::Outcome};
use std::{collections::BTreeMap, sync::Arc};
use tokio::task::JoinSet;

/// The time between two probes of a route, in grace periods. With the default, that is an hour.
const PROBE_INTERVAL: u64 = 6;
/// Maximum number of probes that one relay runs at once.
const MAX_PROBES: usize = 16;

/// A route, and since when this relay has known it with its present settings.
#[derive(Debug)]
struct Known {
    route: WatchedRoute,
    since_ms: u64,
    /// The revision of the policy that has changed its settings, or 0 if this relay has seen no such change.
    changed_in: u64,
}

/// Whether a route needs a probe, given its `stored` observation.
fn is_due(known: &Known, stored: Option<&v1::RouteObservation>, policy: &PolicySnapshot, now_ms: u64) -> bool {
    let grace_ms = policy.notices().effective_grace_ms();
    let Some(stored) = stored.filter(|stored| stored.policy_revision >= known.changed_in) else {
        // Real mail gets the chance to come first.
        return now_ms >= known.since_ms + grace_ms / 10;
    };
    // A time that lies ahead comes from a clock that was wrong.
    let age_ms = now_ms.abs_diff(stored.tried_ms.max(stored.probed_ms));
    match stored.outcome() {
        // Many hosts lock an account after a few wrong passwords.
        Outcome::Login if stored.policy_revision >= policy.revision() => age_ms >= DAY_MS,
        _ => age_ms >= PROBE_INTERVAL * grace_ms,
    }
}

/// Whether an attempt has shown something that the `stored` observation lacks, or that will soon be too old.
fn is_news(seen: &v1::RouteObservation, stored: Option<&v1::RouteObservation>, grace_ms: u64) -> bool {
    stored.is_none_or(|stored| {
        if stored.has_failed() && is_silent_on(seen, stored) {
            return false;
        }
        (seen.outcome, seen.certificate) != (stored.outcome, stored.certificate)
            || seen.policy_revision > stored.policy_revision
            || stored.probed_ms > stored.tried_ms
            || seen.tried_ms.abs_diff(stored.tried_ms) >= PROBE_INTERVAL * grace_ms / 2
    })
}

pub(super) struct RouteWatch {
    engine: Arc<DeliveryEngine<QueueControl>>,
    client: MonitoringClient,
    relay: String,
    /// The revision of the policy that `known` is from.
    revision: u64,
    known: BTreeMap<String, Known>,
    probes: JoinSet<()>,
}

impl RouteWatch {
    pub(super) fn new(engine: Arc<DeliveryEngine<QueueControl>>, client: MonitoringClient, relay: String) -> Self {
        Self { engine, client, relay, revision: 0, known: BTreeMap::new(), probes: JoinSet::new() }
    }

    /// Watches until it is dropped.
    pub(super) async fn run(mut self) {
        let mut policies = self.engine.policy.clone();
        while let Ok(policy) = self.engine.current_policy().await {
            self.follow(&policy);
            // Older nodes lack the calls.
            if let Err(error) = Box::pin(self.look(&policy)).await {
                tracing::debug!(error = %format!("{error:#}"), "observations of routes not updated");
            }
            let is_changed =
                policies.wait_for(|new| new.as_ref().is_some_and(|new| new.revision() != policy.revision()));
            if matches!(tokio::time::timeout(policy.notices().poll_interval(), is_changed).await, Ok(Err(_))) {
                return;
            }
        }
    }

    fn follow(&mut self, policy: &PolicySnapshot) {
        if policy.revision() == self.revision {
            return;
        }
        let changed_in = if self.revision == 0 { 0 } else { policy.revision() };
        let mut before = std::mem::take(&mut self.known);
        for (name, route) in blocking::in_place(|| policy.watched_routes()) {
            let is_same = |old: &Known| old.route.entry.route == route.entry.route;
            let (since_ms, changed_in) = match before.remove(name).filter(is_same) {
                Some(old) => (old.since_ms, old.changed_in),
                None => (world::now_ms(), changed_in),
            };
            self.known.insert(name.clone(), Known { route: route.clone(), since_ms, changed_in });
        }
        self.revision = policy.revision();
    }

    async fn look(&mut self, policy: &PolicySnapshot) -> anyhow::Result<()> {
        while self.probes.try_join_next().is_some() {}
        let mut stored = BTreeMap::new();
        for observation in self.client.observations().await?.observations {
            if let Some(About::Route(route)) = observation.about {
                stored.insert(observation.name, (route, observation.revision));
            }
        }
        let seen = self.engine.route_log.take();
        for (name, seen) in &seen {
            let old = stored.get(name).map(|(route, _)| route);
            if is_news(seen, old, policy.notices().effective_grace_ms()) {
                let probed_ms = old.map_or(0, |old| old.probed_ms.min(seen.tried_ms));
                let new = v1::RouteObservation { relay: self.relay.clone(), probed_ms, ..seen.clone() };
                self.client.put(v1::Observation::new(name, About::Route(new)), None).await?;
            }
        }
        for (name, known) in self.known.iter().filter(|(name, _)| !seen.contains_key(*name)) {
            let (old, revision) = stored.remove(name).unzip();
            let now_ms = world::now_ms();
            if self.probes.len() >= MAX_PROBES || !is_due(known, old.as_ref(), policy, now_ms) {
                continue;
            }
            let claim = v1::RouteObservation {
                document: known.route.document.clone(),
                relay: self.relay.clone(),
                probed_ms: now_ms,
                policy_revision: policy.revision(),
                ..old.unwrap_or_default()
            };
            if self.client.put(v1::Observation::new(name, About::Route(claim)), Some(revision.unwrap_or(0))).await? {
                let engine = self.engine.clone();
                let route = known.route.clone();
                self.probes.spawn(async move {
                    // A panic has been logged and counted.
                    let _ = contain(Scope::Delivery, Box::pin(engine.probe(&route))).await;
                });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_types::HOUR_MS;

    #[test]
    fn only_a_transaction_or_a_day_ends_a_refusal_in_a_transaction() {
        let observed = |outcome: Outcome, is_of_transaction, tried_ms| v1::RouteObservation {
            outcome: outcome.into(),
            is_of_transaction,
            tried_ms,
            ..Default::default()
        };
        let refused = observed(Outcome::ClientCertificate, true, 0);
        for (seen, expected) in [
            (observed(Outcome::Ready, false, HOUR_MS), false),
            (observed(Outcome::Ready, true, 1), true),
            (observed(Outcome::Ready, false, DAY_MS), true),
            (observed(Outcome::Unreachable, false, 1), true),
        ] {
            assert_eq!(is_news(&seen, Some(&refused), HOUR_MS), expected, "{seen:?}");
        }
    }

    #[test]
    fn a_route_is_probed_hourly_but_after_a_refused_login_only_daily_or_for_a_new_policy() {
        let yaml = "kind: Destination\nname: '*'\nroute: smart.example";
        let policy = PolicySnapshot::new(7, sealane_policy::parse_with_passwords(yaml, "t").unwrap().0).unwrap();
        let route = policy.watched_routes().values().next().unwrap();
        for (outcome, policy_revision, changed_in, first_due_ms) in [
            (Outcome::Ready, 7, 0, HOUR_MS),
            (Outcome::Unreachable, 6, 0, HOUR_MS),
            (Outcome::Login, 7, 7, DAY_MS),
            (Outcome::Login, 6, 0, HOUR_MS),
            (Outcome::Login, 6, 7, 60_000),
        ] {
            let known = Known { route: route.clone(), since_ms: 0, changed_in };
            let stored = v1::RouteObservation { outcome: outcome.into(), policy_revision, ..Default::default() };
            let due = [first_due_ms - 1, first_due_ms].map(|now_ms| is_due(&known, Some(&stored), &policy, now_ms));
            assert_eq!(due, [false, true], "{outcome:?} of revision {policy_revision}");
        }
    }
}
