//! Groups destinations by their next hop, so that they share its limits and its backoff.
use super::{BlockReason, LastError, Scheduler, Target};
use crate::{
    destination::{Limit, Limits},
    hops::{Hop, HopId, HopKind, Routing},
    mail::destination_domain,
    names::Name,
};
use std::{collections::BTreeSet, sync::Arc};

/// What blocks all mail for a provider or a route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HopBlock<'a> {
    /// The provider's name, or the route's.
    pub name: &'a str,
    /// Whether it is a provider or a route.
    pub kind: &'a HopKind,
    /// Why no delivery can start.
    pub reason: BlockReason,
    /// The failure that caused the latest pause.
    pub last_error: Option<&'a LastError>,
}

impl Scheduler {
    /// Sets the names of the providers. A domain stays with its provider if that remains, and if the
    /// domain satisfies `is_eligible`.
    pub fn set_providers<'a>(&mut self, names: impl IntoIterator<Item = &'a str>, is_eligible: impl Fn(&str) -> bool) {
        let names: BTreeSet<&str> = names.into_iter().collect();
        for removed in self.hops.replace_providers(&names, is_eligible) {
            self.relays.release(removed.limiter.last_worker);
        }
        self.regroup_all();
    }

    /// Sets the routes and source addresses of a new policy. It may have removed the cause of any pause,
    /// so all are lifted. Mail whose route or address has changed leaves the pauses of the old one.
    pub fn set_routing(&mut self, routing: Arc<dyn Routing>) {
        self.routing = Some(routing);
        self.regroup_all();
        self.question_pauses();
        let domains = self.destinations.keys().map(|name| Target::Domain(*name));
        let targets: BTreeSet<Target> = domains.chain(self.hops.ids().map(Target::Hop)).collect();
        for target in targets {
            if let Some(limiter) = self.limiter_mut(target).filter(|limiter| limiter.refuses()) {
                limiter.lift_pause();
                self.resume(target);
            }
        }
        let mut used: BTreeSet<HopId> = self.destinations.values().filter_map(|d| d.hop).collect();
        for (target, _) in self.pauses.keys() {
            if let Target::Hop(id) = target {
                used.insert(id);
            }
        }
        for removed in self.hops.remove_routes_except(&used) {
            self.relays.release(removed.limiter.last_worker);
        }
    }

    /// Records a relay's finding that `domain` is hosted by `provider`. An empty or unknown name
    /// means that the domain counts alone.
    pub fn learn_provider(&mut self, domain: &str, provider: &str, now_ms: u64) {
        let id = self.hops.named(provider);
        let names = &self.names;
        let has_mail = |domain: &str| names.find(domain).is_some();
        self.hops.learn(domain, id, now_ms, has_mail);
        if let Some(name) = self.names.find(domain) {
            self.regroup(name);
        }
    }

    fn regroup_all(&mut self) {
        // Sorted, so that new hops get their numbers and turns in the same order in every run.
        let names: BTreeSet<Name> = self.destinations.keys().copied().collect();
        for name in names {
            self.regroup(name);
        }
    }

    /// Updates the hop of a destination. Its active leases keep counting where they began.
    pub(super) fn regroup(&mut self, name: Name) {
        let hop = self.assign_hop(name);
        if let Some(d) = self.destinations.get_mut(&name)
            && d.hop != hop
        {
            d.hop = hop;
            self.resume(Target::Domain(name));
        }
    }

    /// Returns the hop of a destination by the present policy, and creates that of a new route.
    pub(super) fn assign_hop(&mut self, name: Name) -> Option<HopId> {
        let destination = self.names.get(name);
        match self.routing.as_ref().and_then(|r| r.route(destination)) {
            Some((name, route)) => Some(self.hops.set_route(&name, route)),
            None => self.hops.provider_of(destination_domain(destination)),
        }
    }

    /// Returns the hop of a destination, also of one that has no due mail.
    pub(super) fn hop_of(&self, name: Name) -> Option<HopId> {
        match self.destinations.get(&name) {
            Some(d) => d.hop,
            None => self.hop_by_name(self.names.get(name)),
        }
    }

    fn hop_by_name(&self, destination: &str) -> Option<HopId> {
        match self.routing.as_ref().and_then(|r| r.route(destination)) {
            Some((name, _)) => self.hops.named(&name),
            None => self.hops.provider_of(destination_domain(destination)),
        }
    }

    /// Returns the route of a destination if it is in backoff.
    pub(super) fn refusing_route(&self, name: Name) -> Option<&Hop> {
        let hop = self.hops.get(self.hop_of(name)?)?;
        (hop.kind != HopKind::Provider && hop.limiter.refuses()).then_some(hop)
    }

    /// Returns the name of a domain's provider, as far as it is known.
    pub fn provider_of(&self, domain: &str) -> Option<&str> {
        Some(&self.hops.get(self.hops.provider_of(domain)?)?.name)
    }

    /// Returns the limits of the destination itself.
    pub(super) fn domain_limit(&self, name: Name, limits: &impl Limits) -> Limit {
        self.limit_within(self.names.get(name), self.hop_of(name), limits)
    }

    /// Returns the limits of a destination with this hop. Those of a provider replace them, unless the
    /// domain is held. Those of a route apply in addition.
    fn limit_within(&self, destination: &str, hop: Option<HopId>, limits: &impl Limits) -> Limit {
        let own = limits.of(destination);
        match hop.and_then(|id| self.hops.get(id)) {
            Some(hop) if hop.kind == HopKind::Provider && own.leases > 0 => {
                let shared = limits.of(&hop.name);
                Limit {
                    leases: shared.leases,
                    // A domain whose name servers do not answer must leave leases for the others.
                    first: shared.first.div_ceil(2),
                    rated: false,
                }
            }
            _ => own,
        }
    }

    /// Like [`Self::domain_limit`], for a destination that may have no mail.
    pub(super) fn limit_by_name(&self, destination: &str, limits: &impl Limits) -> Limit {
        self.limit_within(destination, self.hop_by_name(destination), limits)
    }

    /// Returns what blocks the hop of `destination`. Returns `None` if there is no such block, or if
    /// the destination alone is in backoff.
    pub fn hop_block(&mut self, destination: &str, now_ms: u64, limits: &impl Limits) -> Option<HopBlock<'_>> {
        let target = self.names.find(destination).map(Target::Domain);
        let domain_refuses = target.and_then(|t| self.limiter(t)).is_some_and(|l| l.refuses());
        let due = target.and_then(|t| self.due(t)).unwrap_or_default();
        let id = self.hop_by_name(destination)?;
        let limit = self.limit(Target::Hop(id), limits)?;
        let hop = self.hops.get_mut(id)?;
        if self.relays.nobody() || (domain_refuses && !hop.limiter.refuses()) {
            return None;
        }
        let blocked = hop.limiter.may_begin(due.lowest(), due, limit, now_ms);
        Some(HopBlock {
            reason: BlockReason::of(blocked.err()?, &hop.limiter),
            name: &hop.name,
            kind: &hop.kind,
            last_error: hop.last_error.as_ref(),
        })
    }
}
