//! The events that are reported to a shard: refusals of suppressed recipients, late bounces, complaints and brakes.
//! No change of the queue shows that one of them is a repetition, so each leaves a marker.
use crate::{
    history::events,
    step::{ApplyContext, parse_id, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, event::Kind};
use sealane_types::{DAY_MS, MessageId};

const TABLE: Table = Table::Reported;
/// For how long after the time in a message's id a report about it counts, in milliseconds.
const REPORT_WINDOW_MS: u64 = 30 * DAY_MS;
/// The same for a refusal, which only its relay repeats, and only for seconds. The rest is for clocks
/// that disagree.
const REFUSAL_WINDOW_MS: u64 = 2 * 3_600_000;

/// Each kind of event, the first byte of its markers, and how long they are kept.
const KINDS: [(Kind, u8, u64); 4] = [
    (Kind::Bounced, 1, REPORT_WINDOW_MS),
    (Kind::Complained, 2, REPORT_WINDOW_MS),
    (Kind::Suppressed, 3, REFUSAL_WINDOW_MS),
    (Kind::Braked, 4, REPORT_WINDOW_MS),
];

/// Returns the key of an event's marker, or `None` if such an event is not to be recorded. A report
/// is too old once its marker may be gone. A refusal never is, because its relay needs the event.
fn marker(kind: Kind, id: MessageId, now_ms: u64) -> Option<Vec<u8>> {
    let (_, byte, window_ms) = KINDS.into_iter().find(|(known, ..)| *known == kind)?;
    let is_recent = id.time_ms() >= now_ms.saturating_sub(window_ms);
    (is_recent || kind == Kind::Suppressed).then(|| [[byte].as_slice(), id.as_bytes()].concat())
}

/// Whether an event of this kind would be recorded for `id` at `now_ms`. A leader asks this first,
/// so that a report that is sent over and over causes no log entries.
pub fn is_new(t: &impl ReadTables, kind: Kind, id: MessageId, now_ms: u64) -> Result<bool, TableError> {
    match marker(kind, id, now_ms) {
        Some(key) => Ok(t.get(TABLE, &key)?.is_none()),
        None => Ok(false),
    }
}

/// Adds the event unless it is a repetition, and replies with 1 if it did.
pub(crate) fn record<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::RecordEventOp) -> Result<Answer, TableError> {
    let event = o.event.unwrap_or_default();
    let id = match parse_id(s, &event.id) {
        Ok(id) => id,
        Err(refusal) => return Ok(refusal),
    };
    if event.recipients.len() > events::MAX_RECIPIENTS {
        return Ok(refused("record_event.event.recipients", "too many"));
    }
    let mut reply = v1::Counted::default();
    if let Some(key) = marker(event.kind(), id, s.latest)
        && s.tables.get(TABLE, &key)?.is_none()
    {
        s.tables.put(TABLE, &key, b"");
        s.emit(event);
        reply.effective = 1;
    }
    Ok(Answer::Counted(reply))
}

/// Deletes up to `limit` expired markers of each kind, and returns their number. It writes nothing
/// in a shard without markers, so older cluster versions sweep alike.
pub(crate) fn sweep<T: WriteTables>(s: &mut ApplyContext<'_, T>, limit: usize) -> Result<u32, TableError> {
    let Ok(shard) = u8::try_from(s.group.0) else {
        return Ok(0);
    };
    let mut deleted = 0_u32;
    for (_, byte, window_ms) in KINDS {
        // An id begins with its shard and six bytes of time.
        let [_, _, time @ ..] = s.latest.saturating_sub(window_ms).to_be_bytes();
        let end = [[byte, shard].as_slice(), time.as_slice()].concat();
        for (key, _) in s.tables.scan(TABLE, &[byte], &end, limit)? {
            s.tables.delete(TABLE, &key);
            deleted = deleted.saturating_add(1);
        }
    }
    Ok(deleted)
}
