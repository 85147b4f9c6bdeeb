//! Decides which blocks of an object are fetched and kept.
//!
//! A restore reads all shards in turn, and each of them mostly forwards. So a reader that arrives
//! from the preceding block gets the following ones fetched ahead.
use std::collections::VecDeque;

/// Maximum number of blocks. When full, the least recently used one is dropped.
const MAX_BLOCKS: usize = 64;
/// Number of blocks that are fetched ahead of one reader.
const READ_AHEAD_BLOCKS: u64 = 4;
/// Maximum number of blocks that were fetched ahead and not read yet. Without it, many readers
/// would push out each other's blocks before they are used.
const MAX_UNREAD_BLOCKS: usize = 16;

struct Entry<T> {
    index: u64,
    is_read: bool,
    block: T,
}

pub(super) struct BlockCache<T> {
    /// Number of blocks of the object.
    count: u64,
    /// The least recently used one comes first.
    entries: VecDeque<Entry<T>>,
}

impl<T> BlockCache<T> {
    pub(super) fn new(count: u64) -> Self {
        let entries = VecDeque::new();
        Self { count, entries }
    }

    /// Returns a block. `fetch` begins to fetch one that is needed now or soon.
    pub(super) fn get(&mut self, index: u64, mut fetch: impl FnMut(u64) -> T) -> &mut T {
        let entry = self.take(index);
        let is_first_read = !entry.as_ref().is_some_and(|entry| entry.is_read);
        let block = entry.map_or_else(|| fetch(index), |entry| entry.block);
        if is_first_read && self.entries.iter().any(|entry| entry.index + 1 == index) {
            for ahead in index + 1..self.count.min(index + 1 + READ_AHEAD_BLOCKS) {
                self.read_ahead(ahead, &mut fetch);
            }
        }
        self.push(index, true, block)
    }

    /// Drops a block, so that it is fetched again.
    pub(super) fn remove(&mut self, index: u64) {
        self.take(index);
    }

    fn read_ahead(&mut self, index: u64, fetch: impl FnOnce(u64) -> T) {
        if let Some(entry) = self.take(index) {
            self.entries.push_back(entry);
        } else if self.entries.iter().filter(|entry| !entry.is_read).count() < MAX_UNREAD_BLOCKS {
            self.push(index, false, fetch(index));
        }
    }

    fn take(&mut self, index: u64) -> Option<Entry<T>> {
        let at = self.entries.iter().rposition(|e| e.index == index)?;
        self.entries.remove(at)
    }

    fn push(&mut self, index: u64, is_read: bool, block: T) -> &mut T {
        if self.entries.len() >= MAX_BLOCKS {
            self.entries.pop_front();
        }
        self.entries.push_back(Entry { index, is_read, block });
        &mut self.entries.back_mut().expect("just pushed").block
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads the given blocks. Returns the number of fetches, and of those that a read waited for.
    fn fetches(count: u64, reads: impl Iterator<Item = u64>) -> (u64, u64) {
        let mut cache = BlockCache::new(count);
        let mut all = 0;
        let mut awaited = 0;
        for index in reads {
            let block = cache.get(index, |fetched| {
                assert!(fetched < count);
                all += 1;
                awaited += u64::from(fetched == index);
                fetched
            });
            assert_eq!(*block, index);
            assert!(cache.entries.len() <= MAX_BLOCKS);
        }
        (all, awaited)
    }

    #[test]
    fn a_sequential_reader_gets_each_block_once_and_ahead_of_time() {
        let reads = (0..1000).flat_map(|index| [index; 3]);
        assert_eq!(fetches(1000, reads), (1000, 2));
    }

    #[test]
    fn scattered_reads_fetch_nothing_ahead() {
        assert_eq!(fetches(1000, (0..1000).step_by(10)), (100, 100));
    }

    #[test]
    fn shards_that_are_read_in_turn_do_not_push_out_each_others_blocks() {
        for shards in [2, 6, 16] {
            // Each frame spans two blocks.
            let turn = |n| (0..shards).flat_map(move |shard| [n, n + 1].map(|n| shard * 200 + n));
            let (all, _) = fetches(shards * 200, (0..199).flat_map(turn));
            assert!(all <= shards * 210, "{all} fetches for {shards} shards");
        }
    }
}
