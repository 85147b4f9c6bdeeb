//! The write-ahead log of a killed node, read without the product's code.
//!
//! `control-plane/store/src/rocks/wal/record.rs` defines the format. Checksums are not verified,
//! because a kill can only truncate the last record, which its length reveals.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::Result;

const BLOCK: usize = 4 << 10;
const PUT: u8 = 1;
const BODY: u8 = 2;
const DELETE: u8 = 3;
const SEALED_BODY: u8 = 5;

/// The rows of one family.
pub(super) type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// A change in the WAL: its kind, column family, key, and value or range end.
type Change<'a> = (u8, u8, &'a [u8], &'a [u8]);

/// Applies the WAL's changes to the given column families. Applying a change twice is harmless.
pub(super) fn replay(database: &Path, families: &mut BTreeMap<u8, Rows>) -> Result<()> {
    let segments = fs::read_dir(database.join("wal"))?.map(|file| Ok(file?.path()));
    let mut segments = segments.collect::<Result<Vec<_>>>()?;
    segments.sort();
    for segment in segments {
        let bytes = fs::read(segment)?;
        let mut rest = bytes.as_slice();
        while let Some(changes) = record(&mut rest) {
            for (kind, family, key, second) in changes {
                let Some(rows) = families.get_mut(&family) else {
                    continue;
                };
                match kind {
                    PUT => drop(rows.insert(key.to_vec(), second.to_vec())),
                    DELETE => drop(rows.remove(key)),
                    _ => rows.retain(|row, _| !(key..second).contains(&row.as_slice())),
                }
            }
        }
    }
    Ok(())
}

fn record<'a>(rest: &mut &'a [u8]) -> Option<Vec<Change<'a>>> {
    let mut list = string(&mut rest.get(4..)?)?;
    let (mut changes, mut bytes) = (Vec::new(), 8 + list.len());
    while let Some(&[kind, family]) = list.split_off(..2) {
        let (key, mut second) = (string(&mut list)?, string(&mut list)?);
        if matches!(kind, BODY | SEALED_BODY) {
            bytes += length(&mut second)?;
        } else {
            changes.push((kind, family, key, second));
        }
    }
    rest.split_off(..bytes.next_multiple_of(BLOCK))?;
    Some(changes)
}

fn length(rest: &mut &[u8]) -> Option<usize> {
    let bytes = rest.split_off(..4)?.try_into().ok()?;
    usize::try_from(u32::from_be_bytes(bytes)).ok()
}

fn string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = length(rest)?;
    rest.split_off(..length)
}
