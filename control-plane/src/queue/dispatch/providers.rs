//! Keeps the scheduler's providers, routes and bulk senders in step with the policy, and passes on what
//! relays find out about providers.
//!
//! The control plane asks no name server. A lease names the provider that the scheduler assumes for
//! its domain. A relay whose MX look-up shows another one returns the lease at once, and names that
//! provider. The domain's mail then waits in the queue, and not in the relays.
use super::{
    Dispatch,
    routing::PolicyRouting,
    rules::Rules,
    words::{WaitReason, held},
};
use sealane_wire::v1;
use std::sync::Arc;

impl Dispatch {
    /// Gives the scheduler the providers, routes and bulk submitters of the policy, if that has changed.
    pub(super) fn follow_policy(&self) {
        let mut index = self.index();
        // Read the policy under the lock, so that an older revision never replaces a newer one.
        let policy = self.0.policy.current().parsed;
        if index.policy_revision != policy.revision() {
            index.policy_revision = policy.revision();
            let is_eligible = |domain: &str| policy.may_have_provider(domain);
            index.scheduler.set_providers(policy.destinations().providers(), is_eligible);
            index.scheduler.set_bulk_senders(policy.submitters().bulk());
            index.scheduler.set_routing(Arc::new(PolicyRouting(policy)));
        }
    }

    /// Records the provider with which a relay has returned a lease.
    pub(crate) fn learn_provider(&self, found: &v1::DomainProvider) {
        self.follow_policy();
        let policy = self.0.policy.current().parsed;
        // The relay's policy may be of another revision than ours.
        let provider = if policy.may_have_provider(&found.destination) { found.provider.as_str() } else { "" };
        let now = self.steady_ms();
        self.index().scheduler.learn_provider(&found.destination, provider, now);
        self.0.work.notify_one();
    }

    /// Returns the provider of a domain, as far as this node has learnt it.
    pub(super) fn provider_of(&self, domain: &str) -> Option<String> {
        let index = self.index();
        index.scheduler.provider_of(domain).map(str::to_owned)
    }

    /// Explains the hold on all mail for a domain or for its provider, if there is one.
    pub(super) fn destination_hold(&self, domain: &str, rules: &Rules) -> Option<WaitReason> {
        if rules.holds.is_empty() {
            return None;
        }
        if let Some(reason) = rules.holds.get(domain) {
            return Some(held(domain, reason));
        }
        let provider = self.provider_of(domain)?;
        let reason = rules.holds.get(&provider)?;
        Some(held(&format!("the provider {provider}"), reason))
    }
}
