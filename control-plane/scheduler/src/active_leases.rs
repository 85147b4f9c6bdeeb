//! Tracks the active leases and finds those that have expired.
use crate::{
    names::Name,
    pauses::PauseKey,
    scheduler::{PauseKeys, Target},
    turns::Class,
};
use sealane_types::{MessageId, ShardId};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// A lease that its relay did not renew in time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpiredLease {
    /// The leased message.
    pub id: MessageId,
    /// The lease's epoch, which must be fenced so that a late result is ignored.
    pub epoch: u64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Lease {
    pub(crate) epoch: u64,
    pub(crate) until_ms: u64,
}

/// The placeholder for a lease that was assigned or reserved, but is not yet committed to the log.
/// It never expires.
pub(crate) const UNCOMMITTED_LEASE: Lease = Lease { epoch: 0, until_ms: u64::MAX };

/// How a lease was counted when it began, so that its end can undo exactly that.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Charge {
    pub(crate) keys: PauseKeys,
    /// The pauses that count the lease, as a bit for each of `keys`.
    pub(crate) pauses: u8,
    pub(crate) class: Class,
    /// The pause that counts the lease in place of its targets, because it waits for a greeting.
    pub(crate) stall: Option<PauseKey>,
}

impl Charge {
    pub(crate) fn new(keys: PauseKeys, class: Class) -> Self {
        Self { keys, pauses: 0, class, stall: None }
    }

    /// Returns the targets that count the lease.
    pub(crate) fn counting_targets(self) -> impl Iterator<Item = Target> {
        self.keys.targets().filter(move |_| self.stall.is_none())
    }
}

/// The leases of one message, at most one per destination.
type MessageLeases = Vec<(Name, Lease, Charge)>;

/// The active leases of all shards that this node leads.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    shards: BTreeMap<ShardId, HashMap<MessageId, MessageLeases>>,
    /// Every lease, ordered by its expiry time in milliseconds.
    ends: BTreeSet<(u64, MessageId, Name)>,
}

impl Leases {
    /// Records a lease. The message must not already have one for the same destination.
    pub(crate) fn add(&mut self, id: MessageId, destination: Name, lease: Lease, charge: Charge) {
        let shard = self.shards.entry(id.shard()).or_default();
        let leases = shard.entry(id).or_default();
        leases.push((destination, lease, charge));
        self.ends.insert((lease.until_ms, id, destination));
    }

    /// Replaces the message's lease for a destination, whose charge stays. Returns false if it has none.
    pub(crate) fn replace(&mut self, id: MessageId, destination: Name, lease: Lease) -> bool {
        let shard = self.shards.get_mut(&id.shard());
        let mut leases = shard.and_then(|s| s.get_mut(&id)).into_iter().flatten();
        let Some((_, old, _)) = leases.find(|(n, ..)| *n == destination) else {
            return false;
        };
        self.ends.remove(&(old.until_ms, id, destination));
        *old = lease;
        self.ends.insert((lease.until_ms, id, destination));
        true
    }

    /// Replaces the charge of the message's lease for a destination.
    pub(crate) fn recharge(&mut self, id: MessageId, destination: Name, charge: Charge) {
        let shard = self.shards.get_mut(&id.shard());
        let mut leases = shard.and_then(|s| s.get_mut(&id)).into_iter().flatten();
        if let Some((.., old)) = leases.find(|(n, ..)| *n == destination) {
            *old = charge;
        }
    }

    /// Returns the epochs of the message's leases that wait for a greeting.
    pub(crate) fn stalled(&self, id: MessageId) -> Vec<u64> {
        let leases = self.of(id).into_iter().flatten();
        let stalled = leases.filter(|(.., charge)| charge.stall.is_some());
        stalled.map(|(_, lease, _)| lease.epoch).collect()
    }

    /// Removes all leases of a message, and returns them with their destinations.
    pub(crate) fn remove(&mut self, id: MessageId) -> MessageLeases {
        let shard = self.shards.get_mut(&id.shard());
        let leases = shard.and_then(|s| s.remove(&id)).unwrap_or_default();
        for (destination, lease, _) in &leases {
            self.ends.remove(&(lease.until_ms, id, *destination));
        }
        leases
    }

    fn of(&self, id: MessageId) -> Option<&MessageLeases> {
        self.shards.get(&id.shard())?.get(&id)
    }

    /// Whether a message has a lease.
    pub(crate) fn knows(&self, id: MessageId) -> bool {
        self.of(id).is_some()
    }

    /// Returns the destination and the charge of the message's lease with this epoch. A relay's reply
    /// may come before the scheduler has heard of the commit, so a lone uncommitted lease matches too.
    pub(crate) fn destination(&self, id: MessageId, epoch: u64) -> Option<(Name, Charge)> {
        let found = match self.of(id)?.as_slice() {
            [only] if only.1.epoch == UNCOMMITTED_LEASE.epoch => Some(only),
            all => all.iter().find(|(_, lease, _)| lease.epoch == epoch),
        };
        found.map(|(destination, _, charge)| (*destination, *charge))
    }

    /// Returns up to `max` leases that expired before `now_ms`. Each is returned again after ten
    /// seconds unless it has been renewed or removed.
    pub(crate) fn expired(&mut self, now_ms: u64, max: usize) -> Vec<ExpiredLease> {
        let mut out = Vec::new();
        while out.len() < max {
            match self.ends.first() {
                Some((end, _, _)) if *end < now_ms => {}
                _ => break,
            }
            let Some((_, id, name)) = self.ends.pop_first() else {
                break;
            };
            let lease = self
                .shards
                .get_mut(&id.shard())
                .and_then(|s| s.get_mut(&id))
                .and_then(|l| l.iter_mut().find(|(n, ..)| *n == name));
            if let Some((_, lease, _)) = lease {
                let epoch = lease.epoch;
                lease.until_ms = now_ms.saturating_add(10_000);
                self.ends.insert((lease.until_ms, id, name));
                out.push(ExpiredLease { id, epoch });
            }
        }
        out
    }

    /// Returns the message and the destination of every lease.
    pub(crate) fn all(&self) -> impl Iterator<Item = (MessageId, Name)> {
        self.ends.iter().map(|(_, id, name)| (*id, *name))
    }

    /// Returns the messages of a shard that have leases.
    pub(crate) fn of_shard(&self, shard: ShardId) -> impl Iterator<Item = MessageId> {
        self.shards.get(&shard).into_iter().flat_map(|s| s.keys().copied())
    }

    /// Frees the map of a shard whose leases have all been removed.
    pub(crate) fn drop_shard(&mut self, shard: ShardId) {
        self.shards.remove(&shard);
    }
}
