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
use sealane_state::{Effect, ReadTables, TableError, mail_records};
use sealane_types::{MessageId, ShardId};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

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
    pending: BTreeSet<MessageId>,
    /// Maximum bytes of memory in all blocks.
    max_bytes: usize,
    eviction: Option<Eviction>,
}

/// The latest eviction of old blocks. Their records stay pending, and only searches read them, until
/// the index has shrunk by a quarter.
#[derive(Debug, Clone, Copy)]
struct Eviction {
    newest_id: MessageId,
    /// The bytes of the blocks that were kept.
    kept_bytes: usize,
}

/// A part of a shard's matches, newest first.
#[derive(Debug, Default)]
pub struct Page {
    pub messages: Vec<v1::MessageSummary>,
    /// The id down to which the shard was searched, inclusive. `None` if it was searched to its end.
    pub next: Option<MessageId>,
}

impl ShardIndex {
    /// Lists the ids in the tables, without reading their records yet. The caller must collect
    /// effects from before this call. Beyond `max_bytes`, only the ids of the oldest records are kept.
    pub fn new(t: &impl ReadTables, shard: ShardId, max_bytes: usize) -> Result<Self, TableError> {
        Ok(Self {
            shard,
            blocks: BTreeMap::new(),
            pending: mail_records::ids(t)?.into_iter().collect(),
            max_bytes,
            eviction: None,
        })
    }

    /// Takes note of what applied entries have changed. It reads nothing, so a message that is
    /// enqueued and delivered between two calls of [`Self::catch_up`] is read once.
    pub fn note(&mut self, effects: &[Effect]) {
        for effect in effects {
            match effect {
                Effect::Forgotten(id) => self.remove(*id),
                Effect::Refused(id) => self.pending.extend([*id]),
                other => self.pending.extend(other.message()),
            }
        }
    }

    /// Reads pending records, newest first, while `has_time`. Returns whether none is left for
    /// which there is memory.
    pub fn catch_up(
        &mut self,
        t: &impl ReadTables,
        has_time: &impl Fn() -> bool,
    ) -> Result<bool, TableError> {
        while let Some(id) = self.next_to_read() {
            self.read(t, id)?;
            if !has_time() {
                break;
            }
        }
        self.limit_memory();
        Ok(self.next_to_read().is_none())
    }

    fn next_to_read(&self) -> Option<MessageId> {
        let newest = self.pending.last().copied();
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
        let (oldest, until) = (self.id_at(query.since_ms), self.id_at(query.until_ms));
        let mut end = before.map_or(until, |before| before.min(until));
        let mut terms: Vec<&Term> = query.terms.iter().collect();
        let mut page = Page::default();
        while oldest < end {
            let range = self.refresh(t, oldest..end, has_time)?;
            for block in self.blocks_newest_first(&range) {
                for id in block.candidates(&range, query.states, &mut terms) {
                    let record = Record::read(t, id, view)?;
                    (page.messages).extend(record.and_then(|record| summarize(&record, query)));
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

    /// Reads some of the newest pending records in `range`, and returns the newest part of the range
    /// in which none is pending any more. That part is not empty.
    fn refresh(
        &mut self,
        t: &impl ReadTables,
        range: Range<MessageId>,
        has_time: &impl Fn() -> bool,
    ) -> Result<Range<MessageId>, TableError> {
        self.limit_memory();
        let (mut start, mut count) = (range.start, 0);
        while let Some(&id) = self.pending.range(range.clone()).next_back() {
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
        (self.eviction).take_if(|evicted| bytes < evicted.kept_bytes / 4 * 3);
        while bytes > self.max_bytes
            && let Some((_, oldest)) = self.blocks.pop_first()
        {
            bytes -= oldest.bytes();
            self.pending.extend(oldest.ids());
            // A search may have brought older records back since the previous eviction.
            let previous = self.eviction.map(|evicted| evicted.newest_id);
            self.eviction = oldest.ids().max().max(previous).map(|newest_id| Eviction {
                newest_id,
                kept_bytes: bytes,
            });
        }
    }
}
