//! The step of an attempt that separates the recipients who cannot share a signed or encrypted content.
use crate::{
    delivery::{
        engine::{DeliveryEngine, Ended},
        send::converse::Ending,
    },
    protection::{Lookup, MessageFacts, OutboundMessage},
    queue::lease::{ControlPlane, Lease, LeaseClock},
};
use sealane_content::MAX_MESSAGE_BYTES;
use sealane_policy::PolicySnapshot;
use sealane_runtime::{blocking, world};
use std::{collections::HashMap, slice};

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Splits the `parts` of a lease further. If there are none, the lease is one part.
    pub(crate) async fn split_by_content(
        &self,
        lease: &Lease,
        mut parts: Vec<Lease>,
        clock: &LeaseClock,
        policy: &PolicySnapshot,
    ) -> Result<Vec<Lease>, Ended> {
        if parts.is_empty() {
            parts.push(lease.clone());
        }
        let mut all = Vec::new();
        for mut part in parts {
            let messages = match self.messages(&part, clock, policy).await {
                Ok(messages) if messages.len() > 1 => messages,
                // The attempt meets the same failure when it reads the content, and reports it.
                Ok(_) | Err(Ending::Refused(_)) => {
                    all.push(part);
                    continue;
                }
                Err(Ending::LeaseOver) => return Err(Ended::LeaseLost),
                Err(_) => return Err(Ended::NotStarted),
            };
            let recipients = part.envelope.recipients.drain(..);
            let mut by_number: HashMap<_, _> = recipients.map(|r| (r.number, r)).collect();
            for outbound in messages {
                let recipients = outbound.recipients.iter().filter_map(|r| by_number.remove(&r.number));
                all.push(part.with_recipients(recipients.collect()));
            }
        }
        Ok(all)
    }

    /// Returns the messages that a part becomes, or none if it stays whole. The content is read only
    /// if it can matter.
    async fn messages(
        &self,
        part: &Lease,
        clock: &LeaseClock,
        policy: &PolicySnapshot,
    ) -> Result<Vec<OutboundMessage>, Ending> {
        let size = usize::try_from(part.content.size).unwrap_or(usize::MAX);
        let outbound = OutboundMessage::new(policy, &part.mail());
        let may_split = part.envelope.recipients.len() > 1 && size <= MAX_MESSAGE_BYTES;
        let Some(mut outbound) = outbound.filter(|_| may_split) else {
            return Ok(Vec::new());
        };
        let protector = &self.protector;
        let now = world::now_ms() / 1000;
        let discovered = protector.look_up(policy, slice::from_mut(&mut outbound), Lookup::Delivery).await;
        if !blocking::in_place(|| protector.may_split(policy, &outbound, &discovered, now)) {
            return Ok(Vec::new());
        }
        let _reservation = protector.reserve(size).ok_or(Ending::NoMemory)?;
        let message = self.whole(part, clock, true).await?.unwrap_or_default();
        Ok(blocking::in_place(|| protector.parts(policy, &outbound, &MessageFacts::of(&message), &discovered, now)))
    }
}
