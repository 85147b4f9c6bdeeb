//! What the store needs of a database: ordered families of records behind one write-ahead log.
//!
//! RocksDB in the product ([`crate::rocks`]), a simulated disk in `tests/sim`. A batch is atomic,
//! batches become durable in the order in which they were written, and none of them before
//! [`Engine::flush`] returned: what a crash leaves is a prefix of the batches. Everything else
//! (framing and checksums, group commit, the order of callbacks, lifetimes of bodies) is above.
use crate::{
    error::StoreError,
    layout::{BODY, frame, unframe},
};
use bytes::Bytes;

/// One of [`crate::layout::FAMILIES`].
pub type Family = &'static str;

/// Rows from a key on, in ascending order.
#[derive(Debug, Clone)]
pub struct Range<'a> {
    /// Where.
    pub family: Family,
    /// First key.
    pub from: &'a [u8],
    /// The key after the last.
    pub to: &'a [u8],
    /// Whether what is read is worth remembering.
    pub cache: bool,
}

/// A row on its own: key and value.
pub type OwnedRow = (Vec<u8>, Vec<u8>);

/// Takes a row; false ends the scan.
pub type Row<'a> = dyn FnMut(&[u8], &[u8]) -> Result<bool, StoreError> + 'a;

/// Reading: now, or as of a pinned moment.
pub trait Reads {
    /// A record as it was put.
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;
    /// Whether there is one.
    fn has(&self, family: Family, key: &[u8]) -> Result<bool, StoreError>;
    /// Hands out rows one after another.
    fn scan(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError>;
    /// The payload of a body, with its checksum verified.
    fn body(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let record = self.get(BODY, key)?;
        record.map(|record| unframe(BODY, key, record)).transpose()
    }
}

/// A database.
pub trait Engine: Reads + Send + Sync + std::fmt::Debug {
    /// The last row of a range.
    fn last(&self, range: Range<'_>) -> Result<Option<OwnedRow>, StoreError>;
    /// An empty batch.
    fn batch(&self) -> Box<dyn Batch + '_>;
    /// Makes durable all that was written before the call.
    fn flush(&self) -> Result<(), StoreError>;
    /// Reads as of now, for as long as it is kept.
    fn pin(&self) -> Box<dyn Reads + '_>;
    /// Lets the database copy what is left of files whose content mostly was deleted, so that they
    /// go: at most about so many octets at a time.
    fn allow_copies(&self, _octets: u64) -> Result<(), StoreError> {
        Ok(())
    }
    /// Octets of what was written and is in no table yet. [`Self::reclaim`] begins by writing one
    /// of it.
    fn in_memory(&self) -> Result<u64, StoreError> {
        Ok(0)
    }
    /// Gives back the space of what was deleted, as far as that takes no more than about so many
    /// octets meanwhile. May take minutes.
    fn reclaim(&self, _octets: u64) -> Result<(), StoreError> {
        Ok(())
    }
    /// Ends work in the background: nothing is written any more.
    fn stop_background_work(&self) {}
}

/// Changes that happen together or not at all.
pub trait Batch {
    /// Sets a record.
    fn put(&mut self, family: Family, key: &[u8], value: &[u8]);
    /// Sets a record that will probably go soon. It is as durable as any other. The key must have
    /// no record now: that one might come back when this one is deleted.
    fn put_transient(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.put(family, key, value);
    }
    /// Sets the record of a body that will probably go soon.
    fn put_body(&mut self, key: &[u8], payload: &Bytes) {
        self.put(BODY, key, &frame(&[payload]));
    }
    /// Removes one.
    fn delete(&mut self, family: Family, key: &[u8]);
    /// Removes those of `from..to`.
    fn delete_range(&mut self, family: Family, from: &[u8], to: &[u8]);
    /// Writes to memory, unsynced: readable when it returns.
    fn write(self: Box<Self>, patience: Patience) -> Result<Written, StoreError>;
}

/// What a write does while the database cannot take it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Patience {
    /// It waits.
    Wait,
    /// It says so.
    None,
}

/// What became of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum Written {
    /// It is written.
    Done,
    /// Nothing was written: the database is stalled.
    Stalled,
}
