//! The interface that the store needs from a database: ordered column families that share one
//! write-ahead log.
//!
//! The product implements it with RocksDB ([`crate::rocks`]), and `tests/sim` with a simulated
//! disk. Batches are atomic and become durable in the order in which they were written, so a crash
//! leaves a prefix of them. No batch is guaranteed to be durable before [`Engine::flush`] returns.
//! Framing, checksums, group commit, callback order and the lifetime of bodies are handled above
//! this interface.
pub use crate::layout::{Encoding, Payload};
use crate::{
    error::StoreError,
    layout::{BODY, SM},
};

/// The name of a column family, one of [`crate::layout::FAMILIES`].
pub type Family = &'static str;

/// A half-open range of keys in one column family, scanned in ascending order.
#[derive(Debug, Clone)]
pub struct Range<'a> {
    /// The column family to scan.
    pub family: Family,
    /// The first key (inclusive).
    pub from: &'a [u8],
    /// The end of the range (exclusive).
    pub to: &'a [u8],
    /// Whether the scan should fill the block cache.
    pub cache: bool,
}

/// An owned key and value.
pub type OwnedRow = (Vec<u8>, Vec<u8>);

/// A scan callback that receives each key and value. It returns `false` to stop the scan.
pub type Row<'a> = dyn FnMut(&[u8], &[u8]) -> Result<bool, StoreError> + 'a;

/// Read access to the current state of the database, or to a pinned snapshot of it.
pub trait Reads {
    /// Returns the record under `key` exactly as it was stored, including its frame.
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;
    /// Returns whether a record exists under `key`.
    fn has(&self, family: Family, key: &[u8]) -> Result<bool, StoreError>;
    /// Calls `row` for each row of the range, in key order.
    fn scan(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError>;
    /// Returns the payload of a message body, after verifying its checksum.
    fn body(&self, key: &[u8]) -> Result<Option<Payload>, StoreError> {
        let record = self.get(BODY, key)?;
        record.map(|record| Payload::of(BODY, key, record)).transpose()
    }
}

/// A key-value database with atomic batches and snapshots.
pub trait Engine: Reads + Send + Sync + std::fmt::Debug {
    /// Returns the last row of a range.
    fn last(&self, range: Range<'_>) -> Result<Option<OwnedRow>, StoreError>;
    /// Creates an empty write batch.
    fn batch(&self) -> Box<dyn Batch + '_>;
    /// Makes all earlier writes durable.
    fn flush(&self) -> Result<(), StoreError>;
    /// Returns a consistent snapshot of the current state, which lasts until it is dropped.
    fn pin(&self) -> Box<dyn Reads + '_>;
    /// Allows garbage collection: the database may copy the live data out of mostly deleted files
    /// in order to remove them. It copies about `_bytes` bytes at a time at most.
    fn allow_garbage_collection(&self, _bytes: u64) -> Result<(), StoreError> {
        Ok(())
    }
    /// Returns the bytes that were written but are not yet in a table file. [`Self::reclaim`] needs
    /// this much space, because it flushes them first.
    fn unflushed_bytes(&self) -> Result<u64, StoreError> {
        Ok(0)
    }
    /// Frees the disk space of deleted data, as far as that is possible with about `_bytes` bytes
    /// of temporary space. May take minutes.
    fn reclaim(&self, _bytes: u64) -> Result<(), StoreError> {
        Ok(())
    }
    /// Removes from the files what was deleted or overwritten before the call, with about `_bytes`
    /// bytes of temporary space. May take minutes.
    fn erase(&self, _scope: ErasureScope<'_>, _bytes: u64) -> Result<Erasure, StoreError> {
        Ok(Erasure::Done)
    }
    /// Stops flushes and compactions. The database accepts no writes afterwards.
    fn stop_background_work(&self) {}
}

/// What [`Engine::erase`] removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErasureScope<'a> {
    /// Deleted log entries, the deleted rows of the tables that need erasure, and the old values of
    /// these rows of `sm`, which are sorted. The cost follows what was deleted.
    Deletions(&'a [Vec<u8>]),
    /// Every old value, including bodies. This rewrites all files.
    AllValues,
    /// Every old value, and the keys of deleted rows.
    AllValuesAndKeys,
}

/// The outcome of [`Engine::erase`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum Erasure {
    /// No file holds a deleted value.
    Done,
    /// A backup or a snapshot transfer that began earlier still reads the deleted values.
    InUse,
    /// The volume lacks the space to rewrite its files.
    NoSpace,
}

/// A set of changes that is applied atomically.
pub trait Batch {
    /// Inserts or overwrites a record.
    fn put(&mut self, family: Family, key: &[u8], value: &[u8]);
    /// Inserts a record that will probably be deleted soon. It is as durable as any other. The key
    /// must be unused, or its old record could reappear when this one is deleted.
    fn put_transient(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.put(family, key, value);
    }
    /// Overwrites a record of the family `sm`, whose old value must then be erased.
    fn redact(&mut self, key: &[u8], value: &[u8]) {
        self.put(SM, key, value);
    }
    /// Stores a message body, which will probably be deleted soon.
    fn put_body(&mut self, key: &[u8], payload: Payload) {
        self.put(BODY, key, &payload.frame());
    }
    /// Deletes one record.
    fn delete(&mut self, family: Family, key: &[u8]);
    /// Deletes all records with keys in `from..to`.
    fn delete_range(&mut self, family: Family, from: &[u8], to: &[u8]);
    /// Writes the batch to memory without syncing it. The changes are readable on return.
    fn write(self: Box<Self>, when_stalled: WhenStalled) -> Result<Written, StoreError>;
}

/// What a write does while the database is stalled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WhenStalled {
    /// Block until the database accepts the write.
    Wait,
    /// Return [`Written::Stalled`] immediately.
    Return,
}

/// The outcome of writing a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum Written {
    /// The batch was written.
    Done,
    /// Nothing was written: the database is stalled.
    Stalled,
}
