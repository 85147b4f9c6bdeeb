//! The providers of the policy, and the domains that relays have found to be hosted by them.
use crate::{limiter::Limiter, names::Name, turns::Turns};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// How long a relay's finding about a domain is not questioned, in milliseconds. Relays whose name
/// servers or policies disagree would otherwise pass a message back and forth for ever.
const SETTLED_MS: u64 = 60_000;
/// The number of findings at which those about domains without queued mail are dropped.
const MAX_IDLE_FINDINGS: usize = 100_000;

/// The number of a provider. It is never reused, so a lease may outlive its provider.
pub(crate) type ProviderId = u32;

/// The scheduling state that the domains of one provider share.
#[derive(Debug)]
pub(crate) struct Provider {
    pub(crate) name: Box<str>,
    pub(crate) limiter: Limiter,
    /// The provider's domains that have due mail.
    pub(crate) turns: Turns<Name>,
    /// The reply or error that caused the latest pause.
    pub(crate) last_error: Option<Box<str>>,
}

/// What a relay has reported about one domain.
#[derive(Debug, Clone, Copy)]
struct Finding {
    provider: Option<ProviderId>,
    at_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Providers {
    all: BTreeMap<ProviderId, Provider>,
    ids: HashMap<Box<str>, ProviderId>,
    last_id: ProviderId,
    findings: HashMap<Box<str>, Finding>,
    /// The number of findings that the last sweep kept.
    kept: usize,
}

impl Providers {
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(crate) fn get(&self, id: ProviderId) -> Option<&Provider> {
        self.all.get(&id)
    }

    pub(crate) fn get_mut(&mut self, id: ProviderId) -> Option<&mut Provider> {
        self.all.get_mut(&id)
    }

    /// Returns the provider with this name.
    pub(crate) fn named(&self, name: &str) -> Option<ProviderId> {
        self.ids.get(name).copied()
    }

    /// Returns the provider of a domain, as far as it is known. A domain with the name of a provider
    /// always belongs to it, because slots, tokens and holds are kept by that name.
    pub(crate) fn of(&self, domain: &str) -> Option<ProviderId> {
        let found = || self.findings.get(domain)?.provider;
        self.named(domain).or_else(found)
    }

    /// Whether a relay has reported the domain's provider recently.
    pub(crate) fn is_settled(&self, domain: &str, now_ms: u64) -> bool {
        let finding = self.findings.get(domain);
        finding.is_some_and(|f| now_ms.saturating_sub(f.at_ms) < SETTLED_MS)
    }

    /// Replaces the set of providers, and returns those that were removed. It keeps the findings
    /// that name a remaining provider, for domains that satisfy `is_eligible`.
    pub(crate) fn replace(
        &mut self,
        names: &BTreeSet<&str>,
        is_eligible: impl Fn(&str) -> bool,
    ) -> Vec<Provider> {
        let mut removed = Vec::new();
        for (id, provider) in std::mem::take(&mut self.all) {
            if names.contains(&*provider.name) {
                self.all.insert(id, provider);
            } else {
                self.ids.remove(&provider.name);
                removed.push(provider);
            }
        }
        for &name in names {
            if self.named(name).is_none() {
                self.last_id += 1;
                self.ids.insert(name.into(), self.last_id);
                let provider = Provider {
                    name: name.into(),
                    limiter: Limiter::default(),
                    turns: Turns::default(),
                    last_error: None,
                };
                self.all.insert(self.last_id, provider);
            }
        }
        let all = &self.all;
        self.findings.retain(|domain, finding| {
            finding.provider.is_some_and(|id| all.contains_key(&id)) && is_eligible(domain)
        });
        removed
    }

    /// Records a domain's provider. Findings about domains that satisfy `has_mail` are never dropped,
    /// because they would have to be made again at once.
    pub(crate) fn learn(
        &mut self,
        domain: &str,
        provider: Option<ProviderId>,
        now_ms: u64,
        has_mail: impl Fn(&str) -> bool,
    ) {
        if self.findings.len() >= self.kept + MAX_IDLE_FINDINGS {
            self.findings.retain(|domain, _| has_mail(domain));
            self.kept = self.findings.len();
        }
        let finding = Finding {
            provider,
            at_ms: now_ms,
        };
        self.findings.insert(domain.into(), finding);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_bounded_except_for_domains_with_mail() {
        let mut providers = Providers::default();
        providers.replace(&BTreeSet::from(["p"]), |_| true);
        let id = providers.named("p");
        for n in 0..=MAX_IDLE_FINDINGS {
            providers.learn(&format!("d{n}"), id, 0, |domain| domain == "d7");
        }
        assert_eq!(providers.findings.len(), 2);
        assert_eq!((providers.of("d7"), providers.of("d8")), (id, None));
    }
}
