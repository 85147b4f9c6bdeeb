//! Keeps the scheduler's providers and bulk senders in step with the policy, and passes on what
//! relays find out about providers.
//!
//! The control plane asks no name server. A lease names the provider that the scheduler assumes for
//! its domain. A relay whose MX look-up shows another one returns the lease at once, and names that
//! provider. The domain's mail then waits in the queue, and not in the relays.
use super::{
    Dispatch,
    rules::Rules,
    words::{WaitReason, format_reply, held},
};
use rand::Rng;
use sealane_policy::PolicySnapshot;
use sealane_scheduler::Outcome;
use sealane_wire::v1::{self, reply::Origin};

/// Returns the provider whose host has replied to an attempt, with that reply.
///
/// A failure of DNS, TLS or the connection concerns only the domain, because its owner can cause
/// one: for instance with an MX record that names a web server of the provider.
fn concerned<'a>(
    policy: &'a PolicySnapshot,
    report: &'a v1::Report,
) -> Option<(&'a str, &'a v1::Reply)> {
    // Most policies have no provider.
    policy.providers().next()?;
    let mut replies = report.recipients.iter().filter_map(|r| r.reply.as_ref());
    let reply = replies.find(|reply| reply.effective_origin() == Origin::Host)?;
    let (host, _address) = reply.remote.split_once(' ')?;
    Some((policy.provider_of_hosts([host])?, reply))
}

impl Dispatch {
    /// Gives the scheduler the providers and bulk submitters of the policy, if that has changed.
    pub(super) fn follow_policy(&self) {
        let mut index = self.index();
        // Read the policy under the lock, so that an older revision never replaces a newer one.
        let policy = self.0.policy.current().parsed;
        if index.policy_revision != policy.revision() {
            index.policy_revision = policy.revision();
            let is_eligible = |domain: &str| policy.may_have_provider(domain);
            (index.scheduler).set_providers(policy.providers(), is_eligible);
            index.scheduler.set_bulk_senders(policy.bulk_submitters());
        }
    }

    /// Records the provider with which a relay has returned a lease.
    pub(crate) fn learn_provider(&self, found: &v1::DomainProvider) {
        self.follow_policy();
        let policy = self.0.policy.current().parsed;
        // The relay's policy may be of another revision than ours.
        let provider = match policy.may_have_provider(&found.destination) {
            true => found.provider.as_str(),
            false => "",
        };
        let now = self.steady_ms();
        (self.index().scheduler).learn_provider(&found.destination, provider, now);
        self.0.work.notify_one();
    }

    /// Tells the scheduler how an attempt went for the provider of the report's domain, if any.
    pub(crate) fn provider_outcome(&self, report: &v1::Report, outcome: Outcome) {
        let policy = self.0.policy.current().parsed;
        let Some((provider, reply)) = concerned(&policy, report) else {
            return;
        };
        let (now, rules) = (self.steady_ms(), self.rules());
        let jitter = rand::rng().random_range(0..1000);
        let mut index = self.index();
        if index.scheduler.provider_of(&report.destination) == Some(provider) {
            let error = || format_reply(reply);
            (index.scheduler).provider_outcome(provider, outcome, error, now, jitter, &rules);
        }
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

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn only_the_replies_of_its_hosts_concern_a_provider() {
        let yaml = "kind: Destination\nname: big\nmx: .big.example\n";
        let documents = sealane_policy::parse_with_passwords(yaml, "t").unwrap().0;
        let policy = PolicySnapshot::new(1, documents).unwrap();
        let own = "a.big.example [192.0.2.1]:25";
        for (origin, remote, expected) in [
            (Origin::Host, own, Some("big")),
            (Origin::Unreachable, own, None),
            (Origin::Broken, own, None),
            (Origin::Tls, own, None),
            (Origin::Host, "", None),
            (Origin::Host, "mx.example [192.0.2.9]:25", None),
        ] {
            let reply = v1::Reply {
                origin: origin.into(),
                remote: remote.into(),
                ..Default::default()
            };
            let report = v1::Report {
                recipients: vec![v1::RecipientReport {
                    reply: Some(reply),
                    ..Default::default()
                }],
                ..Default::default()
            };
            let found = concerned(&policy, &report).map(|(name, _)| name);
            assert_eq!(found, expected, "{origin:?} {remote}");
        }
    }
}
