//! Scans of concealed rows in the order of their real keys.
//!
//! The stored keys are sorted by their public part only, and the rows of a bucket are adjacent. So a
//! scan goes through the public parts, sorts the buckets of each, and then the rows of each bucket.
use super::concealer::{BUCKET_HASH_BYTES, KEY_HASH_BYTES, PersonalRow, reveal};
use crate::{
    engine::{Range, Reads, Row},
    error::StoreError,
    layout::{CONCEALED_TABLE, Key, SM, frame, sm_key},
};
use bytes::Bytes;
use std::{
    collections::BTreeMap,
    ops::Bound::{Included, Unbounded},
    sync::{Arc, Mutex, MutexGuard, OnceLock},
};

/// Number of rows above which only the keys of a list are sorted, and its values are read one by one.
const LARGE_BUCKET_ROWS: usize = 2000;
/// Number of keys that are taken from a large bucket at a time.
const PAGE_KEYS: usize = 256;

type KeyHash = [u8; KEY_HASH_BYTES];

/// Returns a key behind all stored keys that begin with `prefix`, and before all later ones.
fn behind(prefix: &[u8]) -> Vec<u8> {
    [prefix, &[u8::MAX; BUCKET_HASH_BYTES + KEY_HASH_BYTES + 1]].concat()
}

/// The sorted keys of one large bucket.
#[derive(Debug, Default)]
struct LargeBucket {
    /// What its stored keys begin with.
    prefix: Key,
    keys: Mutex<BTreeMap<Box<[u8]>, KeyHash>>,
    filled: OnceLock<Result<(), StoreError>>,
}

impl LargeBucket {
    fn new(prefix: &[u8]) -> Arc<Self> {
        Arc::new(Self { prefix: Key::from_slice(prefix), ..Self::default() })
    }

    fn keys(&self) -> MutexGuard<'_, BTreeMap<Box<[u8]>, KeyHash>> {
        self.keys.lock().expect("no panic while held")
    }

    fn insert(&self, stored_key: &[u8], key: &[u8]) {
        if let Some(hash) = stored_key.last_chunk() {
            self.keys().insert(key.into(), *hash);
        }
    }
}

/// The large bucket that was scanned last. Without it, each page of a long list would sort all of
/// the list again. It may have keys whose rows are deleted, but lacks none.
#[derive(Debug, Default)]
pub(super) struct LastLargeBucket(Mutex<Option<Arc<LargeBucket>>>);

impl LastLargeBucket {
    fn slot(&self) -> MutexGuard<'_, Option<Arc<LargeBucket>>> {
        self.0.lock().expect("no panic while held")
    }

    fn containing(&self, stored_key: &[u8]) -> Option<Arc<LargeBucket>> {
        let last = self.slot().clone();
        last.filter(|last| stored_key.starts_with(&last.prefix))
    }

    /// Notes a row that has been written.
    pub(super) fn insert(&self, stored_key: &[u8], key: &[u8]) {
        if let Some(bucket) = self.containing(stored_key) {
            bucket.insert(stored_key, key);
        }
    }

    /// Notes a row that has been deleted.
    pub(super) fn remove(&self, stored_key: &[u8], key: &[u8]) {
        if let Some(bucket) = self.containing(stored_key) {
            bucket.keys().remove(key);
        }
    }

    pub(super) fn clear(&self) {
        *self.slot() = None;
    }
}

/// A scan within one table. It sees each bucket at one moment, unless that is a large list.
pub(super) struct OrderedScan<'a> {
    pub(super) stored: &'a dyn Reads,
    /// `None` if `stored` is a snapshot.
    pub(super) last_large: Option<&'a LastLargeBucket>,
    pub(super) start: PersonalRow<'a>,
    /// The end of the scan (exclusive), or `None` for the end of the table.
    pub(super) end: Option<&'a [u8]>,
    pub(super) cache: bool,
}

impl OrderedScan<'_> {
    /// Calls `row` with each real key and its framed value. Returns `false` if `row` stopped it.
    pub(super) fn run(&self, row: &mut Row<'_>) -> Result<bool, StoreError> {
        let PersonalRow { group, table, .. } = self.start;
        let mut from = self.start.public_prefix().to_vec();
        let public_bytes = from.len();
        let to = match self.end {
            Some(end) => behind(&self.in_table(end).public_prefix()),
            None => sm_key(group, CONCEALED_TABLE, &[table as u8 + 1]).to_vec(),
        };
        while let Some(first) = self.first_row(&from, &to)? {
            from = behind(&first.0[..public_bytes]);
            let mut next = Some(first);
            let mut buckets = BTreeMap::new();
            while let Some((mut prefix, key)) = next {
                prefix.truncate(public_bytes + BUCKET_HASH_BYTES);
                next = self.first_row(&behind(&prefix), &from)?;
                if self.overlaps(self.in_table(&key).parts().bucket) {
                    buckets.insert(key, prefix);
                }
            }
            for (key, prefix) in buckets {
                let parts = self.in_table(&key).parts();
                if !self.bucket(&prefix, parts.bucket != parts.public, row)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn in_table<'k>(&self, key: &'k [u8]) -> PersonalRow<'k> {
        let PersonalRow { group, table, .. } = self.start;
        PersonalRow { group, table, key }
    }

    fn is_before_end(&self, key: &[u8]) -> bool {
        self.end.is_none_or(|end| key < end)
    }

    /// Returns whether a key that begins with `bucket` can lie within the scan.
    fn overlaps(&self, bucket: &[u8]) -> bool {
        let start = self.start.key;
        (start <= bucket || start.starts_with(bucket)) && self.is_before_end(bucket)
    }

    /// Calls `each` with the stored key, the real key and the value of the stored rows `from..to`.
    fn read(
        &self,
        from: &[u8],
        to: &[u8],
        mut each: impl FnMut(&[u8], Bytes, Bytes) -> bool,
    ) -> Result<(), StoreError> {
        let range = Range { family: SM, from, to, cache: self.cache };
        self.stored.scan(range, &mut |stored_key, record| {
            let (key, value) = reveal(stored_key, record.to_vec())?;
            Ok(each(stored_key, key, value))
        })
    }

    /// Returns the stored and the real key of the first row in `from..to`.
    fn first_row(&self, from: &[u8], to: &[u8]) -> Result<Option<(Key, Bytes)>, StoreError> {
        let mut first = None;
        self.read(from, to, |stored_key, key, _| {
            first = Some((Key::from_slice(stored_key), key));
            false
        })?;
        Ok(first)
    }

    fn emit(&self, key: &[u8], value: &[u8], row: &mut Row<'_>) -> Result<bool, StoreError> {
        let key = sm_key(self.start.group, self.start.table as u8, key);
        row(&key, &frame(&[value]))
    }

    /// Scans one bucket. Only one that `is_list` can be too large to sort with its values.
    fn bucket(&self, prefix: &[u8], is_list: bool, row: &mut Row<'_>) -> Result<bool, StoreError> {
        if let Some(large) = self.last_large.and_then(|last| last.containing(prefix)) {
            return self.large_bucket(&large, row);
        }
        let is_large = |rows: usize| is_list && rows > LARGE_BUCKET_ROWS;
        let mut rows = Vec::new();
        self.read(prefix, &behind(prefix), |_, key, value| {
            rows.push((key, value));
            !is_large(rows.len())
        })?;
        if is_large(rows.len()) {
            let large = LargeBucket::new(prefix);
            // It gets all writes from here on, so it misses none while it is filled.
            if let Some(last) = self.last_large {
                *last.slot() = Some(large.clone());
            }
            return self.large_bucket(&large, row);
        }
        rows.retain(|(key, _)| self.start.key <= key.as_ref() && self.is_before_end(key));
        rows.sort_unstable();
        for (key, value) in rows {
            if !self.emit(&key, &value, row)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn large_bucket(&self, bucket: &LargeBucket, row: &mut Row<'_>) -> Result<bool, StoreError> {
        let fill = || {
            self.read(&bucket.prefix, &behind(&bucket.prefix), |stored, key, _| {
                bucket.insert(stored, &key);
                true
            })
        };
        bucket.filled.get_or_init(fill).clone()?;
        let mut from = self.start.key.to_vec();
        loop {
            let page: Vec<(Box<[u8]>, KeyHash)> = bucket
                .keys()
                .range::<[u8], _>((Included(from.as_slice()), Unbounded))
                .take_while(|(key, _)| self.is_before_end(key))
                .take(PAGE_KEYS)
                .map(|(key, hash)| (key.clone(), *hash))
                .collect();
            let Some((last, _)) = page.last() else {
                return Ok(true);
            };
            from = [last.as_ref(), &[0]].concat();
            for (key, hash) in page {
                let stored_key = [bucket.prefix.as_slice(), &hash].concat();
                if let Some(record) = self.stored.get(SM, &stored_key)?
                    && !self.emit(&key, &reveal(&stored_key, record)?.1, row)?
                {
                    return Ok(false);
                }
            }
        }
    }
}
