//! Replaces the recipients of an envelope, for the Flow action `redirectTo`.
use super::Draft;
use crate::{FinalRecipient, FlowPlan, FlowRule, Match, PolicySnapshot, plan::added::route_by};
use sealane_records::v1;
use sealane_types::{Mailbox, Notify};
use std::collections::HashSet;

impl Draft {
    /// Puts the targets of `plan` in the place of all recipients and copies. They get no ORCPT, so that no record, DSN or
    /// proof names a replaced recipient as the one who got the message.
    pub(super) fn redirect(
        &self,
        policy: &PolicySnapshot,
        matches: &[Match],
        plan: &FlowPlan<'_>,
        envelope: &mut v1::Envelope,
    ) {
        let is_silent = self.recipients.iter().all(|r| !Notify::from_bits(r.notify).on_failure());
        let notify = if is_silent { Notify::NEVER.bits() } else { 0 };
        let recipient =
            |to: &Mailbox| v1::Recipient { mailbox: to.as_given().to_owned(), notify, ..Default::default() };
        envelope.recipients = plan.targets.iter().map(recipient).collect();

        let stored = envelope.plan.get_or_insert_default();
        stored.is_redirected = true;
        if self.submitter.is_some() {
            // The rules for the replaced addresses then cover the targets (INV-17).
            let copies = plan.copies.iter().map(|(mailbox, _)| mailbox.to_string());
            stored.named.extend(self.named.iter().chain(&plan.target_aliases).cloned().chain(copies));
        }

        let mut named = self.named.iter().flat_map(|text| Mailbox::parse(text));
        let domain = named.find_map(|named| policy.srs_domain(self.submitter.as_deref(), &self.sender, &named));
        let recipients = outside(policy, envelope);
        let domain = domain.filter(|_| !recipients.is_empty() && envelope.reverse_path == self.sender.to_string());
        envelope.srs = Vec::from_iter(domain.map(|domain| v1::SrsForward { domain: domain.to_string(), recipients }));
        // A route that was chosen for a replaced recipient may lead to that one's own server.
        let general: HashSet<_> =
            matches.iter().filter(|found| found.rule.routes_anybody()).map(|found| found.rule.key()).collect();
        for target in FinalRecipient::all(&envelope.recipients) {
            let routes = |rule: &&FlowRule| {
                general.contains(rule.key()) || rule.routes_to(policy, self.submitter.as_deref(), &target.mailbox)
            };
            if let Some(rule) = policy.all_flow_rules().filter(routes).last() {
                route_by(rule, envelope, target.number);
            }
            policy.plan_added(envelope, &target);
        }
    }
}

/// Returns the numbers of the recipients at other sites.
pub(super) fn outside(policy: &PolicySnapshot, envelope: &v1::Envelope) -> Vec<u32> {
    let all = FinalRecipient::all(&envelope.recipients).into_iter();
    all.filter(|to| !policy.domains().is_local(&to.mailbox)).map(|to| to.number).collect()
}
