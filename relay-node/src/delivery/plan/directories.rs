//! Completes the plan of a message: asks directories about the recipients that the cluster has added.
use crate::{
    delivery::{engine::DeliveryEngine, report::ledger::Ledger},
    queue::lease::{ControlPlane, Deferral, DeliveryResult, HopFailure, Lease, LeasedRecipient, RecipientOutcome},
};
use sealane_directory::NotExpanded;
use sealane_policy::PolicySnapshot;
use sealane_types::EnhancedStatus;

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Reports the unresolved recipients that a directory replaces, or about which it cannot answer, and those that
    /// were refused after their 250. Returns the lease for the others.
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
        self.report_outcomes(lease, failed, ledger).await;
        // These count as no attempt, here as in the queue.
        if !replaced.is_empty() {
            ledger.note_reported(&replaced);
            let key = lease.key;
            let recipients = replaced;
            self.control.report(DeliveryResult { key, recipients }).await;
        }
        lease.with_recipients(others)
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
            Err(NotExpanded::Unavailable) => Some(outcome((4, 3, 0), "the directory does not answer")),
        }
    }
}
