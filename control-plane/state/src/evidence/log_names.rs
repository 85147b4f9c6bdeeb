//! The names of the evidence log. The rows share a table with the checkpoints.
//!
//! | key | value |
//! |---|---|
//! | 5, name | the size at which the log of this name ends |
//!
//! Lost nodes may have extended the log differently than a lone survivor does. The survivor
//! therefore continues the tree under a new name. The old name keeps only what is certain to have
//! been committed, and proofs of earlier records stay valid under both.
use super::{broken, checkpoints, key, keys::keys, number, timestamps};
use crate::{
    records::put,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_evidence::{SigningKey, checkpoint::Head};
use sealane_records::v1;

const TABLE: Table = Table::Checkpoint;
const END: u8 = 5;

/// Returns the name of a key as its signatures give it.
fn name_of(record: &v1::TraceKeyRecord) -> Result<String, TableError> {
    let key = SigningKey::new(&record.name, &record.seed).map_err(|_| broken(Table::TraceKey))?;
    Ok(key.public().name().to_owned())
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

/// Ends the current log, and begins one that is named after `first_key`.
pub(crate) fn begin(
    t: &mut impl WriteTables,
    index: u64,
    first_key: &v1::TraceKeyRecord,
) -> Result<(), TableError> {
    // A checkpoint gets cosignatures and time stamps only after it is committed.
    let mut committed = timestamps::last(t)?.map_or(0, |(size, _)| size);
    let (mut after, mut uncertain) = (committed, Vec::new());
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
        put(t, TABLE, &checkpoints::row_key(head.size), &record);
    }
    if let Some(current) = keys(t)?.pop() {
        let row = key(END, &[name_of(&current)?.as_bytes()]);
        t.put(TABLE, &row, &committed.to_be_bytes());
    }
    put(t, Table::TraceKey, &index.to_be_bytes(), first_key);
    Ok(())
}
