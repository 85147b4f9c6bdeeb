//! Bloom filters of the greylist records that were evicted before they expired.
//!
//! Unauthenticated clients can fill the greylist at will. If an evicted record were simply lost,
//! its retry would be deferred again, and under a steady flood it would never pass.
//!
//! Keys are spread over [`BUCKETS`] buckets, and each bucket has up to [`GENERATIONS`] filters. A key
//! is added to the newest one. When that is half full or a day old, a new filter replaces the oldest.
//! No filter can therefore saturate and switch greylisting off: a heavier flood shortens the time for
//! which keys are remembered, but does not raise the share of false positives.
//!
//! Each filter is a throttle record, keyed by bucket (u32 BE) and slot (u8), and exists only once it
//! is used. The constants and the choice of bits are part of the disk format.
use super::{Change, RecordKind, ThrottleRecords, memory::MAX_RECORDS};
use crate::tables::{ReadTables, TableError};
use sealane_evidence::sha256;
use sealane_records::v1::ThrottleRecord;
use sealane_types::DAY_MS;

const BUCKETS: u32 = 24_000;
const GENERATIONS: u8 = 4;
/// How long a filter takes new keys, in milliseconds. A greylist record expires within three days,
/// so the filter that is replaced because of its age holds only expired keys.
const GENERATION_MS: u64 = DAY_MS;
const FILTER_BYTES: usize = 512;
/// Number of set bits at which a filter takes no more keys. It then has about 355 of them, and
/// mistakes one in 2^[`BITS_PER_KEY`] other keys for one of these.
const MAX_SET_BITS: u32 = 2048;
const BITS_PER_KEY: usize = 8;
// Filters that are in use must never be evicted themselves.
const _: () = assert!(GENERATIONS as u64 * BUCKETS as u64 <= MAX_RECORDS);

/// The bucket and the bits that stand for one key.
struct Fingerprint {
    bucket: u32,
    /// For each bit, the index of its byte in a filter and its mask.
    bits: [(usize, u8); BITS_PER_KEY],
}

impl Fingerprint {
    /// SMTP clients do not know the `salt`, so they cannot aim a flood at another sender's bucket.
    fn new(salt: &str, key: &[u8]) -> Self {
        let [a, b, c, d, rest @ ..] = sha256(&[salt.as_bytes(), key].concat());
        let bits = std::array::from_fn(|n| {
            let bit = usize::from(u16::from_be_bytes([rest[2 * n], rest[2 * n + 1]]));
            (bit / 8 % FILTER_BYTES, 1 << (bit % 8))
        });
        let bucket = u32::from_be_bytes([a, b, c, d]) % BUCKETS;
        Self { bucket, bits }
    }

    fn record_key(&self, slot: u8) -> Vec<u8> {
        [&self.bucket.to_be_bytes()[..], &[slot]].concat()
    }
}

/// The unexpired filters of one bucket, by slot. The `at_ms` of each is the time when it was begun.
#[derive(Default)]
struct Bucket([Option<ThrottleRecord>; GENERATIONS as usize]);

impl Bucket {
    fn read<T: ReadTables>(memory: &ThrottleRecords<'_, T>, key: &Fingerprint) -> Result<Self, TableError> {
        let mut bucket = Self::default();
        for (slot, filter) in (0..).zip(&mut bucket.0) {
            *filter = memory.get(RecordKind::Evicted, &key.record_key(slot))?;
        }
        Ok(bucket)
    }

    fn contains(&self, key: &Fingerprint) -> bool {
        self.0.iter().flatten().any(|record| {
            let is_set = |&(at, mask): &(usize, u8)| record.filter.get(at).is_some_and(|byte| byte & mask != 0);
            key.bits.iter().all(is_set)
        })
    }

    /// Returns the filter that takes the next key, which may be a new one, and its slot.
    fn open_filter(&self, now: u64) -> (u8, ThrottleRecord) {
        // An empty slot sorts first, so it counts as the oldest.
        let mut slots: Vec<_> = (0..).zip(&self.0).collect();
        slots.sort_by_key(|(_, filter)| filter.as_ref().map(|filter| filter.at_ms));
        let mut at_ms = now;
        if let Some((slot, Some(newest))) = slots.last() {
            let set_bits: u32 = newest.filter.iter().map(|byte| byte.count_ones()).sum();
            if set_bits < MAX_SET_BITS && now.saturating_sub(newest.at_ms) < GENERATION_MS {
                return (*slot, newest.clone());
            }
            // Keep the filters in order even if the clock has been set back.
            at_ms = now.max(newest.at_ms.saturating_add(1));
        }
        let empty = ThrottleRecord { at_ms, ..Default::default() };
        (slots.first().map_or(0, |(oldest, _)| *oldest), empty)
    }

    /// Returns the slot and the new content of the filter that remembers `key` until `until_ms`.
    fn add(&self, key: &Fingerprint, until_ms: u64, now: u64) -> (u8, ThrottleRecord) {
        let (slot, mut record) = self.open_filter(now);
        let mut filter = record.filter.to_vec();
        filter.resize(FILTER_BYTES, 0);
        for (at, mask) in key.bits {
            filter[at] |= mask;
        }
        record.filter = filter.into();
        record.until_ms = record.until_ms.max(until_ms);
        (slot, record)
    }
}

/// Returns the change that remembers `key` until `until_ms`, or somewhat longer.
pub(super) fn add<T: ReadTables>(
    memory: &ThrottleRecords<'_, T>,
    key: &[u8],
    until_ms: u64,
) -> Result<Change, TableError> {
    let key = Fingerprint::new(&memory.cluster_id()?, key);
    let (slot, record) = Bucket::read(memory, &key)?.add(&key, until_ms, memory.now);
    Ok((RecordKind::Evicted, key.record_key(slot), Some(record)))
}

/// Returns whether `key` was probably evicted.
pub(super) fn may_contain<T: ReadTables>(memory: &ThrottleRecords<'_, T>, key: &[u8]) -> Result<bool, TableError> {
    let key = Fingerprint::new(&memory.cluster_id()?, key);
    Ok(Bucket::read(memory, &key)?.contains(&key))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only a few buckets are filled, each with as many keys as it would get among all of them.
    const MODEL_BUCKETS: u32 = 16;

    #[derive(Default)]
    struct ScaleModel([Bucket; MODEL_BUCKETS as usize]);

    fn key(n: u32) -> (usize, Fingerprint) {
        let key = Fingerprint::new("", &n.to_be_bytes());
        ((key.bucket % MODEL_BUCKETS) as usize, key)
    }

    /// Returns the number of keys in the model that stands for `records` evicted records.
    fn scaled(records: u32) -> u32 {
        records / BUCKETS * MODEL_BUCKETS
    }

    impl ScaleModel {
        fn add(&mut self, n: u32, now: u64) {
            let (at, key) = key(n);
            let (slot, record) = self.0[at].add(&key, u64::MAX, now);
            self.0[at].0[usize::from(slot)] = Some(record);
        }

        fn contains(&self, n: u32) -> bool {
            let (at, key) = key(n);
            self.0[at].contains(&key)
        }
    }

    #[test]
    fn the_bits_of_a_key_are_as_in_the_disk_format() {
        // The SHA-256 of "abc" begins with ba7816bf 8f01 cfea (FIPS 180-2, appendix B.1).
        let key = Fingerprint::new("a", b"bc");
        assert_eq!(key.bucket, 0xba78_16bf % 24_000);
        assert_eq!(key.bits[..2], [(0x1e0, 1 << 1), (0x1fd, 1 << 2)]);
    }

    /// The figures in docs/incoming.md. The clock runs backwards, which must not matter.
    #[test]
    fn any_flood_lets_under_2_percent_pass_and_leaves_the_last_20_million_remembered() {
        const PROBES: usize = 20_000;
        let mut model = ScaleModel::default();
        let mut added = 0;
        for millions in [20, 33, 60, 101] {
            let total = scaled(millions * 1_000_000);
            (added..total).for_each(|n| model.add(n, u64::from(u32::MAX - n)));
            added = total;
            assert!((total - scaled(20_000_000)..total).all(|n| model.contains(n)));
            let strangers = (total..).take(PROBES);
            let passed = strangers.filter(|n| model.contains(*n)).count();
            assert!(passed < PROBES / 50, "{passed} after {millions} million");
        }
    }

    #[test]
    fn under_a_light_flood_a_key_is_remembered_for_three_days_and_then_forgotten() {
        let mut model = ScaleModel::default();
        for day in 0..5 {
            assert_eq!(model.contains(0), day > 0);
            let now = u64::from(day) * GENERATION_MS;
            (200 * day..200 * (day + 1)).for_each(|n| model.add(n, now));
        }
        assert!(!model.contains(0));
    }
}
