//! The scheduler's constraints on what may be attempted and by which relay: the policy's limits,
//! held destinations, and the relays' versions and source addresses.
use super::{Dispatch, LEASES_PER_CONNECTION, capabilities::Capabilities, routing};
use sealane_policy::{PolicySnapshot, host_key, source_of};
use sealane_scheduler::{Limit, Limits, SenderKey, destination_domain};
use sealane_state_machine::queries;
use sealane_wire::v1;
use std::{collections::BTreeMap, sync::Arc};

/// The held destinations, each with its reason. They are stored in group 0, so every node knows
/// them.
pub(super) type Holds = BTreeMap<String, String>;

/// The reason that is shown for a hold of which this node knows only through a relay.
const REPORTED_HOLD: &str = "the reason has not reached this node";

/// A snapshot of the scheduling constraints.
#[derive(Debug, Clone)]
pub(super) struct Rules {
    pub(super) policy: Arc<PolicySnapshot>,
    /// The cluster version below which a relay would misread the policy.
    pub(super) needed_version: u32,
    pub(super) holds: Arc<Holds>,
    pub(super) capabilities: Arc<Capabilities>,
    /// The time of the snapshot, in milliseconds on the monotonic clock.
    pub(super) now_ms: u64,
}

/// Returns the limits on leases that keep the relays busy within the policy's `limits`.
pub(super) fn pacing(limits: sealane_policy::Limits) -> Limit {
    // A rate-limited destination is not bound by commit latency, so one lease per connection suffices.
    let rated = limits.messages_per_minute.or(limits.connections_per_minute);
    let each = rated.map_or(LEASES_PER_CONNECTION, |_| 1);
    Limit {
        leases: limits.connections.saturating_mul(each),
        first: limits.connections,
        rated: limits.messages_per_minute.is_some(),
    }
}

impl Limits for Rules {
    fn of(&self, destination: &str) -> Limit {
        let domain = destination_domain(destination);
        if !self.holds.is_empty() && self.holds.contains_key(domain) {
            return Limit { leases: 0, first: 0, rated: false };
        }
        let own = pacing(self.policy.limits(domain));
        match self.host_limits(destination) {
            None => own,
            Some(_) if !self.policy.destinations().has_limits(domain) => Limit::NONE,
            // Leases that wait in a relay for their domain must not use up those of the host.
            Some(host) if own.first < host.connections => Limit { leases: own.first, ..own },
            Some(_) => own,
        }
    }

    fn suits(&self, relay: &str, destination: &str, sender: &SenderKey) -> bool {
        let submitter = sender.submitter.as_str();
        let domain = destination_domain(destination);
        if self.is_outdated(relay) || self.would_misread(relay, sender) || !self.may_have(relay, submitter) {
            return false;
        }
        let Some(egress) = self.egress(submitter, domain) else {
            return true;
        };
        if self.capabilities.is_spent(relay, source_of(egress), domain, self.now_ms) {
            return false;
        }
        // Mail beyond a warming address's daily limit falls back to another address, so a relay
        // need not have the warming one.
        egress.warm_up.is_some() || self.capabilities.has(relay, &egress.address)
    }
}

impl Rules {
    /// Returns the limits of the first host of a destination's route, if a route limits it.
    fn host_limits(&self, destination: &str) -> Option<sealane_policy::Limits> {
        // Fast path: this is called constantly, and most policies limit no host.
        if !self.policy.hosts().are_limited() {
            return None;
        }
        let route = routing::settings(&self.policy, destination)?.route?;
        self.policy.hosts().limits(&host_key(&route))
    }

    /// Returns whether `relay` would misread the policy, and so must deliver nothing.
    pub(super) fn is_outdated(&self, relay: &str) -> bool {
        self.capabilities.version(relay) < self.needed_version
    }

    /// Returns whether `relay` is too old for the mail that is queued under the key `sender`.
    pub(super) fn would_misread(&self, relay: &str, sender: &SenderKey) -> bool {
        self.capabilities.version(relay) < sender.needed_version
    }

    /// Returns whether `relay` may deliver mail from `submitter`. Such mail may need content
    /// protection or certified delivery, which an older relay would skip, so older relays get it
    /// only while no newer one has connected.
    pub(super) fn may_have(&self, relay: &str, submitter: &str) -> bool {
        submitter.is_empty() || self.capabilities.is_current(relay) || !self.capabilities.was_any_current()
    }

    /// Returns the egress setting that restricts the choice of relay: a fixed source address, or a
    /// warm-up. `None` means that any relay will do.
    pub(super) fn egress(&self, submitter: &str, destination: &str) -> Option<&v1::Egress> {
        // Fast path: this is called constantly, and most policies have no egress addresses.
        if self.policy.egress_addresses().is_empty() {
            return None;
        }
        let egress = self.policy.egress(submitter, destination);
        egress.filter(|e| !e.address.is_empty() || e.warm_up.is_some())
    }
}

impl Dispatch {
    pub(super) fn rules(&self) -> Rules {
        let policy = self.0.policy.current();
        Rules {
            policy: policy.parsed,
            needed_version: policy.needed.version,
            holds: self.0.holds.lock().expect("no panic while held").clone(),
            capabilities: self.capabilities(),
            now_ms: self.steady_ms(),
        }
    }

    /// Adds the holds that a relay has read from another node, if that one is ahead of this one.
    pub(crate) fn add_reported_holds(&self, report: v1::HeldDestinations) {
        if report.applied_index > self.0.groups.meta().view().applied
            && self.0.reported_holds.lock().expect("no panic while held").add(report, self.steady_ms())
        {
            tracing::info!("a relay reports holds on destinations, which this node's replica of group 0 may lack");
            self.refresh_holds();
        }
    }

    pub(super) fn expire_reported_holds(&self) {
        let applied_index = || self.0.groups.meta().view().applied;
        if self.0.reported_holds.lock().expect("no panic while held").expire(applied_index, self.steady_ms()) {
            self.refresh_holds();
        }
    }

    /// Reloads the brakes and the held destinations from group 0, and adds those that relays have reported.
    pub(super) fn refresh_holds(&self) {
        self.refresh_brakes();
        let reported = self.0.reported_holds.lock().expect("no panic while held");
        let reported = reported.destinations().iter().map(|name| (name.clone(), REPORTED_HOLD.to_owned()));
        let meta = self.0.groups.meta();
        match queries::holds(&meta.store().reader()) {
            Ok(held) => {
                let held = held.into_iter().map(|(name, hold)| (name, hold.reason));
                *self.0.holds.lock().expect("no panic while held") = Arc::new(reported.chain(held).collect());
                self.0.work.notify_one();
            }
            Err(e) => {
                tracing::error!(error = %e, "held destinations unreadable: those known before stay")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn from_domain(domain: &str) -> SenderKey {
        SenderKey { domain: domain.to_owned(), ..SenderKey::default() }
    }

    #[test]
    fn nothing_is_attempted_where_all_mail_is_held() {
        let holds = Holds::from([("a.example".to_owned(), "mended".to_owned())]);
        let rules = Rules {
            policy: Arc::default(),
            needed_version: 1,
            holds: Arc::new(holds),
            capabilities: Arc::default(),
            now_ms: 0,
        };
        assert_eq!(rules.of("a.example").leases, 0);
        assert!(rules.of("b.example").leases > 0);
    }

    #[test]
    fn at_a_limited_host_a_domain_has_only_the_limits_that_a_document_gives_it() {
        let yaml = "kind: Destination\nname: '*'\nroute: {host: smart.example, limits: {connections: 3}}\n---\n\
                    kind: Destination\nname: slow.example\nlimits: {connections: 1}\n";
        let documents = sealane_policy::parse_with_passwords(yaml, "t").expect("a policy").0;
        let rules = Rules {
            policy: Arc::new(PolicySnapshot::new(1, documents).expect("a policy")),
            needed_version: 1,
            holds: Arc::default(),
            capabilities: Arc::default(),
            now_ms: 0,
        };
        assert_eq!(rules.of("slow.example").leases, 1);
        assert_eq!(rules.of("other.example"), Limit::NONE);
    }

    #[test]
    fn mail_goes_to_relays_that_have_its_address_or_another_one_while_that_warms_up() {
        let yaml = "kind: Destination\nname: a.example\negress: {address: 192.0.2.5}\n---\nkind: Submitter\n\
                    name: shop\nnetworks: 10.0.0.1\nsenders: '*'\n\
                    egress: {address: 192.0.2.9, warmUp: {begins: 2026-12-01, perDay: [9]}}\n---\nkind: Submitter\n\
                    name: news\nnetworks: 10.0.0.2\nsenders: '*'\n\
                    egress: {proxy: '10.0.0.5:1080', warmUp: {begins: 2026-12-01, perDay: [9], \
                    otherwise: {address: 192.0.2.5}}}\n";
        let documents = sealane_policy::parse_yaml(yaml, "t", &mut || [9; 16]).expect("a policy");
        let documents = documents.iter().map(|d| d.wire().clone());
        let mut known = Capabilities::default();
        known.learn("r1", 1, ["192.0.2.5".to_owned()].into());
        known.learn("r2", 1, ["192.0.2.9".to_owned()].into());
        known.spend("r2", "192.0.2.9", "a.example", 100);
        known.spend("r2", "10.0.0.5:1080", "c.example", 100);
        let mut rules = Rules {
            policy: Arc::new(PolicySnapshot::new(1, documents).expect("a policy")),
            needed_version: 1,
            holds: Arc::default(),
            capabilities: Arc::new(known),
            now_ms: 99,
        };
        let suits = |rules: &Rules, destination: &str, submitter: &str| {
            let sender = &SenderKey::of_submitter(submitter);
            ["r1", "r2", "older"].map(|relay| rules.suits(relay, destination, sender))
        };
        assert_eq!(suits(&rules, "a.example", ""), [true, false, true]);
        assert_eq!(suits(&rules, "b.example", ""), [true; 3]);
        assert_eq!(suits(&rules, "a.example", "shop"), [true, false, false]);
        assert_eq!(suits(&rules, "b.example", "shop"), [true, true, false]);
        // On r2 the proxy has reached its daily limit, and that relay lacks the fallback address.
        assert_eq!(suits(&rules, "c.example", "news"), [true, false, false]);
        // A sender domain called "shop" is not the submitter "shop".
        assert!(rules.suits("older", "b.example", &from_domain("shop")));
        rules.now_ms = 100;
        assert_eq!(suits(&rules, "a.example", "shop"), [true, true, false]);
    }

    #[test]
    fn a_message_with_a_newer_field_goes_only_to_relays_that_know_it() {
        let mut known = Capabilities::default();
        known.learn_version("nine", 1, 9);
        known.learn_version("ten", 1, 10);
        let rules = Rules {
            policy: Arc::default(),
            needed_version: 1,
            holds: Arc::default(),
            capabilities: Arc::new(known),
            now_ms: 0,
        };
        for (version, expected) in [(8, [true; 3]), (9, [false, true, true]), (10, [false, false, true])] {
            let key = SenderKey { needed_version: version, ..SenderKey::of_submitter("shop") };
            let suits = ["silent", "nine", "ten"].map(|relay| rules.suits(relay, "b.example", &key));
            assert_eq!(suits, expected, "{version}");
        }
    }

    #[test]
    fn older_relays_get_no_mail_that_they_would_send_unprotected() {
        let mut rules = Rules {
            policy: Arc::default(),
            needed_version: 1,
            holds: Arc::default(),
            capabilities: Arc::default(),
            now_ms: 0,
        };
        // No newer relay has connected yet, so no queued mail can need protection.
        assert!(rules.suits("old", "b.example", &SenderKey::of_submitter("shop")));
        Arc::make_mut(&mut rules.capabilities).learn("new", 1, BTreeSet::new());
        for (relay, sender, suits) in [
            ("new", SenderKey::of_submitter("shop"), true),
            ("old", SenderKey::of_submitter("shop"), false),
            ("old", SenderKey::default(), true),
            ("old", from_domain("b.example"), true),
        ] {
            assert_eq!(rules.suits(relay, "b.example", &sender), suits, "{relay} {sender:?}");
        }
    }
}
