//! Reading the checksums of whole files from the MANIFEST (RocksDB's `db/log_format.h` and
//! `db/version_edit.cc`). The `rocksdb` crate can neither list nor verify them.
use std::collections::BTreeMap;

const BLOCK_BYTES: usize = 32 << 10;
/// Size of the checksum, length and type that precede each fragment of a record, in bytes.
const HEAD_BYTES: usize = 7;
/// The types of the fragments that end a record.
const FULL: u8 = 1;
const LAST: u8 = 4;

const NEW_TABLE_FILE: u64 = 103;
const NEW_BLOB_FILE: u64 = 400;
const BLOB_GARBAGE: u64 = 401;
/// The bit of those tags whose value is a string that may be skipped.
const IGNORABLE: u64 = 1 << 13;
/// The tags that end the optional fields of a table file, and of a blob file.
const TABLE_END: u64 = 1;
const BLOB_END: u64 = 0;
/// The tag of a table file's checksum among those fields.
const TABLE_CHECKSUM: u64 = 7;

/// The CRC-32C of table and blob files, by their names. Files that an older release wrote have none.
pub(crate) type Checksums = BTreeMap<String, u32>;

pub(super) fn parse(manifest: &[u8]) -> Checksums {
    let mut all = Checksums::new();
    let mut record = Vec::new();
    for mut block in manifest.chunks(BLOCK_BYTES) {
        while let Some(&[.., low, high, kind]) = block.split_off(..HEAD_BYTES) {
            let Some(fragment) = block.split_off(..usize::from(u16::from_le_bytes([low, high]))) else {
                return all;
            };
            record.extend_from_slice(fragment);
            if matches!(kind, FULL | LAST) {
                let mut rest = record.as_slice();
                while read_field(&mut rest, &mut all).is_some() {}
                record.clear();
            }
        }
    }
    all
}

/// Reads one field of a version edit. Returns `None` at its end, and at an unknown field.
fn read_field(rest: &mut &[u8], all: &mut Checksums) -> Option<()> {
    let crc = |bytes: &[u8]| bytes.try_into().ok().map(u32::from_be_bytes);
    match varint(rest)? {
        NEW_TABLE_FILE => {
            let [_level, number, _size] = numbers(rest)?;
            let _keys = [string(rest)?, string(rest)?];
            let _sequence_numbers = numbers::<2>(rest)?;
            let checksum = optional_fields(rest, TABLE_END)?.get(&TABLE_CHECKSUM).copied();
            all.extend(checksum.and_then(crc).map(|crc| (format!("{number:06}.sst"), crc)));
        }
        NEW_BLOB_FILE => {
            let [number, _blobs, _size] = numbers(rest)?;
            let [_method, checksum] = [string(rest)?, string(rest)?];
            optional_fields(rest, BLOB_END)?;
            all.extend(crc(checksum).map(|crc| (format!("{number:06}.blob"), crc)));
        }
        BLOB_GARBAGE => drop(numbers::<3>(rest).and_then(|_| optional_fields(rest, BLOB_END))?),
        // The counters, which precede the files.
        2..=4 | 9 | 10 | 203 => _ = varint(rest)?,
        // A deleted file.
        6 => _ = numbers::<2>(rest)?,
        tag if tag == 1 || tag & IGNORABLE != 0 => _ = string(rest)?,
        _ => return None,
    }
    Some(())
}

fn optional_fields<'a>(rest: &mut &'a [u8], end: u64) -> Option<BTreeMap<u64, &'a [u8]>> {
    let mut fields = BTreeMap::new();
    loop {
        match varint(rest)? {
            tag if tag == end => return Some(fields),
            tag => fields.insert(tag, string(rest)?),
        };
    }
}

fn numbers<const N: usize>(rest: &mut &[u8]) -> Option<[u64; N]> {
    let numbers: Option<Vec<u64>> = (0..N).map(|_| varint(rest)).collect();
    numbers?.try_into().ok()
}

fn string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(varint(rest)?).ok()?;
    rest.split_off(..length)
}

pub(crate) fn varint(rest: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}
