//! Erasure: rewriting RocksDB's files, so that none holds a deleted or overwritten value.
//!
//! RocksDB drops such a value only when a compaction meets both it and its successor, which on a
//! quiet node may never happen. So an erasure compacts the key range of each file that has a
//! tombstone down to the last level. A file holds one series, so this touches little
//! else, and a file of expired rows disappears without a successor. RocksDB divides the work into
//! compactions of at most [`MAX_COMPACTION_BYTES`], and runs its own between them.
mod blobs;
mod properties;
mod queue_files;
mod ranges;
mod small_files;

use super::{Tables, handle};
use crate::{
    engine::{Erasure, ErasureScope, Family},
    error::StoreError,
    layout::{BODY, FAMILIES, LOG, SM, erased},
    rocks::options::{LAST_LEVEL, MAX_COMPACTION_BYTES},
};
use properties::{Counts, read_counts};
use queue_files::is_of_queue;
use ranges::{TableFile, covering_ranges};
use rocksdb::{BottommostLevelCompaction, CompactOptions};
use sealane_state_machine::Erased;
use std::{collections::BTreeSet, time::Duration};

/// How often, and how many times, an erasure looks whether the replaced files are deleted.
const DELETION_POLL_INTERVAL: Duration = Duration::from_millis(100);
const DELETION_POLLS: usize = 100;

impl Tables {
    /// Returns the sequence number of the latest write.
    pub(in crate::rocks) fn sequence(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    /// Erases what the flushed writes up to `sequence` have deleted, with about `bytes` bytes of
    /// temporary space.
    pub(in crate::rocks) fn erase(
        &self,
        scope: ErasureScope<'_>,
        sequence: u64,
        bytes: u64,
    ) -> Result<Erasure, StoreError> {
        // This property is 0 if there is no snapshot.
        if (1..sequence).contains(&self.property(BODY, "rocksdb.oldest-snapshot-sequence")?) {
            return Ok(Erasure::InUse);
        }
        let mut age_cutoff = self.age_cutoff.lock().expect("no panic while held");
        for family in FAMILIES {
            let size = self.property(family, "rocksdb.live-sst-files-size")?;
            if size.min(MAX_COMPACTION_BYTES) > bytes {
                return Ok(Erasure::NoSpace);
            }
        }
        let erasure = match scope {
            ErasureScope::Deletions(overwritten) => {
                self.erase_rows(overwritten)?;
                self.merge_small_files()?;
                self.compact_to_last_level(LOG, TableFile::has_tombstones)?;
                self.drop_deleted_bodies()?;
                Erasure::Done
            }
            ErasureScope::AllValues | ErasureScope::AllValuesAndKeys => {
                self.erase_all_values(&mut age_cutoff, bytes)?
            }
        };
        if erasure != Erasure::Done {
            return Ok(erasure);
        }
        if scope == ErasureScope::AllValuesAndKeys {
            self.replace_key_listings()?;
        }
        self.wait_for_replaced_files()
    }

    /// Erases the deleted rows of the state machines, and the old values of the `overwritten` ones.
    fn erase_rows(&self, overwritten: &[Vec<u8>]) -> Result<(), StoreError> {
        // A flushed file spans all series. Compacting any one of its keys splits all of it into the
        // next level, and takes only that key further.
        let mut flushed = self.files(SM)?;
        flushed.retain(|file| file.level == 0);
        for file in &flushed {
            self.compact_range(SM, &file.first, &file.first, false);
        }
        self.check_compacted(SM, &flushed, |file| file.level == 0)?;
        // Any file that is in level 0 now was flushed after the erasure began. One that has reached
        // an empty last level whole is split now, or the next deletion would rewrite all of it.
        let is_affected = |file: &TableFile| {
            let has_deletions = file.has_tombstones() && erased(&file.first) != Erased::Eventually;
            file.level > 0 && (has_deletions || file.spans_any(overwritten) || !file.is_one_series())
        };
        self.compact_to_last_level(SM, |file| is_affected(file) && !is_of_queue(file))?;
        self.compact_queue_files(is_affected)
    }

    /// Compacts the tombstones of bodies once there are so many that it pays, so that a quiet node
    /// regains the space too.
    fn drop_deleted_bodies(&self) -> Result<(), StoreError> {
        let files = self.counted_files(BODY)?;
        let tombstones: u64 = files.iter().map(|file| file.counts.tombstones).sum();
        let entries: u64 = files.iter().map(|file| file.counts.entries).sum();
        if tombstones >= entries.saturating_sub(tombstones) / 4 {
            self.compact_to_last_level(BODY, TableFile::has_tombstones)?;
        }
        Ok(())
    }

    /// Leaves only the current values in the key ranges of the files that `is_affected` selects.
    fn compact_to_last_level(
        &self,
        family: Family,
        is_affected: impl Fn(&TableFile) -> bool,
    ) -> Result<(), StoreError> {
        let files = self.counted_files(family)?;
        let is_above = |file: &TableFile| file.level < LAST_LEVEL && is_affected(file);
        self.compact_files(family, &files, is_above, false)?;
        // A file can reach the last level unchanged, or keep old values there for a reader.
        let is_left = |file: &TableFile| file.level == LAST_LEVEL && is_affected(file);
        self.compact_files(family, &self.counted_files(family)?, is_left, true)
    }

    /// Compacts the key ranges of the selected `files` into the last level. With `rewrite`, their
    /// files in that level are rewritten even if nothing is merged into them.
    fn compact_files(
        &self,
        family: Family,
        files: &[TableFile],
        is_selected: impl Fn(&TableFile) -> bool,
        rewrite: bool,
    ) -> Result<(), StoreError> {
        for (first, last) in covering_ranges(files, &is_selected) {
            self.compact_range(family, first, last, rewrite);
        }
        let selected = files.iter().filter(|file| is_selected(file));
        self.check_compacted(family, selected, |file| rewrite || file.level < LAST_LEVEL)
    }

    /// Fails if one of the `compacted` files still exists, and `is_left` holds for it. RocksDB's C
    /// interface does not report the result of a compaction.
    fn check_compacted<'a>(
        &self,
        family: Family,
        compacted: impl IntoIterator<Item = &'a TableFile>,
        is_left: impl Fn(&TableFile) -> bool,
    ) -> Result<(), StoreError> {
        let names: BTreeSet<&String> = compacted.into_iter().map(|file| &file.name).collect();
        let files = self.files(family)?;
        if files.iter().any(|f| names.contains(&f.name) && is_left(f)) {
            return Err(StoreError::Io(format!("the compaction of {family} did not finish")));
        }
        Ok(())
    }

    /// Compacts the keys `first..=last`.
    fn compact_range(&self, family: Family, first: &[u8], last: &[u8], rewrite: bool) {
        let mut options = CompactOptions::default();
        // `ForceOptimized` would skip the files that this compaction has just written, but RocksDB
        // then also skips all older files behind them (`CompactionPicker::CompactRange`).
        options.set_bottommost_level_compaction(if rewrite {
            BottommostLevelCompaction::Force
        } else {
            BottommostLevelCompaction::Skip
        });
        // Let automatic compactions continue, or writes would stall.
        options.set_exclusive_manual_compaction(false);
        let family = handle(&self.db, family);
        self.db.compact_range_cf_opt(family, Some(first), Some(last), &options);
    }

    /// Makes RocksDB begin a new MANIFEST, and deletes its old log files. Both list the first and
    /// last keys of table files that are long gone.
    fn replace_key_listings(&self) -> Result<(), StoreError> {
        let current = || std::fs::read(self.db.path().join("CURRENT"));
        let old = current()?;
        // Only growth makes RocksDB replace it, and each compaction adds a record.
        while current()? == old {
            for family in FAMILIES {
                for file in self.files(family)? {
                    if current()? == old {
                        self.compact_files(family, &[file], |_| true, true)?;
                    }
                }
            }
        }
        for name in self.names_on_disk(|name| name.starts_with("LOG.old"))? {
            std::fs::remove_file(self.db.path().join(name))?;
        }
        Ok(())
    }

    /// Waits until the table files that compactions have replaced are deleted. An iterator keeps
    /// them for as long as it lives.
    fn wait_for_replaced_files(&self) -> Result<Erasure, StoreError> {
        let on_disk = || self.names_on_disk(|name| name.ends_with(".sst"));
        let mut unlisted = on_disk()?;
        for _ in 0..DELETION_POLLS {
            // A file that a running compaction is writing gets listed at its end.
            for file in self.db.live_files()? {
                unlisted.remove(file.name.trim_start_matches('/'));
            }
            unlisted = &unlisted & &on_disk()?;
            if unlisted.is_empty() {
                return Ok(Erasure::Done);
            }
            std::thread::sleep(DELETION_POLL_INTERVAL);
            self.delete_obsolete_files()?;
        }
        Ok(Erasure::InUse)
    }

    /// Deletes the files that a point look-up was reading when a compaction replaced them. RocksDB
    /// would leave them until its next flush or compaction.
    fn delete_obsolete_files(&self) -> Result<(), StoreError> {
        self.db.disable_file_deletions()?;
        Ok(self.db.enable_file_deletions()?)
    }

    fn names_on_disk(&self, is_wanted: fn(&str) -> bool) -> Result<BTreeSet<String>, StoreError> {
        let mut names = BTreeSet::new();
        for file in std::fs::read_dir(self.db.path())? {
            let name = file?.file_name().into_string().ok();
            names.extend(name.filter(|name| is_wanted(name)));
        }
        Ok(names)
    }

    /// Like [`Self::files`], with their counts.
    fn counted_files(&self, family: Family) -> Result<Vec<TableFile>, StoreError> {
        // The tombstones of a file that has just been replaced are still within its key range.
        let unreadable = Counts { entries: 1, tombstones: 1 };
        let mut files = self.files(family)?;
        for file in &mut files {
            file.counts = read_counts(&self.db.path().join(&file.name)).unwrap_or(unreadable);
        }
        Ok(files)
    }

    fn files(&self, family: Family) -> Result<Vec<TableFile>, StoreError> {
        let files = self.db.live_files()?.into_iter().filter(|file| file.column_family_name == family);
        Ok(files.map(TableFile::from).collect())
    }
}
