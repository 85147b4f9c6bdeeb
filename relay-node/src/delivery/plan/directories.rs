//! Completes the plan of a message: asks directories about the recipients that the cluster has added.
use crate::{
    delivery::{engine::DeliveryEngine, report::ledger::Ledger},
    protection::OutboundMessage,
    queue::lease::{ControlPlane, Deferral, DeliveryResult, HopFailure, Lease, LeasedRecipient, RecipientOutcome},
};
use sealane_directory::NotExpanded;
use sealane_policy::{DirectoryPaths, FinalRecipient, Mail, Members, PolicySnapshot};
use sealane_runtime::{blocking, world::now_ms};
use sealane_types::EnhancedStatus;
use std::{collections::BTreeSet, sync::Arc};

const NO_ANSWER: &str = "the directory does not answer";

/// Whether every recipient of `lease` is to be delivered to as it stands.
pub(super) fn is_complete(lease: &Lease) -> bool {
    lease.plan.as_ref().is_none_or(|plan| plan.unresolved.is_empty() && plan.refused.is_empty())
        && !lease.envelope.recipients.iter().any(|recipient| is_stray_reply_address(lease, recipient))
}

/// Whether a rule or a directory has added a reply address to a submission. Only its author's reply is encrypted.
fn is_stray_reply_address(lease: &Lease, recipient: &LeasedRecipient) -> bool {
    !lease.envelope.submitter.is_empty() && sealane_policy::is_reply_address(&recipient.mailbox)
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Reports the unresolved recipients that a directory replaces, or about which it cannot answer, and those that
    /// were refused after their 250. Returns the lease for the others, with what they are owed as members of those.
    pub(super) async fn ask_directories(&self, lease: &Lease, policy: &PolicySnapshot, ledger: &Ledger) -> Lease {
        let mut others = Vec::new();
        let mut replaced = Vec::new();
        let mut failed = Vec::new();
        for recipient in &lease.envelope.recipients {
            match self.look_up(lease, recipient, policy).await {
                None => others.push(recipient.clone()),
                Some(outcome) if outcome.deferral == Deferral::Retry => failed.push(outcome),
                Some(outcome) => replaced.push(outcome),
            }
        }
        let mut rest = lease.with_recipients(others);
        failed.extend(self.add_memberships(&mut rest, policy).await);
        self.report_outcomes(lease, failed, ledger).await;
        // These count as no attempt, here as in the queue.
        if !replaced.is_empty() {
            ledger.note_reported(&replaced);
            let key = lease.key;
            let recipients = replaced;
            self.control.report(DeliveryResult { key, recipients }).await;
        }
        rest
    }

    /// Gives the recipients of `lease` what they are owed as members of the groups that are still unresolved, which may
    /// be in other leases. If a directory cannot say who those are, takes out and defers those who may be among them.
    async fn add_memberships(&self, lease: &mut Lease, policy: &PolicySnapshot) -> Vec<RecipientOutcome> {
        if lease.unresolved.is_empty() || !policy.may_tighten_members(&lease.mail()) {
            return Vec::new();
        }
        let with_keys = blocking::in_place(|| self.encrypted_as_members(lease, policy));
        // The sender's own recipients outside the directories' domains wait for a copy only if they have keys.
        let may_be_member = |r: &LeasedRecipient| {
            let is_copy = lease.envelope.flow.as_ref().is_some_and(|flow| flow.is_copy(r.number));
            (is_copy || policy.domains().directory_of(&r.mailbox).is_some() || with_keys.contains(&r.number))
                && !lease.plan.as_ref().is_some_and(|plan| plan.requires_encryption(r.number))
        };
        let (members, others): (Vec<_>, Vec<_>) = lease.envelope.recipients.iter().cloned().partition(may_be_member);
        if members.is_empty() {
            return Vec::new();
        }
        let mut groups = Vec::new();
        for group in &lease.unresolved {
            // Once its directory has left the policy, nobody can say who is not a member.
            if policy.domains().directory_of(&group.mailbox).is_none() {
                groups.push(assumed_members(policy, group, &members));
                continue;
            }
            match self.acceptor.directories.members(policy, &group.mailbox).await {
                Ok(found) => groups.push((group.clone(), found)),
                Err(NotExpanded::Refused(_)) => {}
                Err(NotExpanded::Unavailable) => {
                    lease.envelope.recipients = others;
                    let failure = HopFailure::own((4, 3, 0), NO_ANSWER);
                    return members.iter().map(|r| failure.for_recipient(r.number)).collect();
                }
            }
        }
        lease.plan = Some(Arc::new(blocking::in_place(|| policy.plan_with_members(&lease.mail(), groups))));
        Vec::new()
    }

    /// Returns the recipients of `lease` who have keys in the policy, and would need them as members of its groups.
    fn encrypted_as_members(&self, lease: &Lease, policy: &PolicySnapshot) -> BTreeSet<u32> {
        let groups = lease.unresolved.iter().map(|group| assumed_members(policy, group, &lease.envelope.recipients));
        let plan = policy.plan_with_members(&lease.mail(), groups.collect());
        let outbound = OutboundMessage::new(policy, &Mail { stored: Some(&plan), ..lease.mail() });
        outbound.iter().flat_map(|all| self.protector.with_given_keys(policy, all, now_ms() / 1000)).collect()
    }

    /// Returns the outcome of a recipient, or `None` if the message is to be delivered to it.
    async fn look_up(
        &self,
        lease: &Lease,
        recipient: &LeasedRecipient,
        policy: &PolicySnapshot,
    ) -> Option<RecipientOutcome> {
        let number = recipient.number;
        let named = &recipient.mailbox;
        let outcome = |status, text: &str| HopFailure::own(status, text).for_recipient(number);
        if is_stray_reply_address(lease, recipient) {
            return Some(outcome((5, 7, 1), "a reply address gets no copies and no mail for a group"));
        }
        if let Some(refusal) = lease.plan.as_ref()?.refusal(number) {
            let EnhancedStatus(_, subject, detail) = refusal.enhanced.parse().unwrap_or(EnhancedStatus(5, 7, 1));
            return Some(outcome((5, subject, detail), &refusal.text));
        }
        lease.plan.as_ref().filter(|p| p.is_unresolved(number))?;
        let expanded = self.acceptor.directories.members(policy, named);
        match expanded.await {
            Ok(members) if members.mailboxes == [named.clone()] => None,
            Ok(members) => {
                let count = members.mailboxes.len();
                tracing::info!(
                    message_id = %lease.key.id,
                    recipient = %named,
                    members = count,
                    "recipient expanded by its directory"
                );
                Some(RecipientOutcome {
                    deferral: Deferral::Replace(Box::new(members)),
                    ..outcome((4, 3, 0), "expanded by its directory")
                })
            }
            Err(NotExpanded::Refused(reply)) => Some(outcome((5, 2, 4), &reply.text)),
            // The status of a routing failure would pause all mail for the domain.
            Err(NotExpanded::Unavailable) => Some(outcome((4, 3, 0), NO_ANSWER)),
        }
    }
}

/// Returns `group` as if these `recipients` were its members.
fn assumed_members(
    policy: &PolicySnapshot,
    group: &FinalRecipient,
    recipients: &[LeasedRecipient],
) -> (FinalRecipient, Members) {
    let mailboxes = Vec::from_iter(recipients.iter().map(|r| r.mailbox.clone()));
    let paths = DirectoryPaths::assumed(&group.mailbox, mailboxes.clone());
    (group.clone(), policy.members(&group.mailbox, mailboxes, &paths))
}
