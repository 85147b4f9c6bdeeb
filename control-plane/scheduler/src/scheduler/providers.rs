//! Groups domains by their provider, so that they share its limits and its backoff.
use super::{BlockReason, Scheduler, Target};
use crate::{
    backoff::Outcome,
    destination::{Limit, Limits},
    names::Name,
};
use std::collections::BTreeSet;

impl Scheduler {
    /// Sets the names of the providers. A domain stays with its provider if that remains, and if the
    /// domain satisfies `is_eligible`.
    pub fn set_providers<'a>(
        &mut self,
        names: impl IntoIterator<Item = &'a str>,
        is_eligible: impl Fn(&str) -> bool,
    ) {
        let names: BTreeSet<&str> = names.into_iter().collect();
        let had_none = self.providers.is_empty();
        for removed in self.providers.replace(&names, is_eligible) {
            if let Some(worker) = removed.limiter.last_worker {
                self.relays.names.drop_one(worker);
            }
        }
        if had_none && names.is_empty() {
            return;
        }
        let domains: Vec<Name> = self.destinations.keys().copied().collect();
        for name in domains {
            self.regroup(name);
        }
    }

    /// Records a relay's finding that `domain` is hosted by `provider`. An empty or unknown name
    /// means that the domain counts alone.
    pub fn learn_provider(&mut self, domain: &str, provider: &str, now_ms: u64) {
        let (id, names) = (self.providers.named(provider), &self.names);
        let has_mail = |domain: &str| names.find(domain).is_some();
        self.providers.learn(domain, id, now_ms, has_mail);
        if let Some(name) = self.names.find(domain) {
            self.regroup(name);
        }
    }

    /// Updates the provider of a domain. Its active leases keep counting where they began.
    fn regroup(&mut self, name: Name) {
        let provider = self.providers.of(self.names.text(name));
        if let Some(d) = self.destinations.get_mut(&name)
            && d.provider != provider
        {
            d.provider = provider;
            self.resume(Target::Domain(name));
        }
    }

    /// Returns the name of a domain's provider, as far as it is known.
    pub fn provider_of(&self, domain: &str) -> Option<&str> {
        let provider = self.providers.get(self.providers.of(domain)?)?;
        Some(&provider.name)
    }

    /// Returns the limits of the domain itself. Those of a provider replace them, unless the domain
    /// is held.
    pub(super) fn domain_limit(&self, domain: &str, limits: &impl Limits) -> Limit {
        let own = limits.of(domain);
        match self.provider_of(domain) {
            Some(provider) if own.leases > 0 => {
                let shared = limits.of(provider);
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

    /// Updates a provider's backoff with the outcome of an attempt at one of its hosts. `error`
    /// describes a refusal, and `jitter` is a random number in 0..1000.
    pub fn provider_outcome(
        &mut self,
        provider: &str,
        outcome: Outcome,
        error: impl FnOnce() -> String,
        now_ms: u64,
        jitter: u32,
        limits: &impl Limits,
    ) {
        let Some(id) = self.providers.named(provider) else {
            return;
        };
        if outcome == Outcome::Refused
            && let Some(provider) = self.providers.get_mut(id)
        {
            provider.last_error = Some(error().into());
        }
        self.note_outcome(Target::Provider(id), outcome, now_ms, jitter, limits);
    }

    /// Returns what blocks the provider of `domain`, with the error that last paused it. Returns
    /// `None` if there is no such block, or if the domain alone is in backoff.
    pub fn provider_block(
        &mut self,
        domain: &str,
        now_ms: u64,
        limits: &impl Limits,
    ) -> Option<(BlockReason, Option<String>)> {
        let domain_refuses = self.refuses(domain);
        let name = self.names.find(domain);
        let due = name.and_then(|name| self.due(Target::Domain(name)));
        let due = due.unwrap_or_default();
        let id = self.providers.of(domain)?;
        let provider = self.providers.get_mut(id)?;
        let limiter = &mut provider.limiter;
        if self.relays.nobody() || (domain_refuses && !limiter.refuses()) {
            return None;
        }
        let limit = limits.of(&provider.name);
        let blocked = limiter.may_begin(due.lowest(), due, limit, now_ms).err()?;
        let error = provider.last_error.as_deref().map(str::to_owned);
        Some((BlockReason::of(blocked, limiter), error))
    }
}
