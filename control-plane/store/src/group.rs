//! Storage for the Raft log and the state machine of one group.
use crate::{
    core::{Core, GroupShared},
    engine::{Batch, Payload, Range, Reads},
    entry_cache::{EntryCache, LogSizes, cost},
    error::StoreError,
    high_water::SyncedWrite,
    layout::{BODY, BODY_GC, LOG, META, MetaField, SM, frame, index_key, key_index, meta_key, sm_key, unframe},
    log::{
        Applied, LogPosition, LogState, StoredEntry, StoredPayload, VoteRecord, decode_entry, decode_position,
        encode_entry_prefix, encode_position, encode_vote, read_position, read_vote,
    },
    syncer::Flushed,
};
use bytes::Bytes;
use sealane_mutants::mutant;
use sealane_types::GroupId;
use std::{collections::BTreeMap, sync::Arc};

/// Maximum number of log entries that a purge deletes in one batch.
const PURGE_BATCH: u64 = 1000;

/// The storage of one Raft group in a [`crate::Store`]. Calls are synchronous, and a read sees
/// every write that has returned.
#[derive(Debug, Clone)]
pub struct GroupStore {
    pub(crate) core: Arc<Core>,
    pub(crate) shared: Arc<GroupShared>,
}

impl GroupStore {
    pub(crate) fn id(&self) -> GroupId {
        self.shared.id
    }

    pub(crate) fn meta(&self, field: MetaField) -> Result<Option<Bytes>, StoreError> {
        self.core.get(META, &meta_key(self.id(), field))
    }

    pub(crate) fn put_meta(&self, batch: &mut dyn Batch, field: MetaField, payload: &[u8]) {
        batch.put(META, &meta_key(self.id(), field), &frame(&[payload]));
    }

    // ---- log

    /// Returns the last purged and the last stored position of the log.
    pub fn log_state(&self) -> Result<LogState, StoreError> {
        self.core.check_read(self.read_log_state())
    }

    fn read_log_state(&self) -> Result<LogState, StoreError> {
        // Read in this order, so that an entry purged between the two reads shows up in at least
        // one of them.
        let last = self.last_in_range(0, u64::MAX)?;
        let purged = self.purged()?;
        Ok(LogState { purged, last: last.filter(|p| purged < Some(*p)) })
    }

    /// Returns the position of the last entry with an index in `from..to`.
    fn last_in_range(&self, from: u64, to: u64) -> Result<Option<LogPosition>, StoreError> {
        let last = self.core.engine.last(Range {
            family: LOG,
            from: &index_key(self.id(), from),
            to: &index_key(self.id(), to),
            cache: true,
        })?;
        last.map(|(key, value)| Ok(decode_entry(unframe(LOG, &key, value)?)?.0.position)).transpose()
    }

    pub(crate) fn purged(&self) -> Result<Option<LogPosition>, StoreError> {
        self.meta(MetaField::Purged)?.map(decode_position).transpose()
    }

    /// Appends entries to the log. They are readable on return, and `done` runs once they are
    /// synced.
    pub fn append(&self, entries: Vec<StoredEntry>, done: Flushed) -> Result<(), StoreError> {
        let wrote = entries.last().map_or(SyncedWrite::Nothing, |e| SyncedWrite::Log(e.position));
        self.core.write(|batch| {
            for e in &entries {
                let key = index_key(self.id(), e.position.index);
                let prefix = encode_entry_prefix(e);
                let header: &[u8] = match &e.payload {
                    StoredPayload::Blank => &[],
                    StoredPayload::Membership(b) => b,
                    StoredPayload::Command { header, body } => {
                        if !body.is_empty() {
                            batch.put_body(&key, Payload::plain(body.clone()));
                        }
                        header
                    }
                };
                batch.put_transient(LOG, &key, &frame(&[&prefix, header]));
            }
            Ok(())
        })?;
        {
            let mut sizes = self.shared.sizes.lock().expect("no panic while held");
            for e in &entries {
                sizes.push(e.position.index, cost(e) as u64);
            }
        }
        let has_body = |e: &StoredEntry| matches!(&e.payload, StoredPayload::Command { body, .. } if !body.is_empty());
        if entries.iter().any(has_body) {
            self.core.note_erasure_work();
        }
        self.recent().push(entries);
        self.core.syncer.submit(self.id(), wrote, done);
        Ok(())
    }

    pub(crate) fn recent(&self) -> std::sync::MutexGuard<'_, EntryCache> {
        self.shared.recent.lock().expect("no panic while held")
    }

    /// Saves the vote through the same sync queue as log entries. `done` runs once it is durable.
    pub fn save_vote(&self, vote: VoteRecord, done: Flushed) -> Result<(), StoreError> {
        self.core.write(|batch| {
            self.put_meta(batch, MetaField::Vote, &encode_vote(vote));
            Ok(())
        })?;
        self.core.syncer.submit(self.id(), SyncedWrite::Vote(vote), done);
        Ok(())
    }

    /// Returns the last saved vote.
    pub fn read_vote(&self) -> Result<Option<VoteRecord>, StoreError> {
        self.meta(MetaField::Vote)?.map(|b| read_vote(&mut crate::layout::FieldReader::new(META, b))).transpose()
    }

    /// Returns the entries `start..end` with their bodies. Stops before exceeding `max_bytes`, but
    /// always includes the first entry if it exists. Returns nothing if that entry was purged.
    pub fn read_entries(&self, start: u64, end: u64, max_bytes: usize) -> Result<Vec<StoredEntry>, StoreError> {
        if start >= end {
            return Ok(Vec::new());
        }
        if let Some(recent) = self.recent().read(start, end, max_bytes) {
            return Ok(recent);
        }
        let read = self.read_stored(start, end, max_bytes);
        // An old replication stream may still be reading entries that are being purged. That is not
        // damage, and sending the remainder would leave a hole in the follower's log.
        if read.as_ref().is_err_and(StoreError::is_damage) && self.is_applied_and_purged(start)? {
            return Ok(Vec::new());
        }
        self.core.check_read(read)
    }

    /// Returns whether an entry was both applied and purged. The state machine never asks for such
    /// an entry, so this cannot hide a missing entry from it.
    fn is_applied_and_purged(&self, index: u64) -> Result<bool, StoreError> {
        let over = self.purged()?.min(self.applied()?.last);
        Ok(over.is_some_and(|p| p.index >= index))
    }

    fn read_stored(&self, start: u64, end: u64, max_bytes: usize) -> Result<Vec<StoredEntry>, StoreError> {
        let mut out = Vec::new();
        let range =
            Range { family: LOG, from: &index_key(self.id(), start), to: &index_key(self.id(), end), cache: true };
        let mut size = 0usize;
        // Read entries and bodies from one snapshot, because a new leader may truncate the log
        // concurrently.
        let pinned = self.core.engine.pin();
        pinned.scan(range, &mut |key, value| {
            let Some(index) = key_index(self.id(), key) else {
                return Ok(false);
            };
            let (mut entry, body_len) = decode_entry(unframe(LOG, key, value.to_vec())?)?;
            let expected = out.last().map_or(start, |e: &StoredEntry| e.position.index + 1);
            if index != expected || entry.position.index != index {
                return Err(StoreError::Corrupt {
                    family: LOG,
                    key: crate::layout::hex(key),
                    reason: format!("a hole: expected index {expected}"),
                });
            }
            size = size.saturating_add(value.len()).saturating_add(usize::try_from(body_len).unwrap_or(usize::MAX));
            if size > max_bytes && !out.is_empty() {
                return Ok(false);
            }
            if body_len > 0
                && let StoredPayload::Command { body, .. } = &mut entry.payload
            {
                let stored = read_body(pinned.as_ref(), key)?;
                let stored = stored.filter(|b| b.len() as u64 == u64::from(body_len));
                *body = stored.ok_or_else(|| StoreError::Corrupt {
                    family: BODY,
                    key: crate::layout::hex(key),
                    reason: "the body of an unpurged entry is missing".into(),
                })?;
            }
            out.push(entry);
            Ok(true)
        })?;
        Ok(out)
    }

    /// Waits until all queued writes are synced, so that none raises the high-water mark after the
    /// caller has lowered it.
    fn drain(&self) -> Result<(), StoreError> {
        self.core.syncer.drain(self.id())
    }

    /// Empties a replica that is no longer a member of its group: deletes its log, bodies and state
    /// in one batch, and syncs. The vote is kept, because a vote cast in a term stays binding.
    pub fn forget(&self) -> Result<(), StoreError> {
        let _guard = self.shared.bodies.lock().expect("no panic while held");
        self.drain()?;
        let state = self.log_state()?;
        let held = state.last.max(state.purged).max(self.applied()?.last);
        let emptied = held.max(self.emptied()?);
        self.lower_mark(None)?;
        self.recent().truncate_after(None);
        *self.shared.sizes.lock().expect("no panic while held") = LogSizes::default();
        self.shared.invalidate_clock();
        self.core.write_once(|batch| {
            let start = index_key(self.id(), 0);
            let end = index_key(self.id(), u64::MAX);
            for family in [LOG, BODY, BODY_GC] {
                batch.delete_range(family, &start, &end);
            }
            let start = sm_key(self.id(), 0, b"");
            let end = sm_key(self.id(), u8::MAX, b"");
            batch.delete_range(SM, &start, &end);
            for field in [
                MetaField::Purged,
                MetaField::Committed,
                MetaField::Applied,
                MetaField::Installing,
                MetaField::Witnessed,
            ] {
                batch.delete(META, &meta_key(self.id(), field));
            }
            // Record where the log ended, so that peers' memories of earlier acknowledgements are
            // not later taken as proof of data loss.
            if let Some(at) = emptied {
                self.put_meta(batch, MetaField::Emptied, &encode_position(at));
            }
            Ok(())
        })?;
        self.core.note_erasure_work();
        self.core.sync()
    }

    /// Returns where the log ended when this replica was last emptied by [`Self::forget`].
    pub fn emptied(&self) -> Result<Option<LogPosition>, StoreError> {
        self.meta(MetaField::Emptied)?.map(decode_position).transpose()
    }

    /// Saves, for each other node, the position up to which its log is known to be durable and
    /// committed. A node is told its position when it starts, so that it can detect data loss. The
    /// write becomes durable with the next sync.
    pub fn save_witnessed(&self, of: &BTreeMap<u64, LogPosition>) -> Result<(), StoreError> {
        let mut payload = Vec::new();
        for (node, position) in of {
            payload.extend_from_slice(&node.to_be_bytes());
            payload.extend_from_slice(&encode_position(*position));
        }
        self.core.write(|batch| {
            self.put_meta(batch, MetaField::Witnessed, &payload);
            Ok(())
        })
    }

    /// Returns the positions that [`Self::save_witnessed`] saved last, by node id.
    pub fn read_witnessed(&self) -> Result<BTreeMap<u64, LogPosition>, StoreError> {
        let mut of = BTreeMap::new();
        if let Some(payload) = self.meta(MetaField::Witnessed)? {
            let mut f = crate::layout::FieldReader::new(META, payload);
            while !f.is_empty() {
                of.insert(f.u64()?, read_position(&mut f)?);
            }
        }
        Ok(of)
    }

    /// Lowers the high-water mark to `last`. This must precede shortening the log, or the next
    /// start would see data loss.
    fn lower_mark(&self, last: Option<LogPosition>) -> Result<(), StoreError> {
        let mut hwm = self.core.hwm.lock().expect("no panic while held");
        let lowered = hwm.lower(self.id(), last);
        drop(hwm);
        self.core.or_poison(lowered)
    }

    /// Deletes the entries after `index` (all, if `None`) and their bodies.
    pub fn truncate_after(&self, index: Option<u64>) -> Result<(), StoreError> {
        self.drain()?;
        let keep = match index {
            Some(i) => self.read_entries(i, i + 1, 0)?.first().map(|e| e.position).or(self.purged()?),
            None => None,
        };
        self.lower_mark(keep)?;
        let start = index_key(self.id(), index.map_or(0, |i| i + 1));
        let end = index_key(self.id(), u64::MAX);
        self.recent().truncate_after(index);
        self.core.write(|batch| {
            for family in [LOG, BODY, BODY_GC] {
                batch.delete_range(family, &start, &end);
            }
            Ok(())
        })?;
        self.core.note_erasure_work();
        Ok(())
    }

    /// Deletes the entries up to and including `upto`, and those of their bodies that are no longer
    /// referenced. Uses point deletes (storage rule P12), in batches that each leave a consistent
    /// log (P10).
    pub fn purge(&self, upto: LogPosition) -> Result<(), StoreError> {
        let _guard = self.shared.bodies.lock().expect("no panic while held");
        self.purge_after(self.purged()?, upto)
    }

    /// Like [`Self::purge`], but only if one batch suffices and the lock is free. Returns whether
    /// it purged.
    pub fn try_purge(&self, upto: LogPosition) -> Result<bool, StoreError> {
        let Ok(_guard) = self.shared.bodies.try_lock() else {
            return Ok(false);
        };
        let purged = self.purged()?;
        if upto.index >= purged.map_or(0, |p| p.index + 1) + PURGE_BATCH {
            return Ok(false);
        }
        self.purge_after(purged, upto).map(|()| true)
    }

    /// Purges the entries after `purged` up to `upto`. The caller must hold the `bodies` lock.
    fn purge_after(&self, purged: Option<LogPosition>, upto: LogPosition) -> Result<(), StoreError> {
        if purged.is_some_and(|p| p >= upto) {
            return Ok(());
        }
        let mut next = purged.map_or(0, |p| p.index + 1);
        while next <= upto.index {
            next = self.purge_batch(next, upto)?;
        }
        Ok(())
    }

    /// Deletes one batch of entries from index `next` on, and returns the index at which to
    /// continue. Each batch also records the new start of the log, so that recovery after a crash
    /// does not mistake purged entries for lost ones.
    pub(crate) fn purge_batch(&self, next: u64, upto: LogPosition) -> Result<u64, StoreError> {
        // Skip to the first stored entry: a snapshot may cover millions of entries that this
        // replica never had.
        let first = self.core.check_read(self.first_in_range(next, upto.index))?;
        let last = first.map_or(upto.index, |first| upto.index.min(first + PURGE_BATCH - 1));
        let position =
            if last == upto.index { Some(upto) } else { self.core.check_read(self.last_in_range(next, last + 1))? };
        let released = self.core.check_read(self.released(next, last))?;
        self.core.write(|batch| {
            if let Some(p) = position.filter(|_| !mutant!(ForgetsPurgedPosition)) {
                self.put_meta(batch, MetaField::Purged, &encode_position(p));
            }
            for index in first.into_iter().flat_map(|first| first..=last) {
                batch.delete(LOG, &index_key(self.id(), index));
            }
            for family in [BODY, BODY_GC] {
                for index in &released {
                    batch.delete(family, &index_key(self.id(), *index));
                }
            }
            Ok(())
        })?;
        self.recent().purge(last);
        Ok(last + 1)
    }

    /// Returns the indexes in `from..=last` whose bodies are no longer referenced.
    fn released(&self, from: u64, last: u64) -> Result<Vec<u64>, StoreError> {
        let mut released = Vec::new();
        let range = Range {
            family: BODY_GC,
            from: &index_key(self.id(), from),
            to: &index_key(self.id(), last + 1),
            cache: true,
        };
        self.core.engine.scan(range, &mut |key, _| {
            released.extend(key_index(self.id(), key));
            Ok(true)
        })?;
        Ok(released)
    }

    /// Returns the first index in `from..=last` that has a log entry or a released body to delete.
    fn first_in_range(&self, from: u64, last: u64) -> Result<Option<u64>, StoreError> {
        let mut first = None;
        for family in [LOG, BODY_GC] {
            let range = Range {
                family,
                from: &index_key(self.id(), from),
                to: &index_key(self.id(), first.unwrap_or(last + 1)),
                cache: true,
            };
            self.core.engine.scan(range, &mut |key, _| {
                first = key_index(self.id(), key);
                Ok(false)
            })?;
        }
        Ok(first)
    }

    /// Returns an index such that the entries up to it lie more than `bytes` bytes before the end
    /// of the log, or 0 if there is none. Only entries written since the process started are
    /// counted.
    pub fn oldest_within(&self, bytes: u64) -> u64 {
        let mut sizes = self.shared.sizes.lock().expect("no panic while held");
        sizes.oldest_within(bytes)
    }

    /// Returns whether the entries after `after`, up to and including `upto`, amount to at least 1
    /// MiB. Only entries written since the process started are counted.
    pub fn is_long(&self, after: u64, upto: u64) -> bool {
        let sizes = self.shared.sizes.lock().expect("no panic while held");
        sizes.is_long(after, upto)
    }

    // ---- state machine

    /// Returns the position of the last applied entry, and the membership at that point.
    pub fn applied(&self) -> Result<Applied, StoreError> {
        self.meta(MetaField::Applied)?.map_or_else(|| Ok(Applied::default()), Applied::decode)
    }

    /// Returns the message body that was stored with a log entry.
    pub fn read_body(&self, log_index: u64) -> Result<Option<Bytes>, StoreError> {
        let key = index_key(self.id(), log_index);
        self.core.check_read(read_body(self.core.engine.as_ref(), &key))
    }
}

pub(crate) fn read_body(from: &dyn Reads, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
    from.body(key)?.map(|body| body.value(BODY, key)).transpose()
}
