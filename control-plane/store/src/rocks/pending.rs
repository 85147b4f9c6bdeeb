//! Pending changes: those that are synced in the WAL, and wait to go to RocksDB in one batch with
//! the changes of the next syncs. Until then they are read from the overlay.
use super::change::Change;
use foldhash::{HashSet, HashSetExt};

/// Maximum number of syncs in one batch. RocksDB reports a failed compaction only to a writer, so
/// even tiny changes must reach it regularly.
const MAX_SYNCS: usize = 16;

/// The changes of the last records of the WAL, in order.
#[derive(Debug, Default)]
pub(super) struct PendingChanges {
    pub(super) changes: Vec<Change>,
    /// The WAL position of the first record.
    pub(super) since: Option<u64>,
    syncs: usize,
    /// Estimated memory use of the changes, in bytes.
    bytes: usize,
    has_range_deletion: bool,
}

impl PendingChanges {
    /// Adds the changes of the WAL record at `position`.
    pub(super) fn add(&mut self, mut changes: Vec<Change>, position: u64) {
        self.since.get_or_insert(position);
        self.syncs += 1;
        for change in &changes {
            self.bytes += change.cost();
            self.has_range_deletion |= matches!(change, Change::DeleteRange { .. });
        }
        self.changes.append(&mut changes);
    }

    /// Returns whether the changes must go to RocksDB now. A range deletion does not wait, because
    /// a read may have to step over each row that it hides.
    pub(super) fn is_due(&self, max_bytes: usize) -> bool {
        self.syncs >= MAX_SYNCS || self.bytes > max_bytes || self.has_range_deletion
    }
}

/// Removes from an atomic batch each put that a later put overwrites. Every apply overwrites the
/// group's clock record and its applied position.
pub(super) fn without_overwritten(batch: Vec<&Change>) -> Vec<&Change> {
    let mut later = HashSet::with_capacity(batch.len());
    let newest_first = batch.into_iter().rev().filter(|&change| match change {
        Change::Put { family, key, .. } => later.insert((*family, key.as_slice())),
        _ => true,
    });
    let mut kept: Vec<&Change> = newest_first.collect();
    kept.reverse();
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::{Key, LOG, SM};

    #[test]
    fn only_the_last_put_of_a_row_is_kept_and_every_deletion() {
        let key = Key::from_slice(b"row");
        let all = [
            Change::put(SM, key.clone(), "old".into()),
            Change::put(LOG, key.clone(), "another row".into()),
            Change::Delete {
                family: SM,
                key: key.clone(),
            },
            Change::put(SM, key, "new".into()),
        ];
        let kept = without_overwritten(all.iter().collect());
        assert_eq!(kept, [&all[1], &all[2], &all[3]]);
    }
}
