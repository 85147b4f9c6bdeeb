//! Keeps a search index for each shard that this node leads, and runs searches on it.
//!
//! Searches go to a shard's leader, so a follower spends nothing on an index, unless it is asked
//! while there is no leader. The mail path only adds effects to a feed. A background task reads the
//! changed records once a second, and a search reads those that it needs and that are still pending.
//!
//! It may import `raft` and no other folder of this crate.
use crate::raft::{Group, Groups, unreadable};
use sealane_runtime::blocking;
use sealane_search::{Page, Query, ShardIndex, View};
use sealane_state_machine::{Effect, TableError, queries};
use sealane_types::{MessageId, ShardId};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{sync::Semaphore, time::sleep};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Interval between two updates of the indexes, once they are complete.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// How long one update of a shard may read, in milliseconds.
const UPDATE_BUDGET_MS: u64 = 20;
/// While an index is being built, each pause lasts this many times as long as the work before it.
/// Building thus takes a quarter of a processor.
const PAUSE_FACTOR: u64 = 3;
/// How long a search of one shard may take before it returns a short page, in milliseconds.
const SEARCH_BUDGET_MS: u64 = 1000;
/// Maximum number of shards that are searched at once. Further searches wait, and the wait counts
/// towards their budget.
const MAX_SEARCHES: usize = 2;
/// How long a node keeps the index of a shard that it does not lead after a search, in milliseconds.
const IDLE_MS: u64 = 60_000;
/// The memory that the indexes of all shards may take, for each message of `history.messages`. It is
/// allowed for at least `MIN_MESSAGES`, since the queue needs some too, and for at most
/// `MAX_MESSAGES`, so that a node with a long history stays within the default limit on Kubernetes.
const BYTES_PER_MESSAGE: u64 = 320;
const MIN_MESSAGES: u64 = 1_000_000;
const MAX_MESSAGES: u64 = 2_000_000;
/// Delivery comes first: for each message in the queue beyond `LONG_QUEUE`, the indexes give up the
/// memory that the delivery index needs for it, until `MIN_BYTES` are left.
const LONG_QUEUE: u64 = 1_000_000;
const DELIVERY_BYTES_PER_MESSAGE: u64 = 170;
const MIN_BYTES: u64 = 32_000_000;

/// The search indexes of a node.
#[derive(Debug)]
pub(crate) struct SearchIndexes {
    groups: Arc<Groups>,
    shards: BTreeMap<ShardId, Mutex<Slot>>,
    history_messages: u64,
    searches: Arc<Semaphore>,
}

#[derive(Debug, Default)]
struct Slot {
    index: Option<ShardIndex>,
    /// Until when the index is kept even if another node leads, on the monotonic clock.
    wanted_until_ms: u64,
}

fn lock(slot: &Mutex<Slot>) -> MutexGuard<'_, Slot> {
    slot.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the bytes of memory that the index of one shard may take, apart from the ids of evicted
/// records. `queued` is the number of messages in that shard's queue.
fn max_bytes(history_messages: u64, shards: u64, queued: u64) -> usize {
    let all = BYTES_PER_MESSAGE * history_messages.clamp(MIN_MESSAGES, MAX_MESSAGES);
    let surplus = queued.saturating_mul(shards).saturating_sub(LONG_QUEUE);
    let left = all.saturating_sub(surplus.saturating_mul(DELIVERY_BYTES_PER_MESSAGE));
    usize::try_from(left.max(MIN_BYTES) / shards.max(1)).unwrap_or(usize::MAX)
}

impl SearchIndexes {
    pub(crate) fn new(groups: Arc<Groups>, history_messages: u64) -> Arc<Self> {
        let shards = (1..=groups.shards()).filter_map(ShardId::new);
        Arc::new(Self {
            shards: shards.map(|shard| (shard, Mutex::default())).collect(),
            history_messages,
            searches: Arc::new(Semaphore::new(MAX_SEARCHES)),
            groups,
        })
    }

    /// Returns up to `limit` matches of a shard that this node holds, with ids below `before`.
    ///
    /// # Cancel safety
    /// Cancel safe. A search that has begun runs to the end of its budget.
    pub(crate) async fn search(
        self: Arc<Self>,
        group: Group,
        query: Query,
        view: impl View + Send + 'static,
        before: Option<MessageId>,
        limit: usize,
    ) -> Result<Page, Status> {
        let deadline_ms = self.now_ms() + SEARCH_BUDGET_MS;
        let permit = self.searches.clone().acquire_owned().await;
        let permit = permit.map_err(|e| Status::internal(e.to_string()))?;
        let searched = blocking::run(move || -> Result<Page, TableError> {
            let _permit = permit;
            let found = ShardId::new(group.id().0).and_then(|id| self.shards.get_key_value(&id));
            let Some((shard, slot)) = found else {
                return Ok(Page::default());
            };
            let mut slot = lock(slot);
            slot.wanted_until_ms = self.now_ms() + IDLE_MS;
            let has_time = || self.now_ms() < deadline_ms;
            let index = self.follow(&mut slot, *shard, &group)?;
            let reader = group.store().reader();
            index.search(&reader, &query, &view, before, limit, &has_time)
        });
        let page = searched.await;
        let page = page.map_err(|e| Status::internal(e.to_string()))?;
        page.map_err(unreadable)
    }

    /// Keeps the indexes up to date, until `stop`.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut pause = UPDATE_INTERVAL;
        while stop.run_until_cancelled(sleep(pause)).await.is_some() {
            let indexes = self.clone();
            let began_ms = self.now_ms();
            pause = match blocking::run(move || indexes.update()).await {
                Ok(Ok(true)) => UPDATE_INTERVAL,
                Ok(Ok(false)) => {
                    let worked_ms = (self.now_ms() - began_ms).max(1);
                    Duration::from_millis(worked_ms * PAUSE_FACTOR).min(UPDATE_INTERVAL)
                }
                Ok(Err(error)) => {
                    tracing::warn!(%error, "search index not updated, will retry");
                    UPDATE_INTERVAL
                }
                Err(_) => return,
            };
        }
    }

    fn now_ms(&self) -> u64 {
        self.groups.clock().steady_ms()
    }

    /// Updates the index of each shard that this node leads, and drops those that nobody needs.
    /// Returns whether all are complete.
    fn update(&self) -> Result<bool, TableError> {
        let mut is_complete = true;
        for (shard, slot) in &self.shards {
            let Some(group) = self.groups.group(shard.group()) else {
                continue;
            };
            let mut slot = lock(slot);
            if group.is_leader() || self.now_ms() < slot.wanted_until_ms {
                let index = self.follow(&mut slot, *shard, &group)?;
                let deadline_ms = self.now_ms() + UPDATE_BUDGET_MS;
                let has_time = || self.now_ms() < deadline_ms;
                is_complete &= index.catch_up(&group.store().reader(), &has_time)?;
            } else if slot.index.take().is_some() {
                group.effect_feed().interrupt();
            }
        }
        Ok(is_complete)
    }

    /// Returns a shard's index, which knows of every change so far. It begins a new one if there is
    /// none, or if effects were missed, as they are when a snapshot is installed or a backup is restored.
    fn follow<'a>(&self, slot: &'a mut Slot, shard: ShardId, group: &Group) -> Result<&'a mut ShardIndex, TableError> {
        let feed = group.effect_feed();
        let reader = group.store().reader();
        let queued = queries::count(&reader)?;
        let shards = u64::from(self.groups.shards());
        let limit = max_bytes(self.history_messages, shards, queued);
        let effects = feed.fetch().filter(|all| !all.contains(&Effect::Restored));
        let index = match slot.index.take().zip(effects) {
            Some((mut index, effects)) => {
                index.note(&effects);
                index.set_max_bytes(limit);
                index
            }
            None => {
                feed.start();
                ShardIndex::new(&reader, shard, limit)?
            }
        };
        Ok(slot.index.insert(index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_indexes_are_bounded_and_give_way_to_a_long_queue() {
        for (history, queued, megabytes) in [
            (1000, 0, 320),
            (1_000_000, 1_000_000, 320),
            (1_000_000, 2_000_000, 150),
            (1_000_000, 10_000_000, 32),
            (u64::MAX, 0, 640),
            (u64::MAX, u64::MAX, 32),
        ] {
            assert_eq!(8 * max_bytes(history, 8, queued / 8), megabytes * 1_000_000);
        }
    }
}
