//! Typed access to the tables.
pub(crate) mod texts;

use crate::tables::{ReadTables, Table, TableError, WriteTables};
use bytes::Bytes;
use prost::Message;
use sealane_records::v1;
use sealane_types::MessageId;

/// Maximum number of recipients that are read by point look-ups instead of a scan.
const FEW: usize = 8;
/// Maximum number of recipients per message, given by the 16-bit recipient number in keys.
pub(crate) const RECIPIENT_LIMIT: usize = 1 << 16;
/// Key in [`Table::Clock`] of the highest cluster version that a command in the log has needed.
pub(crate) const CLUSTER_VERSION_KEY: &[u8] = b"level";
/// Key of the restore's record in [`Table::Cluster`].
pub(crate) const RESTORE: &[u8] = b"restore";

pub(crate) fn decode<M: Message + Default>(table: Table, bytes: Bytes) -> Result<M, TableError> {
    M::decode(bytes).map_err(|e| TableError { table, reason: format!("undecodable record: {e}") })
}

pub(crate) fn get<M: Message + Default>(
    t: &impl ReadTables,
    table: Table,
    key: &[u8],
) -> Result<Option<M>, TableError> {
    t.get(table, key)?.map(|b| decode(table, b)).transpose()
}

pub(crate) fn put(t: &mut impl WriteTables, table: Table, key: &[u8], record: &impl Message) {
    t.put(table, key, &record.encode_to_vec());
}

/// See [`WriteTables::insert`].
pub(crate) fn insert(t: &mut impl WriteTables, table: Table, key: &[u8], record: &impl Message) {
    t.insert(table, key, &record.encode_to_vec());
}

pub(crate) fn recipient_key(id: MessageId, n: u32) -> [u8; 18] {
    let mut key = [0; 18];
    key[..16].copy_from_slice(id.as_bytes());
    // MAX_RECIPIENTS is far below 65536; a larger number finds nothing.
    key[16..].copy_from_slice(&u16::try_from(n).unwrap_or(u16::MAX).to_be_bytes());
    key
}

pub(crate) fn upload_key(id: MessageId, seq: u32) -> [u8; 20] {
    let mut key = [0; 20];
    key[..16].copy_from_slice(id.as_bytes());
    key[16..].copy_from_slice(&seq.to_be_bytes());
    key
}

/// Returns the smallest key after all keys that start with `prefix`, or the empty key if there is
/// none.
pub(crate) fn prefix_end(prefix: &[u8]) -> Vec<u8> {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return end;
        }
    }
    end
}

/// Reads the records of a message's `count` recipients. A missing one is an error.
pub(crate) fn recipients(
    t: &impl ReadTables,
    id: MessageId,
    count: usize,
) -> Result<Vec<v1::RecipientRecord>, TableError> {
    let missing = |n: usize| TableError { table: Table::Recipient, reason: format!("{id}: recipient {n} is missing") };
    if count <= FEW {
        // A few point look-ups are cheaper than creating an iterator.
        return (0..count)
            .map(|n| {
                let key = recipient_key(id, u32::try_from(n).unwrap_or(u32::MAX));
                get(t, Table::Recipient, &key)?.ok_or_else(|| missing(n))
            })
            .collect();
    }
    let rows = t.scan(Table::Recipient, id.as_bytes(), &prefix_end(id.as_bytes()), RECIPIENT_LIMIT)?;
    if rows.len() < count {
        return Err(missing(rows.len()));
    }
    rows.into_iter()
        .enumerate()
        .map(|(n, (key, v))| {
            // Callers use the position in the result as the recipient number, so a gap must be an
            // error.
            if key.as_ref() != recipient_key(id, u32::try_from(n).unwrap_or(u32::MAX)) {
                return Err(missing(n));
            }
            decode(Table::Recipient, v)
        })
        .collect()
}

/// Returns the number of recipients in a message's envelope.
pub(crate) fn recipient_count(m: &v1::MessageRecord) -> usize {
    m.envelope.as_ref().map_or(0, |e| e.recipients.len())
}

pub(crate) fn uploads(t: &impl ReadTables, id: MessageId) -> Result<Vec<(Bytes, v1::UploadRecord)>, TableError> {
    t.scan(Table::Upload, id.as_bytes(), &prefix_end(id.as_bytes()), usize::MAX)?
        .into_iter()
        .map(|(k, v)| Ok((k, decode(Table::Upload, v)?)))
        .collect()
}

/// Reads the stored clock record. A handler has the current one in its `ApplyContext`.
pub(crate) fn clock(t: &impl ReadTables) -> Result<v1::ClockRecord, TableError> {
    Ok(get(t, Table::Clock, b"")?.unwrap_or_default())
}
