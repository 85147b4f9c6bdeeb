//! The list of rows whose overwritten values have yet to be erased. Each entry is an empty row of
//! `raft_meta`, whose key is a field of group 0 followed by the row's stored key.
//!
//! An erasure first claims the entries, by moving them to another field. A row that is overwritten
//! again meanwhile thus stays listed, and a crash loses no claimed entry.
use crate::{
    engine::{Batch, Engine, Range, WhenStalled},
    error::StoreError,
    layout::{META, MetaField, meta_key},
};
use sealane_types::GroupId;

/// Maximum number of entries that one batch changes.
const BATCH_ENTRIES: usize = 1000;

fn entry_key(field: MetaField, row: &[u8]) -> Vec<u8> {
    [&meta_key(GroupId::META, field), row].concat()
}

/// Lists a row of the family `sm`.
pub(super) fn add(batch: &mut dyn Batch, row: &[u8]) {
    batch.put(META, &entry_key(MetaField::Overwritten, row), b"");
}

/// Takes a row off the list, because its tombstone now leads an erasure to it.
pub(super) fn remove(batch: &mut dyn Batch, row: &[u8]) {
    batch.delete(META, &entry_key(MetaField::Overwritten, row));
}

fn rows(engine: &dyn Engine, field: MetaField) -> Result<Vec<Vec<u8>>, StoreError> {
    let from = entry_key(field, b"");
    let range = Range { family: META, from: &from, to: &entry_key(field, &[u8::MAX]), cache: false };
    let mut rows = Vec::new();
    engine.scan(range, &mut |key, _| {
        rows.push(key[from.len()..].to_vec());
        Ok(true)
    })?;
    Ok(rows)
}

fn change_each(
    engine: &dyn Engine,
    rows: &[Vec<u8>],
    change: impl Fn(&mut dyn Batch, &[u8]),
) -> Result<(), StoreError> {
    rows.chunks(BATCH_ENTRIES).try_for_each(|rows| {
        let mut batch = engine.batch();
        rows.iter().for_each(|row| change(batch.as_mut(), row));
        batch.write(WhenStalled::Wait).map(drop)
    })
}

/// Claims all listed rows. Returns them in order, with those of an erasure that did not finish.
pub(super) fn claim(engine: &dyn Engine) -> Result<Vec<Vec<u8>>, StoreError> {
    let listed = rows(engine, MetaField::Overwritten)?;
    change_each(engine, &listed, |batch, row| {
        remove(batch, row);
        batch.put(META, &entry_key(MetaField::Erasing, row), b"");
    })?;
    rows(engine, MetaField::Erasing)
}

/// Ends the claim on rows that have been erased.
pub(super) fn release(engine: &dyn Engine, rows: &[Vec<u8>]) -> Result<(), StoreError> {
    change_each(engine, rows, |batch, row| {
        batch.delete(META, &entry_key(MetaField::Erasing, row));
    })
}
