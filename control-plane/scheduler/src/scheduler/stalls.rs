//! Keeps attempts that get no greeting from using up a limit that other mail shares.
//!
//! Such a lease no longer counts for its destination and hop, but for a pause of its source address.
//! That pause allows one further attempt at a time, until one is answered.
use super::{PauseKeys, Scheduler, Target};
use crate::{hops::HopKind, pauses::PauseKey};
use sealane_types::MessageId;

impl Scheduler {
    /// Notes that the relay of a lease has waited long for a greeting.
    pub fn stalled(&mut self, id: MessageId, epoch: u64) {
        let lease = self.leases.destination(id, epoch);
        let Some((name, mut charge)) = lease.filter(|(_, charge)| charge.stall.is_none()) else {
            return;
        };
        let key = self.stall_key(charge.keys);
        self.add_pause(key);
        let bit = charge.keys.iter().find(|(_, other)| *other == key);
        let Some((pause, (bit, _))) = self.pauses.get_mut(key).zip(bit) else {
            return;
        };
        if charge.pauses & bit == 0 {
            pause.limiter.add_lease(charge.class);
            charge.pauses |= bit;
        }
        pause.limiter.add_stall();
        self.pauses.review_at(key, 0);
        self.refund_targets(charge);
        charge.stall = Some(key);
        self.leases.recharge(id, name, charge);
    }

    /// Returns the epochs of the message's leases for which [`Self::stalled`] was called.
    pub fn stalled_leases(&self, id: MessageId) -> Vec<u64> {
        self.leases.stalled(id)
    }

    /// Returns the pause for the mail that would get no greeting either. The domains of a provider may have
    /// hosts of their own, so only a static route groups several.
    pub(super) fn stall_key(&self, keys: PauseKeys) -> PauseKey {
        let is_static = |hop: &Target| {
            matches!(hop, Target::Hop(id) if self.hops.get(*id).is_some_and(
                |hop| matches!(&hop.kind, HopKind::Route(route) if route.is_static)))
        };
        (keys.hop.filter(is_static).unwrap_or(keys.domain), keys.source)
    }
}
