//! Erasure: rewriting RocksDB's files, so that none holds a deleted or overwritten value.
//!
//! RocksDB drops such a value only when a compaction meets both it and its successor, which on a
//! quiet node may never happen. A body in a blob file stays even then, until the file is collected.
use super::{Tables, handle};
use crate::{
    engine::{Erasure, Family},
    error::StoreError,
    layout::{BODY, FAMILIES},
    rocks::options::{BLOB_FILE_BYTES, MAX_COMPACTION_BYTES},
};
use rocksdb::{BottommostLevelCompaction, CompactOptions};
use std::collections::BTreeSet;

/// The age cutoff that includes every blob file.
const ALL_FILES: u64 = 10_000;

impl Tables {
    /// Returns the sequence number of the latest write.
    pub(in crate::rocks) fn sequence(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    /// Erases what the flushed writes up to `sequence` have deleted, with about `bytes` bytes of
    /// temporary space.
    pub(in crate::rocks) fn erase(&self, sequence: u64, bytes: u64) -> Result<Erasure, StoreError> {
        // This property is 0 if there is no snapshot.
        if (1..sequence).contains(&self.property(BODY, "rocksdb.oldest-snapshot-sequence")?) {
            return Ok(Erasure::InUse);
        }
        let mut age_cutoff = self.age_cutoff.lock().expect("no panic while held");
        self.set_age_cutoff(&mut age_cutoff, 0)?;
        for family in FAMILIES {
            let size = self.property(family, "rocksdb.live-sst-files-size")?;
            if size.min(MAX_COMPACTION_BYTES) > bytes {
                return Ok(Erasure::NoSpace);
            }
            self.rewrite(family)?;
        }
        let erasure = self.collect_blobs(&mut age_cutoff, bytes);
        self.set_age_cutoff(&mut age_cutoff, 0)?;
        erasure
    }

    /// Copies the live bodies out of all blob files, oldest first, unless none holds garbage. A
    /// round frees its files only at its end, so it takes no more files than fit into `bytes`.
    fn collect_blobs(&self, age_cutoff: &mut u64, bytes: u64) -> Result<Erasure, StoreError> {
        let mut old = self.blob_files()?;
        while !old.is_empty() {
            let (all, deleted) = self.blob_bytes()?;
            if deleted == 0 {
                break;
            }
            let files = self.blob_files()?.len() as u64;
            let Some(share) = round_share(all.saturating_sub(deleted), files, bytes) else {
                return Ok(Erasure::NoSpace);
            };
            self.set_age_cutoff(age_cutoff, share)?;
            self.rewrite(BODY)?;
            let (before, now) = (old.len(), self.blob_files()?);
            old.retain(|file| now.contains(file));
            if old.len() == before {
                return Ok(Erasure::InUse);
            }
        }
        Ok(Erasure::Done)
    }

    /// Returns the names of the blob files on disk. They include those that only a reader keeps.
    fn blob_files(&self) -> Result<BTreeSet<std::ffi::OsString>, StoreError> {
        let mut names = BTreeSet::new();
        for file in std::fs::read_dir(self.db.path())? {
            let name = file?.file_name();
            if name.as_encoded_bytes().ends_with(b".blob") {
                names.insert(name);
            }
        }
        Ok(names)
    }

    /// Rewrites every table file of a family into the last level.
    fn rewrite(&self, family: Family) -> Result<(), StoreError> {
        let before = self.table_files(family)?;
        let mut options = CompactOptions::default();
        // `ForceOptimized` would skip the files that this compaction has just written, but RocksDB
        // then also skips all older files behind them (`CompactionPicker::CompactRange`).
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        // Let automatic compactions continue, or writes would stall.
        options.set_exclusive_manual_compaction(false);
        let (handle, all) = (handle(&self.db, family), None::<&[u8]>);
        self.db.compact_range_cf_opt(handle, all, all, &options);
        // RocksDB's C interface does not report the result of a compaction.
        if !before.is_disjoint(&self.table_files(family)?) {
            return Err(StoreError::Io(format!(
                "the compaction of {family} did not finish"
            )));
        }
        Ok(())
    }

    fn table_files(&self, family: Family) -> Result<BTreeSet<String>, StoreError> {
        let files = self.db.live_files()?.into_iter();
        let files = files.filter(|file| file.column_family_name == family);
        Ok(files.map(|file| file.name).collect())
    }
}

/// Returns the share of `files` blob files with `live` bytes, in ten-thousandths, that one round can
/// copy into `bytes` bytes. Returns `None` if not even one file is sure to fit.
fn round_share(live: u64, files: u64, bytes: u64) -> Option<u64> {
    if live <= bytes {
        return Some(ALL_FILES);
    }
    let fitting = bytes / BLOB_FILE_BYTES;
    (fitting > 0).then(|| (fitting * ALL_FILES).div_ceil(files.max(fitting)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_copies_no_more_blob_files_than_fit() {
        const GIB: u64 = 1 << 30;
        assert_eq!(round_share(GIB, 1000, GIB), Some(ALL_FILES));
        assert_eq!(round_share(60 * GIB, 1000, GIB), Some(160));
        assert_eq!(round_share(60 * GIB, 999, BLOB_FILE_BYTES), Some(11));
        assert_eq!(round_share(60 * GIB, 1000, BLOB_FILE_BYTES - 1), None);
    }
}
