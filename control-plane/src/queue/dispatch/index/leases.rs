//! Which leases to grant next, and which have expired.
use super::{Index, TrackedLease};
use crate::queue::dispatch::Events;
use bytes::Bytes;
use sealane_scheduler::{Limits, WorkItem};
use sealane_types::{GroupId, MessageId};
use sealane_wire::v1;
use std::collections::{BTreeMap, HashSet};

/// An expired lease that is to be revoked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeaseToRevoke {
    pub(crate) id: MessageId,
    pub(crate) epoch: u64,
    pub(crate) until_ms: u64,
}

impl LeaseToRevoke {
    pub(crate) fn reference(&self) -> v1::LeaseRef {
        v1::LeaseRef { id: Bytes::copy_from_slice(self.id.as_bytes()), epoch: self.epoch, until_ms: self.until_ms }
    }
}

/// The work items for one relay and shard, which are leased in one log entry.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) group: GroupId,
    pub(crate) relay: String,
    pub(crate) events: Events,
    /// The sample of the relay's clock, as in [`super::Relay`].
    pub(crate) clock_sample: Option<(u64, u64)>,
    pub(crate) items: Vec<WorkItem>,
}

impl Index {
    pub(crate) fn assign(&mut self, now_ms: u64, max: usize, limits: &impl Limits) -> Vec<Batch> {
        let mut out = Vec::new();
        let shards = &self.shards;
        self.isolation.expire(now_ms, |id| {
            let shard = shards.get(&id.shard().group());
            shard.is_some_and(|s| s.pending.contains(&id) || s.leases.contains_key(&id))
        });
        let limits = self.isolation.limits(limits, now_ms);
        for a in self.scheduler.next(now_ms, max, &limits) {
            let Some(relay) = self.relays.get(&a.worker) else {
                continue;
            };
            let mut by_group: BTreeMap<GroupId, Vec<WorkItem>> = BTreeMap::new();
            for item in a.items {
                let group = item.id.shard().group();
                if let Some(shard) = self.shards.get_mut(&group) {
                    shard.pending.insert(item.id);
                }
                by_group.entry(group).or_default().push(item);
            }
            for (group, items) in by_group {
                for items in rounds(items) {
                    out.push(Batch {
                        group,
                        relay: a.worker.clone(),
                        events: relay.events.clone(),
                        clock_sample: relay.clock_sample,
                        items,
                    });
                }
            }
        }
        out
    }

    /// Records committed leases that end at `end`, so that their messages need not be reloaded.
    pub(crate) fn granted(&mut self, group: GroupId, items: &[WorkItem], epoch: u64, until_ms: u64, end: u64) {
        for item in items {
            if let Some(shard) = self.shards.get_mut(&group) {
                shard.pending.remove(&item.id);
                let known = TrackedLease { epoch, until_ms, end };
                shard.leases.entry(item.id).or_default().push(known);
                // Do this only while the shard is indexed. For a dropped shard, nothing would ever
                // remove the item.
                self.scheduler.leased(item.id, &item.destination, epoch, end);
            }
        }
    }

    pub(crate) fn settle(&mut self, group: GroupId, ids: &[MessageId]) {
        if let Some(shard) = self.shards.get_mut(&group) {
            for id in ids {
                shard.pending.remove(id);
            }
        }
    }

    /// Returns the expired leases by shard, and the expired messages, which it marks as pending.
    pub(crate) fn expired(
        &mut self,
        now_ms: u64,
        grace_ms: u64,
        max: usize,
    ) -> (BTreeMap<GroupId, Vec<LeaseToRevoke>>, Vec<MessageId>) {
        let mut leases: BTreeMap<GroupId, Vec<LeaseToRevoke>> = BTreeMap::new();
        for l in self.scheduler.expired_leases(now_ms.saturating_sub(grace_ms), max) {
            let group = l.id.shard().group();
            let known = self.shards.get(&group).and_then(|s| s.leases.get(&l.id));
            let known = known.and_then(|all| all.iter().find(|k| k.epoch == l.epoch));
            if let Some(k) = known {
                leases.entry(group).or_default().push(LeaseToRevoke { id: l.id, epoch: l.epoch, until_ms: k.until_ms });
            }
        }
        let messages = self.scheduler.expired_messages(now_ms, max);
        for id in &messages {
            if let Some(shard) = self.shards.get_mut(&id.shard().group()) {
                shard.pending.insert(*id);
            }
        }
        (leases, messages)
    }
}

/// Splits items into batches that each contain a message at most once, so that a message id and an
/// epoch identify one lease.
fn rounds(items: Vec<WorkItem>) -> Vec<Vec<WorkItem>> {
    let mut out: Vec<(HashSet<MessageId>, Vec<WorkItem>)> = Vec::new();
    for item in items {
        match out.iter_mut().find(|(seen, _)| !seen.contains(&item.id)) {
            Some((seen, part)) => {
                seen.insert(item.id);
                part.push(item);
            }
            None => out.push((HashSet::from([item.id]), vec![item])),
        }
    }
    out.into_iter().map(|(_, part)| part).collect()
}
