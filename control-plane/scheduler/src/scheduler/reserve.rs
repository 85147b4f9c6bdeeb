//! Reserves a lease together with the enqueue of its message, which saves a round of replication.
use super::{Scheduler, Target};
use crate::{
    active_leases::{Charge, UNCOMMITTED_LEASE},
    destination::{Limit, Limits},
    hops::HopKind,
    mail::Mail,
    turns::Due,
};
use sealane_types::MessageId;

impl Scheduler {
    /// Tries to reserve a lease for a message that the relay `worker` is enqueueing and could
    /// deliver at once. Succeeds if no other mail is due for the destination, and the concurrency
    /// limit, the rate limit and the relay's credit all allow it. The reservation counts as a lease
    /// until [`Self::leased`] replaces it or the message is removed.
    ///
    /// It fails for the domain of a provider, because the relay would not learn that the lease counts
    /// there.
    pub fn reserve(&mut self, id: MessageId, mail: Mail<'_>, worker: &str, now_ms: u64, limits: &impl Limits) -> bool {
        self.run_timers(now_ms);
        let Some(relay) = self.relays.able(worker) else {
            return false;
        };
        let name = self.names.take(mail.destination);
        let charge = self.charge(name, mail.sender, mail.traits);
        let is_free = charge.keys.iter().all(|(_, key)| self.pauses.get(key).is_none())
            && charge.keys.targets().all(|t| self.is_free(t, charge, now_ms, limits));
        if is_free {
            self.begin(charge, relay, now_ms, limits);
            self.occupy_slot(id, name, UNCOMMITTED_LEASE, charge);
        }
        self.drop_name(name);
        is_free
    }

    /// Whether a target allows a lease now, which would overtake no other mail.
    fn is_free(&mut self, target: Target, charge: Charge, now_ms: u64, limits: &impl Limits) -> bool {
        let Some(limit) = self.limit(target, limits) else {
            return false;
        };
        let is_provider = matches!(target, Target::Hop(id)
            if self.hops.get(id).is_some_and(|hop| hop.kind == HopKind::Provider));
        if is_provider || (limit != Limit::NONE && self.due(target).is_some()) {
            return false;
        }
        // Do not reserve during backoff, so that `Relays::choose` can rotate the probes among the relays.
        self.limiter_mut(target).is_some_and(|limiter| {
            let allowed = limiter.may_begin(charge.class, Due::default(), limit, now_ms);
            allowed.is_ok() && !limiter.refuses()
        })
    }
}
