//! Transient rows that are synced in the WAL, and are kept from RocksDB for a while.
//!
//! Most entries of a log and most records of a message are deleted within a second. RocksDB then
//! gets neither the row nor its deletion. Only synced changes count here: a deletion that a crash
//! may still undo must not cost the row.
use super::change::{Change, OVERHEAD};
use crate::{engine::Family, layout::BODY};
use bytes::Bytes;
use std::collections::HashMap;

/// RocksDB has no record under these keys.
#[derive(Debug, Default)]
pub(super) struct Held {
    rows: HashMap<(Family, Bytes), Bytes>,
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
                    self.rows.insert((family, key.clone()), value.clone());
                }
                !transient
            }
            Change::Body { key, .. } => {
                self.remove(BODY, key);
                false
            }
            Change::Delete { family, key } => !self.remove(family, key),
            Change::DeleteRange { family, from, to } => {
                let within = |of: &Family, key: &Bytes| of == family && from <= key && key < to;
                let gone = self.rows.extract_if(|(of, key), _| within(of, key));
                self.octets -= gone.map(|(_, value)| cost(&value)).sum::<usize>();
                true
            }
        }
    }

    /// Whether it was held.
    fn remove(&mut self, family: Family, key: &Bytes) -> bool {
        let gone = self.rows.remove(&(family, key.clone()));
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
        let mut rows: Vec<_> = self.rows.drain().collect();
        rows.sort_unstable();
        (self.octets, self.since) = (0, None);
        let put = |((family, key), value)| Change::put(family, key, value);
        rows.into_iter().map(put).collect()
    }
}

fn cost(value: &Bytes) -> usize {
    OVERHEAD + value.len()
}
