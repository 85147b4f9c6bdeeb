//! What may be attempted, and by whom: the policy's limits, what operators hold, and the addresses
//! that relays have.
use super::{Dispatch, LEASES_PER_CONNECTION, addresses::Addresses, index::submitter};
use sealane_policy::{PolicySnapshot, source_of};
use sealane_scheduler::{Limit, Limits};
use sealane_state::queries;
use sealane_wire::v1;
use std::{collections::BTreeMap, sync::Arc};

/// Destinations of which all mail is held, and why. Group 0 has them, so every node does.
pub(super) type Holds = BTreeMap<String, String>;

/// As they are at one moment.
#[derive(Debug, Clone)]
pub(super) struct Rules {
    pub(super) policy: Arc<PolicySnapshot>,
    pub(super) holds: Arc<Holds>,
    pub(super) addresses: Arc<Addresses>,
    /// By the steady clock.
    pub(super) now_ms: u64,
}

impl Limits for Rules {
    fn of(&self, destination: &str) -> Limit {
        if !self.holds.is_empty() && self.holds.contains_key(destination) {
            return Limit {
                leases: 0,
                first: 0,
                rated: false,
            };
        }
        let limits = self.policy.limits(destination);
        // Where there is a rate, nobody is kept waiting by the commit of a lease.
        let rated = limits.messages_per_minute.or(limits.connections_per_minute);
        let each = rated.map_or(LEASES_PER_CONNECTION, |_| 1);
        Limit {
            leases: limits.connections.saturating_mul(each),
            first: limits.connections,
            rated: limits.messages_per_minute.is_some(),
        }
    }

    fn suits(&self, relay: &str, destination: &str, sender: &str) -> bool {
        let submitter = submitter(sender);
        if !self.may_have(relay, submitter) {
            return false;
        }
        let Some(egress) = self.egress(submitter, destination) else {
            return true;
        };
        if (self.addresses).is_spent(relay, source_of(egress), destination, self.now_ms) {
            return false;
        }
        // What is too much for an address that warms up leaves from another one, on any relay that
        // has one.
        egress.warm_up.is_some() || self.addresses.has(relay, &egress.address)
    }
}

impl Rules {
    /// What users submit may have to be protected, or kept back until it is accepted: older relays
    /// would send it as it is.
    pub(super) fn may_have(&self, relay: &str, submitter: &str) -> bool {
        submitter.is_empty()
            || self.addresses.is_current(relay)
            || !self.addresses.was_any_current()
    }

    /// With the relay's address that mail is to come from, or the proxy that warms up. `None`: any
    /// relay will do.
    pub(super) fn egress(&self, submitter: &str, destination: &str) -> Option<&v1::Egress> {
        // Most policies name none, and this is asked all the time.
        if self.policy.egress_addresses().is_empty() {
            return None;
        }
        let egress = self.policy.egress(submitter, destination);
        egress.filter(|e| !e.address.is_empty() || e.warm_up.is_some())
    }
}

impl Dispatch {
    pub(super) fn rules(&self) -> Rules {
        Rules {
            policy: self.0.policy.current().parsed,
            holds: self.0.holds.lock().expect("no panic while held").clone(),
            addresses: self.addresses(),
            now_ms: self.steady_ms(),
        }
    }

    /// Reads again what is held.
    pub(super) fn refresh_holds(&self) {
        let meta = self.0.groups.meta();
        match queries::holds(&meta.store().reader()) {
            Ok(held) => {
                let held = held.into_iter().map(|(name, hold)| (name, hold.reason));
                *self.0.holds.lock().expect("no panic while held") = Arc::new(held.collect());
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

    #[test]
    fn nothing_is_attempted_where_all_mail_is_held() {
        let holds = Holds::from([("a.example".to_owned(), "mended".to_owned())]);
        let rules = Rules {
            policy: Arc::default(),
            holds: Arc::new(holds),
            addresses: Arc::default(),
            now_ms: 0,
        };
        assert_eq!(rules.of("a.example").leases, 0);
        assert!(rules.of("b.example").leases > 0);
    }

    #[test]
    fn mail_goes_to_relays_that_have_its_address_or_another_one_while_that_warms_up() {
        let yaml = "kind: Destination\nname: a.example\negress: {address: 192.0.2.5}\n---\n\
                    kind: Submitter\nname: shop\nnetworks: 10.0.0.1\nsenders: '*'\n\
                    egress: {address: 192.0.2.9, warmUp: {begins: 2026-12-01, perDay: [9]}}\n---\n\
                    kind: Submitter\nname: news\nnetworks: 10.0.0.2\nsenders: '*'\n\
                    egress: {proxy: '10.0.0.5:1080', warmUp: {begins: 2026-12-01, perDay: [9], otherwise: {address: 192.0.2.5}}}\n";
        let documents = sealane_policy::parse_yaml(yaml, "t", &mut || [9; 16]).expect("a policy");
        let documents = documents.iter().map(|d| d.wire().clone());
        let mut addresses = Addresses::default();
        addresses.learn("r1", 1, ["192.0.2.5".to_owned()].into());
        addresses.learn("r2", 1, ["192.0.2.9".to_owned()].into());
        addresses.spend("r2", "192.0.2.9", "a.example", 100);
        addresses.spend("r2", "10.0.0.5:1080", "c.example", 100);
        let mut rules = Rules {
            policy: Arc::new(PolicySnapshot::new(1, documents).expect("a policy")),
            holds: Arc::default(),
            addresses: Arc::new(addresses),
            now_ms: 99,
        };
        let suits = |rules: &Rules, destination: &str, sender: &str| {
            ["r1", "r2", "older"].map(|relay| rules.suits(relay, destination, sender))
        };
        assert_eq!(suits(&rules, "a.example", ""), [true, false, true]);
        assert_eq!(suits(&rules, "b.example", ""), [true; 3]);
        assert_eq!(suits(&rules, "a.example", "shop"), [true, false, false]);
        assert_eq!(suits(&rules, "b.example", "shop"), [true, true, false]);
        // The proxy had its messages, and this relay lacks the other address.
        assert_eq!(suits(&rules, "c.example", "news"), [true, false, false]);
        // A domain of that name is no submitter.
        assert_eq!(suits(&rules, "b.example", "\0shop"), [true; 3]);
        rules.now_ms = 100;
        assert_eq!(suits(&rules, "a.example", "shop"), [true, true, false]);
    }

    #[test]
    fn older_relays_get_no_mail_that_they_would_send_unprotected() {
        let mut rules = Rules {
            policy: Arc::default(),
            holds: Arc::default(),
            addresses: Arc::default(),
            now_ms: 0,
        };
        // Nobody took any yet.
        assert!(rules.suits("old", "b.example", "shop"));
        Arc::make_mut(&mut rules.addresses).learn("new", 1, BTreeSet::new());
        for (relay, sender, suits) in [
            ("new", "shop", true),
            ("old", "shop", false),
            ("old", "", true),
            ("old", "\0b.example", true),
        ] {
            assert_eq!(
                rules.suits(relay, "b.example", sender),
                suits,
                "{relay} {sender}"
            );
        }
    }
}
