//! A cache of the newest entries of a group's log, from which replication and apply read without
//! going to the database.
use crate::log::{StoredEntry, StoredPayload};
use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

/// The bytes of headers and bodies that each group may always cache.
const GROUP_BYTES: usize = 4 << 20;
/// A group may cache more while all groups together have less than this many bytes. It covers the large
/// messages that a node has in flight, which a miss would read and decrypt again for each peer and for
/// apply. A purge frees an entry as soon as all members have it.
const NODE_BYTES: usize = 48 << 20;
/// Estimated memory overhead per entry, in bytes.
const ENTRY_OVERHEAD_BYTES: usize = 128;

/// Minimum distance between two marks of `LogSizes`, in bytes of log.
const MARK_SPACING_BYTES: u64 = 1 << 20;

/// An approximate map from log indexes to byte offsets, with one mark per MiB. It is empty after
/// each start.
#[derive(Debug, Default)]
pub(crate) struct LogSizes {
    total: u64,
    /// For each marked entry, the bytes of log that precede it, and its index.
    marks: VecDeque<(u64, u64)>,
}

impl LogSizes {
    pub(crate) fn push(&mut self, index: u64, bytes: u64) {
        let last = self.marks.back().map_or(0, |(at, _)| *at);
        if self.marks.is_empty() || self.total.saturating_sub(last) >= MARK_SPACING_BYTES {
            self.marks.push_back((self.total, index));
        }
        self.total = self.total.saturating_add(bytes);
    }

    /// Returns whether at least two marks, and so at least 1 MiB of log, follow index `after`, with
    /// one of them at or before `upto`.
    pub(crate) fn is_long(&self, after: u64, upto: u64) -> bool {
        let marks = self.marks.iter().rev().map(|(_, index)| *index);
        let mut behind = marks.take_while(|index| *index > after);
        behind.any(|index| index <= upto) && behind.next().is_some()
    }

    /// Returns the newest marked index that lies more than `bytes` bytes before the end of the
    /// log, or 0 if there is none. Drops the marks up to it.
    pub(crate) fn oldest_within(&mut self, bytes: u64) -> u64 {
        let mut oldest = 0;
        while let Some((before, index)) = self.marks.front().copied() {
            if self.total.saturating_sub(before) <= bytes {
                break;
            }
            self.marks.pop_front();
            oldest = index;
        }
        oldest
    }
}

/// A contiguous run of entries that ends with the last entry of the log.
#[derive(Debug, Default)]
pub(crate) struct EntryCache {
    entries: VecDeque<StoredEntry>,
    size: usize,
    /// The sum of `size` over the caches of all groups.
    node_size: Arc<AtomicUsize>,
}

pub(crate) fn cost(e: &StoredEntry) -> usize {
    ENTRY_OVERHEAD_BYTES
        + match &e.payload {
            StoredPayload::Blank => 0,
            StoredPayload::Membership(b) => b.len(),
            StoredPayload::Command { header, body } => header.len() + body.len(),
        }
}

impl EntryCache {
    /// Creates an empty cache. All groups of a node must get the same `node_size`.
    pub(crate) fn new(node_size: Arc<AtomicUsize>) -> Self {
        Self { node_size, ..Self::default() }
    }

    /// Caches newly appended entries, and evicts the oldest ones beyond the limits.
    pub(crate) fn push(&mut self, entries: Vec<StoredEntry>) {
        for e in entries {
            let follows = self.entries.back().is_none_or(|last| last.position.index + 1 == e.position.index);
            if !follows {
                self.truncate_after(None);
            }
            self.size += cost(&e);
            self.node_size.fetch_add(cost(&e), Ordering::Relaxed);
            self.entries.push_back(e);
        }
        while self.size > GROUP_BYTES && self.node_size.load(Ordering::Relaxed) > NODE_BYTES && self.entries.len() > 1 {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) {
        if let Some(e) = self.entries.pop_front() {
            self.release(&e);
        }
    }

    fn release(&mut self, e: &StoredEntry) {
        self.size -= cost(e);
        self.node_size.fetch_sub(cost(e), Ordering::Relaxed);
    }

    /// Returns the entries `start..end`, limited to `max_bytes` but always including the first.
    /// Returns `None` if the first is not cached.
    pub(crate) fn read(&self, start: u64, end: u64, max_bytes: usize) -> Option<Vec<StoredEntry>> {
        let first = self.entries.front()?.position.index;
        let skip = usize::try_from(start.checked_sub(first)?).ok()?;
        let mut size = 0usize;
        let mut out = Vec::new();
        for e in self.entries.range(skip.min(self.entries.len())..) {
            size = size.saturating_add(cost(e));
            if e.position.index >= end || (size > max_bytes && !out.is_empty()) {
                break;
            }
            out.push(e.clone());
        }
        (!out.is_empty()).then_some(out)
    }

    /// Drops the entries after `index`, or all if it is `None`.
    pub(crate) fn truncate_after(&mut self, index: Option<u64>) {
        let is_later = |e: &mut StoredEntry| index.is_none_or(|i| e.position.index > i);
        while let Some(e) = self.entries.pop_back_if(is_later) {
            self.release(&e);
        }
    }

    /// Drops the entries up to and including `index`.
    pub(crate) fn purge(&mut self, index: u64) {
        while self.entries.front().is_some_and(|e| e.position.index <= index) {
            self.pop_front();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::log::LogPosition;
    use bytes::Bytes;

    fn entry(index: u64, bytes: usize) -> StoredEntry {
        StoredEntry {
            position: LogPosition { term: 1, node: 1, index },
            payload: StoredPayload::Command { header: Bytes::new(), body: vec![0; bytes].into() },
        }
    }

    fn indexes(r: Option<Vec<StoredEntry>>) -> Vec<u64> {
        let all = r.unwrap_or_default();
        all.into_iter().map(|e| e.position.index).collect()
    }

    #[test]
    fn the_cache_returns_only_the_entries_that_it_holds() {
        let mut r = EntryCache::default();
        assert!(r.read(1, 9, usize::MAX).is_none());
        r.push((5..10).map(|n| entry(n, 10)).collect());
        assert_eq!(indexes(r.read(5, 8, usize::MAX)), [5, 6, 7]);
        assert_eq!(indexes(r.read(7, 99, usize::MAX)), [7, 8, 9]);
        assert_eq!(indexes(r.read(7, 99, 0)), [7]);
        assert!(r.read(4, 8, usize::MAX).is_none());
        assert!(r.read(10, 12, usize::MAX).is_none());
        r.truncate_after(Some(7));
        assert_eq!(indexes(r.read(5, 99, usize::MAX)), [5, 6, 7]);
        r.purge(5);
        assert!(r.read(5, 99, usize::MAX).is_none());
        assert_eq!(indexes(r.read(6, 99, usize::MAX)), [6, 7]);
        // After a gap in the indexes, only the later entries stay cached.
        r.push(vec![entry(20, 1)]);
        assert!(r.read(6, 99, usize::MAX).is_none());
        assert_eq!(indexes(r.read(20, 99, usize::MAX)), [20]);
        r.truncate_after(None);
        assert!(r.read(20, 99, usize::MAX).is_none());
        assert_eq!(r.size, 0);
    }

    #[test]
    fn log_sizes_map_a_byte_distance_to_an_index() {
        let mut s = LogSizes::default();
        for index in 1..=100 {
            s.push(index, 1 << 20);
        }
        assert!(s.is_long(50, 52) && !s.is_long(50, 51) && !s.is_long(99, 200));
        assert_eq!(s.oldest_within(100 << 20), 0);
        let oldest = s.oldest_within(10 << 20);
        assert!((89..=91).contains(&oldest), "{oldest}");
    }

    #[test]
    fn a_group_exceeds_its_own_limit_only_while_the_node_has_room() {
        let mut r = EntryCache::default();
        let mut other = EntryCache::new(r.node_size.clone());
        let large = |range: std::ops::Range<u64>| range.map(|n| entry(n, 1 << 20)).collect();
        r.push(large(0..60));
        other.push(large(0..20));
        assert!((NODE_BYTES - GROUP_BYTES..=NODE_BYTES).contains(&r.size));
        assert_eq!(indexes(other.read(17, 20, usize::MAX)), [17, 18, 19]);
        assert!(other.read(16, 20, usize::MAX).is_none());
        r.purge(59);
        other.push(large(20..40));
        assert_eq!(indexes(other.read(17, 18, usize::MAX)), [17]);
    }
}
