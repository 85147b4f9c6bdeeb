//! Appending the events of one log entry.
use super::row;
use crate::{
    cluster_version::reached,
    step::ApplyContext,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use prost::{
    Message,
    encoding::{WireType, encode_key, encode_varint, uint64},
};
use sealane_records::{gates, v1};
use sealane_types::GroupId;

/// Size at which a row is closed, in bytes. It bounds what a reader decodes to get one event.
const FULL_ROW_BYTES: usize = 64 << 10;
/// Capacity with which a row begins, in bytes. It holds the event of a usual message.
const INITIAL_ROW_BYTES: usize = 512;

// The field numbers of `EventRow`.
const EVENTS: u32 = 1;
const AT_MS: u32 = 2;

/// The events of the entry that is being applied.
#[derive(Debug)]
pub(crate) struct EventWriter {
    /// The sequence number of the shard's last event so far.
    last: u64,
    /// The encoded events that are in no stored row yet.
    row: Vec<u8>,
}

impl EventWriter {
    pub(crate) fn new(range: v1::EventRange) -> Self {
        Self { last: range.last, row: Vec::new() }
    }

    fn close_row(&mut self, t: &mut impl WriteTables, now: u64, latest: u64) {
        if !self.row.is_empty() {
            uint64::encode(AT_MS, &now, &mut self.row);
            t.put(Table::Event, &row::key(self.last, latest), &self.row);
            self.row.clear();
        }
    }
}

/// Appends the length-delimited Protobuf field `number`, whose content `write` appends.
pub(super) fn nested(number: u32, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    write(out);
    let end = out.len();
    // The length is known only now, so the field's header is appended and then moved to the front.
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint((end - start) as u64, out);
    let header = out.len() - end;
    out[start..].rotate_right(header);
}

impl<T: WriteTables> ApplyContext<'_, T> {
    /// Appends an event to the shard's log, which gives it its `sequence` and `at_ms`. Does nothing
    /// in a group without an event log. The event should have at most
    /// [`MAX_RECIPIENTS`](super::MAX_RECIPIENTS) recipients.
    pub(crate) fn emit(&mut self, event: v1::Event) {
        self.emit_encoded(|out| event.encode_raw(out));
    }

    /// Like `emit`, for an event whose fields `write` appends in Protobuf encoding.
    pub(super) fn emit_encoded(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let Some(writer) = &mut self.events else {
            return;
        };
        writer.row.reserve(INITIAL_ROW_BYTES);
        nested(EVENTS, &mut writer.row, write);
        writer.last += 1;
        if writer.row.len() >= FULL_ROW_BYTES {
            writer.close_row(self.tables, self.now, self.latest);
        }
    }
}

/// Begins a shard's event log if the shard has reached the cluster version for it. The clock record
/// then shows that there is one, so that commands for mail need not read the version.
pub(crate) fn enable(t: &impl ReadTables, group: GroupId, record: &mut v1::ClockRecord) -> Result<(), TableError> {
    if group != GroupId::META && record.events.is_none() && reached(t)? >= gates::EVENTS {
        record.events = Some(v1::EventRange::default());
    }
    Ok(())
}

/// Stores the events that an entry has emitted.
pub(crate) fn store<T: WriteTables>(s: &mut ApplyContext<'_, T>) {
    if let (Some(writer), Some(range)) = (&mut s.events, &mut s.clock.events) {
        writer.close_row(s.tables, s.now, s.latest);
        range.last = writer.last;
    }
}
