//! An accepted message that its next hop does not take. Its recipient has given a receipt for it, so
//! it stays in the queue, and the link of the offer shows it.
use super::Certifier;
use crate::{
    letters::letter::Lifetime,
    protection::{Lookup, OutboundMessage},
    queue::lease::{HopFailure, Lease, LeasedRecipient, OutcomeKind, RecipientOutcome},
};
use sealane_policy::PolicySnapshot;
use sealane_runtime::{blocking, world};
use sealane_wire::v1;
use std::slice;

/// Whether there is no more point in mailing the message: the next hop has refused it, or still defers
/// it when only the time to read it is left.
fn is_given_up(outcome: &RecipientOutcome, lease: &Lease, policy: &PolicySnapshot) -> bool {
    let retry = policy.retry(lease.envelope.destination.as_str());
    let length_ms = if outcome.tls_caused { retry.tls_lifetime_ms.min(retry.lifetime_ms) } else { retry.lifetime_ms };
    outcome.is_from_next_hop()
        && match outcome.kind {
            OutcomeKind::Delivered => false,
            OutcomeKind::Deferred => Lifetime::of(lease, length_ms).is_in_last_quarter(world::now_ms()),
            OutcomeKind::Failed => true,
        }
}

impl Certifier {
    /// Replaces the outcomes of those recipients of a certified message who now read it on the page.
    pub(crate) async fn keep_undelivered(
        &self,
        lease: &Lease,
        outcomes: &mut [RecipientOutcome],
        policy: &PolicySnapshot,
    ) {
        let pickups = &self.context.pickups;
        for outcome in outcomes {
            let Some(recipient) = lease.envelope.recipients.iter().find(|r| r.number == outcome.number) else {
                continue;
            };
            if !is_given_up(outcome, lease, policy) || !self.may_show(lease, recipient, policy).await {
                continue;
            }
            let refusal = v1::RecipientReport::from(outcome.clone());
            let keeping = pickups.keep_accepted(lease, recipient.number, refusal.reply, refusal.tls, policy);
            *outcome = match keeping.await {
                Ok(None) => continue,
                Ok(Some(letter)) => pickups.kept_outcome(lease, recipient, &letter, policy).await,
                Err(e) => HopFailure::own((4, 3, 0), format!("certified: {e}")).for_recipient(recipient.number),
            };
        }
    }

    /// Whether the recipient is owed no protection that the page lacks.
    async fn may_show(&self, lease: &Lease, recipient: &LeasedRecipient, policy: &PolicySnapshot) -> bool {
        let alone = lease.with_recipients(vec![recipient.clone()]);
        let Some(mut message) = OutboundMessage::new(policy, &alone.mail()) else {
            return true;
        };
        let protector = &self.context.protector;
        let now = world::now_ms() / 1000;
        let discovered = protector.look_up(policy, slice::from_mut(&mut message), Lookup::Delivery).await;
        blocking::in_place(|| protector.may_show(policy, &message, &discovered, now))
    }
}
