//! Checkpoints (tree heads) of the evidence log. The text for a given log size is fixed before
//! anyone signs it, so that all co-signers sign the same one.
//!
//! | key | value |
//! |---|---|
//! | empty | log sizes of the last two checkpoints |
//! | 0, size | `CheckpointRecord` |
//! | 1, "name+1a2b3c4d" | public key of a control-plane node, as a line of a key file |
//! | 2 | `CheckpointCursor` |
//!
//! `timestamps.rs` and `log_names.rs` list the other keys of the table.
//!
//! The first checkpoint that covers an entry is the best evidence of when the entry existed, so it
//! is kept for as long as a shard can prove a record of that entry. Of older checkpoints, one a day
//! is kept.
use super::{broken, key, log, logged_batches, timestamps};
use crate::{
    records::{decode, get, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_evidence::{
    checkpoint::{Head, named},
    merkle::Tree,
};
use sealane_records::v1::{self, command_reply::Result as Answer};
use sealane_types::DAY_MS;

const TABLE: Table = Table::Checkpoint;
const HEAD: u8 = 0;
const NODE_KEY: u8 = 1;
const CURSOR: &[u8] = &[2];
/// Maximum number of old checkpoints that one command examines.
const MAX_THINNED: usize = 1000;
/// Maximum number of co-signatures on a checkpoint. Verifiers of signed notes need not accept more
/// than 16 signatures (C2SP signed-note, section "Format"), and two are the log's own.
pub const MAX_COSIGNATURES: usize = 14;
/// Maximum number of keys that a query reads.
const ALL: usize = 10_000;

pub(super) fn row_key(size: u64) -> Vec<u8> {
    key(HEAD, &[&size.to_be_bytes()])
}

/// Returns whether the row with this key is a `CheckpointRecord`.
pub fn is_record_key(key: &[u8]) -> bool {
    key.first() == Some(&HEAD)
}

/// Returns the log sizes of the last checkpoint and of the one before it; 0 means that there is
/// none.
pub(super) fn last_two(t: &impl ReadTables) -> Result<(u64, u64), TableError> {
    let Some(row) = t.get(TABLE, b"")? else {
        return Ok((0, 0));
    };
    let (last, before) = row.split_at_checked(8).ok_or_else(|| broken(TABLE))?;
    Ok((super::number(TABLE, Some(last))?, super::number(TABLE, Some(before))?))
}

/// Returns the checkpoint over the first `size` entries, if one was published.
pub fn checkpoint(t: &impl ReadTables, size: u64) -> Result<Option<v1::CheckpointRecord>, TableError> {
    get(t, TABLE, &row_key(size))
}

/// Returns the first checkpoint over more than `size` entries.
pub(super) fn next(t: &impl ReadTables, size: u64) -> Result<Option<v1::CheckpointRecord>, TableError> {
    let mut rows = t.scan(TABLE, &row_key(size.saturating_add(1)), &[NODE_KEY], 1)?;
    rows.pop().map(|(_, row)| decode(TABLE, row)).transpose()
}

/// Returns the most recently published checkpoint.
pub fn newest(t: &impl ReadTables) -> Result<Option<v1::CheckpointRecord>, TableError> {
    checkpoint(t, last_two(t)?.0)
}

/// Returns whichever of two consecutive checkpoints has more signatures, since those of the later
/// one may still be arriving. The later one wins a tie.
fn better(earlier: v1::CheckpointRecord, later: v1::CheckpointRecord) -> v1::CheckpointRecord {
    if earlier.signatures.len() > later.signatures.len() { earlier } else { later }
}

/// Returns the checkpoint to show as the log's current state: the better signed of the last two.
pub fn to_show(t: &impl ReadTables) -> Result<Option<v1::CheckpointRecord>, TableError> {
    let (last, before) = last_two(t)?;
    let last = checkpoint(t, last)?;
    Ok(match checkpoint(t, before)? {
        Some(before) => last.map(|last| better(before, last)),
        None => last,
    })
}

/// Returns the first checkpoint that covers log entry `entry`, or its successor if that has more
/// signatures.
pub fn covering(t: &impl ReadTables, entry: u64) -> Result<Option<v1::CheckpointRecord>, TableError> {
    let from = row_key(entry.saturating_add(1));
    let mut heads =
        t.scan(TABLE, &from, &[NODE_KEY], 2)?.into_iter().map(|(_, row)| decode::<v1::CheckpointRecord>(TABLE, row));
    let Some(first) = heads.next().transpose()? else {
        return Ok(None);
    };
    let next = heads.next().transpose()?;
    let more = next.filter(|next| next.signatures.len() > first.signatures.len());
    Ok(Some(more.unwrap_or(first)))
}

/// Returns the public co-signing keys of the control-plane nodes, as lines of a key file.
pub fn cosigners(t: &impl ReadTables) -> Result<Vec<String>, TableError> {
    let rows = t
        .scan(TABLE, &[NODE_KEY], &[NODE_KEY + 1], ALL)?
        .into_iter()
        .map(|(_, row)| String::from_utf8(row.into()).map_err(|_| broken(TABLE)));
    rows.collect()
}

/// Appends the pending batches, and publishes a checkpoint for the resulting size of the log, unless
/// one exists already.
pub(crate) fn publish<T: WriteTables>(s: &mut ApplyContext<'_, T>, origin: &str) -> Result<Answer, TableError> {
    logged_batches::append_pending(s)?;
    let size = log::size(s.tables)?;
    let (last, _) = last_two(s.tables)?;
    let is_new = size > last;
    if is_new {
        let root = Tree::new(|level, n| log::node(s.tables, level, n)).root(size)?;
        let origin = origin.to_owned();
        let record =
            v1::CheckpointRecord { text: Head { origin, size, root }.text(), at_ms: s.now, ..Default::default() };
        let sizes = [size.to_be_bytes(), last.to_be_bytes()].concat();
        put(s.tables, TABLE, &row_key(size), &record);
        s.tables.put(TABLE, b"", &sizes);
    }
    Ok(counted(is_new))
}

/// Forgets batches that their shard has deleted, and thins out the checkpoints that no remaining
/// batch needs. Replies with the number of batches.
pub(crate) fn forget_batches<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::ForgetTraceBatchesOp,
) -> Result<Answer, TableError> {
    let forgotten = logged_batches::forget(s.tables, o)?;
    // A checkpoint covers the entries below its size. The last two are still shown and signed.
    let first_needed = logged_batches::first_needed_entry(s.tables)?.saturating_add(1);
    let before = first_needed.min(last_two(s.tables)?.1);
    thin_out(s.tables, before)?;
    timestamps::delete_below(s.tables, first_needed)?;
    Ok(Answer::Counted(v1::Counted { effective: u32::try_from(forgotten).unwrap_or(u32::MAX), accepted: Vec::new() }))
}

/// Deletes all but the first checkpoint of each day among those with a size below `before`.
fn thin_out(t: &mut impl WriteTables, before: u64) -> Result<(), TableError> {
    let mut cursor: v1::CheckpointCursor = get(t, TABLE, CURSOR)?.unwrap_or_default();
    let from = cursor.size.saturating_add(1);
    if before <= from {
        return Ok(());
    }
    let [from, to] = [from, before].map(row_key);
    for (row_key, row) in t.scan(TABLE, &from, &to, MAX_THINNED)? {
        let day = decode::<v1::CheckpointRecord>(TABLE, row)?.at_ms / DAY_MS;
        if day == cursor.kept_day {
            t.delete(TABLE, &row_key);
        }
        cursor.kept_day = day;
        cursor.size = super::number(TABLE, row_key.get(1..))?;
    }
    put(t, TABLE, CURSOR, &cursor);
    Ok(())
}

pub(super) fn counted(is_new: bool) -> Answer {
    Answer::Counted(v1::Counted { effective: is_new.into(), accepted: Vec::new() })
}

/// Adds a co-signature to a checkpoint, at most one per key. It is not verified here: the proposer
/// has verified it, and so does every reader.
pub(crate) fn cosign<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::CosignOp) -> Result<Answer, TableError> {
    let Some(name) = named(&o.signature) else {
        return Ok(refused("signature", "is no line of a signed note"));
    };
    let Some(mut head) = checkpoint(s.tables, o.size)? else {
        return Ok(refused("size", "no head of this size was published"));
    };
    let known = |line: &String| named(line).as_ref() == Some(&name);
    if head.signatures.len() >= MAX_COSIGNATURES || head.signatures.iter().any(known) {
        return Ok(counted(false));
    }
    head.signatures.push(o.signature);
    put(s.tables, TABLE, &row_key(o.size), &head);
    if !o.node_key.is_empty() {
        let key = key(NODE_KEY, &[name.as_bytes()]);
        s.tables.put(TABLE, &key, o.node_key.as_bytes());
    }
    Ok(counted(true))
}
