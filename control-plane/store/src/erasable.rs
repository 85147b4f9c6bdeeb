//! The erasable layout, in which erasing a deleted message rewrites a few small files, however much
//! mail is queued. It is an engine on top of another one, and the layers above see none of it.
//!
//! - Each body is sealed with a random key of its own, which is a small row ([`body_key`]). Erasing
//!   that row erases the body, and RocksDB reclaims the ciphertext in its own time.
//! - A row key that names a person is replaced with a keyed hash ([`concealer`]), because row keys
//!   are not encrypted, and RocksDB copies them into its MANIFEST. [`ordered_scan`] restores their
//!   order.
//! - A deleted row leaves a tombstone, by which an erasure finds its file. An overwritten row leaves
//!   none, so it is listed ([`overwritten`]).
//!
//! All keys stay on this node, so the log, snapshots and backups are the same in either layout.
//!
//! ```text
//!  old layout ─ begin ─► new rows are erasable, old ones are converted ─ complete ─► erasable
//! ```
mod batch;
pub(crate) mod body_key;
mod buffers;
mod concealer;
mod ordered_scan;
mod overwritten;
mod view;

use crate::{
    encryption::{Secret, random},
    engine::{
        Batch, Encoding, Engine, Erasure, ErasureScope, Family, OwnedRow, Payload, Range, Reads, Row, WhenStalled,
        Written,
    },
    error::StoreError,
    layout::{META, MetaField, corrupt, frame, meta_key, unframe, verify},
};
use batch::ErasableBatch;
use buffers::BufferPool;
use concealer::Concealer;
use ordered_scan::LastLargeBucket;
use sealane_types::GroupId;
use std::sync::{
    Arc, OnceLock, RwLock,
    atomic::{AtomicBool, Ordering},
};
use view::View;

/// An engine that stores bodies and personal row keys in the erasable layout, once that has begun.
/// A scan of the family `sm` must lie within one group.
#[derive(Debug)]
pub(crate) struct ErasableEngine {
    inner: Arc<dyn Engine>,
    /// Set once the layout has begun.
    concealer: OnceLock<Concealer>,
    /// Whether the old layout has left the volume's files.
    complete: AtomicBool,
    /// Whether a body or a personal row key may ever have been written in the old layout.
    has_used_old_layout: AtomicBool,
    /// Shared by all batches until the layout is complete, and held exclusively to begin it and to
    /// convert rows.
    writes: RwLock<()>,
    large_bucket: LastLargeBucket,
    buffers: BufferPool,
    /// Why the record of the layout could not be read.
    damage: Option<StoreError>,
}

/// Returns the key of the layout's record: a byte that is 1 if it is complete, and the secret of its
/// [`Concealer`].
fn record_key() -> [u8; 5] {
    meta_key(GroupId::META, MetaField::Layout)
}

fn read_record(from: &dyn Reads) -> Result<Option<(bool, Secret)>, StoreError> {
    let Some(record) = from.get(META, &record_key())? else {
        return Ok(None);
    };
    let record = unframe(META, &record_key(), record)?;
    let fields = record
        .split_first()
        .and_then(|(complete, secret)| Some((*complete == 1, Secret::new(secret.try_into().ok()?))));
    let fields = fields.ok_or_else(|| corrupt(META, &record_key(), "needs 33 bytes"))?;
    Ok(Some(fields))
}

impl ErasableEngine {
    /// Reads the state of the layout. If that fails, scans and bodies can still be read, as a salvage
    /// needs it, and [`Self::check`] returns the error.
    pub(crate) fn new(inner: Arc<dyn Engine>) -> Self {
        let (record, damage) = match read_record(inner.as_ref()) {
            Ok(record) => (record, None),
            Err(e) => (Some((false, Secret::new(random()))), Some(e)),
        };
        let identity = inner.has(META, &meta_key(GroupId::META, MetaField::Identity));
        let complete = record.as_ref().is_some_and(|(complete, _)| *complete);
        let concealer = record.map(|(_, secret)| Concealer::new(secret));
        Self {
            inner,
            concealer: concealer.map_or_else(OnceLock::new, OnceLock::from),
            complete: complete.into(),
            has_used_old_layout: identity.unwrap_or(true).into(),
            writes: RwLock::default(),
            large_bucket: LastLargeBucket::default(),
            buffers: BufferPool::default(),
            damage,
        }
    }

    /// Fails if the record of the layout could not be read.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        self.damage.clone().map_or(Ok(()), Err)
    }

    /// Returns the engine below, which shows the rows as this layout stores them.
    pub(crate) fn inner(&self) -> &Arc<dyn Engine> {
        &self.inner
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.concealer.get().is_some()
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.complete.load(Ordering::Acquire)
    }

    /// Makes all later batches use the erasable layout. On a volume that has nothing to convert, the
    /// layout is complete at once.
    pub(crate) fn begin(&self) -> Result<(), StoreError> {
        let _exclusive = self.writes.write().expect("no panic while held");
        if !self.has_begun() {
            let concealer = Concealer::new(Secret::new(random()));
            let complete = !self.has_used_old_layout.load(Ordering::Relaxed);
            self.write_record(&concealer, complete)?;
            self.concealer.get_or_init(|| concealer);
            self.complete.store(complete, Ordering::Release);
        }
        Ok(())
    }

    /// Records that the old layout has left the volume's files.
    pub(crate) fn complete(&self) -> Result<(), StoreError> {
        self.write_record(self.concealer.get().expect("the layout has begun"), true)?;
        self.complete.store(true, Ordering::Release);
        Ok(())
    }

    fn write_record(&self, concealer: &Concealer, complete: bool) -> Result<(), StoreError> {
        let mut batch = self.inner.batch();
        let record = frame(&[&[complete.into()], concealer.secret()]);
        batch.put(META, &record_key(), &record);
        batch.write(WhenStalled::Wait).map(drop)
    }

    /// Converts the bodies or personal rows under `keys` that still have the old layout. No other
    /// write can come between reading a row and replacing it. It waits neither for other writers nor
    /// for the database, because all writers would then wait behind it. The outer error is that of a
    /// read, and the inner one that of the write.
    pub(crate) fn convert_rows(
        &self,
        family: Family,
        keys: &[Vec<u8>],
    ) -> Result<Result<Written, StoreError>, StoreError> {
        let Ok(_exclusive) = self.writes.try_write() else {
            return Ok(Ok(Written::Stalled));
        };
        let mut batch = Box::new(ErasableBatch::new(self, None));
        for key in keys {
            if let Some(record) = self.inner.get(family, key)?
                && verify(family, key, &record)?.0 == Encoding::Plain
            {
                batch.put(family, key, &record);
            }
        }
        Ok(batch.write(WhenStalled::Return))
    }

    /// Erases what was deleted or redacted before the call, with about `bytes` bytes of temporary
    /// space. Until the layout is complete, this rewrites all files.
    pub(crate) fn erase_deleted(&self, bytes: u64) -> Result<Erasure, StoreError> {
        self.large_bucket.clear();
        if !self.is_complete() {
            return self.inner.erase(ErasureScope::AllValues, bytes);
        }
        let overwritten = overwritten::claim(self.inner.as_ref())?;
        let scope = ErasureScope::Deletions(&overwritten);
        let erasure = self.inner.erase(scope, bytes)?;
        if erasure == Erasure::Done {
            overwritten::release(self.inner.as_ref(), &overwritten)?;
        }
        Ok(erasure)
    }
}

impl Reads for ErasableEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        View::live(self).get(family, key)
    }
    fn has(&self, family: Family, key: &[u8]) -> Result<bool, StoreError> {
        View::live(self).has(family, key)
    }
    fn scan(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError> {
        View::live(self).scan(range, row)
    }
    fn body(&self, key: &[u8]) -> Result<Option<Payload>, StoreError> {
        View::live(self).body(key)
    }
}

impl Engine for ErasableEngine {
    /// Supports neither bodies nor the rows of state machines.
    fn last(&self, range: Range<'_>) -> Result<Option<OwnedRow>, StoreError> {
        self.inner.last(range)
    }
    fn batch(&self) -> Box<dyn Batch + '_> {
        let shared = || self.writes.read().expect("no panic while held");
        Box::new(ErasableBatch::new(self, (!self.is_complete()).then(shared)))
    }
    fn flush(&self) -> Result<(), StoreError> {
        self.inner.flush()
    }
    fn pin(&self) -> Box<dyn Reads + '_> {
        Box::new(View::pinned(self))
    }
    fn allow_garbage_collection(&self, bytes: u64) -> Result<(), StoreError> {
        self.inner.allow_garbage_collection(bytes)
    }
    fn unflushed_bytes(&self) -> Result<u64, StoreError> {
        self.inner.unflushed_bytes()
    }
    fn reclaim(&self, bytes: u64) -> Result<(), StoreError> {
        self.inner.reclaim(bytes)
    }
    fn erase(&self, scope: ErasureScope<'_>, bytes: u64) -> Result<Erasure, StoreError> {
        self.inner.erase(scope, bytes)
    }
    fn stop_background_work(&self) {
        self.inner.stop_background_work();
    }
}
