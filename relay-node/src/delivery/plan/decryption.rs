//! The step of an attempt that separates the recipients of an encrypted message by the keys that may decrypt
//! it for them. Otherwise one without a key would leave all others with the ciphertext.
use crate::{
    delivery::{
        engine::{DeliveryEngine, Ended},
        prepare::decrypt,
        send::converse::Ending,
    },
    queue::lease::{ControlPlane, Lease, LeaseClock},
};
use sealane_policy::PolicySnapshot;
use std::collections::BTreeMap;

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Splits the `parts` of a lease further. If there are none, the lease is one part.
    pub(crate) async fn split_by_keys(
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
        for part in parts {
            match self.parts_by_keys(&part, clock, policy).await {
                Ok(split) if split.len() > 1 => all.extend(split),
                // The attempt meets the same failure when it reads the content, and reports it.
                Ok(_) | Err(Ending::Refused(_)) => all.push(part),
                Err(Ending::LeaseOver) => return Err(Ended::LeaseLost),
                Err(_) => return Err(Ended::NotStarted),
            }
        }
        Ok(all)
    }

    /// Returns the parts that `part` becomes, or none if it stays whole.
    async fn parts_by_keys(
        &self,
        part: &Lease,
        clock: &LeaseClock,
        policy: &PolicySnapshot,
    ) -> Result<Vec<Lease>, Ending> {
        if part.envelope.recipients.len() < 2 || !decrypt::applies(part, policy) {
            return Ok(Vec::new());
        }
        let size = usize::try_from(part.content.size).unwrap_or(usize::MAX);
        let _reservation = self.protector.reserve(size).ok_or(Ending::NoMemory)?;
        let Some(message) = self.whole(part, clock, false).await? else {
            return Ok(Vec::new());
        };
        let Some(entitlements) = self.entitlements(part, policy, &message).await? else {
            return Ok(Vec::new());
        };
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (index, recipient) in part.envelope.recipients.iter().enumerate() {
            let keys = entitlements.of(index).map(|(_, own)| (own.has_domain_keys, own.addresses.is_empty()));
            let rules = part.plan.iter().flat_map(|plan| plan.inner_signature_rules(recipient.number));
            let group = groups.entry((Vec::from_iter(keys), Vec::from_iter(rules)));
            group.or_default().push(recipient.clone());
        }
        Ok(groups.into_values().map(|group| part.with_recipients(group)).collect())
    }
}
