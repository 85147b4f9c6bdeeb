//! The first half of an inclusion proof: from a message's trace record to an entry of the log.
use super::{
    batches, hash, log,
    logged_batches::{self, ALL_SHARDS},
};
use crate::tables::{ReadTables, Table, TableError};
use bytes::Bytes;
use sealane_evidence::{joined, merkle, proof};
use sealane_records::v1;
use sealane_types::MessageId;

/// Returns the proof for a message without `to_log` and `checkpoint`, or `None` if its record is not
/// in the log yet or has been deleted. `meta` is group 0, and `shard` is the message's shard.
pub fn inclusion(
    meta: &impl ReadTables,
    shard: &impl ReadTables,
    id: MessageId,
) -> Result<Option<v1::TraceProof>, TableError> {
    let Some(found) = batches::find(shard, id)? else {
        return Ok(None);
    };
    of_record(meta, shard, id.shard().group().0, found)
}

/// Like [`inclusion`], for any record of a batch.
pub(super) fn of_record(
    meta: &impl ReadTables,
    shard: &impl ReadTables,
    shard_number: u32,
    found: batches::InBatch,
) -> Result<Option<v1::TraceProof>, TableError> {
    let Some(position) = logged_batches::position(meta, shard_number, found.batch.last)? else {
        return Ok(None);
    };
    let mut shown = v1::TraceProof {
        shard: shard_number,
        batch: found.batch.last,
        record: found.number,
        records: found.batch.records,
        index: position.entry,
        ..Default::default()
    };
    let mut path = found.path;
    if let Some(joined) = position.joined {
        let padded = joined::padded(batches::leaves(shard, &found.batch)?);
        path = padded.inclusion(found.number).unwrap_or_default();
        for sibling in &joined.path {
            path.push(hash(Table::TraceLog, Some(sibling))?);
        }
        shown.shard = ALL_SHARDS;
        shown.batch = joined.batch;
        shown.record = joined.first.saturating_add(found.number);
        shown.records = joined.records;
    }
    // A replica that once ran a release without evidence may hold a batch that differs from the
    // logged one, so verify the proof first.
    let root = merkle::root_from_path(found.leaf, shown.record, shown.records, &path);
    let expected = root.map(|root| proof::entry(shown.shard, shown.batch, shown.records, &root));
    let logged = log::entry(meta, position.entry)?;
    let holds = expected.zip(logged).is_some_and(|(a, b)| a == b);
    shown.to_batch = path.iter().map(|h| Bytes::copy_from_slice(h)).collect();
    Ok(holds.then_some(shown))
}
