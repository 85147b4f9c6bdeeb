//! A Bloom filter of the greylist records that were evicted before they expired.
//!
//! Unauthenticated clients can fill the greylist at will. If an evicted record were simply lost,
//! its retry would be deferred again, and under a steady flood it would never pass. The filter has
//! a fixed size and no false negatives, so every retry is recognised. A flood only raises the share
//! of first attempts that are mistaken for retries.
//!
//! There is one filter for each day on which records expire, and it expires at the end of that day.
//! A filter is divided into blocks, and a key sets bits in only one of them. Each block is a
//! throttle record, keyed by day (u64 BE) and block number (u32 BE), and exists only once it is used.
//! The constants and the choice of bits are part of the disk format.
use super::{Change, RecordKind, ThrottleRecords, memory::MAX_RECORDS};
use crate::tables::{ReadTables, TableError};
use sealane_evidence::sha256;
use sealane_records::v1::ThrottleRecord;

const DAY: u64 = 86_400_000;
/// Number of filters that can be in use at once. A greylist record expires within three days: the
/// longest delay plus the retry window.
const FILTERS: u64 = 4;
const BLOCKS: u32 = 24_000;
const BLOCK_BYTES: usize = 512;
const BITS_PER_KEY: usize = 8;
// Blocks that are in use must never be evicted themselves.
const _: () = assert!(FILTERS * BLOCKS as u64 <= MAX_RECORDS);

/// The block and the bits that stand for one key.
struct Fingerprint {
    block: u32,
    /// For each bit, the index of its byte in the block and its mask.
    bits: [(usize, u8); BITS_PER_KEY],
}

impl Fingerprint {
    fn of(key: &[u8]) -> Self {
        let [a, b, c, d, rest @ ..] = sha256(key);
        let bits = std::array::from_fn(|n| {
            let bit = usize::from(u16::from_be_bytes([rest[2 * n], rest[2 * n + 1]]));
            (bit / 8 % BLOCK_BYTES, 1 << (bit % 8))
        });
        let block = u32::from_be_bytes([a, b, c, d]) % BLOCKS;
        Self { block, bits }
    }

    fn record_key(&self, day: u64) -> Vec<u8> {
        [&day.to_be_bytes()[..], &self.block.to_be_bytes()].concat()
    }

    fn is_in(&self, block: &[u8]) -> bool {
        let is_set = |&(at, mask): &(usize, u8)| block.get(at).is_some_and(|byte| byte & mask != 0);
        self.bits.iter().all(is_set)
    }

    fn add_to(&self, block: &mut Vec<u8>) {
        block.resize(BLOCK_BYTES, 0);
        for (at, mask) in self.bits {
            block[at] |= mask;
        }
    }
}

/// Returns the change that remembers `key` until the end of the day in which `until_ms` falls.
pub(super) fn add<T: ReadTables>(
    memory: &ThrottleRecords<'_, T>,
    key: &[u8],
    until_ms: u64,
) -> Result<Change, TableError> {
    // A record expires later than this only if it was written while a clock was ahead.
    let day = (until_ms / DAY).min(memory.now / DAY + FILTERS - 1);
    let fingerprint = Fingerprint::of(key);
    let record_key = fingerprint.record_key(day);
    let known = memory.get(RecordKind::Evicted, &record_key)?;
    let mut block = known.map_or_else(Vec::new, |record| record.filter.to_vec());
    fingerprint.add_to(&mut block);
    let record = ThrottleRecord {
        until_ms: (day + 1).saturating_mul(DAY),
        filter: block.into(),
        ..Default::default()
    };
    Ok((RecordKind::Evicted, record_key, Some(record)))
}

/// Returns whether `key` may have been evicted. It never returns `false` for a key that was added
/// and has not expired.
pub(super) fn may_contain<T: ReadTables>(
    memory: &ThrottleRecords<'_, T>,
    key: &[u8],
) -> Result<bool, TableError> {
    let fingerprint = Fingerprint::of(key);
    let today = memory.now / DAY;
    for day in today..today + FILTERS {
        let block = memory.get(RecordKind::Evicted, &fingerprint.record_key(day))?;
        if block.is_some_and(|record| fingerprint.is_in(&record.filter)) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn the_bits_of_a_key_are_as_in_the_disk_format() {
        // The SHA-256 of "abc" begins with ba7816bf 8f01 cfea (FIPS 180-2, appendix B.1).
        let fingerprint = Fingerprint::of(b"abc");
        assert_eq!(fingerprint.block, 0xba78_16bf % 24_000);
        assert_eq!(fingerprint.bits[..2], [(0x1e0, 1 << 1), (0x1fd, 1 << 2)]);
    }

    /// The figure in docs/incoming.md, on a scale model with fewer blocks and as many keys in each.
    #[test]
    fn a_flood_of_100_triplets_a_second_lets_under_2_percent_of_first_attempts_pass() {
        const MODEL_BLOCKS: u32 = 32;
        const PROBES: usize = 10_000;
        let keys_per_day = 100 * 86_400 / BLOCKS * MODEL_BLOCKS;
        let mut keys = (0_u32..).map(|n| Fingerprint::of(&n.to_be_bytes()));
        let mut blocks: BTreeMap<_, Vec<u8>> = BTreeMap::new();
        // With the default delay, records expire on at most three different days.
        let days = 0..3;
        for day in days.clone() {
            for (_, key) in (0..keys_per_day).zip(&mut keys) {
                key.add_to(blocks.entry((day, key.block % MODEL_BLOCKS)).or_default());
            }
        }
        let passes = |key: &Fingerprint| {
            (days.clone()).any(|day| key.is_in(&blocks[&(day, key.block % MODEL_BLOCKS)]))
        };
        let passed = keys.take(PROBES).filter(passes).count();
        assert!(passed < PROBES / 50, "{passed} of {PROBES}");
    }
}
