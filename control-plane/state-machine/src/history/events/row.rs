//! The rows of the event log.
//!
//! A row's key holds the number of its *last* event, so that a scan from any number begins with the
//! row that contains it. The key also holds the group's time, which never runs backwards, so that
//! the sweep and the search by time decode no row.
use crate::{
    records::decode,
    tables::{ReadTables, Table, TableError},
};
use bytes::Bytes;
use sealane_records::v1;

/// One stored row, not yet decoded.
#[derive(Debug)]
pub(super) struct Row {
    /// The sequence number of its last event.
    pub(super) last: u64,
    /// The group's time when it was written, in Unix milliseconds.
    pub(super) written_ms: u64,
    value: Bytes,
}

pub(super) fn key(last: u64, written_ms: u64) -> [u8; 16] {
    ((u128::from(last) << 64) | u128::from(written_ms)).to_be_bytes()
}

/// Returns whether the row with this key has only events of `range`.
pub(crate) fn is_within(key: &[u8], range: v1::EventRange) -> bool {
    let last = key.first_chunk().map(|last| u64::from_be_bytes(*last));
    last.is_some_and(|last| range.expired < last && last <= range.last)
}

fn damaged(reason: &str) -> TableError {
    TableError { table: Table::Event, reason: reason.to_owned() }
}

/// Returns up to `limit` rows, beginning with the first that has an event after `position`.
pub(super) fn rows_after(t: &impl ReadTables, position: u64, limit: usize) -> Result<Vec<Row>, TableError> {
    let start = key(position.saturating_add(1), 0);
    let rows = t.scan(Table::Event, &start, b"", limit)?;
    let parse = |(key, value): (Bytes, Bytes)| {
        let halves = key.first_chunk::<8>().zip(key.last_chunk::<8>());
        let (last, written_ms) = halves.ok_or_else(|| damaged("a key is too short"))?;
        Ok(Row { last: u64::from_be_bytes(*last), written_ms: u64::from_be_bytes(*written_ms), value })
    };
    rows.into_iter().map(parse).collect()
}

impl Row {
    pub(super) fn key(&self) -> [u8; 16] {
        key(self.last, self.written_ms)
    }

    /// Returns the size of the stored row, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.value.len()
    }

    /// Decodes the row, and returns it with the sequence number of its first event.
    pub(super) fn decode(&self) -> Result<(u64, v1::EventRow), TableError> {
        let stored: v1::EventRow = decode(Table::Event, self.value.clone())?;
        let before = self.last.checked_sub(stored.events.len() as u64);
        let before = before.ok_or_else(|| damaged("a row has too many events"))?;
        Ok((before.saturating_add(1), stored))
    }
}
