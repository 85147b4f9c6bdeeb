//! Finds files and records in the volume of a stopped node.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

pub(super) struct VolumeFile {
    pub(super) path: PathBuf,
    pub(super) size: u64,
    /// The offset of the last occurrence of the search text.
    pub(super) text_at: u64,
}

impl VolumeFile {
    pub(super) fn at(self, offset_for_size: impl FnOnce(u64) -> u64) -> (PathBuf, u64) {
        let offset = offset_for_size(self.size);
        (self.path, offset)
    }
}

/// Lists the files with this extension.
pub(super) fn files(folder: &Path, ending: &str) -> Result<Vec<VolumeFile>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.path().extension().is_some_and(|one| one == ending) {
            all.push(VolumeFile { path: entry.path(), size: entry.metadata()?.len(), text_at: 0 });
        }
    }
    Ok(all)
}

/// Returns the largest file with this extension that contains `text`.
pub(super) fn largest(folder: &Path, ending: &str, text: &str) -> Result<VolumeFile> {
    let mut all = files(folder, ending)?;
    all.sort_by_key(|file| std::cmp::Reverse(file.size));
    for mut file in all.into_iter().filter(|file| file.size > 100) {
        let bytes = fs::read(&file.path)?;
        if let Some(at) = memchr::memmem::rfind(&bytes, text.as_bytes()) {
            file.text_at = u64::try_from(at)?;
            return Ok(file);
        }
    }
    bail!("no {ending} file with {text:?} in {}", folder.display())
}

/// Returns RocksDB's current manifest, which lists the database's files.
pub(super) fn manifest(db: &Path) -> Result<VolumeFile> {
    let path = db.join(fs::read_to_string(db.join("CURRENT"))?.trim_end());
    let size = fs::metadata(&path)?.len();
    Ok(VolumeFile { path, size, text_at: 0 })
}

/// Returns the offset of the last record of a manifest. A record consists of checksum, length, type
/// and payload, and never spans two blocks.
pub(super) fn last_record(list: &[u8]) -> u64 {
    const BLOCK: usize = 32 << 10;
    const HEAD: usize = 7;
    let mut at = 0;
    let mut last = 0;
    while let Some(head) = list.get(at..at + HEAD) {
        let left = BLOCK - at % BLOCK;
        if left < HEAD {
            at += left;
            continue;
        }
        last = at;
        at += HEAD + usize::from(u16::from_le_bytes([head[4], head[5]]));
    }
    last as u64
}

/// Returns the synced votes and log positions from the newest part of a node's high-water mark. The
/// information about database files that follows them is omitted, because it changes with every
/// start.
pub(super) fn synced_positions(volume: &Path) -> Result<Vec<u8>> {
    const PART: usize = 32 << 10;
    const GROUP: usize = 47;
    let mark = fs::read(volume.join("high-water"))?;
    let parts = mark.chunks(PART).filter(|part| part.starts_with(b"SLHW"));
    let newest = parts.max_by_key(|part| part.get(4..12).map(<[u8]>::to_vec));
    let (head, rest) = newest.and_then(|part| part.split_at_checked(16)).context("no part of the high-water mark")?;
    let length = usize::try_from(u32::from_be_bytes([head[12], head[13], head[14], head[15]]))?;
    let groups = rest.get(..length - length % GROUP);
    Ok(groups.context("half a high-water mark")?.to_vec())
}

#[cfg(test)]
mod tests {
    use super::last_record;

    #[test]
    fn the_last_record_is_found_in_the_second_block_too() {
        let record = |bytes: u16| {
            let [low, high] = bytes.to_le_bytes();
            let mut record = vec![0, 0, 0, 0, low, high, 1];
            record.resize(7 + usize::from(bytes), 9);
            record
        };
        let mut list = record(32_755);
        assert_eq!(last_record(&list), 0);
        // The end of a block is padded if it has no room for a record header.
        list.resize(32 << 10, 0);
        list.extend([record(5), record(300)].concat());
        assert_eq!(last_record(&list), (32 << 10) + 12);
    }
}
