//! Held rows: transient rows that are synced in the WAL but withheld from RocksDB for a while.
//!
//! Most log entries and most records of a message are deleted within a second. RocksDB then
//! receives neither the row nor its deletion. Only synced changes are tracked here, because a
//! deletion that a crash can still undo must not discard the row.
use super::change::{Change, cost, family_index};
use crate::{
    engine::Family,
    layout::{BODY, FAMILIES, Key},
};
use bytes::Bytes;
use foldhash::HashMap;

/// The held rows of each column family. RocksDB has no record under their keys.
#[derive(Debug, Default)]
pub(super) struct HeldRows {
    rows: [HashMap<Key, Bytes>; FAMILIES.len()],
    /// Estimated memory use of the rows, in bytes.
    bytes: usize,
    /// The WAL position at or after which all held rows were written.
    since: Option<u64>,
}

impl HeldRows {
    /// Processes one change of the WAL record at `position`. Returns whether it must be written to
    /// RocksDB now.
    pub(super) fn write_through(&mut self, change: &Change, position: u64) -> bool {
        match change {
            Change::Put { family, key, value, transient } => {
                self.remove(family, key);
                if *transient {
                    self.since.get_or_insert(position);
                    self.bytes += cost(value);
                    self.rows[family_index(family)].insert(key.clone(), value.clone());
                }
                !transient
            }
            Change::Body { key, .. } => {
                self.remove(BODY, key);
                false
            }
            Change::Delete { family, key } => !self.remove(family, key),
            Change::DeleteRange { family, from, to } => {
                let rows = &mut self.rows[family_index(family)];
                let gone = rows.extract_if(|key, _| from <= key && key < to);
                self.bytes -= gone.map(|(_, value)| cost(&value)).sum::<usize>();
                true
            }
        }
    }

    /// Removes a row, and returns whether it was held.
    fn remove(&mut self, family: Family, key: &[u8]) -> bool {
        let gone = self.rows[family_index(family)].remove(key);
        self.bytes -= gone.as_ref().map_or(0, cost);
        gone.is_some()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn since(&self) -> Option<u64> {
        self.since
    }

    /// Removes and returns all rows, sorted by key because RocksDB inserts them fastest in that
    /// order.
    pub(super) fn release(&mut self) -> Vec<Change> {
        self.bytes = 0;
        self.since = None;
        let mut changes = Vec::new();
        for (family, rows) in FAMILIES.into_iter().zip(&mut self.rows) {
            let mut rows: Vec<_> = rows.drain().collect();
            rows.sort_unstable();
            let put = |(key, value)| Change::put(family, key, value);
            changes.extend(rows.into_iter().map(put));
        }
        changes
    }
}
