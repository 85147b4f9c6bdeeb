//! The names of the evidence log. The rows share a table with the checkpoints.
//!
//! | key | value |
//! |---|---|
//! | 5, name | the size at which the log of this name ends |
//!
//! Lost nodes may have extended the log differently than a lone survivor or a restored cluster does.
//! These therefore continue the tree under a new name. The old name keeps only what is certain to
//! have been committed, and proofs of earlier records stay valid under both.
use super::{
    broken, checkpoints, key,
    keys::{keys, public_key},
    number, timestamps,
};
use crate::{
    records::put,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_evidence::checkpoint::Head;
use sealane_records::v1;

const TABLE: Table = Table::Checkpoint;
const END: u8 = 5;

/// Returns the name of a key as its signatures give it.
fn name_of(record: &v1::TraceKeyRecord) -> Result<String, TableError> {
    let key = public_key(record).ok_or_else(|| broken(Table::TraceKey))?;
    Ok(key.name().to_owned())
}

fn end(t: &impl ReadTables, name: &str) -> Result<Option<u64>, TableError> {
    let row = t.get(TABLE, &key(END, &[name.as_bytes()]))?;
    row.map(|row| number(TABLE, Some(&row))).transpose()
}

/// Returns the name under which a key called `signer` may sign the first `size` entries: its own,
/// or that of the first log which reaches so far.
pub fn log_name(t: &impl ReadTables, signer: &str, size: u64) -> Result<String, TableError> {
    let reaches = |name: &str| end(t, name).map(|end| end.is_none_or(|end| size <= end));
    if reaches(signer)? {
        return Ok(signer.to_owned());
    }
    for record in keys(t)? {
        let name = name_of(&record)?;
        if reaches(&name)? {
            return Ok(name);
        }
    }
    Err(broken(Table::TraceKey))
}

/// Returns the name of the log that a restore begins at `now_ms`. The cluster's name is cut so that
/// the rest survives the limit on the names of keys.
pub fn restored_log_name(cluster_name: &str, now_ms: u64) -> String {
    format!("{cluster_name:.63}/trace/restored.{now_ms}")
}

/// Ends the current log, and begins one that is named after `first_key`.
pub(crate) fn begin(t: &mut impl WriteTables, index: u64, first_key: &v1::TraceKeyRecord) -> Result<(), TableError> {
    let committed = rename_uncertain(t, 0, first_key)?;
    if let Some(current) = keys(t)?.pop() {
        set_end(t, &name_of(&current)?, committed);
    }
    put(t, Table::TraceKey, &index.to_be_bytes(), first_key);
    Ok(())
}

/// Ends the log of a backup, once all its rows are restored. The newest key is that of the new log. The
/// keys that this cluster made before the restore get an empty log, unless they share a name with the
/// backup's.
pub(crate) fn end_restored(t: &mut impl WriteTables) -> Result<(), TableError> {
    let mut earlier = keys(t)?;
    let Some(first_key) = earlier.pop() else {
        return Ok(());
    };
    // Only the last checkpoint of a backup can be uncommitted. This also bounds the work.
    let certain = checkpoints::last_two(t)?.1;
    let committed = rename_uncertain(t, certain, &first_key)?;
    // The backup's keys come first, and have no seeds.
    for record in earlier {
        let name = name_of(&record)?;
        if end(t, &name)?.is_none() {
            set_end(t, &name, if record.seed.is_empty() { committed } else { 0 });
        }
    }
    Ok(())
}

fn set_end(t: &mut impl WriteTables, name: &str, size: u64) {
    t.put(TABLE, &key(END, &[name.as_bytes()]), &size.to_be_bytes());
}

/// Moves the checkpoints that may never have been committed to the log of `first_key`, and returns
/// the size of the last of the others. Those up to the size `certain` are known to be committed.
fn rename_uncertain(t: &mut impl WriteTables, certain: u64, first_key: &v1::TraceKeyRecord) -> Result<u64, TableError> {
    // A checkpoint gets cosignatures and time stamps only after it is committed.
    let mut committed = timestamps::last(t)?.map_or(0, |(size, _)| size).max(certain);
    let mut after = committed;
    let mut uncertain = Vec::new();
    while let Some(record) = checkpoints::next(t, after)? {
        let head = Head::parse(&record.text).ok_or_else(|| broken(TABLE))?;
        after = head.size;
        if record.signatures.is_empty() {
            uncertain.push((head, record));
        } else {
            committed = after;
            uncertain.clear();
        }
    }
    for (mut head, mut record) in uncertain {
        head.origin = name_of(first_key)?;
        record.text = head.text();
        record.log_signature.clear();
        put(t, TABLE, &checkpoints::row_key(head.size), &record);
    }
    Ok(committed)
}
