//! The step of an attempt that keeps a message for pick-up, instead of sending it to recipients for
//! whom it cannot be encrypted.
use super::flow;
use crate::{
    delivery::{
        engine::{DeliveryEngine, Ended},
        send::converse::Ending,
    },
    protection::{Lookup, MessageFacts, OutboundMessage},
    queue::lease::{ControlPlane, Lease, LeaseClock, LeasedRecipient, RecipientOutcome},
};
use sealane_content::MAX_MESSAGE_BYTES;
use sealane_policy::PolicySnapshot;
use sealane_runtime::{blocking, world};
use std::{collections::BTreeSet, slice};

/// Whether a recipient of the lease may have to pick the message up. Other mail skips this step.
pub(crate) fn applies(lease: &Lease, policy: &PolicySnapshot) -> bool {
    (policy.protections().has_pickup() && lease.may_be_protected())
        || lease.envelope.recipients.iter().any(|r| r.awaits_pickup)
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Returns the outcomes of the recipients that pick the message up, and the other recipients.
    ///
    /// A recipient stays with pick-up once an attempt has chosen it, whatever the policy says later.
    /// It has been told so, and must not get the message in the clear because a rule was removed.
    pub(crate) async fn divert_to_pickup(
        &self,
        lease: &Lease,
        clock: &LeaseClock,
        policy: &PolicySnapshot,
    ) -> Result<(Vec<RecipientOutcome>, Vec<LeasedRecipient>), Ended> {
        let all = lease.envelope.recipients.iter().cloned();
        let (mut kept, recipients): (Vec<_>, Vec<_>) = all.partition(|r| r.awaits_pickup);
        let undecided = lease.with_recipients(recipients);
        let mut outcomes = Vec::new();
        let mut others = Vec::new();
        match self.without_keys(&undecided, clock, policy).await {
            Ok(keyless) => {
                for (n, recipient) in undecided.envelope.recipients.into_iter().enumerate() {
                    if keyless.contains(&n) {
                        kept.push(recipient);
                    } else {
                        others.push(recipient);
                    }
                }
            }
            Err(Ending::Refused(failure)) => outcomes = failure.for_all(&undecided.envelope),
            Err(Ending::LeaseOver) => return Err(Ended::LeaseLost),
            Err(_) => return Err(Ended::NotStarted),
        }
        outcomes.extend(self.pickups.keep(lease, &kept, flow::is_copy(&lease.envelope), policy).await);
        Ok((outcomes, others))
    }

    /// Returns the indexes of the lease's recipients that are to pick the message up. The content is
    /// read only if there may be any.
    async fn without_keys(
        &self,
        lease: &Lease,
        clock: &LeaseClock,
        policy: &PolicySnapshot,
    ) -> Result<BTreeSet<usize>, Ending> {
        let size = usize::try_from(lease.content.size).unwrap_or(usize::MAX);
        let outbound = OutboundMessage::new(policy, &lease.mail());
        let Some(mut outbound) = outbound.filter(|l| l.allows_pickup(policy) && size <= MAX_MESSAGE_BYTES) else {
            return Ok(BTreeSet::new());
        };
        let messages = slice::from_mut(&mut outbound);
        let discovered = self.protector.look_up(policy, messages, Lookup::Delivery).await;
        let now = world::now_ms() / 1000;
        let pickups = |facts: Option<&MessageFacts>| self.protector.pickups(policy, &outbound, facts, &discovered, now);
        if blocking::in_place(|| pickups(None)).is_empty() {
            return Ok(BTreeSet::new());
        }
        let _reservation = self.protector.reserve(size).ok_or(Ending::NoMemory)?;
        let message = self.whole(lease, clock, true).await?.unwrap_or_default();
        Ok(blocking::in_place(|| pickups(Some(&MessageFacts::of(&message)))))
    }
}
