//! Records of a shard, in the order of their entries, and the batches that they are in.
//!
//! | key | value |
//! |---|---|
//! | empty | log index from which on records are in no batch yet |
//! | 0, log index | hash of the record, message id |
//! | 1, message id | log index |
//! | 2, log index of the last record | `TraceBatchRecord` |
use super::{broken, hash, key, number};
use crate::{
    queue::history,
    records::{decode, put},
    step::Step,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_evidence::{
    Hash,
    merkle::{self, Batch},
};
use sealane_records::v1::{self, command_reply::Result as Answer};
use sealane_types::MessageId;

const TABLE: Table = Table::TraceBatch;
const RECORD: u8 = 0;
const BY_ID: u8 = 1;
const BATCH: u8 = 2;
/// Records of a batch, which are read and forgotten at once.
const MOST: usize = 10_000;

/// The message is new. Without a trace field there is nothing to prove.
pub(crate) fn add<T: WriteTables>(s: &mut Step<'_, T>, id: MessageId, m: &v1::MessageRecord) {
    let entry = m.entry.as_ref();
    let Some(trace) = entry.and_then(|e| e.relay_trace.as_ref()) else {
        return;
    };
    let index = s.index.to_be_bytes();
    let row = [&merkle::leaf(&trace.hashes)[..], id.as_bytes()].concat();
    s.tables.put(TABLE, &key(RECORD, &[&index]), &row);
    s.tables.put(TABLE, &key(BY_ID, &[id.as_bytes()]), &index);
}

fn first_open(t: &impl ReadTables) -> Result<u64, TableError> {
    match t.get(TABLE, b"")? {
        Some(next) => number(TABLE, Some(&next)),
        None => Ok(0),
    }
}

/// Whether there are records that are in no batch.
pub fn is_open(t: &impl ReadTables) -> Result<bool, TableError> {
    let from = key(RECORD, &[&first_open(t)?.to_be_bytes()]);
    Ok(!t.scan(TABLE, &from, &[BY_ID], 1)?.is_empty())
}

/// Makes a batch of what is in none, and answers how many records it has.
pub(crate) fn close<T: WriteTables>(s: &mut Step<'_, T>) -> Result<Answer, TableError> {
    let first = first_open(s.tables)?;
    let rows = rows(s.tables, first, u64::MAX)?;
    let counted = |n| {
        Answer::Counted(v1::Counted {
            effective: n,
            accepted: Vec::new(),
        })
    };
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
    put(
        s.tables,
        TABLE,
        &key(BATCH, &[&last.to_be_bytes()]),
        &record,
    );
    s.tables.put(TABLE, b"", &(last + 1).to_be_bytes());
    Ok(counted(records))
}

/// Log index, hash and message id of the records from `first` to `last`, at most as many as a batch
/// has.
fn rows(
    t: &impl ReadTables,
    first: u64,
    last: u64,
) -> Result<Vec<(u64, Hash, MessageId)>, TableError> {
    let from = key(RECORD, &[&first.to_be_bytes()]);
    let rows = t.scan(TABLE, &from, &[BY_ID], MOST)?.into_iter();
    let rows = rows.map(|(at, row)| {
        let id = row.get(32..).map(MessageId::from_slice);
        let id = id.and_then(Result::ok).ok_or_else(|| broken(TABLE))?;
        Ok((number(TABLE, at.get(1..))?, hash(TABLE, row.get(..32))?, id))
    });
    let mut rows = rows.collect::<Result<Vec<_>, _>>()?;
    rows.retain(|(at, _, _)| *at <= last);
    Ok(rows)
}

/// The first batch behind that one.
pub fn next_batch(
    t: &impl ReadTables,
    behind: u64,
) -> Result<Option<v1::TraceBatchRecord>, TableError> {
    let from = key(BATCH, &[&behind.saturating_add(1).to_be_bytes()]);
    let row = t.scan(TABLE, &from, b"", 1)?.into_iter().next();
    row.map(|(_, row)| decode(TABLE, row)).transpose()
}

/// Where a message's record is.
#[derive(Debug, Clone)]
pub struct InBatch {
    /// Its batch.
    pub batch: v1::TraceBatchRecord,
    /// Its number there.
    pub number: u64,
    /// Its hash.
    pub leaf: Hash,
    /// That it is there.
    pub path: Vec<Hash>,
}

/// `None`: it has no record, or that is in no batch yet, or forgotten.
pub fn find(t: &impl ReadTables, id: MessageId) -> Result<Option<InBatch>, TableError> {
    let Some(index) = t.get(TABLE, &key(BY_ID, &[id.as_bytes()]))? else {
        return Ok(None);
    };
    let index = number(TABLE, Some(&index))?;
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
    Ok(leaf.zip(all.inclusion(number)).map(|(leaf, path)| InBatch {
        batch,
        number,
        leaf,
        path,
    }))
}

/// Whether a message has a record here.
pub(crate) fn has(t: &impl ReadTables, id: MessageId) -> Result<bool, TableError> {
    Ok(t.get(TABLE, &key(BY_ID, &[id.as_bytes()]))?.is_some())
}

/// Forgets the oldest batch if it was closed before then, with what the history left of its
/// messages. Answers how many records it had. 0 stands for never.
pub(crate) fn sweep<T: WriteTables>(
    s: &mut Step<'_, T>,
    before_ms: u64,
) -> Result<u32, TableError> {
    let oldest = next_batch(s.tables, 0)?.filter(|b| b.closed_at_ms < before_ms.min(s.latest));
    let Some(batch) = oldest else {
        return Ok(0);
    };
    let rows = rows(s.tables, batch.first, batch.last)?;
    for (index, _, id) in &rows {
        let record = key(RECORD, &[&index.to_be_bytes()]);
        s.tables.delete(TABLE, &record);
        s.tables.delete(TABLE, &key(BY_ID, &[id.as_bytes()]));
        history::let_go(s, *id)?;
    }
    let last = key(BATCH, &[&batch.last.to_be_bytes()]);
    s.tables.delete(TABLE, &last);
    Ok(u32::try_from(rows.len()).unwrap_or(u32::MAX))
}
