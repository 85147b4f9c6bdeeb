//! Time stamps (RFC 3161) of checkpoints. The rows share a table with the checkpoints.
//!
//! | key | value |
//! |---|---|
//! | 3, size of the checkpoint | `TimestampRecord` |
//! | 4 | size of the last checkpoint that has a time stamp |
//!
//! A time stamp is kept for as long as a shard can prove a record under it, and the last one until
//! there is another. A token is not verified here: the proposer has verified it, and so does every
//! reader.
use super::{
    checkpoints::{checkpoint, counted},
    counter, key, number,
};
use crate::{
    records::{decode, get, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer};

const TABLE: Table = Table::Checkpoint;
const TIMESTAMP: u8 = 3;
const LAST: &[u8] = &[4];
/// Maximum size of a token, in bytes. One with a chain of three RSA certificates has about 6 KiB.
pub const MAX_TOKEN_BYTES: usize = 32 << 10;
/// Maximum number of time stamps that one command deletes.
const MAX_DELETED: usize = 1000;

fn row_key(size: u64) -> Vec<u8> {
    key(TIMESTAMP, &[&size.to_be_bytes()])
}

/// Returns the most recent time stamp, with the size of its checkpoint.
pub fn last(t: &impl ReadTables) -> Result<Option<(u64, v1::TimestampRecord)>, TableError> {
    let size = counter(t, TABLE, LAST)?;
    let record: Option<v1::TimestampRecord> = get(t, TABLE, &row_key(size))?;
    Ok(record.map(|record| (size, record)))
}

/// Returns the earliest time stamp that covers log entry `entry`, with the size of its checkpoint.
pub(super) fn covering(t: &impl ReadTables, entry: u64) -> Result<Option<(u64, v1::TimestampRecord)>, TableError> {
    let from = row_key(entry.saturating_add(1));
    let Some((at, row)) = t.scan(TABLE, &from, LAST, 1)?.pop() else {
        return Ok(None);
    };
    Ok(Some((number(TABLE, at.get(1..))?, decode(TABLE, row)?)))
}

/// Stores the time stamp of a checkpoint, unless that or a later one has a time stamp.
pub(crate) fn add<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::AddTimestampOp) -> Result<Answer, TableError> {
    if o.token.is_empty() || o.token.len() > MAX_TOKEN_BYTES {
        return Ok(refused("token", "is empty, or longer than 32 KiB"));
    }
    if checkpoint(s.tables, o.size)?.is_none() {
        return Ok(refused("size", "no head of this size was published"));
    }
    let is_new = o.size > counter(s.tables, TABLE, LAST)?;
    if is_new {
        let record = v1::TimestampRecord { token: o.token, at_ms: s.now };
        put(s.tables, TABLE, &row_key(o.size), &record);
        s.tables.put(TABLE, LAST, &o.size.to_be_bytes());
    }
    Ok(counted(is_new))
}

/// Deletes time stamps of checkpoints that are smaller than `size`, but not the last one.
pub(super) fn delete_below(t: &mut impl WriteTables, size: u64) -> Result<(), TableError> {
    let end = row_key(size.min(counter(t, TABLE, LAST)?));
    for (at, _) in t.scan(TABLE, &[TIMESTAMP], &end, MAX_DELETED)? {
        t.delete(TABLE, &at);
    }
    Ok(())
}
