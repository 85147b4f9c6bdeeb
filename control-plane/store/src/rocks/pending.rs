//! Pending changes: those that are synced in the WAL, and wait to go to RocksDB in one batch with
//! the changes of the next syncs. Until then they are read from the overlay.
use super::change::Change;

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
