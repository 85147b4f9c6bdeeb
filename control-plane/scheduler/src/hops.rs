//! The next hops that several destinations share: the providers of the policy, with the domains that
//! relays have found to be hosted by them, and the routes that have had mail.
use crate::{SenderKey, destination::Limit, limiter::Limiter, names::Name, scheduler::LastError, turns::Turns};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt::Debug,
};

/// How long a relay's finding about a domain is not questioned, in milliseconds. Relays whose name
/// servers or policies disagree would otherwise pass a message back and forth for ever.
const SETTLED_MS: u64 = 60_000;
/// The number of findings at which those about domains without queued mail are dropped.
const MAX_IDLE_FINDINGS: usize = 100_000;

/// The part of a policy that says which mail takes the same way. It does not change.
pub trait Routing: Debug + Send + Sync {
    /// Returns the name and the properties of a destination's route, or `None` if its mail goes to the
    /// MX hosts first. Routes with the same name lead to the same hosts, and no name is a domain.
    fn route(&self, destination: &str) -> Option<(String, Route)>;

    /// Returns the source address of this sender's mail for the destination, or nothing for the default.
    fn source(&self, destination: &str, sender: &SenderKey) -> &str;
}

/// The properties of a route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// The name under which the limits of its first host are counted.
    pub first_host: String,
    /// These limits, or [`Limit::NONE`].
    pub limit: Limit,
    /// Whether all its entries are fixed hosts, so that it fails for all destinations alike.
    pub is_static: bool,
}

/// What makes destinations share a next hop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HopKind {
    /// Their MX hosts belong to one provider.
    Provider,
    /// The policy gives them the same route.
    Route(Route),
}

/// The number of a hop. It is never reused, so a lease may outlive its hop.
pub(crate) type HopId = u32;

/// The scheduling state that the destinations of one provider or route share.
#[derive(Debug)]
pub(crate) struct Hop {
    pub(crate) name: Box<str>,
    pub(crate) kind: HopKind,
    pub(crate) limiter: Limiter,
    /// The hop's destinations that have due mail.
    pub(crate) turns: Turns<Name>,
    /// The failure that caused the latest pause.
    pub(crate) last_error: Option<LastError>,
}

/// What a relay has reported about one domain.
#[derive(Debug, Clone, Copy)]
struct Finding {
    provider: Option<HopId>,
    at_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Hops {
    all: BTreeMap<HopId, Hop>,
    ids: HashMap<Box<str>, HopId>,
    last_id: HopId,
    findings: HashMap<Box<str>, Finding>,
    /// The number of findings that the last sweep kept.
    kept: usize,
}

impl Hops {
    pub(crate) fn get(&self, id: HopId) -> Option<&Hop> {
        self.all.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: HopId) -> Option<&mut Hop> {
        self.all.get_mut(&id)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = HopId> {
        self.all.keys().copied()
    }

    /// Returns the provider or route with this name.
    pub(crate) fn named(&self, name: &str) -> Option<HopId> {
        self.ids.get(name).copied()
    }

    /// Returns the provider of a domain, as far as it is known. A domain with the name of a provider
    /// always belongs to it, because slots, tokens and holds are kept by that name.
    pub(crate) fn provider_of(&self, domain: &str) -> Option<HopId> {
        let found = || self.findings.get(domain)?.provider;
        self.named(domain).or_else(found)
    }

    /// Whether a relay has reported the domain's provider recently.
    pub(crate) fn is_settled(&self, domain: &str, now_ms: u64) -> bool {
        let finding = self.findings.get(domain);
        finding.is_some_and(|f| now_ms.saturating_sub(f.at_ms) < SETTLED_MS)
    }

    fn add(&mut self, name: &str, kind: HopKind) -> HopId {
        self.last_id += 1;
        self.ids.insert(name.into(), self.last_id);
        let hop =
            Hop { name: name.into(), kind, limiter: Limiter::default(), turns: Turns::default(), last_error: None };
        self.all.insert(self.last_id, hop);
        self.last_id
    }

    fn remove_if(&mut self, is_gone: impl Fn(HopId, &Hop) -> bool) -> Vec<Hop> {
        let gone = self.all.extract_if(.., |id, hop| is_gone(*id, hop));
        let gone: Vec<Hop> = gone.map(|(_, hop)| hop).collect();
        for hop in &gone {
            self.ids.remove(&hop.name);
        }
        gone
    }

    /// Creates or updates the hop of a route.
    pub(crate) fn set_route(&mut self, name: &str, route: Route) -> HopId {
        let Some(id) = self.named(name) else {
            return self.add(name, HopKind::Route(route));
        };
        if let Some(hop) = self.get_mut(id) {
            hop.kind = HopKind::Route(route);
        }
        id
    }

    /// Removes and returns the routes that are not in `used`.
    pub(crate) fn remove_routes_except(&mut self, used: &BTreeSet<HopId>) -> Vec<Hop> {
        self.remove_if(|id, hop| hop.kind != HopKind::Provider && !used.contains(&id))
    }

    /// Replaces the set of providers, and returns those that were removed. It keeps the findings
    /// that name a remaining provider, for domains that satisfy `is_eligible`.
    pub(crate) fn replace_providers(&mut self, names: &BTreeSet<&str>, is_eligible: impl Fn(&str) -> bool) -> Vec<Hop> {
        let removed = self.remove_if(|_, hop| hop.kind == HopKind::Provider && !names.contains(&*hop.name));
        for &name in names {
            if self.named(name).is_none() {
                self.add(name, HopKind::Provider);
            }
        }
        let all = &self.all;
        self.findings
            .retain(|domain, finding| finding.provider.is_some_and(|id| all.contains_key(&id)) && is_eligible(domain));
        removed
    }

    /// Records a domain's provider. Findings about domains that satisfy `has_mail` are never dropped,
    /// because they would have to be made again at once.
    pub(crate) fn learn(
        &mut self,
        domain: &str,
        provider: Option<HopId>,
        now_ms: u64,
        has_mail: impl Fn(&str) -> bool,
    ) {
        if self.findings.len() >= self.kept + MAX_IDLE_FINDINGS {
            self.findings.retain(|domain, _| has_mail(domain));
            self.kept = self.findings.len();
        }
        let finding = Finding { provider, at_ms: now_ms };
        self.findings.insert(domain.into(), finding);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_bounded_except_for_domains_with_mail() {
        let mut providers = Hops::default();
        providers.replace_providers(&BTreeSet::from(["p"]), |_| true);
        let id = providers.named("p");
        for n in 0..=MAX_IDLE_FINDINGS {
            providers.learn(&format!("d{n}"), id, 0, |domain| domain == "d7");
        }
        assert_eq!(providers.findings.len(), 2);
        assert_eq!((providers.provider_of("d7"), providers.provider_of("d8")), (id, None));
    }
}
