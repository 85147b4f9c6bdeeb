//! The choice of the key ranges that an erasure compacts.
use super::properties::Counts;
use crate::rocks::options::SERIES_PREFIX_LEN;
use rocksdb::LiveFile;

/// A table file in RocksDB's list of files.
#[derive(Debug, Default)]
pub(super) struct TableFile {
    pub(super) name: String,
    pub(super) level: i32,
    pub(super) bytes: u64,
    /// Its smallest key.
    pub(super) first: Vec<u8>,
    /// Its largest key.
    pub(super) last: Vec<u8>,
    /// Zero until they have been read from the file.
    pub(super) counts: Counts,
}

impl From<LiveFile> for TableFile {
    fn from(file: LiveFile) -> Self {
        Self {
            name: file.name.trim_start_matches('/').to_owned(),
            level: file.level,
            bytes: file.size as u64,
            first: file.start_key.unwrap_or_default(),
            last: file.end_key.unwrap_or_default(),
            counts: Counts::default(),
        }
    }
}

fn series(key: &[u8]) -> &[u8] {
    key.get(..SERIES_PREFIX_LEN).unwrap_or(key)
}

impl TableFile {
    pub(super) fn has_tombstones(&self) -> bool {
        self.counts.tombstones > 0
    }

    /// Returns the series of its first key.
    pub(super) fn series(&self) -> &[u8] {
        series(&self.first)
    }

    pub(super) fn is_one_series(&self) -> bool {
        series(&self.first) == series(&self.last)
    }

    /// Returns whether one of the sorted `keys` lies between its first and its last key.
    pub(super) fn spans_any(&self, keys: &[Vec<u8>]) -> bool {
        let next = keys.get(keys.partition_point(|key| *key < self.first));
        next.is_some_and(|key| *key <= self.last)
    }
}

/// Returns inclusive key ranges that cover the selected files. Each costs a compaction on every
/// level, so neighbours in a series share one, unless another file begins between them.
pub(super) fn covering_ranges(files: &[TableFile], is_selected: impl Fn(&TableFile) -> bool) -> Vec<(&[u8], &[u8])> {
    let mut sorted: Vec<&TableFile> = files.iter().collect();
    sorted.sort_unstable_by_key(|&file| &file.first);
    let mut ranges: Vec<(&[u8], &[u8])> = Vec::new();
    let mut has_gap = false;
    for file in sorted {
        let first = file.first.as_slice();
        let last = file.last.as_slice();
        if !is_selected(file) {
            has_gap |= ranges.last().is_some_and(|(_, end)| first > *end);
            continue;
        }
        match ranges.last_mut() {
            Some((_, end)) if first <= *end || (!has_gap && series(first) == series(end)) => {
                *end = last.max(end);
            }
            _ => ranges.push((first, last)),
        }
        has_gap = false;
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_join_neighbours_and_leave_out_the_files_between_them() {
        let file = |(first, last, tombstones): (&str, &str, u64)| TableFile {
            first: first.into(),
            last: last.into(),
            counts: Counts { entries: 1, tombstones },
            ..TableFile::default()
        };
        let files = [
            ("series:a", "series:c", 1),
            ("series:b", "series:d", 0),
            ("series:e", "series:h", 1),
            ("series:f", "series:g", 1),
            ("series:i", "series:j", 0),
            ("series:k", "series:l", 1),
            ("tables:a", "tables:b", 1),
        ]
        .map(file);
        let expected = [("series:a", "series:h"), ("series:k", "series:l"), ("tables:a", "tables:b")];
        assert_eq!(
            covering_ranges(&files, TableFile::has_tombstones),
            expected.map(|(first, last)| (first.as_bytes(), last.as_bytes()))
        );
    }
}
