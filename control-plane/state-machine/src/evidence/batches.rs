//! A shard's trace records, in log order, and the batches into which they are grouped. A batch is
//! identified by the log index of its last record.
//!
//! | key | value |
//! |---|---|
//! | empty | first log index whose record is not yet in a batch |
//! | 0, log index | hash of the record, message id; or the root of that entry's outcomes alone |
//! | 1, message id | log index |
//! | 2, log index of the last record | `TraceBatchRecord` |
//!
//! `outcomes.rs` lists the other keys of the table.
use super::{broken, counter, hash, key, number, outcomes};
use crate::{
    history,
    records::{decode, put},
    step::ApplyContext,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_evidence::{
    Hash, joined,
    merkle::{self, Batch},
};
use sealane_records::v1::{self, command_reply::Result as Answer};
use sealane_types::MessageId;

const TABLE: Table = Table::TraceBatch;
const RECORD: u8 = 0;
const BY_ID: u8 = 1;
const BATCH: u8 = 2;
/// Maximum number of records in a batch. A batch is read and deleted as a whole.
const MAX_BATCH_RECORDS: usize = 10_000;

/// Adds the trace record of a newly enqueued message. A message without a trace field gets none.
pub(crate) fn add<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId, m: &v1::MessageRecord) {
    let entry = m.entry.as_ref();
    let Some(trace) = entry.and_then(|e| e.relay_trace.as_ref()) else {
        return;
    };
    let index = s.record_index().to_be_bytes();
    let row = [&merkle::leaf(&trace.hashes)[..], id.as_bytes()].concat();
    s.tables.put(TABLE, &key(RECORD, &[&index]), &row);
    s.tables.put(TABLE, &key(BY_ID, &[id.as_bytes()]), &index);
}

/// Adds the root of the current entry's outcomes as its record. An entry that records results has
/// no other, because the DSN that it may enqueue has no trace field.
pub(super) fn add_outcomes<T: WriteTables>(s: &mut ApplyContext<'_, T>, root: &Hash) {
    let index = s.record_index().to_be_bytes();
    s.tables.put(TABLE, &key(RECORD, &[&index]), root);
}

/// Returns the first log index whose record is not yet in a batch.
fn first_open(t: &impl ReadTables) -> Result<u64, TableError> {
    counter(t, TABLE, b"")
}

/// Returns the number of the last batch that was closed, or 0 if none was.
pub(crate) fn last_closed(t: &impl ReadTables) -> Result<u64, TableError> {
    Ok(first_open(t)?.saturating_sub(1))
}

/// Returns whether any record is not yet in a batch.
pub fn is_open(t: &impl ReadTables) -> Result<bool, TableError> {
    let from = key(RECORD, &[&first_open(t)?.to_be_bytes()]);
    Ok(!t.scan(TABLE, &from, &[BY_ID], 1)?.is_empty())
}

/// Closes a batch over the records that are not yet in one, and replies with their number.
pub(crate) fn close<T: WriteTables>(s: &mut ApplyContext<'_, T>) -> Result<Answer, TableError> {
    let first = first_open(s.tables)?;
    let rows = rows(s.tables, first, u64::MAX)?;
    let counted = |n| Answer::Counted(v1::Counted { effective: n, accepted: Vec::new() });
    let Some((last, _, _)) = rows.last().copied() else {
        return Ok(counted(0));
    };
    let records = u32::try_from(rows.len()).unwrap_or(u32::MAX);
    let batch = Batch::new(rows.into_iter().map(|(_, hash, _)| hash).collect());
    let record = v1::TraceBatchRecord {
        first,
        last,
        root: Bytes::copy_from_slice(&batch.root()),
        records: records.into(),
        closed_at_ms: s.latest,
    };
    put(s.tables, TABLE, &key(BATCH, &[&last.to_be_bytes()]), &record);
    s.tables.put(TABLE, b"", &(last + 1).to_be_bytes());
    Ok(counted(records))
}

/// Returns the log index, hash and message id of the records with indexes in `first..=last`, at
/// most `MAX_BATCH_RECORDS` of them. A record of outcomes has no message id.
fn rows(t: &impl ReadTables, first: u64, last: u64) -> Result<Vec<(u64, Hash, Option<MessageId>)>, TableError> {
    let from = key(RECORD, &[&first.to_be_bytes()]);
    let to = key(RECORD, &[&last.to_be_bytes(), &[0]]);
    let rows = t.scan(TABLE, &from, &to, MAX_BATCH_RECORDS)?.into_iter().map(|(at, row)| {
        let id = row.get(32..).filter(|id| !id.is_empty());
        let id = id.map(MessageId::from_slice).transpose();
        let id = id.map_err(|_| broken(TABLE))?;
        Ok((number(TABLE, at.get(1..))?, hash(TABLE, row.get(..32))?, id))
    });
    rows.collect()
}

/// Returns the first batch whose last log index is greater than `behind`.
pub fn next_batch(t: &impl ReadTables, behind: u64) -> Result<Option<v1::TraceBatchRecord>, TableError> {
    let from = key(BATCH, &[&behind.saturating_add(1).to_be_bytes()]);
    let row = t.scan(TABLE, &from, &[BATCH + 1], 1)?.into_iter().next();
    row.map(|(_, row)| decode(TABLE, row)).transpose()
}

/// Returns a batch number such that all batches before it are deleted, and no other is.
pub fn first_kept(t: &impl ReadTables) -> Result<u64, TableError> {
    // Read this first, so that a batch that is closed meanwhile does not count as deleted.
    let open = first_open(t)?;
    Ok(next_batch(t, 0)?.map_or(open, |batch| batch.last))
}

/// Returns the leaf hashes of a batch's records.
pub(super) fn leaves(t: &impl ReadTables, batch: &v1::TraceBatchRecord) -> Result<Vec<Hash>, TableError> {
    let rows = rows(t, batch.first, batch.last)?.into_iter();
    Ok(rows.map(|(_, hash, _)| hash).collect())
}

/// Builds the command that hands a batch of shard number `shard` to group 0.
pub fn log_command(
    t: &impl ReadTables,
    shard: u32,
    batch: v1::TraceBatchRecord,
) -> Result<v1::LogTraceBatchOp, TableError> {
    let leaves = leaves(t, &batch)?;
    // If the batch was deleted since it was read, only its own root can still be logged.
    let is_whole = leaves.len() as u64 == batch.records;
    let padded_root = is_whole.then(|| Bytes::copy_from_slice(&joined::padded(leaves).root()));
    Ok(v1::LogTraceBatchOp {
        shard,
        batch: batch.last,
        root: batch.root,
        records: batch.records,
        padded_root: padded_root.unwrap_or_default(),
    })
}

/// The position of a message's trace record in its batch, with the inclusion proof.
#[derive(Debug, Clone)]
pub struct InBatch {
    /// The batch that contains the record.
    pub batch: v1::TraceBatchRecord,
    /// The record's position within the batch, from 0.
    pub number: u64,
    /// The record's Merkle leaf hash.
    pub leaf: Hash,
    /// The Merkle inclusion path from the leaf to the batch's root.
    pub path: Vec<Hash>,
}

/// Finds a message's trace record. Returns `None` if it has none, or if the record is not yet in a
/// batch or has been deleted.
pub fn find(t: &impl ReadTables, id: MessageId) -> Result<Option<InBatch>, TableError> {
    let Some(index) = t.get(TABLE, &key(BY_ID, &[id.as_bytes()]))? else {
        return Ok(None);
    };
    find_at(t, number(TABLE, Some(&index))?)
}

/// Like [`find`], for the record of the log entry at `index`.
pub(super) fn find_at(t: &impl ReadTables, index: u64) -> Result<Option<InBatch>, TableError> {
    let Some(batch) = next_batch(t, index.saturating_sub(1))? else {
        return Ok(None);
    };
    let rows = rows(t, batch.first, batch.last)?;
    let Some(at) = rows.iter().position(|(at, _, _)| *at == index) else {
        return Ok(None);
    };
    let all = Batch::new(rows.iter().map(|(_, hash, _)| *hash).collect());
    let number = at as u64;
    let leaf = rows.get(at).map(|(_, hash, _)| *hash);
    Ok(leaf.zip(all.inclusion(number)).map(|(leaf, path)| InBatch { batch, number, leaf, path }))
}

/// Returns whether this shard has a trace record for the message.
pub(crate) fn has(t: &impl ReadTables, id: MessageId) -> Result<bool, TableError> {
    Ok(t.get(TABLE, &key(BY_ID, &[id.as_bytes()]))?.is_some())
}

/// Deletes the oldest batches for as long as `is_expired` holds, and returns the number of their
/// records. It begins no further batch once that number has reached `limit`.
pub(crate) fn sweep<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    limit: u32,
    is_expired: impl Fn(&v1::TraceBatchRecord) -> bool,
) -> Result<u32, TableError> {
    let mut deleted = 0_u32;
    let mut behind = 0;
    while let Some(batch) = next_batch(s.tables, behind)?.filter(&is_expired) {
        deleted = deleted.saturating_add(delete(s, &batch)?);
        behind = batch.last;
        if deleted >= limit {
            break;
        }
    }
    Ok(deleted)
}

/// Deletes a batch, together with the history records that were retained only for it. Returns the
/// number of its records.
fn delete<T: WriteTables>(s: &mut ApplyContext<'_, T>, batch: &v1::TraceBatchRecord) -> Result<u32, TableError> {
    let rows = rows(s.tables, batch.first, batch.last)?;
    for (index, _, id) in &rows {
        let record = key(RECORD, &[&index.to_be_bytes()]);
        s.tables.delete(TABLE, &record);
        let Some(id) = id else {
            outcomes::delete(s.tables, *index)?;
            continue;
        };
        s.tables.delete(TABLE, &key(BY_ID, &[id.as_bytes()]));
        history::delete_retained(s, *id)?;
    }
    let last = key(BATCH, &[&batch.last.to_be_bytes()]);
    s.tables.delete(TABLE, &last);
    Ok(u32::try_from(rows.len()).unwrap_or(u32::MAX))
}
