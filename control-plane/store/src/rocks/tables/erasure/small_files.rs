//! Merging the small files that the flush of each erasure leaves.
//!
//! The new rows of a series follow its old ones, so RocksDB moves their file down the levels and never
//! merges it. A series that is kept for years would otherwise gain a file in every round.
use super::{Tables, queue_files::is_of_queue, ranges::TableFile};
use crate::{error::StoreError, layout::SM, rocks::options::TABLE_FILE_BYTES};

/// Size below which a file is worth merging, in bytes.
const SMALL_FILE_BYTES: u64 = TABLE_FILE_BYTES / 4;
/// Number of small neighbours that are merged. With fewer, their result would be rewritten more often.
const MIN_NEIGHBOURS: usize = 8;

impl Tables {
    /// Merges the small files that follow each other in a series, except those of queued mail.
    pub(super) fn merge_small_files(&self) -> Result<(), StoreError> {
        let mut files = self.files(SM)?;
        files.retain(|file| file.level > 0 && file.is_one_series() && !is_of_queue(file));
        files.sort_unstable_by(|a, b| a.first.cmp(&b.first));
        let is_small = |file: &TableFile| file.bytes < SMALL_FILE_BYTES;
        let runs = files.chunk_by(|a, b| is_small(a) && is_small(b) && a.series() == b.series());
        for run in runs.filter(|run| run.len() >= MIN_NEIGHBOURS) {
            // A file that spans large ones, as one with both deletions and new rows does, must not widen the range.
            if let [first, .., last] = run {
                self.compact_range(SM, &first.first, &last.first, true);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        core::Options,
        encryption::random,
        engine::{Erasure, ErasureScope},
        layout::sm_key,
        rocks::change::Change,
    };
    use sealane_state_machine::Table;
    use sealane_types::GroupId;

    #[test]
    fn a_series_that_only_grows_does_not_gain_a_file_in_every_round() {
        const ROUNDS: u32 = 160;
        let dir = tempfile::tempdir().expect("a folder");
        let (tables, _) = Tables::open(dir.path(), &Options::default(), true).expect("new");
        let key = |group, round: u32| sm_key(GroupId(group), Table::History as u8, &u64::from(round).to_be_bytes());
        for round in 0..ROUNDS {
            let row = |group| Change::put(SM, key(group, round), random::<{ 32 << 10 }>().to_vec().into());
            tables.write(&[1, 2, 3, 4].map(row), None).expect("written");
            tables.flush().expect("flushed");
            let erasure = tables.erase(ErasureScope::Deletions(&[]), tables.sequence(), u64::MAX);
            assert_eq!(erasure.expect("no error"), Erasure::Done);
        }
        let files = tables.files(SM).expect("listed").len();
        assert!(files < 60, "{files} files");
        assert!((0..ROUNDS).all(|round| tables.now().has(SM, &key(1, round)).expect("read")));
    }
}
