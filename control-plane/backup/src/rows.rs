//! The records of a backup: rows of the state machine's tables, and chunks of message bodies.
use bytes::{Buf, Bytes};
use sealane_state_machine::Table;

/// The table number that marks a body chunk, as in a snapshot. Real tables have non-zero numbers.
const BODY: u8 = 0;

/// One key-value record of a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The record's table, or `None` for a body chunk.
    pub table: Option<Table>,
    /// The key within the table and group. The key of a body chunk is its log index.
    pub key: Bytes,
    /// The stored value.
    pub value: Bytes,
}

/// Returns the sort position of a table within a group. Bodies (`None`) come last.
pub(crate) fn rank(table: Option<Table>) -> u8 {
    table.map_or(u8::MAX, |t| t as u8)
}

impl Row {
    /// Decodes the value as the Protobuf message `M`.
    pub fn decode<M: prost::Message + Default>(&self) -> Result<M, prost::DecodeError> {
        M::decode(self.value.clone())
    }

    pub(crate) fn sort_key(&self) -> (u8, &[u8]) {
        (rank(self.table), &self.key)
    }
}

/// Appends a record to a frame's payload. Returns `None` if the length of the key or the value
/// exceeds `u32`.
pub(crate) fn encode(out: &mut Vec<u8>, table: u8, key: &[u8], value: &[u8]) -> Option<()> {
    out.push(table);
    for field in [key, value] {
        out.extend_from_slice(&u32::try_from(field.len()).ok()?.to_be_bytes());
        out.extend_from_slice(field);
    }
    Some(())
}

/// Removes the next record from the front of a frame's payload. The error describes how the payload
/// is malformed.
pub(crate) fn next(payload: &mut Bytes) -> Result<Option<Row>, String> {
    if payload.is_empty() {
        return Ok(None);
    }
    let table = match payload.get_u8() {
        BODY => None,
        n => Some(Table::from_number(n).ok_or_else(|| format!("a record of table {n}"))?),
    };
    let mut field = || {
        let length = payload.try_get_u32().map_err(|_| "a record without length")?;
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if length > payload.len() {
            return Err("a record longer than its frame");
        }
        Ok(payload.split_to(length))
    };
    let key = field()?;
    let value = field()?;
    Ok(Some(Row { table, key, value }))
}
