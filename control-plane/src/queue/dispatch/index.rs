//! The delivery index: the dispatcher's in-memory view of the scheduler, the shards that this node
//! leads, and the connected relays.
//!
//! All times in the index are on the monotonic clock. Stored times come from the leaders' wall
//! clocks, and are converted when a message is read ([`TimeContext`]). Setting the wall clock
//! afterwards therefore changes no retry or lease deadline.
mod leases;
mod messages;
mod relays;
mod shards;
#[cfg(test)]
mod tests;
mod time;

pub(super) use leases::{Batch, LeaseToRevoke};
pub(super) use relays::{Relay, RelayInfo};
pub(super) use shards::Build;
pub(super) use time::TimeContext;

use super::{braked::BrakedMessages, suspects::Isolation};
use crate::queue::brakes::Brakes;
use sealane_scheduler::Scheduler;
use sealane_types::{GroupId, MessageId};
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

/// A lease that the index tracks. `end` is its deadline on the monotonic clock; the stored deadline
/// `until_ms` serves only to detect a renewal.
#[derive(Debug, Clone, Copy)]
struct TrackedLease {
    epoch: u64,
    until_ms: u64,
    end: u64,
}

#[derive(Debug, Default)]
struct Shard {
    term: u64,
    /// The number of the build that created this index. The term cannot identify it, because a
    /// shard may be rebuilt within one term.
    build: u64,
    /// The messages that changed or were reloaded during the build. The build skips them, because it
    /// reads without the lock and its copy may be older. `None` once the build is complete.
    building: Option<HashSet<MessageId>>,
    /// The messages with a proposed lease or expiry. Their effects are ignored until the proposal
    /// has finished.
    pending: HashSet<MessageId>,
    /// The messages whose enqueue is proposed with a lease, each with its destination.
    reserved: HashMap<MessageId, String>,
    /// The messages that an operator asked to retry now. Reloading one ends the back-off of its
    /// destinations.
    retried: HashSet<MessageId>,
    braked: BrakedMessages,
    /// The active leases that this node knows of.
    leases: HashMap<MessageId, Vec<TrackedLease>>,
    /// A lower bound on the shard's message ids, at which scans start. An id from a relay with a
    /// slow clock lowers it.
    floor: Option<MessageId>,
    /// The lowest id that changed since the current search for the oldest message began. The search
    /// may have missed it.
    since: Option<MessageId>,
}

impl Shard {
    fn exclude_from_build(&mut self, id: MessageId) {
        if let Some(changed) = &mut self.building {
            changed.insert(id);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Index {
    pub(super) scheduler: Scheduler,
    pub(super) stalls: super::stalls::Stalls,
    /// The revision of the policy whose providers, routes and bulk submitters the scheduler has.
    pub(super) policy_revision: u64,
    /// The brakes with which the shards are indexed.
    pub(super) brakes: Arc<Brakes>,
    shards: BTreeMap<GroupId, Shard>,
    /// The number of builds started so far.
    builds: u64,
    relays: HashMap<String, Relay>,
    isolation: Isolation,
    /// Whether an operator has asked for a retry of which the relays have not been told yet.
    has_retry: bool,
}
