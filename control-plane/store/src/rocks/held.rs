//! Transient rows that are synced in the WAL, and are kept from RocksDB for a while.
//!
//! Most entries of a log and most records of a message are deleted within a second. RocksDB then
//! gets neither the row nor its deletion. Only synced changes count here: a deletion that a crash
//! may still undo must not cost the row.
use super::change::{Change, cost, number_of};
use crate::{
    engine::Family,
    layout::{BODY, FAMILIES, Key},
};
use bytes::Bytes;
use foldhash::HashMap;

/// RocksDB has no record under these keys.
#[derive(Debug, Default)]
pub(super) struct Held {
    rows: [HashMap<Key, Bytes>; FAMILIES.len()],
    /// What they take in memory, about.
    octets: usize,
    /// A position of the WAL. No row is from before it.
    since: Option<u64>,
}

impl Held {
    /// Takes a change of the record that begins at `position`; says whether RocksDB gets it now.
    pub(super) fn passes(&mut self, change: &Change, position: u64) -> bool {
        match change {
            Change::Put {
                family,
                key,
                value,
                transient,
            } => {
                self.remove(family, key);
                if *transient {
                    self.since.get_or_insert(position);
                    self.octets += cost(value);
                    self.rows[number_of(family)].insert(key.clone(), value.clone());
                }
                !transient
            }
            Change::Body { key, .. } => {
                self.remove(BODY, key);
                false
            }
            Change::Delete { family, key } => !self.remove(family, key),
            Change::DeleteRange { family, from, to } => {
                let rows = &mut self.rows[number_of(family)];
                let gone = rows.extract_if(|key, _| from <= key && key < to);
                self.octets -= gone.map(|(_, value)| cost(&value)).sum::<usize>();
                true
            }
        }
    }

    /// Whether it was held.
    fn remove(&mut self, family: Family, key: &[u8]) -> bool {
        let gone = self.rows[number_of(family)].remove(key);
        self.octets -= gone.as_ref().map_or(0, cost);
        gone.is_some()
    }

    pub(super) fn octets(&self) -> usize {
        self.octets
    }

    pub(super) fn since(&self) -> Option<u64> {
        self.since
    }

    /// Gives up all rows, in the order of their keys: RocksDB takes them fastest so.
    pub(super) fn release(&mut self) -> Vec<Change> {
        (self.octets, self.since) = (0, None);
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
