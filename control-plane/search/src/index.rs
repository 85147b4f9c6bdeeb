//! The index of one shard: how it follows the tables, and how it is searched.
use crate::{
    block::Block,
    document::Document,
    query::Query,
    record::Record,
    summary::summarize,
    term::Term,
    view::{Everything, View},
};
use sealane_records::v1;
use sealane_state_machine::{Effect, ReadTables, TableError, history::mail_records};
use sealane_types::{MessageId, ShardId};
use std::{collections::BTreeMap, ops::Range};

/// The number of pending records that are read before the rows in their range are searched.
const REFRESH_STEP: usize = 500;
/// The latest time that an id can hold, in Unix milliseconds.
const MAX_TIME_MS: u64 = (1 << 48) - 1;

/// The searchable values of a shard's records, in the order of their ids.
#[derive(Debug)]
pub struct ShardIndex {
    shard: ShardId,
    /// The blocks, by the lowest id that each may hold.
    blocks: BTreeMap<MessageId, Block>,
    /// The records that have to be read, because they are new, have changed or were evicted.
    pending: BTreeMap<MessageId, Stage>,
    /// Queued messages with lower ids are not followed, because nothing limits their number. A search
    /// lists them from the tables.
    followed_from: MessageId,
    /// Maximum bytes of memory in all blocks.
    max_bytes: usize,
    eviction: Option<Eviction>,
}

/// Where a pending record was when the index last learnt of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Queued,
    /// In the history, or among the refusals.
    Ended,
}

/// The latest eviction of old blocks. Only searches read their records, until the index has shrunk by
/// a quarter, or its limit has grown by as much.
#[derive(Debug, Clone, Copy)]
struct Eviction {
    newest_id: MessageId,
    /// The bytes of the blocks that were kept.
    kept_bytes: usize,
    /// The limit at that time.
    max_bytes: usize,
}

/// A part of a shard's matches, newest first.
#[derive(Debug, Default)]
pub struct Page {
    pub messages: Vec<v1::MessageSummary>,
    /// The id down to which the shard was searched, inclusive. `None` if it was searched to its end.
    pub next: Option<MessageId>,
}

impl ShardIndex {
    /// Lists the ids of the finished, the refused and the newest queued mail, without reading the
    /// records yet. The caller must collect effects from before this call. Beyond `max_bytes`, the
    /// oldest records are evicted, and only the ids of those that are not queued are kept.
    pub fn new(t: &impl ReadTables, shard: ShardId, max_bytes: usize) -> Result<Self, TableError> {
        let ended = mail_records::ended_ids(t)?.into_iter();
        let mut index = Self {
            shard,
            blocks: BTreeMap::new(),
            pending: ended.map(|id| (id, Stage::Ended)).collect(),
            followed_from: MessageId::new(shard, MAX_TIME_MS, [0; 9]),
            max_bytes,
            eviction: None,
        };
        index.follow_older(t, &(index.id_at(0)..index.followed_from))?;
        Ok(index)
    }

    /// Changes the limit of memory. It takes effect with the next update or search.
    pub fn set_max_bytes(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes;
    }

    /// Takes note of what applied entries have changed. It reads nothing, so a message that is
    /// enqueued and delivered between two calls of [`Self::catch_up`] is read once.
    pub fn note(&mut self, effects: &[Effect]) {
        for effect in effects {
            match effect {
                Effect::Forgotten(id) => self.remove(*id),
                Effect::Refused(id) | Effect::Gone(id) => {
                    self.pending.insert(*id, Stage::Ended);
                }
                other => {
                    let followed = other.message().filter(|id| *id >= self.followed_from);
                    self.add_queued(followed);
                }
            }
        }
    }

    /// Reads pending records, newest first, while `has_time`. Returns whether none is left for
    /// which there is memory.
    pub fn catch_up(&mut self, t: &impl ReadTables, has_time: &impl Fn() -> bool) -> Result<bool, TableError> {
        loop {
            let unfollowed = self.next_to_follow();
            match self.next_to_read() {
                Some(id) if unfollowed.is_empty() || id >= unfollowed.end => self.read(t, id)?,
                None if unfollowed.is_empty() => break,
                _ => self.follow_older(t, &unfollowed)?,
            }
            if !has_time() {
                break;
            }
        }
        self.limit_memory();
        Ok(self.next_to_read().is_none() && self.next_to_follow().is_empty())
    }

    /// Returns the range in which queued messages are not followed yet, although there is memory.
    fn next_to_follow(&self) -> Range<MessageId> {
        let evicted = self.eviction.map(|evicted| evicted.newest_id);
        evicted.unwrap_or(self.id_at(0))..self.followed_from
    }

    /// Begins to follow the newest queued messages of `range`, which ends at `followed_from`.
    fn follow_older(&mut self, t: &impl ReadTables, range: &Range<MessageId>) -> Result<(), TableError> {
        let (ids, start) = mail_records::newest_queued_ids(t, range)?;
        self.add_queued(ids);
        self.followed_from = start;
        Ok(())
    }

    fn add_queued(&mut self, ids: impl IntoIterator<Item = MessageId>) {
        for id in ids {
            self.pending.entry(id).or_insert(Stage::Queued);
        }
    }

    /// Drops the pending ids of the queued messages in `range`, which are not followed.
    fn drop_queued(&mut self, range: Range<MessageId>) {
        let pending = self.pending.range(range);
        let queued = pending.filter(|(_, stage)| **stage == Stage::Queued);
        let ids: Vec<MessageId> = queued.map(|(id, _)| *id).collect();
        for id in &ids {
            self.pending.remove(id);
        }
    }

    fn next_to_read(&self) -> Option<MessageId> {
        let newest = self.pending.keys().next_back().copied();
        newest.filter(|id| self.eviction.is_none_or(|evicted| *id > evicted.newest_id))
    }

    /// Returns up to `limit` matches with ids below `before`. It stops early unless `has_time`, but
    /// always makes progress.
    pub fn search(
        &mut self,
        t: &impl ReadTables,
        query: &Query,
        view: &impl View,
        before: Option<MessageId>,
        limit: usize,
        has_time: &impl Fn() -> bool,
    ) -> Result<Page, TableError> {
        let oldest = self.id_at(query.since_ms);
        let until = self.id_at(query.until_ms);
        let mut end = before.map_or(until, |before| before.min(until));
        let mut terms: Vec<&Term> = query.terms.iter().collect();
        let mut page = Page::default();
        while oldest < end {
            let range = self.refresh(t, oldest..end, has_time)?;
            for block in self.blocks_newest_first(&range) {
                for id in block.candidates(&range, query.indexed_states, &mut terms) {
                    let record = Record::read(t, id, view)?;
                    page.messages.extend(record.and_then(|record| summarize(&record, query)));
                    if page.messages.len() >= limit || !has_time() {
                        page.next = Some(id);
                        return Ok(page);
                    }
                }
            }
            end = range.start;
            if oldest < end && !has_time() {
                page.next = Some(end);
                break;
            }
        }
        Ok(page)
    }

    /// Returns the lowest id of this shard with the time `ms`.
    fn id_at(&self, ms: u64) -> MessageId {
        MessageId::new(self.shard, ms.min(MAX_TIME_MS), [0; 9])
    }

    /// Brings the rows in the newest part of `range` up to date, and returns that part, which is not
    /// empty.
    fn refresh(
        &mut self,
        t: &impl ReadTables,
        range: Range<MessageId>,
        has_time: &impl Fn() -> bool,
    ) -> Result<Range<MessageId>, TableError> {
        self.limit_memory();
        if range.end > self.followed_from {
            let followed = range.start.max(self.followed_from)..range.end;
            return self.read_pending(t, followed, has_time);
        }
        // Messages that are not followed are pending only during this step.
        let (listed, start) = mail_records::newest_queued_ids(t, &range)?;
        self.add_queued(listed);
        let refreshed = self.read_pending(t, start..range.end, has_time);
        self.drop_queued(start..range.end);
        refreshed
    }

    /// Reads some of the newest pending records in `range`, and returns the newest part of the range
    /// in which none is pending any more. That part is not empty.
    fn read_pending(
        &mut self,
        t: &impl ReadTables,
        range: Range<MessageId>,
        has_time: &impl Fn() -> bool,
    ) -> Result<Range<MessageId>, TableError> {
        let mut start = range.start;
        let mut count = 0;
        while let Some((&id, _)) = self.pending.range(range.clone()).next_back() {
            self.read(t, id)?;
            count += 1;
            if count == REFRESH_STEP || !has_time() {
                start = id;
                break;
            }
        }
        Ok(start..range.end)
    }

    fn blocks_newest_first(&self, range: &Range<MessageId>) -> impl Iterator<Item = &Block> {
        let first = self.block_key(range.start).unwrap_or(range.start);
        self.blocks.range(first..range.end).rev().map(|(_, b)| b)
    }

    /// Returns the key of the block that may hold `id`.
    fn block_key(&self, id: MessageId) -> Option<MessageId> {
        self.blocks.range(..=id).next_back().map(|(key, _)| *key)
    }

    /// Brings the row of a record up to date. The record stays pending if that fails.
    fn read(&mut self, t: &impl ReadTables, id: MessageId) -> Result<(), TableError> {
        let Some(record) = Record::read(t, id, &Everything)? else {
            self.remove(id);
            return Ok(());
        };
        let key = self.block_key(id).unwrap_or_else(|| self.id_at(0));
        let block = self.blocks.entry(key).or_default();
        block.put(&Document::new(&record));
        let newer = block.split();
        self.blocks.extend(newer);
        self.pending.remove(&id);
        Ok(())
    }

    fn remove(&mut self, id: MessageId) {
        self.pending.remove(&id);
        let Some((&key, block)) = self.blocks.range_mut(..=id).next_back() else {
            return;
        };
        block.remove(id);
        if block.is_empty() {
            self.blocks.remove(&key);
        }
    }

    /// Evicts the oldest blocks, as far as they exceed the limit.
    fn limit_memory(&mut self) {
        let mut bytes: usize = self.blocks.values().map(Block::bytes).sum();
        let max_bytes = self.max_bytes;
        self.eviction.take_if(|evicted| bytes < evicted.kept_bytes / 4 * 3 || max_bytes / 5 * 4 > evicted.max_bytes);
        while bytes > self.max_bytes
            && let Some((_, oldest)) = self.blocks.pop_first()
        {
            bytes -= oldest.bytes();
            let newest = oldest.attributes().map(|row| row.id).max();
            let followed_from = newest.map_or(self.followed_from, |id| id.max(self.followed_from));
            self.drop_queued(self.followed_from..followed_from);
            self.followed_from = followed_from;
            for row in oldest.attributes() {
                if !row.states.is_waiting() {
                    self.pending.insert(row.id, Stage::Ended);
                } else if row.id >= followed_from {
                    self.add_queued([row.id]);
                }
            }
            // A search may have brought older records back since the previous eviction.
            let previous = self.eviction.map(|evicted| evicted.newest_id);
            self.eviction = newest.max(previous).map(|newest_id| Eviction { newest_id, kept_bytes: bytes, max_bytes });
        }
    }

    /// Returns the number of records of which the index holds a row or the id.
    #[cfg(test)]
    pub(crate) fn known_records(&self) -> usize {
        self.pending.len() + self.blocks.values().flat_map(Block::attributes).count()
    }
}
