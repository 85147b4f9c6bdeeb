//! A read-only view of the Raft logs and votes that a database would have after recovery.
//!
//! Recovery cannot be undone: RocksDB rewrites its MANIFEST and deletes files, and a damaged tail
//! is cut off the WAL. The store therefore judges a volume by its preview first.
use super::{
    change::Change,
    overlay::{Layer, Overlay, Value},
    reads::{self, Pinned, View},
    tables::{Lookup, Rows, Tables},
    wal,
};
use crate::{
    core::Options,
    engine::{Batch, Engine, Family, OwnedRow, Range, Reads, WhenStalled, Written},
    error::StoreError,
    layout::{LOG, META},
};
use bytes::Bytes;
use std::{path::Path, sync::Arc};

/// RocksDB opened read-only, with the intact part of the WAL replayed into memory. Only the
/// families `raft_meta` and `raft_log` are up to date.
#[derive(Debug)]
pub(crate) struct Preview {
    tables: Tables,
    overlay: Overlay,
}

impl Preview {
    /// Reads the database in `dir` without changing any file. Also returns the damage that recovery
    /// would cut off the end of the WAL, if there is any.
    pub(crate) fn open(dir: &Path, options: &Options) -> Result<(Self, Option<StoreError>), StoreError> {
        let (tables, mut cut) = Tables::open_read_only(dir, options)?;
        let mut overlay = Overlay::default();
        if let Some(known) = tables.extent()? {
            let intact = wal::read(dir, known, |changes, logged| {
                if logged.end > known.stored {
                    let changes: Vec<Change> = changes.into_iter().filter_map(of_raft).collect();
                    overlay.add(&changes);
                }
                Ok(())
            })?;
            cut = intact.cut;
        }
        Ok((Self { tables, overlay }, cut))
    }
}

/// Returns the change if it belongs to a Raft log or its metadata. Its value is copied, because it
/// would otherwise keep a whole segment in memory.
fn of_raft(change: Change) -> Option<Change> {
    match change {
        Change::Put { family: family @ (META | LOG), key, value, .. } => {
            Some(Change::put(family, key, Bytes::copy_from_slice(&value)))
        }
        Change::Delete { family, .. } | Change::DeleteRange { family, .. } => {
            matches!(family, META | LOG).then_some(change)
        }
        Change::Put { .. } | Change::Body { .. } => None,
    }
}

impl View for Preview {
    fn overlaid(&self, family: Family, key: &[u8]) -> Option<Value> {
        self.overlay.layer(family).get(key)
    }
    fn stored(&self) -> Lookup<'_> {
        self.tables.now()
    }
    fn both(&self, range: &Range<'_>) -> (Arc<Layer>, Rows<'_>) {
        let layer = self.overlay.layer(range.family).clone();
        (layer, self.stored().rows(range))
    }
}

impl Engine for Preview {
    fn last(&self, range: Range<'_>) -> Result<Option<OwnedRow>, StoreError> {
        reads::last(self, &range)
    }
    fn batch(&self) -> Box<dyn Batch + '_> {
        Box::new(RefusedBatch)
    }
    fn flush(&self) -> Result<(), StoreError> {
        Ok(())
    }
    fn pin(&self) -> Box<dyn Reads + '_> {
        Box::new(Pinned::of(&self.overlay, &self.tables))
    }
}

/// A batch that cannot be written.
struct RefusedBatch;

impl Batch for RefusedBatch {
    fn put(&mut self, _: Family, _: &[u8], _: &[u8]) {}
    fn delete(&mut self, _: Family, _: &[u8]) {}
    fn delete_range(&mut self, _: Family, _: &[u8], _: &[u8]) {}
    fn write(self: Box<Self>, _: WhenStalled) -> Result<Written, StoreError> {
        Err(StoreError::Io("a preview is read-only".into()))
    }
}
