//! What group 0 knows about the shards' batches: which ones wait for the next entry of the evidence
//! log, and where the others are in it. The rows share a table with the log.
//!
//! | key | value |
//! |---|---|
//! | 0, shard | the last batch that was received from the shard |
//! | 3, shard, batch | number of the batch's entry, then a `JoinedBatchRecord` if it was joined |
//! | 4 | `PendingBatchesRecord` |
//! | 5, shard | the batch before which the shard's rows of type 3 are deleted |
use super::{broken, counter, hash, key, log, number};
use crate::{
    records::{decode, get, prefix_end, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use prost::Message;
use sealane_evidence::{
    Hash,
    joined::{JoinedTree, Subtree},
    proof,
};
use sealane_records::v1::{self, command_reply::Result as Answer};

const TABLE: Table = Table::TraceLog;
const LOGGED: u8 = 0;
const BY_BATCH: u8 = 3;
const PENDING: &[u8] = &[4];
const FORGOTTEN: u8 = 5;
/// The shard that the entry of a joined batch names. No real shard has this number.
pub(super) const ALL_SHARDS: u32 = 0;
/// Number of pending batches at which they are appended without waiting for a checkpoint.
const MAX_PENDING: usize = 512;
/// Maximum number of batches that one command forgets.
const MAX_FORGOTTEN: usize = 1000;

/// Where a shard's batch is in the log.
pub(super) struct LogPosition {
    /// The number of the entry.
    pub(super) entry: u64,
    /// The batch's position within the entry, or `None` if it has the entry to itself.
    pub(super) joined: Option<v1::JoinedBatchRecord>,
}

fn by_batch(shard: u32, batch: u64) -> Vec<u8> {
    key(BY_BATCH, &[&shard.to_be_bytes(), &batch.to_be_bytes()])
}

/// Returns the shard's last batch that is in the log or pending, or 0 if none is.
pub fn logged(t: &impl ReadTables, shard: u32) -> Result<u64, TableError> {
    counter(t, TABLE, &key(LOGGED, &[&shard.to_be_bytes()]))
}

/// Makes the shard's batches after `last` count as not received.
pub(crate) fn rewind(t: &mut impl WriteTables, shard: u32, last: u64) -> Result<(), TableError> {
    if logged(t, shard)? > last {
        let row = key(LOGGED, &[&shard.to_be_bytes()]);
        t.put(TABLE, &row, &last.to_be_bytes());
    }
    Ok(())
}

/// Returns the batch before which all of a shard's batches are forgotten.
pub fn forgotten_before(t: &impl ReadTables, shard: u32) -> Result<u64, TableError> {
    counter(t, TABLE, &key(FORGOTTEN, &[&shard.to_be_bytes()]))
}

/// Returns whether any batch waits for the next checkpoint.
pub fn has_pending(t: &impl ReadTables) -> Result<bool, TableError> {
    Ok(t.get(TABLE, PENDING)?.is_some())
}

/// Returns where a shard's batch is in the log, or `None` if it is not there yet, or forgotten.
pub(super) fn position(t: &impl ReadTables, shard: u32, batch: u64) -> Result<Option<LogPosition>, TableError> {
    let Some(row) = t.get(TABLE, &by_batch(shard, batch))? else {
        return Ok(None);
    };
    let entry = number(TABLE, row.get(..8))?;
    let joined = (row.len() > 8).then(|| decode(TABLE, row.slice(8..)));
    let joined = joined.transpose()?;
    Ok(Some(LogPosition { entry, joined }))
}

/// Takes a shard's batch, unless it has been received before.
pub(crate) fn add<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::LogTraceBatchOp) -> Result<Answer, TableError> {
    if o.root.len() != size_of::<Hash>() {
        return Ok(refused("root", "is not 32 bytes long"));
    }
    let is_joined = !o.padded_root.is_empty();
    if is_joined && subtree(&o).is_err() {
        let reason = "needs 32 bytes, and fewer than 2^32 records";
        return Ok(refused("padded_root", reason));
    }
    let is_new = o.batch > logged(s.tables, o.shard)?;
    if is_new {
        let shard = key(LOGGED, &[&o.shard.to_be_bytes()]);
        s.tables.put(TABLE, &shard, &o.batch.to_be_bytes());
        if is_joined {
            add_pending(s, o)?;
        } else {
            let entry = proof::entry(o.shard, o.batch, o.records, &o.root);
            let number = log::append(s, &entry)?.to_be_bytes();
            s.tables.put(TABLE, &by_batch(o.shard, o.batch), &number);
        }
    }
    Ok(Answer::Counted(v1::Counted { effective: is_new.into(), accepted: Vec::new() }))
}

fn subtree(batch: &v1::LogTraceBatchOp) -> Result<Subtree, TableError> {
    Ok(Subtree {
        records: u32::try_from(batch.records).map_err(|_| broken(TABLE))?,
        root: hash(TABLE, Some(&batch.padded_root))?,
    })
}

fn add_pending<T: WriteTables>(s: &mut ApplyContext<'_, T>, batch: v1::LogTraceBatchOp) -> Result<(), TableError> {
    let mut pending: v1::PendingBatchesRecord = get(s.tables, TABLE, PENDING)?.unwrap_or_default();
    pending.batches.push(batch);
    put(s.tables, TABLE, PENDING, &pending);
    if pending.batches.len() >= MAX_PENDING {
        append_pending(s)?;
    }
    Ok(())
}

/// Joins the pending batches, if there are any, and appends them to the log as one entry.
pub(super) fn append_pending<T: WriteTables>(s: &mut ApplyContext<'_, T>) -> Result<(), TableError> {
    let pending: v1::PendingBatchesRecord = get(s.tables, TABLE, PENDING)?.unwrap_or_default();
    let subtrees: Result<Vec<_>, _> = pending.batches.iter().map(subtree).collect();
    let Some(tree) = JoinedTree::new(&subtrees?) else {
        return Ok(());
    };
    let entry = proof::entry(ALL_SHARDS, s.record_index(), tree.leaves, &tree.root);
    let number = log::append(s, &entry)?.to_be_bytes();
    for (batch, position) in pending.batches.iter().zip(tree.positions) {
        // The shard may have deleted the batch while it was pending.
        if batch.batch < forgotten_before(s.tables, batch.shard)? {
            continue;
        }
        let path = position.path.iter();
        let joined = v1::JoinedBatchRecord {
            batch: s.record_index(),
            records: tree.leaves,
            first: position.first,
            path: path.map(|hash| Bytes::copy_from_slice(hash)).collect(),
        };
        let row = [&number[..], &joined.encode_to_vec()].concat();
        s.tables.put(TABLE, &by_batch(batch.shard, batch.batch), &row);
    }
    s.tables.delete(TABLE, PENDING);
    Ok(())
}

/// Deletes the positions of batches that their shard has deleted, at most [`MAX_FORGOTTEN`] of them,
/// and returns their number.
pub(super) fn forget(t: &mut impl WriteTables, o: &v1::ForgetTraceBatchesOp) -> Result<usize, TableError> {
    let from = forgotten_before(t, o.shard)?;
    if o.before <= from {
        return Ok(0);
    }
    let from = by_batch(o.shard, from);
    let to = by_batch(o.shard, o.before);
    let mut rows = t.scan(TABLE, &from, &to, MAX_FORGOTTEN + 1)?;
    let before = match rows.get(MAX_FORGOTTEN) {
        Some((first_left, _)) => number(TABLE, first_left.last_chunk::<8>().map(|n| &n[..]))?,
        None => o.before,
    };
    rows.truncate(MAX_FORGOTTEN);
    rows.iter().for_each(|(key, _)| t.delete(TABLE, key));
    let shard = key(FORGOTTEN, &[&o.shard.to_be_bytes()]);
    t.put(TABLE, &shard, &before.to_be_bytes());
    Ok(rows.len())
}

/// Returns the first entry with a batch that is not forgotten, or the size of the log if there is
/// none.
pub(super) fn first_needed_entry(t: &impl ReadTables) -> Result<u64, TableError> {
    let mut first = log::size(t)?;
    for (row_key, _) in t.scan(TABLE, &[LOGGED], &[LOGGED + 1], usize::MAX)? {
        let shard = row_key.last_chunk().ok_or_else(|| broken(TABLE))?;
        let end = prefix_end(&key(BY_BATCH, &[shard]));
        let shard = u32::from_be_bytes(*shard);
        let from = by_batch(shard, forgotten_before(t, shard)?);
        if let Some((_, row)) = t.scan(TABLE, &from, &end, 1)?.pop() {
            first = first.min(number(TABLE, row.get(..8))?);
        }
    }
    Ok(first)
}
