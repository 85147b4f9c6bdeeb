//! The evidence log: an append-only Merkle tree over the batches of all shards.
//!
//! | key | value |
//! |---|---|
//! | empty | number of entries |
//! | 0, shard | the shard's last logged batch |
//! | 1, tree level, number | hash of a complete subtree |
//! | 2, number | text of the entry |
//! | 3, shard, batch | number of the batch's entry |
use super::{hash, key, number};
use crate::{
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_evidence::{Hash, merkle, proof};
use sealane_records::v1::{self, command_reply::Result as Answer};

const TABLE: Table = Table::TraceLog;
const LOGGED: u8 = 0;
const NODE: u8 = 1;
const ENTRY: u8 = 2;
const BY_BATCH: u8 = 3;

fn read(t: &impl ReadTables, key: &[u8]) -> Result<Option<u64>, TableError> {
    let row = t.get(TABLE, key)?;
    row.map(|row| number(TABLE, Some(&row))).transpose()
}

/// Returns the number of entries in the log.
pub fn size(t: &impl ReadTables) -> Result<u64, TableError> {
    Ok(read(t, b"")?.unwrap_or(0))
}

/// Returns the shard's last batch that is in the log, or 0 if none is.
pub fn logged(t: &impl ReadTables, shard: u32) -> Result<u64, TableError> {
    Ok(read(t, &key(LOGGED, &[&shard.to_be_bytes()]))?.unwrap_or(0))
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

/// Returns the number of the log entry for a shard's batch, if it is logged.
pub fn index_of(t: &impl ReadTables, shard: u32, batch: u64) -> Result<Option<u64>, TableError> {
    read(t, &by_batch(shard, batch))
}

fn by_batch(shard: u32, batch: u64) -> Vec<u8> {
    key(BY_BATCH, &[&shard.to_be_bytes(), &batch.to_be_bytes()])
}

/// Appends an entry to the log, and returns its number.
pub(crate) fn append<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    entry: &str,
) -> Result<u64, TableError> {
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

pub(crate) fn add<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::LogTraceBatchOp,
) -> Result<Answer, TableError> {
    if o.root.len() != size_of::<Hash>() {
        return Ok(refused("root", "is not 32 bytes long"));
    }
    let is_new = o.batch > logged(s.tables, o.shard)?;
    if is_new {
        let entry = proof::entry(o.shard, o.batch, o.records, &o.root);
        let number = append(s, &entry)?.to_be_bytes();
        s.tables.put(TABLE, &by_batch(o.shard, o.batch), &number);
        let shard = key(LOGGED, &[&o.shard.to_be_bytes()]);
        s.tables.put(TABLE, &shard, &o.batch.to_be_bytes());
    }
    Ok(Answer::Counted(v1::Counted {
        effective: is_new.into(),
        accepted: Vec::new(),
    }))
}
