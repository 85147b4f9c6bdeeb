//! A database for salvage: RocksDB opened read-only, under an overlay that keeps every write in
//! memory.
use super::{
    change::Change,
    overlay::{Layer, Overlay, Value},
    reads::{self, Pinned, View},
    tables::{Lookup, Rows, Tables},
    wal::remains::{self, Part},
};
use crate::{
    core::Options,
    engine::{Batch, Engine, Family, OwnedRow, Range, Reads, WhenStalled, Written},
    error::StoreError,
    layout::{BODY, Key, LOG},
};
use bytes::Bytes;
use std::{
    path::Path,
    sync::{Arc, Mutex, MutexGuard},
};

/// What [`Scratch::replay`] encounters in the WAL.
#[derive(Debug)]
pub(crate) enum Replayed<'a> {
    /// A log entry with this key was appended.
    Entry(&'a [u8]),
    /// Damage at the described place, which can have cost only bodies.
    LostBodies(String),
    /// Damage at the described place, which has cost changes of any kind.
    LostChanges(String),
}

/// The database of a damaged volume. No use of it changes a file.
#[derive(Debug)]
pub(crate) struct Scratch {
    tables: Tables,
    overlay: Mutex<Overlay>,
}

impl Scratch {
    /// Opens the database in `dir`, without replaying our WAL. Also returns any damage that ends
    /// RocksDB's own log early.
    pub(crate) fn open(dir: &Path, options: &Options) -> Result<(Self, Option<StoreError>), StoreError> {
        let (tables, cut) = Tables::open_read_only(dir, options)?;
        let overlay = Mutex::default();
        Ok((Self { tables, overlay }, cut))
    }

    /// Replays all intact changes of the WAL in `dir`, also those behind damage. `observe` may read
    /// and write the database, which is then as it was at that point of the WAL.
    pub(crate) fn replay(&self, dir: &Path, mut observe: impl FnMut(Replayed<'_>)) -> Result<(), StoreError> {
        let Some(known) = self.tables.extent()? else {
            return Ok(());
        };
        // Up to `known.stored`, RocksDB has everything except bodies.
        remains::read(dir, known, |part| match part {
            Part::Flaw { place } => observe(Replayed::LostBodies(place)),
            Part::Gap { place, end } if end <= known.stored => observe(Replayed::LostBodies(place)),
            Part::Gap { place, .. } => observe(Replayed::LostChanges(place)),
            Part::Record { mut changes, end } => {
                changes.retain(|change| end > known.stored || family(change) == BODY);
                self.overlay().add(&changes);
                for change in &changes {
                    if let Change::Put { family: LOG, key, .. } = change {
                        observe(Replayed::Entry(key));
                    }
                }
            }
        })
    }

    fn overlay(&self) -> MutexGuard<'_, Overlay> {
        self.overlay.lock().expect("no panic while held")
    }
}

fn family(change: &Change) -> Family {
    match change {
        Change::Body { .. } => BODY,
        Change::Put { family, .. } | Change::Delete { family, .. } | Change::DeleteRange { family, .. } => family,
    }
}

impl View for Scratch {
    fn overlaid(&self, family: Family, key: &[u8]) -> Option<Value> {
        self.overlay().layer(family).get(key)
    }
    fn stored(&self) -> Lookup<'_> {
        self.tables.now()
    }
    fn both(&self, range: &Range<'_>) -> (Arc<Layer>, Rows<'_>) {
        let layer = self.overlay().layer(range.family).clone();
        (layer, self.stored().rows(range))
    }
}

impl Engine for Scratch {
    fn last(&self, range: Range<'_>) -> Result<Option<OwnedRow>, StoreError> {
        reads::last(self, &range)
    }
    fn batch(&self) -> Box<dyn Batch + '_> {
        Box::new(ScratchBatch { scratch: self, changes: Vec::new() })
    }
    fn flush(&self) -> Result<(), StoreError> {
        Ok(())
    }
    fn pin(&self) -> Box<dyn Reads + '_> {
        Box::new(Pinned::of(&self.overlay(), &self.tables))
    }
}

struct ScratchBatch<'a> {
    scratch: &'a Scratch,
    changes: Vec<Change>,
}

impl Batch for ScratchBatch<'_> {
    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        let key = Key::from_slice(key);
        let value = Bytes::copy_from_slice(value);
        self.changes.push(Change::put(family, key, value));
    }
    fn delete(&mut self, family: Family, key: &[u8]) {
        let key = Key::from_slice(key);
        self.changes.push(Change::Delete { family, key });
    }
    fn delete_range(&mut self, family: Family, from: &[u8], to: &[u8]) {
        let from = Key::from_slice(from);
        let to = Key::from_slice(to);
        self.changes.push(Change::DeleteRange { family, from, to });
    }
    fn write(self: Box<Self>, _: WhenStalled) -> Result<Written, StoreError> {
        self.scratch.overlay().add(&self.changes);
        Ok(Written::Done)
    }
}
