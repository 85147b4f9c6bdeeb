//! Where a message comes from. An address that is new takes a few a day for each domain, so that
//! receivers get to know it; the rest comes from another one. The control plane counts, for all
//! relays.
use super::{
    ControlPlane, Courier, Lease,
    egress::{of_policy, socket},
};
use crate::{cache, resolve::Egress};
use moka::sync::Cache;
use sealane_policy::{PolicySnapshot, day_limit, source_of};
use sealane_runtime::world;
use sealane_wire::v1;
use std::sync::Arc;

const DAY: u64 = 86_400_000;
/// After this the control plane offers such mail again: the policy may be another one.
const AGAIN_MS: u64 = 600_000;
/// Addresses and domains that are remembered.
const MOST: u64 = 10_000;

/// What the control plane refused: nobody has to ask for it again. Day, limit, address and domain.
#[derive(Debug)]
pub(crate) struct WarmUps(Cache<(u32, u32, String, String), ()>);

impl Default for WarmUps {
    fn default() -> Self {
        Self(cache::lru(MOST))
    }
}

/// Whether connections can come from there. A proxy has its own address.
fn is_here(egress: &v1::Egress) -> bool {
    let address = &egress.address;
    address.is_empty() || address.parse().is_ok_and(|ip| socket(ip).is_ok())
}

impl<C: ControlPlane> Courier<C> {
    /// Where this message comes from; `None`: from anywhere. An error: other relays can send it.
    pub(super) async fn egress(
        &self,
        lease: &Lease,
        policy: &PolicySnapshot,
    ) -> Result<Option<Arc<Egress>>, v1::SpentAddress> {
        let domain = lease.destination.as_str();
        let Some(egress) = policy.egress(&lease.submitter, domain) else {
            return Ok(None);
        };
        // A question brings no mail: it costs a new address nothing, and may come from anywhere.
        if lease.asks_only && (egress.warm_up.is_some() || !is_here(egress)) {
            return Ok(None);
        }
        let Some(warm_up) = &egress.warm_up else {
            return Ok(Some(of_policy(egress)));
        };
        let here = is_here(egress);
        if here && self.may_warm(egress, warm_up, domain).await {
            return Ok(Some(of_policy(egress)));
        }
        match &warm_up.otherwise {
            Some(otherwise) if is_here(otherwise) => Ok(Some(of_policy(otherwise))),
            // The new address may be the only one here.
            None if !here || egress.address.is_empty() => Ok(None),
            _ => Err(v1::SpentAddress {
                address: source_of(egress).to_owned(),
                destination: domain.to_owned(),
                for_ms: AGAIN_MS,
            }),
        }
    }

    async fn may_warm(&self, egress: &v1::Egress, warm_up: &v1::WarmUp, domain: &str) -> bool {
        let day = u32::try_from(world::now_ms() / DAY).unwrap_or(u32::MAX);
        let most = match day_limit(warm_up, day) {
            None => return true,
            Some(0) => return false,
            Some(most) => most,
        };
        let address = source_of(egress).to_owned();
        let key = (day, most, address.clone(), domain.to_owned());
        let refused = &self.warm_ups.0;
        if refused.get(&key).is_some() {
            return false;
        }
        let asked = v1::CountWarmUpRequest {
            address,
            destination: domain.to_owned(),
            day,
            most,
        };
        match self.control.count_warm_up(asked).await {
            Some(true) => true,
            Some(false) => {
                refused.insert(key, ());
                false
            }
            None => false,
        }
    }
}
