//! The index of one shard: how it follows the tables, and how it is searched.
use crate::{
    block::Block, document::Document, query::Query, record::Record, summary::summarize, term::Term,
};
use sealane_records::v1;
use sealane_state::{Effect, ReadTables, TableError, mail_records};
use sealane_types::{AccessScope, MessageId, ShardId};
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
    /// The records that are new or have changed, and that have to be read.
    pending: BTreeSet<MessageId>,
    max_text_bytes: usize,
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
    /// effects from before this call. Beyond `max_text_bytes`, the oldest rows lose their text.
    pub fn new(
        t: &impl ReadTables,
        shard: ShardId,
        max_text_bytes: usize,
    ) -> Result<Self, TableError> {
        Ok(Self {
            shard,
            blocks: BTreeMap::new(),
            pending: mail_records::ids(t)?.into_iter().collect(),
            max_text_bytes,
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

    /// Reads pending records, newest first, while `has_time`. Returns whether none is left.
    pub fn catch_up(
        &mut self,
        t: &impl ReadTables,
        has_time: &impl Fn() -> bool,
    ) -> Result<bool, TableError> {
        while let Some(&id) = self.pending.last() {
            self.read(t, id)?;
            if !has_time() {
                break;
            }
        }
        self.limit_text();
        Ok(self.pending.is_empty())
    }

    /// Returns up to `limit` matches with ids below `before`. It stops early unless `has_time`, but
    /// always makes progress.
    pub fn search(
        &mut self,
        t: &impl ReadTables,
        query: &Query,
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
                    let record = Record::read(t, id, &query.scope)?;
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
        let (mut start, mut count) = (range.start, 0);
        while let Some(&id) = self.pending.range(range.clone()).next_back() {
            self.read(t, id)?;
            count += 1;
            if count == REFRESH_STEP || !has_time() {
                start = id;
                break;
            }
        }
        self.limit_text();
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
        let Some(record) = Record::read(t, id, &AccessScope::UNLIMITED)? else {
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

    /// Frees the text of the oldest blocks, as far as it exceeds the limit.
    fn limit_text(&mut self) {
        let mut newer_bytes = 0;
        for block in self.blocks.values_mut().rev() {
            let bytes = block.text_bytes();
            newer_bytes += bytes;
            if bytes > 0 && newer_bytes > self.max_text_bytes {
                block.drop_text();
            }
        }
    }
}
