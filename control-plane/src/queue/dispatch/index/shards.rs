//! The shards that this node leads: building their part of the index, and searching it.
use super::{BrakedMessages, Index, Shard, TimeContext};
use sealane_scheduler::{BloomFilter, Candidates, WaitState};
use sealane_state_machine::queries::StoredMessage;
use sealane_types::{GroupId, MessageId, ShardId};
use std::collections::HashSet;

/// A message id that sorts after all real ones, used as the floor of an empty shard.
const MAX_MESSAGE_ID: [u8; 16] = [u8::MAX; 16];

/// The number of an index build that [`Index::follow`] asks its caller to run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Build(u64);

impl Index {
    /// Sets the term in which this node leads a shard, or `None` if it does not. A change drops the
    /// shard's index, and a new term returns the build to run.
    pub(crate) fn follow(&mut self, group: GroupId, term: Option<u64>) -> Option<Build> {
        if self.term(group) == term {
            return None;
        }
        self.forget(group);
        let term = term?;
        self.builds += 1;
        let shard = Shard { term, build: self.builds, building: Some(HashSet::new()), ..Shard::default() };
        self.shards.insert(group, shard);
        Some(Build(self.builds))
    }

    pub(crate) fn led(&self) -> Vec<GroupId> {
        self.shards.keys().copied().collect()
    }

    /// Returns the shards whose index is complete.
    pub(crate) fn built_shards(&self) -> Vec<GroupId> {
        let built = self.shards.iter().filter(|(_, s)| s.building.is_none());
        built.map(|(group, _)| *group).collect()
    }

    /// Returns what brakes hold in each of those.
    pub(in super::super) fn braked(&self) -> impl Iterator<Item = (GroupId, &BrakedMessages)> {
        self.shards.iter().filter(|(_, s)| s.building.is_none()).map(|(group, s)| (*group, &s.braked))
    }

    /// Returns the messages that may match a search; see [`Scheduler::search`]. Returns `None` if
    /// the shard's index is not complete.
    pub(crate) fn candidates(
        &self,
        group: GroupId,
        wanted: &BloomFilter,
        destination: &str,
        now_ms: u64,
    ) -> Option<Vec<Candidates>> {
        let shard = self.shards.get(&group).filter(|s| s.building.is_none())?;
        let mut all = self.scheduler.search(ShardId::new(group.0)?, wanted, destination, now_ms);
        all.push(Candidates {
            destination: String::new(),
            wait_state: WaitState::Unknown,
            ids: shard.pending.iter().copied().collect(),
        });
        Some(all)
    }

    /// Returns whether the message is scheduled, pending or reserved, so that it will be acted on.
    pub(crate) fn knows(&self, id: MessageId) -> bool {
        self.scheduler.knows(id)
            || self
                .shards
                .get(&id.shard().group())
                .is_some_and(|s| s.pending.contains(&id) || s.reserved.contains_key(&id))
    }

    /// Returns the term for which the shard is indexed.
    pub(crate) fn term(&self, group: GroupId) -> Option<u64> {
        self.shards.get(&group).map(|s| s.term)
    }

    pub(crate) fn forget(&mut self, group: GroupId) {
        self.shards.remove(&group);
        if let Some(shard) = ShardId::new(group.0) {
            self.scheduler.drop_shard(shard);
        }
    }

    /// Adds one page of messages from a build. Returns `false` if that build has been superseded.
    pub(crate) fn page(&mut self, group: GroupId, build: Build, page: &[StoredMessage], at: &TimeContext<'_>) -> bool {
        let shard = self.shards.get(&group).filter(|s| s.build == build.0);
        let Some(changed) = shard.and_then(|s| s.building.as_ref()) else {
            return false;
        };
        let unchanged: Vec<_> = page.iter().filter(|m| !changed.contains(&m.id)).collect();
        for m in unchanged {
            self.insert(m, at);
        }
        true
    }

    /// Marks a build as complete, unless it has been superseded.
    pub(crate) fn built(&mut self, group: GroupId, build: Build) {
        if let Some(shard) = self.shards.get_mut(&group).filter(|s| s.build == build.0) {
            shard.building = None;
        }
    }

    /// Returns a lower bound on the shard's message ids.
    pub(crate) fn floor(&self, group: GroupId) -> Option<MessageId> {
        self.shards.get(&group).and_then(|s| s.floor)
    }

    /// Begins a search for the shard's oldest message, and returns the id at which to start. The
    /// caller must read the state after this call. Only one search may run at a time.
    pub(crate) fn search(&mut self, group: GroupId) -> Option<MessageId> {
        let s = self.shards.get_mut(&group)?;
        s.since = None;
        s.floor
    }

    /// Ends the search, and raises the floor to `oldest` (`None` for an empty shard), so that later
    /// scans skip the tombstones before it.
    pub(crate) fn searched(&mut self, group: GroupId, oldest: Option<MessageId>) {
        if let Some(s) = self.shards.get_mut(&group) {
            let found = oldest.or(MessageId::from_slice(&MAX_MESSAGE_ID).ok());
            s.floor = found.into_iter().chain(s.since).min();
        }
    }
}
