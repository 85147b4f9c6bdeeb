//! RocksDB's table and blob files, read without RocksDB, which would hide every value that is
//! overwritten or deleted.
//!
//! Only the product's options are understood: table format 5, a partitioned index, and LZ4.

use anyhow::{Context, Result};

/// A key and its value.
type Entry = (Vec<u8>, Vec<u8>);

const FOOTER_BYTES: usize = 53;
/// The sequence number and type at the end of each key in a data block.
const KEY_TRAILER_BYTES: usize = 8;
const LZ4: u8 = 4;
/// The bits of a block's last word that count its restart points.
const RESTARTS: u32 = (1 << 28) - 1;
const FAMILY_PROPERTY: &[u8] = b"rocksdb.column.family.name";

/// The size of a blob file's header, of its footer, and of the header of each record.
const BLOB_HEADER_BYTES: usize = 30;
const BLOB_FOOTER_BYTES: usize = 32;
const BLOB_RECORD_BYTES: usize = 32;

/// Returns the name of a table file's column family, and every version of every row in the file.
pub(super) fn table(file: &[u8]) -> Result<(String, Vec<Entry>)> {
    let read = || {
        // The footer begins with the type of the checksums.
        let mut footer = file.last_chunk::<FOOTER_BYTES>()?.get(1..)?;
        let meta_index = block(file, &mut footer)?;
        let top_index = block(file, &mut footer)?;
        let properties = value_of(&meta_index, b"rocksdb.properties")?;
        let properties = block(file, &mut properties.as_slice())?;
        let family = String::from_utf8(value_of(&properties, FAMILY_PROPERTY)?).ok()?;
        let mut rows = Vec::new();
        for partition in indexed_blocks(file, &top_index)? {
            for data in indexed_blocks(file, &partition)? {
                for (mut key, value) in entries(&data)? {
                    key.truncate(key.len().checked_sub(KEY_TRAILER_BYTES)?);
                    rows.push((key, value));
                }
            }
        }
        Some((family, rows))
    };
    read().context("not a complete table file")
}

/// Returns every record of a blob file, whether a table refers to it or not.
pub(super) fn blobs(file: &[u8]) -> Result<Vec<Entry>> {
    let read = || {
        let end = file.len().checked_sub(BLOB_FOOTER_BYTES)?;
        let mut rest = file.get(BLOB_HEADER_BYTES..end)?;
        let mut records = Vec::new();
        while !rest.is_empty() {
            let mut header = rest.split_off(..BLOB_RECORD_BYTES)?;
            let mut field = || {
                let length = u64::from_le_bytes(header.split_off(..8)?.try_into().ok()?);
                Some(rest.split_off(..usize::try_from(length).ok()?)?.to_vec())
            };
            records.push((field()?, field()?));
        }
        Some(records)
    };
    read().context("not a complete blob file")
}

fn varint(rest: &mut &[u8]) -> Option<usize> {
    let mut number = 0;
    for shift in (0..usize::BITS).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Takes a block's offset and size from `handle`, and returns the entries part of that block.
fn block(file: &[u8], handle: &mut &[u8]) -> Option<Vec<u8>> {
    let offset = varint(handle)?;
    let size = varint(handle)?;
    let (stored, trailer) = file.get(offset..)?.split_at_checked(size)?;
    let mut block = match *trailer.first()? {
        0 => stored.to_vec(),
        LZ4 => decompress(stored)?,
        _ => return None,
    };
    let restarts = u32::from_le_bytes(*block.last_chunk()?) & RESTARTS;
    let words = usize::try_from(restarts).ok()? + 1;
    block.truncate(block.len().checked_sub(4 * words)?);
    Some(block)
}

/// Returns the entries of a block. Each key shares its beginning with the one before it.
fn entries(mut block: &[u8]) -> Option<Vec<Entry>> {
    let rest = &mut block;
    let mut key = Vec::new();
    let mut all = Vec::new();
    while !rest.is_empty() {
        let shared = varint(rest)?;
        let unshared = varint(rest)?;
        let length = varint(rest)?;
        key.truncate(shared);
        key.extend_from_slice(rest.split_off(..unshared)?);
        all.push((key.clone(), rest.split_off(..length)?.to_vec()));
    }
    Some(all)
}

fn value_of(block: &[u8], key: &[u8]) -> Option<Vec<u8>> {
    let found = entries(block)?.into_iter().find(|(one, _)| one == key);
    Some(found?.1)
}

/// Returns the blocks that an index block lists. Its entries share nothing, and do not state the
/// length of their handles.
fn indexed_blocks(file: &[u8], mut index: &[u8]) -> Option<Vec<Vec<u8>>> {
    let rest = &mut index;
    let mut blocks = Vec::new();
    while !rest.is_empty() {
        let _shared = varint(rest)?;
        let unshared = varint(rest)?;
        rest.split_off(..unshared)?;
        blocks.push(block(file, rest)?);
    }
    Some(blocks)
}

/// Decompresses a block in the LZ4 block format, which RocksDB prefixes with its length.
fn decompress(mut stored: &[u8]) -> Option<Vec<u8>> {
    let rest = &mut stored;
    let length = varint(rest)?;
    let mut out = Vec::new();
    loop {
        let token = *rest.split_off_first()?;
        let literals = lz4_length(token >> 4, rest)?;
        out.extend_from_slice(rest.split_off(..literals)?);
        if rest.is_empty() {
            return (out.len() == length).then_some(out);
        }
        let distance = u16::from_le_bytes(rest.split_off(..2)?.try_into().ok()?);
        let from = out.len().checked_sub(distance.into())?;
        // A match may overlap the bytes that it produces.
        for at in from..from + 4 + lz4_length(token & 0xf, rest)? {
            out.push(*out.get(at)?);
        }
    }
}

fn lz4_length(nibble: u8, rest: &mut &[u8]) -> Option<usize> {
    let mut length = usize::from(nibble);
    let mut continues = nibble == 0xf;
    while continues {
        let byte = *rest.split_off_first()?;
        length += usize::from(byte);
        continues = byte == u8::MAX;
    }
    Some(length)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use rocksdb::{BlockBasedIndexType, BlockBasedOptions, DB, DBCompressionType, Options};

    use super::*;

    #[test]
    fn values_that_rocksdb_has_deleted_or_overwritten_are_found() {
        let folder = tempfile::tempdir().unwrap();
        let mut options = Options::default();
        let mut blocks = BlockBasedOptions::default();
        blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        blocks.set_metadata_block_size(256);
        blocks.set_format_version(5);
        options.set_block_based_table_factory(&blocks);
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_enable_blob_files(true);
        options.set_min_blob_size(4096);
        options.create_if_missing(true);
        let db = DB::open(&options, folder.path()).unwrap();
        let row = |n: usize, text: &str| (n.to_string().into(), text.repeat(n).into());
        let written: Vec<Entry> = (1..1500).flat_map(|n| [row(n, "old"), row(n, "newer")]).collect();
        // Snapshots keep all versions of a row in one file.
        let put = |(key, value): &Entry| {
            db.put(key, value).unwrap();
            db.snapshot()
        };
        let _snapshots: Vec<_> = written.iter().map(put).collect();
        db.delete("7").unwrap();
        db.flush().unwrap();

        let mut found = BTreeSet::new();
        for file in fs::read_dir(folder.path()).unwrap() {
            let path = file.unwrap().path();
            let bytes = fs::read(&path).unwrap();
            match path.extension().and_then(|ending| ending.to_str()) {
                Some("sst") => found.extend(table(&bytes).unwrap().1),
                Some("blob") => found.extend(blobs(&bytes).unwrap()),
                _ => {}
            }
        }
        assert!(written.iter().all(|row| found.contains(row)));
    }
}
