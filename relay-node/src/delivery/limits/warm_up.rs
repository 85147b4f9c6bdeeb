//! Chooses the source address of a message, with IP warm-up. A new address sends only a limited
//! number of messages per day to each receiver while it builds a reputation, and the rest use another
//! address. A receiver is a route's host, a provider, or else a domain. The control plane keeps the
//! counts for all relays.
use crate::{
    delivery::{
        DeliveryEngine,
        send::egress::{of_policy, socket},
    },
    memory::cache,
    queue::lease::{ControlPlane, Envelope},
    resolve::Egress,
};
use moka::sync::Cache;
use sealane_policy::{Destination, PolicySnapshot, day_limit, source_of, warm_up_receiver};
use sealane_runtime::world;
use sealane_types::day_of;
use sealane_wire::v1;
use std::{iter::once, sync::Arc};

/// The milliseconds after which the control plane may lease such mail to this relay again, in case
/// the policy has changed.
const RETRY_AFTER_MS: u64 = 600_000;
/// The capacity of the cache of exhausted warm-up limits.
const MAX_EXHAUSTED_LIMITS: u64 = 10_000;

/// A cache of the warm-up limits that the control plane reported as exhausted, so that it is not
/// asked again. The key is the day, the limit, the source address and the receiver.
#[derive(Debug)]
pub(crate) struct WarmUps(Cache<(u32, u32, String, String), ()>);

impl Default for WarmUps {
    fn default() -> Self {
        Self(cache::lru(MAX_EXHAUSTED_LIMITS))
    }
}

/// Returns whether this relay can use `egress`: it can bind the source address, or none is set, as
/// with a proxy.
fn is_here(egress: &v1::Egress) -> bool {
    let address = &egress.address;
    address.is_empty() || address.parse().is_ok_and(|ip| socket(ip).is_ok())
}

/// Returns the egress for a callout. It sends no mail, so it does not count against a warm-up limit,
/// and may use the default address.
pub(crate) fn callout_egress(envelope: &Envelope, policy: &PolicySnapshot) -> Option<Arc<Egress>> {
    let egress = policy.egress(&envelope.submitter, envelope.destination.as_str())?;
    (egress.warm_up.is_none() && is_here(egress)).then(|| of_policy(egress))
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Returns the egress for this message, or `None` to use the system's default source address.
    /// An error means that only other relays have a suitable address.
    pub(crate) async fn egress(
        &self,
        envelope: &Envelope,
        policy: &PolicySnapshot,
        destination: &Destination,
        provider: Option<&str>,
    ) -> Result<Option<Arc<Egress>>, v1::SpentAddress> {
        let domain = envelope.destination.as_str();
        let Some(egress) = policy.egress(&envelope.submitter, domain) else {
            return Ok(None);
        };
        let Some(warm_up) = &egress.warm_up else {
            return Ok(Some(of_policy(egress)));
        };
        let here = is_here(egress);
        let receiver = warm_up_receiver(destination, provider).filter(|name| name != domain);
        if here && Box::pin(self.may_warm(egress, warm_up, domain, receiver.as_deref())).await {
            return Ok(Some(of_policy(egress)));
        }
        match &warm_up.otherwise {
            Some(otherwise) if is_here(otherwise) => Ok(Some(of_policy(otherwise))),
            // With no alternative configured, use the default address, unless that could be the
            // warming address itself. In that case another relay must send the message.
            None if !here || egress.address.is_empty() => Ok(None),
            _ => Err(v1::SpentAddress {
                address: source_of(egress).to_owned(),
                destination: domain.to_owned(),
                for_ms: RETRY_AFTER_MS,
            }),
        }
    }

    /// Counts a message for its domain, and then for the `receiver` that the domain shares with
    /// others. Returns whether both are within today's limit.
    ///
    /// The domain's own count matters on a day on which its receiver changes, or on which relays
    /// run that count only by domain: what it has already got must not be granted again.
    async fn may_warm(&self, egress: &v1::Egress, warm_up: &v1::WarmUp, domain: &str, receiver: Option<&str>) -> bool {
        let day = day_of(world::now_ms());
        let most = match day_limit(warm_up, day) {
            None => return true,
            Some(0) => return false,
            Some(most) => most,
        };
        let address = source_of(egress);
        let names: Vec<&str> = once(domain).chain(receiver).collect();
        let key = |name: &str| (day, most, address.to_owned(), name.to_owned());
        let refused = &self.warm_ups.0;
        if names.iter().any(|name| refused.get(&key(name)).is_some()) {
            return false;
        }
        for name in names {
            let asked = v1::CountWarmUpRequest { address: address.to_owned(), destination: name.to_owned(), day, most };
            match self.control.count_warm_up(asked).await {
                Some(true) => {}
                Some(false) => {
                    refused.insert(key(name), ());
                    return false;
                }
                None => return false,
            }
        }
        true
    }
}
