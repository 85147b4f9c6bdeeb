//! Storage and expiry of throttle records. Unauthenticated clients can create records at will, so
//! the number of each kind is bounded, and the record closest to expiry is evicted first.
//!
//! | key | value |
//! |---|---|
//! | kind, key | `ThrottleRecord` |
//! | 254, kind | `ThrottleCount` |
//! | 255, kind, expiry in seconds (u32 BE), key | empty: the expiry index |
//!
//! Extending a record's lifetime does not update the expiry index. The sweep re-indexes the record
//! when it reaches the old entry.
use crate::{
    queries,
    records::{get, prefix_end, put},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{ThrottleCount, ThrottleRecord};

const COUNT: u8 = 254;
const ORDER: u8 = 255;
/// Maximum number of records of one kind.
pub(crate) const MAX_RECORDS: u64 = 100_000;
/// Number of expiry index rows that each change examines.
const ROWS_PER_SWEEP: usize = 4;

/// The type of a throttle record. The number is part of the disk format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum RecordKind {
    /// The state of one rate limit.
    Rate = 1,
    /// A message that greylisting has deferred.
    Greylisted = 2,
    /// A sender that has passed greylisting.
    KnownSender = 3,
    /// Failed logins of one user name from one network.
    Pair = 4,
    /// Failed logins of all user names from one network.
    Network = 5,
    /// Failed logins of one user name from all networks.
    Name = 6,
    /// A user name and a network from which it has logged in successfully.
    KnownPair = 7,
    /// A Bloom filter of evicted `Greylisted` records.
    Evicted = 8,
}

/// A record that was deleted before its expiry, because there were too many of its kind.
pub(super) struct EvictedRecord {
    pub(super) key: Vec<u8>,
    /// When the record would have expired, in Unix milliseconds.
    pub(super) until_ms: u64,
}

/// A read-only view of the throttle records that have not expired at `now`.
pub(super) struct ThrottleRecords<'a, T> {
    tables: &'a T,
    pub(super) now: u64,
}

impl<'a, T: ReadTables> ThrottleRecords<'a, T> {
    pub(super) fn new(tables: &'a T, now: u64) -> Self {
        Self { tables, now }
    }

    pub(super) fn get(&self, kind: RecordKind, key: &[u8]) -> Result<Option<ThrottleRecord>, TableError> {
        let found: Option<ThrottleRecord> = get(self.tables, Table::Throttle, &row(kind, key))?;
        Ok(found.filter(|r| r.until_ms > self.now))
    }

    /// Returns the random id that the cluster got at its bootstrap.
    pub(super) fn cluster_id(&self) -> Result<String, TableError> {
        Ok(queries::cluster(self.tables)?.unwrap_or_default().cluster_id)
    }
}

fn row(kind: RecordKind, key: &[u8]) -> Vec<u8> {
    [&[kind as u8], key].concat()
}

fn order(kind: RecordKind, filed_s: u32, key: &[u8]) -> Vec<u8> {
    [&[ORDER, kind as u8][..], &filed_s.to_be_bytes(), key].concat()
}

fn seconds(ms: u64) -> u32 {
    u32::try_from(ms.div_ceil(1000)).unwrap_or(u32::MAX)
}

/// Writes or deletes a record, and sweeps a few expired records of the same kind. Returns the
/// records that it evicted.
pub(super) fn keep(
    t: &mut impl WriteTables,
    now: u64,
    kind: RecordKind,
    key: &[u8],
    record: Option<ThrottleRecord>,
) -> Result<Vec<EvictedRecord>, TableError> {
    let counted = [COUNT, kind as u8];
    let before: ThrottleCount = get(t, Table::Throttle, &counted)?.unwrap_or_default();
    let mut count = before;
    let old: Option<ThrottleRecord> = get(t, Table::Throttle, &row(kind, key))?;
    match (old, record) {
        (None, None) => {}
        (Some(old), None) => {
            forget(t, kind, old.filed_s, key);
            count.records = count.records.saturating_sub(1);
        }
        (old, Some(mut record)) => {
            record.filed_s = match old {
                Some(old) => old.filed_s,
                None => {
                    // Never index the record before the sweep cursor, where it would not be found
                    // again.
                    let filed_s = seconds(record.until_ms).max(count.swept_s);
                    t.put(Table::Throttle, &order(kind, filed_s, key), &[]);
                    count.records += 1;
                    filed_s
                }
            };
            put(t, Table::Throttle, &row(kind, key), &record);
        }
    }
    let evicted = sweep(t, now, kind, &mut count)?;
    if count != before {
        put(t, Table::Throttle, &counted, &count);
    }
    Ok(evicted)
}

fn forget(t: &mut impl WriteTables, kind: RecordKind, filed_s: u32, key: &[u8]) {
    t.delete(Table::Throttle, &order(kind, filed_s, key));
    t.delete(Table::Throttle, &row(kind, key));
}

/// Removes a few expired or surplus records. Resumes at the cursor of the last sweep, so that the
/// scan does not wade through tombstones.
fn sweep(
    t: &mut impl WriteTables,
    now: u64,
    kind: RecordKind,
    count: &mut ThrottleCount,
) -> Result<Vec<EvictedRecord>, TableError> {
    let mut evicted = Vec::new();
    let first = order(kind, count.swept_s, b"");
    let end = prefix_end(&[ORDER, kind as u8]);
    for (index_key, _) in t.scan(Table::Throttle, &first, &end, ROWS_PER_SWEEP)? {
        let Some((filed, key)) = index_key.get(2..).and_then(|rest| rest.split_first_chunk()) else {
            continue;
        };
        let filed_s = u32::from_be_bytes(*filed);
        let surplus = count.records > MAX_RECORDS;
        if u64::from(filed_s) * 1000 > now && !surplus {
            break;
        }
        count.swept_s = filed_s;
        let record: Option<ThrottleRecord> = get(t, Table::Throttle, &row(kind, key))?;
        match record {
            Some(mut record) if record.until_ms > now && seconds(record.until_ms) > filed_s => {
                t.delete(Table::Throttle, &index_key);
                record.filed_s = seconds(record.until_ms);
                t.put(Table::Throttle, &order(kind, record.filed_s, key), &[]);
                put(t, Table::Throttle, &row(kind, key), &record);
            }
            record => {
                forget(t, kind, filed_s, key);
                count.records = count.records.saturating_sub(1);
                let unexpired = record.filter(|record| record.until_ms > now);
                evicted.extend(unexpired.map(|record| EvictedRecord { key: key.to_vec(), until_ms: record.until_ms }));
            }
        }
    }
    Ok(evicted)
}
