//! Erasure of all old values, including those in blob files. It copies all queued mail, so a volume
//! uses it only until it is converted.
use super::Tables;
use crate::{
    engine::Erasure,
    error::StoreError,
    layout::{BODY, FAMILIES},
    rocks::options::BLOB_FILE_BYTES,
};

/// The age cutoff that includes every blob file.
const ALL_FILES: u64 = 10_000;

impl Tables {
    pub(super) fn erase_all_values(&self, age_cutoff: &mut u64, bytes: u64) -> Result<Erasure, StoreError> {
        self.set_age_cutoff(age_cutoff, 0)?;
        for family in FAMILIES {
            self.compact_files(family, &self.files(family)?, |_| true, true)?;
        }
        let erasure = self.collect_blobs(age_cutoff, bytes);
        self.set_age_cutoff(age_cutoff, 0)?;
        erasure
    }

    /// Copies the live bodies out of all blob files, oldest first, unless none holds garbage. A
    /// round frees its files only at its end, so it takes no more files than fit into `bytes`.
    fn collect_blobs(&self, age_cutoff: &mut u64, bytes: u64) -> Result<Erasure, StoreError> {
        // These include the files that only a reader keeps.
        let blob_files = || self.names_on_disk(|name| name.ends_with(".blob"));
        let mut old = blob_files()?;
        while !old.is_empty() {
            let (all, deleted) = self.blob_bytes()?;
            if deleted == 0 {
                break;
            }
            let files = blob_files()?.len() as u64;
            let Some(share) = round_share(all.saturating_sub(deleted), files, bytes) else {
                return Ok(Erasure::NoSpace);
            };
            self.set_age_cutoff(age_cutoff, share)?;
            // One file at a time, because RocksDB does not count blobs in the size of a compaction.
            for file in self.files(BODY)? {
                self.compact_files(BODY, &[file], |_| true, true)?;
            }
            self.delete_obsolete_files()?;
            let before = old.len();
            old = &old & &blob_files()?;
            if old.len() == before {
                return Ok(Erasure::InUse);
            }
        }
        Ok(Erasure::Done)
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
