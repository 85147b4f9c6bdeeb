//! Look-up of a message's history, both while it is queued and after it has ended.
use super::{BY_MESSAGE_ID, hash, id_of, is_open, parts};
use crate::{
    queries,
    records::{decode, get, prefix_end},
    tables::{ReadTables, Table, TableError},
};
use bytes::Bytes;
use prost::Message;
use sealane_records::v1;
use sealane_types::MessageId;

/// Maximum number of steps returned for one message. `MAX_STEP_BYTES` limits their total size in
/// bytes.
const MAX_STEPS: usize = 1000;
const MAX_STEP_BYTES: usize = 1 << 20;
/// Maximum number of messages returned for one Message-ID. `MAX_BYTES` limits their total size in
/// bytes.
const MAX_MESSAGES: usize = 100;
const MAX_BYTES: usize = 4 << 20;

/// Returns the history of the message with this queue id.
pub fn message(t: &impl ReadTables, id: MessageId) -> Result<Option<v1::MessageHistory>, TableError> {
    // Check the queue before the history, or a message that ends in between would be missed.
    let found = match queries::message(t, id)? {
        Some(m) => Some(of_waiting(m)),
        None => get(t, Table::History, id.as_bytes())?,
    };
    let Some(mut found) = found else {
        return Ok(None);
    };
    found.id = Bytes::copy_from_slice(id.as_bytes());
    let ended = found.ended_at_ms > 0;
    if ended && found.recipients.iter().any(|p| is_open(p.state())) {
        // An operator removed the message while it had unsettled recipients. The audit record of
        // the same log entry says who.
        found.ended_by = get(t, Table::Audit, &found.log_index.to_be_bytes())?;
    }
    steps(t, id, &mut found)?;
    Ok(Some(found))
}

pub(crate) fn of_waiting(m: queries::StoredMessage) -> v1::MessageHistory {
    v1::MessageHistory {
        recipients: parts(&m.recipients),
        envelope: m.record.envelope,
        entry: m.record.entry,
        trace: m.record.trace,
        size: m.record.size,
        enqueued_at_ms: m.record.enqueued_at_ms,
        returned: m.record.returned,
        hold: m.record.hold,
        expires_at_ms: m.record.expires_at_ms,
        ..Default::default()
    }
}

fn steps(t: &impl ReadTables, id: MessageId, found: &mut v1::MessageHistory) -> Result<(), TableError> {
    let first = [id.as_bytes().as_slice(), &[0]].concat();
    let behind = prefix_end(id.as_bytes());
    let mut bytes = 0;
    for (_, value) in t.scan(Table::History, &first, &behind, MAX_STEPS + 1)? {
        bytes += value.len();
        if found.steps.len() == MAX_STEPS || bytes > MAX_STEP_BYTES {
            found.more_steps = true;
            break;
        }
        found.steps.push(decode(Table::History, value)?);
    }
    found.steps.sort_by_key(|step| step.at_ms);
    Ok(())
}

/// Returns the history of all messages with this Message-ID, given without angle brackets, in order
/// of arrival. The flag says whether the list was truncated.
pub fn by_message_id(t: &impl ReadTables, message_id: &str) -> Result<(Vec<v1::MessageHistory>, bool), TableError> {
    let mut first = vec![BY_MESSAGE_ID];
    first.extend_from_slice(&hash(message_id).to_be_bytes());
    let behind = prefix_end(&first);
    let rows = t.scan(Table::HistoryIndex, &first, &behind, MAX_MESSAGES + 1)?;
    let mut found = Vec::new();
    let mut bytes = 0;
    let more = rows.len() > MAX_MESSAGES;
    for (key, _) in rows.into_iter().take(MAX_MESSAGES) {
        let Some(m) = message(t, id_of(&key)?)? else {
            continue;
        };
        if m.entry.as_ref().is_none_or(|e| e.message_id != message_id) {
            continue;
        }
        bytes += m.encoded_len();
        if bytes > MAX_BYTES && !found.is_empty() {
            return Ok((found, true));
        }
        found.push(m);
    }
    Ok((found, more))
}
