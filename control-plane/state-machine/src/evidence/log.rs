//! The evidence log: an append-only Merkle tree over the batches of all shards. Its rows are never
//! deleted. `logged_batches.rs` lists the other keys of the table.
//!
//! | key | value |
//! |---|---|
//! | empty | number of entries |
//! | 1, tree level, number | hash of a complete subtree |
//! | 2, number | text of the entry |
use super::{counter, hash, key};
use crate::{
    step::ApplyContext,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_evidence::{Hash, merkle};

const TABLE: Table = Table::TraceLog;
const NODE: u8 = 1;
const ENTRY: u8 = 2;

/// Returns the number of entries in the log.
pub fn size(t: &impl ReadTables) -> Result<u64, TableError> {
    counter(t, TABLE, b"")
}

/// Returns the hash of the complete subtree number `at` on a tree level, for [`merkle::Tree`].
pub fn node(t: &impl ReadTables, level: u8, at: u64) -> Result<Hash, TableError> {
    let row = t.get(TABLE, &key(NODE, &[&[level], &at.to_be_bytes()]))?;
    hash(TABLE, row.as_deref())
}

/// Returns the text of entry number `at`, which describes a batch or a step of a certified
/// delivery.
pub fn entry(t: &impl ReadTables, at: u64) -> Result<Option<Bytes>, TableError> {
    t.get(TABLE, &key(ENTRY, &[&at.to_be_bytes()]))
}

/// Returns whether the log has the subtrees that appending to it reads. Only a log that was salvaged
/// from a damaged volume can lack them.
pub fn is_extensible(t: &impl ReadTables) -> Result<bool, TableError> {
    let size = size(t)?;
    for level in (0..64_u8).filter(|level| (size >> level) & 1 == 1) {
        let at = (size >> level) - 1;
        if t.get(TABLE, &key(NODE, &[&[level], &at.to_be_bytes()]))?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Appends an entry to the log, and returns its number.
pub(crate) fn append<T: WriteTables>(s: &mut ApplyContext<'_, T>, entry: &str) -> Result<u64, TableError> {
    let at = size(s.tables)?;
    let leaf = merkle::leaf(entry.as_bytes());
    let full = merkle::append(at, leaf, |level, n| node(s.tables, level, n))?;
    for (level, n, hash) in full {
        let key = key(NODE, &[&[level], &n.to_be_bytes()]);
        s.tables.put(TABLE, &key, &hash);
    }
    let number = key(ENTRY, &[&at.to_be_bytes()]);
    s.tables.put(TABLE, &number, entry.as_bytes());
    s.tables.put(TABLE, b"", &(at + 1).to_be_bytes());
    Ok(at)
}
