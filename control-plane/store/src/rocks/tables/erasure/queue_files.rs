//! Keeping the files of queued mail small, and in the last level.
//!
//! Other records expire in the order of their keys, but any message of a backlog may be the next to
//! leave, and erasing its rows rewrites their files. Small files for all tables would slow all mail,
//! because each compaction costs RocksDB time for every file that exists.
//!
//! A tombstone that met other rows of its series on the way down would share a file with them, and
//! all files between their keys would be rewritten. So an erasure leaves no such rows behind.
use super::{Tables, handle, ranges::TableFile};
use crate::{
    error::StoreError,
    layout::{BODY_KEY_TABLE, SM},
    rocks::options::{LAST_LEVEL, TABLE_FILE_BYTES},
};
use sealane_state_machine::Table;

const QUEUE_TABLES: [u8; 3] = [Table::Message as u8, Table::Recipient as u8, BODY_KEY_TABLE];
/// The smallest size that these files aim at, in bytes.
const MIN_FILE_BYTES: u64 = 64 << 10;
/// Number of these files above which they get larger.
const MAX_FILES: u64 = 1024;

pub(super) fn is_of_queue(file: &TableFile) -> bool {
    let table = file.first.get(4);
    file.level > 0 && file.is_one_series() && table.is_some_and(|table| QUEUE_TABLES.contains(table))
}

impl Tables {
    /// Compacts files of queued mail into small files of the last level: those that `is_affected`
    /// selects, those above that level, and the large ones that automatic compactions have written.
    pub(super) fn compact_queue_files(&self, is_affected: impl Fn(&TableFile) -> bool) -> Result<(), StoreError> {
        let files = self.counted_files(SM)?;
        let queue = files.iter().filter(|file| is_of_queue(file));
        let bytes: u64 = queue.map(|file| file.bytes).sum();
        let size = (bytes / MAX_FILES).clamp(MIN_FILE_BYTES, TABLE_FILE_BYTES);
        let is_due = |file: &TableFile| {
            is_of_queue(file) && (is_affected(file) || file.level < LAST_LEVEL || file.bytes > 3 * size)
        };
        if !files.iter().any(is_due) {
            return Ok(());
        }
        self.set_file_size(size)?;
        let compacted = self.compact_to_last_level(SM, is_due);
        self.set_file_size(TABLE_FILE_BYTES)?;
        compacted
    }

    fn set_file_size(&self, bytes: u64) -> Result<(), StoreError> {
        let option = ("target_file_size_base", &*bytes.to_string());
        Ok(self.db.set_options_cf(handle(&self.db, SM), &[option])?)
    }
}
