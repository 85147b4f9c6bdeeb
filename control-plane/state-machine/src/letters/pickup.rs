//! Pick-up: the links with which recipients answer an offer, or read a message, in a browser.
//!
//! ```text
//!  offer    WAITING ─► ACCEPTED, REFUSED or EXPIRED    the state of its certified delivery
//!  message  WAITING ─┬─► OPENED ─► CLOSED              the recipient then counts as delivered
//!                    └─► EXPIRED                       the message then bounces
//! ```
//!
//! These states follow the recipient's `Letter`. The link of an accepted offer also shows the message
//! while that letter is kept.
//!
//! An answer on the page goes through the same function as a signed reply, so only the first of
//! them counts. Anybody can make a relay send a visit, so the leader calls [`preview`] first, and
//! proposes only what changes a record. The limits in `pickup_codes.rs` bound how often that can happen.
//!
//! | key | value |
//! |---|---|
//! | 0, message id, recipient number (u16 BE), kind (u8) | `PickupRecord` |
//! | 1, deadline in Unix milliseconds (u64 BE), the key above | empty |
pub(crate) mod removal;
mod transition;

use super::certified;
use crate::{
    records::{get, put, recipient_key},
    step::ApplyContext,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_records::v1::{self, Letter, command_reply::Result as Answer, pickup_op::Step};
use sealane_types::MessageId;
use transition::transition;

const TABLE: Table = Table::Pickup;
const RECORD: u8 = 0;
const DEADLINE: u8 = 1;
/// The last byte of a record's key, which is the kind of its link.
const OFFER: u8 = 1;
const MESSAGE: u8 = 2;
/// The length of a key of the index of deadlines, without the record's key at its end.
const DEADLINE_PREFIX_BYTES: usize = 9;
/// Maximum number of records that one clean-up deletes.
const MAX_CLEANUP_ROWS: usize = 1000;

/// Returns the reply to `op` at `now_ms` if applying it would change nothing, and otherwise `None`.
pub fn preview(t: &impl ReadTables, op: &v1::PickupOp, now_ms: u64) -> Result<Option<v1::PickupReply>, TableError> {
    let transition = transition(t, op, now_ms)?;
    Ok(transition.write.is_none().then_some(transition.reply))
}

/// Returns whether the offer of this delivery has a link.
pub fn has_link(t: &impl ReadTables, offer: &v1::CertifiedRecord) -> Result<bool, TableError> {
    let key = crate::evidence::key(RECORD, &[&certified::key(offer)[..], &[OFFER][..]]);
    Ok(get::<v1::PickupRecord>(t, TABLE, &key)?.is_some())
}

fn record_key(id: MessageId, recipient: u32, kind: u8) -> Vec<u8> {
    crate::evidence::key(RECORD, &[&recipient_key(id, recipient), &[kind]])
}

/// Returns the link at which a recipient reads a message.
pub(crate) fn message_link(
    t: &impl ReadTables,
    id: MessageId,
    recipient: u32,
) -> Result<Option<v1::PickupRecord>, TableError> {
    get(t, TABLE, &record_key(id, recipient, MESSAGE))
}

/// Stores the link to a message with its new letter.
pub(crate) fn store_letter(
    t: &mut impl WriteTables,
    id: MessageId,
    recipient: u32,
    mut link: v1::PickupRecord,
    letter: Letter,
) {
    link.letter = Some(Box::new(letter));
    put(t, TABLE, &record_key(id, recipient, MESSAGE), &link);
}

/// Returns whether the row with this key is a `PickupRecord`.
pub fn is_record_key(key: &[u8]) -> bool {
    key.first() == Some(&RECORD)
}

/// Applies one step. Repeating it changes nothing more.
pub(crate) fn apply<T: WriteTables>(s: &mut ApplyContext<'_, T>, op: &v1::PickupOp) -> Result<Answer, TableError> {
    if let Some(Step::ForgetBeforeMs(before_ms)) = op.step {
        return forget(s, before_ms);
    }
    let transition = transition(s.tables, op, s.now)?;
    if let Some(answer) = transition.answer {
        certified::answer(s, answer)?;
    } else if let Some((delivery, letter)) = transition.delivery {
        certified::store(s, delivery, letter)?;
    }
    if let Some((key, record)) = transition.write {
        let deadline_ms = record.registration.as_ref().map_or(0, |r| r.deadline_ms);
        s.tables.put(TABLE, &deadline_key(deadline_ms, &key), b"");
        put(s.tables, TABLE, &key, &record);
    }
    Ok(Answer::Pickup(Box::new(transition.reply)))
}

fn deadline_key(deadline_ms: u64, record_key: &[u8]) -> Vec<u8> {
    crate::evidence::key(DEADLINE, &[&deadline_ms.to_be_bytes(), record_key])
}

/// Returns up to `limit` rows of the index of deadlines that precede `before_ms`.
fn old(t: &impl ReadTables, before_ms: u64, limit: usize) -> Result<Vec<(Bytes, Bytes)>, TableError> {
    t.scan(TABLE, &[DEADLINE], &deadline_key(before_ms, &[]), limit)
}

/// Returns whether a record has a deadline before `before_ms`.
pub fn is_any_old(t: &impl ReadTables, before_ms: u64) -> Result<bool, TableError> {
    Ok(!old(t, before_ms, 1)?.is_empty())
}

/// Deletes some records whose deadline precedes `before_ms`, and replies with their number.
fn forget<T: WriteTables>(s: &mut ApplyContext<'_, T>, before_ms: u64) -> Result<Answer, TableError> {
    let old = old(s.tables, before_ms.min(s.now), MAX_CLEANUP_ROWS)?;
    for (key, _) in &old {
        let record_key = key.get(DEADLINE_PREFIX_BYTES..).unwrap_or_default();
        s.tables.delete(TABLE, record_key);
        s.tables.delete(TABLE, key);
    }
    Ok(Answer::Counted(v1::Counted { effective: u32::try_from(old.len()).unwrap_or(u32::MAX), accepted: Vec::new() }))
}
