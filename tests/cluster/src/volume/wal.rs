//! The write-ahead log of a running or killed node.
//!
//! `control-plane/store/src/rocks/wal/record.rs` defines the format. Checksums are not verified,
//! because a kill can only truncate the last record, which its length reveals.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::Result;

use super::{FAMILIES, OWN_KEY, PLAIN, Record, Rows, SEALED};

const BLOCK: usize = 4 << 10;
const PUT: u8 = 1;
const DELETE: u8 = 3;
const DELETE_RANGE: u8 = 4;
/// The kinds of change that store a body, each with the encoding of that body.
const BODY_KINDS: [(u8, u8); 3] = [(2, PLAIN), (5, SEALED), (6, OWN_KEY)];

/// A change in the WAL: its kind, column family, key, and value, body or range end.
type Change<'a> = (u8, &'static str, &'a [u8], &'a [u8]);

/// Applies the WAL's changes to the given column families, which must not include that of the
/// bodies. Applying a change twice is harmless.
pub(crate) fn replay(database: &Path, families: &mut BTreeMap<&str, Rows>) -> Result<()> {
    let segments = fs::read_dir(database.join("wal"))?.map(|file| Ok(file?.path()));
    let mut segments = segments.collect::<Result<Vec<_>>>()?;
    segments.sort();
    for segment in segments {
        for (kind, family, key, second) in changes(&fs::read(segment)?) {
            let Some(rows) = families.get_mut(family) else {
                continue;
            };
            match kind {
                PUT => drop(rows.insert(key.to_vec(), second.to_vec())),
                DELETE => drop(rows.remove(key)),
                DELETE_RANGE => rows.retain(|row, _| !(key..second).contains(&row.as_slice())),
                _ => anyhow::bail!("a change of kind {kind} in {family}"),
            }
        }
    }
    Ok(())
}

/// Returns every row and body that a segment stores, whatever later changes do to them.
pub(super) fn records(segment: &[u8]) -> Vec<Record> {
    let stored = |(kind, family, key, second): Change<'_>| match body_encoding(kind) {
        Some(encoding) => Some(Record { family, key: key.to_vec(), encoding, payload: second.to_vec() }),
        None => (kind == PUT).then(|| Record::of(family, key.to_vec(), second)),
    };
    changes(segment).filter_map(stored).collect()
}

fn body_encoding(kind: u8) -> Option<u8> {
    let found = BODY_KINDS.into_iter().find(|(one, _)| *one == kind);
    found.map(|(_, encoding)| encoding)
}

fn changes(mut segment: &[u8]) -> impl Iterator<Item = Change<'_>> {
    std::iter::from_fn(move || record(&mut segment)).flatten()
}

fn record<'a>(rest: &mut &'a [u8]) -> Option<Vec<Change<'a>>> {
    let mut bodies = rest.get(4..)?;
    let mut list = string(&mut bodies)?;
    let mut changes = Vec::new();
    while let Some(&[kind, family]) = list.split_off(..2) {
        let key = string(&mut list)?;
        let mut second = string(&mut list)?;
        if body_encoding(kind).is_some() {
            second = bodies.split_off(..length(&mut second)?)?;
        }
        changes.push((kind, *FAMILIES.get(usize::from(family))?, key, second));
    }
    rest.split_off(..(rest.len() - bodies.len()).next_multiple_of(BLOCK))?;
    Some(changes)
}

fn length(rest: &mut &[u8]) -> Option<usize> {
    let bytes = rest.split_off(..4)?.try_into().ok()?;
    usize::try_from(u32::from_be_bytes(bytes)).ok()
}

/// Takes a string that follows its length in four bytes.
pub(super) fn string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = length(rest)?;
    rest.split_off(..length)
}
