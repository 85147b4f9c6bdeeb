//! The production storage engine: RocksDB behind our own write-ahead log (WAL).
//!
//! ```text
//!  batch ─► overlay ─ sync ─► WAL ─┬─ rows ───────────────────────► RocksDB
//!           (memory)               ├─ transient rows are held ────► RocksDB, unless deleted by then
//!                                  └─ bodies stay ─ checkpoint ───► RocksDB, if still queued
//! ```
//!
//! Most mail is delivered within a second, so its body is written only once, to the WAL, and never
//! reaches RocksDB. RocksDB's own log cannot serve this purpose, because values cannot be read from
//! it while the database is open.
//!
//! RocksDB receives only changes that are already synced in the WAL, so it may flush at any time
//! (storage rule P19). Reads consult the [`overlay`] first, then the [`tables`].
mod change;
mod checkpoint;
mod database;
mod file_scrub;
mod held;
mod options;
mod overlay;
mod preview;
mod reads;
mod scratch;
mod tables;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod wal;

pub(crate) use file_scrub::FileScrub;
pub(crate) use preview::Preview;
pub(crate) use scratch::{Replayed, Scratch};

use crate::{
    core::Options,
    engine::{
        Batch, Engine, Erasure, ErasureScope, Family, OwnedRow, Payload, Range, Reads, Row, WhenStalled, Written,
    },
    error::StoreError,
    layout::{BODY, Key},
};
use bytes::{Bytes, BytesMut};
use change::Change;
use database::Database;
use std::{path::Path, sync::Arc, thread::JoinHandle};

/// Size of the allocations that the values of a batch share, in bytes.
const ARENA_BYTES: usize = 4 << 10;

/// The open database, and the thread that makes its checkpoints.
#[derive(Debug)]
pub(crate) struct Rocks {
    database: Arc<Database>,
    checkpoints: Option<JoinHandle<()>>,
}

impl Rocks {
    /// Opens the database. If a damaged tail was cut off the WAL, also returns that damage. Column
    /// families are created only if `new` is set; otherwise a missing one means data loss.
    pub(crate) fn open(dir: &Path, options: &Options, new: bool) -> Result<(Self, Option<StoreError>), StoreError> {
        let (database, cut) = Database::open(dir, options, new)?;
        let database = Arc::new(database);
        let kept = database.clone();
        let thread = std::thread::Builder::new().name("checkpoints".into());
        let rocks = Self { database, checkpoints: Some(thread.spawn(move || checkpoint::run_when_due(&kept))?) };
        Ok((rocks, cut))
    }

    /// Refuses further writes, moves all data into RocksDB, and removes the WAL.
    pub(crate) fn close(&self) -> Result<(), StoreError> {
        checkpoint::run_final(&self.database)
    }
}

impl Drop for Rocks {
    fn drop(&mut self) {
        self.database.refuse_writes();
        // The error can be ignored, because none of these writes was acknowledged as durable.
        let _ = self.database.sync();
        if let Some(thread) = self.checkpoints.take() {
            let _ = thread.join();
        }
    }
}

impl Reads for Rocks {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.database.get(family, key)
    }
    fn has(&self, family: Family, key: &[u8]) -> Result<bool, StoreError> {
        self.database.has(family, key)
    }
    fn scan(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError> {
        self.database.scan(range, row)
    }
    fn body(&self, key: &[u8]) -> Result<Option<Payload>, StoreError> {
        self.database.body(key)
    }
}

impl Engine for Rocks {
    fn last(&self, range: Range<'_>) -> Result<Option<OwnedRow>, StoreError> {
        reads::last(self.database.as_ref(), &range)
    }
    fn batch(&self) -> Box<dyn Batch + '_> {
        Box::new(RocksBatch {
            database: &self.database,
            arena: BytesMut::with_capacity(ARENA_BYTES),
            changes: Vec::new(),
        })
    }
    fn flush(&self) -> Result<(), StoreError> {
        self.database.sync()
    }
    fn pin(&self) -> Box<dyn Reads + '_> {
        let state = self.database.state();
        Box::new(reads::Pinned::of(&state.overlay, &self.database.tables))
    }
    fn allow_garbage_collection(&self, bytes: u64) -> Result<(), StoreError> {
        self.database.tables.allow_garbage_collection(bytes)
    }
    fn unflushed_bytes(&self) -> Result<u64, StoreError> {
        let bodies = self.database.state().overlay.layer(BODY).clone();
        Ok(self.database.tables.unflushed_bytes()? + bodies.logged_bytes())
    }
    fn reclaim(&self, bytes: u64) -> Result<(), StoreError> {
        // Checkpoint first: until deletions are flushed, the deleted data and the whole WAL still
        // take disk space.
        checkpoint::run_full(&self.database)?;
        self.database.tables.compact(bytes)
    }
    fn erase(&self, scope: ErasureScope<'_>, bytes: u64) -> Result<Erasure, StoreError> {
        if self.unflushed_bytes()? > bytes {
            return Ok(Erasure::NoSpace);
        }
        self.database.sync()?;
        let deletions = self.database.tables.sequence();
        checkpoint::run_full(&self.database)?;
        self.database.tables.erase(scope, deletions, bytes)
    }
    fn stop_background_work(&self) {
        self.database.refuse_writes();
        self.database.tables.stop_background_work();
    }
}

/// A batch that is being filled.
struct RocksBatch<'a> {
    database: &'a Database,
    arena: BytesMut,
    changes: Vec<Change>,
}

impl RocksBatch<'_> {
    fn keep(&mut self, bytes: &[u8]) -> Bytes {
        self.arena.extend_from_slice(bytes);
        self.arena.split().freeze()
    }
}

impl Batch for RocksBatch<'_> {
    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        let key = Key::from_slice(key);
        let value = self.keep(value);
        self.changes.push(Change::put(family, key, value));
    }
    fn put_transient(&mut self, family: Family, key: &[u8], value: &[u8]) {
        let key = Key::from_slice(key);
        let value = self.keep(value);
        self.changes.push(Change::Put { family, key, value, transient: true });
    }
    fn put_body(&mut self, key: &[u8], payload: Payload) {
        self.changes.push(Change::Body {
            key: Key::from_slice(key),
            crc: payload.encoding.checksum(&payload.bytes),
            payload,
        });
    }
    fn delete(&mut self, family: Family, key: &[u8]) {
        let key = Key::from_slice(key);
        self.changes.push(Change::Delete { family, key });
    }
    fn delete_range(&mut self, family: Family, from: &[u8], to: &[u8]) {
        if from < to {
            let from = Key::from_slice(from);
            let to = Key::from_slice(to);
            self.changes.push(Change::DeleteRange { family, from, to });
        }
    }
    fn write(self: Box<Self>, when_stalled: WhenStalled) -> Result<Written, StoreError> {
        self.database.write(self.changes, when_stalled)
    }
}
