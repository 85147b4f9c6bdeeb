//! Reading the counts in a table file's properties block (RocksDB's `table/format.h` and
//! `table/meta_blocks.cc`).
//!
//! RocksDB's own list of files has these counts for a sample only, and reports zero for the others
//! (`kMaxInitCount` in `db/version_set.cc`). Its C interface has no other way to get them by file.
use crate::manifest::checksums::varint;
use std::{fs::File, os::unix::fs::FileExt, path::Path};

/// Size of the footer up to table format 5, in bytes.
const FOOTER_BYTES: usize = 53;
/// Maximum size of the blocks that are read here, in bytes. They have about a kilobyte.
const MAX_BLOCK_BYTES: usize = 1 << 20;

/// The number of values and tombstones in a table file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts {
    /// Both together.
    pub(super) entries: u64,
    /// These include the deletions of ranges.
    pub(super) tombstones: u64,
}

/// Returns `None` if the file cannot be read, as when a compaction has just replaced it.
pub(super) fn read_counts(path: &Path) -> Option<Counts> {
    let file = File::open(path).ok()?;
    let mut footer = [0; FOOTER_BYTES];
    let length = file.metadata().ok()?.len();
    file.read_exact_at(&mut footer, length.checked_sub(FOOTER_BYTES as u64)?).ok()?;
    // The handle of the index of meta blocks follows the type of the checksums.
    let meta_index = read_block(&file, &footer[1..])?;
    let properties = read_block(&file, find(&meta_index, b"rocksdb.properties")?)?;
    Some(Counts {
        entries: varint(&mut find(&properties, b"rocksdb.num.entries")?)?,
        tombstones: varint(&mut find(&properties, b"rocksdb.deleted.keys")?)?,
    })
}

fn length(rest: &mut &[u8]) -> Option<usize> {
    usize::try_from(varint(rest)?).ok()
}

/// Reads the block whose offset and size are in `handle`. Meta blocks are never compressed.
fn read_block(file: &File, mut handle: &[u8]) -> Option<Vec<u8>> {
    let offset = varint(&mut handle)?;
    let size = length(&mut handle)?;
    let mut block = (size <= MAX_BLOCK_BYTES).then(|| vec![0; size])?;
    file.read_exact_at(&mut block, offset).ok()?;
    Some(block)
}

/// Returns the value under `wanted`. Each key of a block shares its beginning with the one before.
fn find<'a>(mut block: &'a [u8], wanted: &[u8]) -> Option<&'a [u8]> {
    let rest = &mut block;
    let mut key = Vec::new();
    loop {
        let shared = length(rest)?;
        let unshared = length(rest)?;
        let value = length(rest)?;
        key.truncate(shared);
        key.extend_from_slice(rest.split_off(..unshared)?);
        let value = rest.split_off(..value)?;
        if key == wanted {
            return Some(value);
        }
    }
}
