//! The log of one group, and its state machine's storage.
use crate::{
    core::{Core, GroupShared},
    engine::{Batch, Range},
    error::StoreError,
    hwm::Wrote,
    layout::{
        BODY, BODY_GC, LOG, META, Meta, SM, frame, index_key, key_index, meta_key, sm_key, unframe,
    },
    log::{
        Applied, LogPosition, LogState, StoredEntry, StoredPayload, VoteRecord, decode_entry,
        decode_position, encode_entry_prefix, encode_position, encode_vote, read_position,
        read_vote,
    },
    recent::{LogSizes, Recent, cost},
    syncer::Flushed,
};
use bytes::Bytes;
use sealane_mutants::mutant;
use sealane_types::GroupId;
use std::{collections::BTreeMap, sync::Arc};

/// Log entries deleted in one batch.
const PURGE_BATCH: u64 = 1000;

/// One group of a [`crate::Store`]. Calls are synchronous; reads see all writes that returned.
#[derive(Debug, Clone)]
pub struct GroupStore {
    pub(crate) core: Arc<Core>,
    pub(crate) shared: Arc<GroupShared>,
}

impl GroupStore {
    pub(crate) fn id(&self) -> GroupId {
        self.shared.id
    }

    pub(crate) fn meta(&self, field: Meta) -> Result<Option<Bytes>, StoreError> {
        self.core.get(META, &meta_key(self.id(), field))
    }

    pub(crate) fn put_meta(&self, batch: &mut dyn Batch, field: Meta, payload: &[u8]) {
        batch.put(META, &meta_key(self.id(), field), &frame(&[payload]));
    }

    // ---- log

    /// Both ends of the log.
    pub fn log_state(&self) -> Result<LogState, StoreError> {
        self.core.noticed(self.read_log_state())
    }

    fn read_log_state(&self) -> Result<LogState, StoreError> {
        // In this order: what is purged between the two is seen as the one or the other.
        let last = self.last_of(0, u64::MAX)?;
        let purged = self.purged()?;
        Ok(LogState {
            purged,
            last: last.filter(|p| purged < Some(*p)),
        })
    }

    /// Position of the last entry of `from..to`.
    fn last_of(&self, from: u64, to: u64) -> Result<Option<LogPosition>, StoreError> {
        let last = self.core.engine.last(Range {
            family: LOG,
            from: &index_key(self.id(), from),
            to: &index_key(self.id(), to),
            cache: true,
        })?;
        last.map(|(key, value)| Ok(decode_entry(unframe(LOG, &key, value)?)?.0.position))
            .transpose()
    }

    pub(crate) fn purged(&self) -> Result<Option<LogPosition>, StoreError> {
        self.meta(Meta::Purged)?.map(decode_position).transpose()
    }

    /// Writes entries (readable when this returns); `done` runs when they are synced.
    pub fn append(&self, entries: Vec<StoredEntry>, done: Flushed) -> Result<(), StoreError> {
        let wrote = entries
            .last()
            .map_or(Wrote::Nothing, |e| Wrote::Log(e.position));
        self.core.write(|batch| {
            for e in &entries {
                let key = index_key(self.id(), e.position.index);
                let prefix = encode_entry_prefix(e);
                let header: &[u8] = match &e.payload {
                    StoredPayload::Blank => &[],
                    StoredPayload::Membership(b) => b,
                    StoredPayload::Command { header, body } => {
                        if !body.is_empty() {
                            batch.put_body(&key, body);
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
        self.recent().push(entries);
        self.core.syncer.submit(self.id(), wrote, done);
        Ok(())
    }

    pub(crate) fn recent(&self) -> std::sync::MutexGuard<'_, Recent> {
        self.shared.recent.lock().expect("no panic while held")
    }

    /// Writes the vote through the same sync; `done` runs when it is durable.
    pub fn save_vote(&self, vote: VoteRecord, done: Flushed) -> Result<(), StoreError> {
        self.core.write(|batch| {
            self.put_meta(batch, Meta::Vote, &encode_vote(vote));
            Ok(())
        })?;
        self.core.syncer.submit(self.id(), Wrote::Vote(vote), done);
        Ok(())
    }

    /// The last saved vote.
    pub fn read_vote(&self) -> Result<Option<VoteRecord>, StoreError> {
        self.meta(Meta::Vote)?
            .map(|b| read_vote(&mut crate::layout::Fields::new(META, b)))
            .transpose()
    }

    /// Entries of `start..end` with their bodies; stops before exceeding `max_bytes`, but returns
    /// at least one if there is one. Nothing if the first was purged.
    pub fn read_entries(
        &self,
        start: u64,
        end: u64,
        max_bytes: usize,
    ) -> Result<Vec<StoredEntry>, StoreError> {
        if start >= end {
            return Ok(Vec::new());
        }
        if let Some(recent) = self.recent().read(start, end, max_bytes) {
            return Ok(recent);
        }
        let read = self.read_stored(start, end, max_bytes);
        // An old stream of replication may still read while its entries are purged. What is left of
        // them would be a log with a hole elsewhere.
        if read.as_ref().is_err_and(StoreError::is_damage) && self.is_over(start)? {
            return Ok(Vec::new());
        }
        self.core.noticed(read)
    }

    /// Whether an entry was applied and purged. Who applies asks for none of these, and must never
    /// be told that there is nothing where something is missing.
    fn is_over(&self, index: u64) -> Result<bool, StoreError> {
        let over = self.purged()?.min(self.applied()?.last);
        Ok(over.is_some_and(|p| p.index >= index))
    }

    fn read_stored(
        &self,
        start: u64,
        end: u64,
        max_bytes: usize,
    ) -> Result<Vec<StoredEntry>, StoreError> {
        let mut out = Vec::new();
        let range = Range {
            family: LOG,
            from: &index_key(self.id(), start),
            to: &index_key(self.id(), end),
            cache: true,
        };
        let mut size = 0usize;
        // Entries and bodies as of one moment: a new leader may truncate the log of the old one
        // meanwhile.
        let pinned = self.core.engine.pin();
        pinned.scan(range, &mut |key, value| {
            let Some(index) = key_index(self.id(), key) else {
                return Ok(false);
            };
            let (mut entry, body_len) = decode_entry(unframe(LOG, key, value.to_vec())?)?;
            let expected = out
                .last()
                .map_or(start, |e: &StoredEntry| e.position.index + 1);
            if index != expected || entry.position.index != index {
                return Err(StoreError::Corrupt {
                    family: LOG,
                    key: crate::layout::hex(key),
                    reason: format!("a hole: expected index {expected}"),
                });
            }
            size = size
                .saturating_add(value.len())
                .saturating_add(usize::try_from(body_len).unwrap_or(usize::MAX));
            if size > max_bytes && !out.is_empty() {
                return Ok(false);
            }
            if body_len > 0
                && let StoredPayload::Command { body, .. } = &mut entry.payload
            {
                let stored = pinned.body(key)?;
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

    /// Waits for what is queued: it still raises the high-water mark.
    fn drain(&self) -> Result<(), StoreError> {
        self.core.syncer.drain(self.id())
    }

    /// Empties a replica that is no member of the group any more: log, bodies and state go, in one
    /// batch. The vote stays: what this node promised in a term it has promised. Synced when it
    /// returns.
    pub fn forget(&self) -> Result<(), StoreError> {
        let _guard = self.shared.bodies.lock().expect("no panic while held");
        self.drain()?;
        let state = self.log_state()?;
        let held = state.last.max(state.purged).max(self.applied()?.last);
        let emptied = held.max(self.emptied()?);
        self.lower_mark(None)?;
        self.recent().truncate_after(None);
        *self.shared.sizes.lock().expect("no panic while held") = LogSizes::default();
        self.shared.forget_clock();
        self.core.write_once(|batch| {
            let (start, end) = (index_key(self.id(), 0), index_key(self.id(), u64::MAX));
            for family in [LOG, BODY, BODY_GC] {
                batch.delete_range(family, &start, &end);
            }
            let (start, end) = (sm_key(self.id(), 0, b""), sm_key(self.id(), u8::MAX, b""));
            batch.delete_range(SM, &start, &end);
            for field in [
                Meta::Purged,
                Meta::Committed,
                Meta::Applied,
                Meta::Installing,
                Meta::Witnessed,
            ] {
                batch.delete(META, &meta_key(self.id(), field));
            }
            // What this node said of its log before holds it to nothing any more.
            if let Some(at) = emptied {
                self.put_meta(batch, Meta::Emptied, &encode_position(at));
            }
            Ok(())
        })?;
        self.core.sync()
    }

    /// How far the log was when this replica was last emptied.
    pub fn emptied(&self) -> Result<Option<LogPosition>, StoreError> {
        self.meta(Meta::Emptied)?.map(decode_position).transpose()
    }

    /// Remembers how far the logs of other nodes are durable and committed: they are told when they
    /// start. Unsynced; the next sync covers it.
    pub fn save_witnessed(&self, of: &BTreeMap<u64, LogPosition>) -> Result<(), StoreError> {
        let mut payload = Vec::new();
        for (node, position) in of {
            payload.extend_from_slice(&node.to_be_bytes());
            payload.extend_from_slice(&encode_position(*position));
        }
        self.core.write(|batch| {
            self.put_meta(batch, Meta::Witnessed, &payload);
            Ok(())
        })
    }

    /// What [`Self::save_witnessed`] remembered last.
    pub fn read_witnessed(&self) -> Result<BTreeMap<u64, LogPosition>, StoreError> {
        let mut of = BTreeMap::new();
        if let Some(payload) = self.meta(Meta::Witnessed)? {
            let mut f = crate::layout::Fields::new(META, payload);
            while !f.is_empty() {
                of.insert(f.u64()?, read_position(&mut f)?);
            }
        }
        Ok(of)
    }

    /// The log will end at `last`: the high-water mark has to know before.
    fn lower_mark(&self, last: Option<LogPosition>) -> Result<(), StoreError> {
        let mut hwm = self.core.hwm.lock().expect("no panic while held");
        let lowered = hwm.lower(self.id(), last);
        drop(hwm);
        self.core.or_poison(lowered)
    }

    /// Drops entries after `index` (all, if `None`) with their bodies.
    pub fn truncate_after(&self, index: Option<u64>) -> Result<(), StoreError> {
        self.drain()?;
        let keep = match index {
            Some(i) => self
                .read_entries(i, i + 1, 0)?
                .first()
                .map(|e| e.position)
                .or(self.purged()?),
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
        })
    }

    /// Drops entries up to `upto`, and those of their bodies that nothing refers to. Point deletes
    /// (P12), in batches that each leave a consistent log (P10).
    pub fn purge(&self, upto: LogPosition) -> Result<(), StoreError> {
        let _guard = self.shared.bodies.lock().expect("no panic while held");
        self.purge_after(self.purged()?, upto)
    }

    /// The same, but only if that takes one batch and waits for no other work. Says whether it did.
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

    /// The caller holds the lock of the bodies.
    fn purge_after(
        &self,
        purged: Option<LogPosition>,
        upto: LogPosition,
    ) -> Result<(), StoreError> {
        if purged.is_some_and(|p| p >= upto) {
            return Ok(());
        }
        let mut next = purged.map_or(0, |p| p.index + 1);
        while next <= upto.index {
            next = self.purge_batch(next, upto)?;
        }
        Ok(())
    }

    /// Drops the first entries from `next` on, and says where to go on. Each batch says where the
    /// log begins now: whoever opens the volume after it must not take what was purged for lost.
    pub(crate) fn purge_batch(&self, next: u64, upto: LogPosition) -> Result<u64, StoreError> {
        // A snapshot takes the place of millions of entries that were never here.
        let first = self.core.noticed(self.first_of(next, upto.index))?;
        let last = first.map_or(upto.index, |first| upto.index.min(first + PURGE_BATCH - 1));
        let position = if last == upto.index {
            Some(upto)
        } else {
            self.core.noticed(self.last_of(next, last + 1))?
        };
        let released = self.core.noticed(self.released(next, last))?;
        self.core.write(|batch| {
            if let Some(p) = position.filter(|_| !mutant!(ForgetsPurgedPosition)) {
                self.put_meta(batch, Meta::Purged, &encode_position(p));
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

    /// The entries of `from..=last` whose bodies nothing refers to.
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

    /// The first index of `from..=last` that a purge has something to do for.
    fn first_of(&self, from: u64, last: u64) -> Result<Option<u64>, StoreError> {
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

    /// Entries up to the answer are more than `octets` away from the end of the log; 0 if none are,
    /// or none that were written since the start.
    pub fn oldest_within(&self, octets: u64) -> u64 {
        let mut sizes = self.shared.sizes.lock().expect("no panic while held");
        sizes.oldest_within(octets)
    }

    /// Whether the entries behind `after` and up to `upto` have a MiB or more, as far as they were
    /// written since the start.
    pub fn is_long(&self, after: u64, upto: u64) -> bool {
        let sizes = self.shared.sizes.lock().expect("no panic while held");
        sizes.is_long(after, upto)
    }

    // ---- state machine

    /// Position and membership of the last applied entry.
    pub fn applied(&self) -> Result<Applied, StoreError> {
        self.meta(Meta::Applied)?
            .map_or_else(|| Ok(Applied::default()), Applied::decode)
    }

    /// The body of an entry.
    pub fn read_body(&self, log_index: u64) -> Result<Option<Bytes>, StoreError> {
        let key = index_key(self.id(), log_index);
        self.core.noticed(self.core.engine.body(&key))
    }
}
