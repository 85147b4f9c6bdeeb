//! The message history, which records delivery attempts and outcomes for later look-up.
//!
//! | table | key | value |
//! |---|---|---|
//! | History | message id | `MessageHistory` |
//! | History | message id, recipient (u16 BE), step slot (u8) | `MessageHistoryStep` |
//! | HistoryIndex | empty | `MessageHistoryCursor` |
//! | HistoryIndex | 1, hash of the Message-ID (u64 BE), message id | empty |
//! | HistoryIndex | 2, log index (u64 BE), message id | `MessageHistoryEnd` |
//!
//! A message that is delivered at the first attempt costs its `MessageHistory` and two index rows
//! of a few dozen bytes. Only the expiry of trace batches depends on these tables, so a replica
//! with less history makes the same decisions about mail.
pub mod daily_accounts;
pub mod events;
pub mod forget;
pub(crate) mod look_up;
pub mod mail_records;
pub mod refusals;
pub mod reported;
pub(crate) mod tls;
pub mod traffic;
pub mod webhooks;

pub use look_up::{by_message_id, message};

use crate::{
    records::{decode, get, prefix_end, put},
    step::{ApplyContext, Effect},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{self, recipient_record::State};
use sealane_types::MessageId;
use std::borrow::Cow;

/// Maximum number of parts (groups of recipients with the same outcome) per record that keep the
/// SMTP reply and TLS details. Remote servers control the size of these.
const MAX_DETAILED_PARTS: usize = 200;
/// Number of parts per record that keep the fingerprint of the recipient's key. Later recipients can share a
/// part again, so that their replies are kept.
const MAX_PARTS_WITH_KEYS: usize = 100;
/// Number of preceding parts that are searched for one that a recipient can join.
const NEAR: usize = 16;
/// Number of a recipient's earliest attempts that are kept. The `LAST` most recent ones are kept
/// too.
const FIRST: u32 = 16;
const LAST: u32 = 48;
/// The step slot for a permanent failure, which is a recipient's final step.
const FAILURE: u8 = 0;

const CURSOR: &[u8] = b"";
const BY_MESSAGE_ID: u8 = 1;
const BY_END: u8 = 2;

/// Hashes a Message-ID with FNV-1a; 0 means that there is none. Collision resistance is pointless
/// here, since an attacker could simply give many messages the same Message-ID.
fn hash(message_id: &str) -> u64 {
    if message_id.is_empty() {
        return 0;
    }
    let step = |h: u64, b: u8| (h ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3);
    message_id.bytes().fold(0xcbf2_9ce4_8422_2325, step).max(1)
}

fn hash_of(m: &v1::MessageRecord) -> u64 {
    m.entry.as_ref().map_or(0, |e| hash(&e.message_id))
}

fn index_key(kind: u8, number: u64, id: MessageId) -> [u8; 25] {
    let mut key = [kind; 25];
    key[1..9].copy_from_slice(&number.to_be_bytes());
    key[9..].copy_from_slice(id.as_bytes());
    key
}

fn step_key(id: MessageId, recipient: u32, byte: u8) -> [u8; 19] {
    let mut key = [byte; 19];
    key[..16].copy_from_slice(id.as_bytes());
    key[16..18].copy_from_slice(&u16::try_from(recipient).unwrap_or(u16::MAX).to_be_bytes());
    key
}

/// Returns the step slot for attempt number `attempts`. After the first `FIRST` attempts, the slots
/// form a ring of size `LAST`.
fn byte(attempts: u32) -> u8 {
    let slot = if attempts <= FIRST { attempts } else { FIRST + 1 + (attempts - FIRST - 1) % LAST };
    u8::try_from(slot).unwrap_or(u8::MAX)
}

fn is_open(state: State) -> bool {
    matches!(state, State::Waiting | State::Leased | State::Held)
}

/// Adds recipient number `n` to a recent part with the same outcome, or starts a new part.
fn add(parts: &mut Vec<v1::MessageHistoryPart>, n: u32, r: &v1::RecipientRecord) {
    let due_ms = if is_open(r.state()) { r.due_ms } else { 0 };
    let (reply, tls) = if parts.len() < MAX_DETAILED_PARTS { (&r.last_reply, &r.last_tls) } else { (&None, &None) };
    let mut reply = Cow::Borrowed(reply);
    let has_key = |reply: &v1::Reply| reply.handling.as_ref().is_some_and(|h| h.encryption.is_some());
    if parts.len() >= MAX_PARTS_WITH_KEYS && Option::as_ref(&reply).is_some_and(has_key) {
        let handling = reply.to_mut().iter_mut().flat_map(|reply| &mut reply.handling);
        for key in handling.flat_map(|handling| &mut handling.encryption) {
            key.fingerprint.clear();
        }
    }
    let same = |p: &&mut v1::MessageHistoryPart| {
        let of = (p.state, p.attempts, p.last_attempt_ms, p.due_ms);
        of == (r.state, r.attempts, r.last_attempt_ms, due_ms)
            && p.holder == r.holder
            && p.reply == *reply
            && p.tls == *tls
            && p.decisions == r.decisions
    };
    if let Some(part) = parts.iter_mut().rev().take(NEAR).find(same) {
        part.recipients.push(n);
        return;
    }
    parts.push(v1::MessageHistoryPart {
        recipients: vec![n],
        state: r.state,
        attempts: r.attempts,
        last_attempt_ms: r.last_attempt_ms,
        due_ms,
        reply: reply.into_owned(),
        tls: tls.clone(),
        holder: r.holder.clone(),
        decisions: r.decisions.clone(),
    });
}

fn parts(recipients: &[v1::RecipientRecord]) -> Vec<v1::MessageHistoryPart> {
    let mut parts = Vec::new();
    for (n, r) in (0..).zip(recipients) {
        add(&mut parts, n, r);
    }
    parts
}

/// Adds a message to the index by Message-ID.
pub(crate) fn list<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId, m: &v1::MessageRecord) {
    let hash = hash_of(m);
    if hash != 0 {
        let key = index_key(BY_MESSAGE_ID, hash, id);
        s.tables.put(Table::HistoryIndex, &key, b"");
    }
}

/// Removes an aborted message from the index by Message-ID, since it counts as never accepted.
pub(crate) fn unlist<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId, m: &v1::MessageRecord) {
    let hash = hash_of(m);
    if hash != 0 {
        let key = index_key(BY_MESSAGE_ID, hash, id);
        s.tables.delete(Table::HistoryIndex, &key);
    }
}

/// A builder for the history step with the deferrals and failures of one log entry. Successful
/// deliveries need no step, because the message's final record shows them.
#[derive(Debug, Default)]
pub(crate) struct Results {
    step: v1::MessageHistoryStep,
    /// The recipient number and step slot under which the step is stored.
    slot: Option<(u32, u8)>,
}

impl Results {
    /// Starts a step whose failures are reported by `dsn`, if there is one.
    pub(crate) fn new(dsn: Option<&v1::EnqueueOp>) -> Self {
        let mut results = Self::default();
        results.step.report = dsn.map(|dsn| dsn.id.clone()).unwrap_or_default();
        results
    }

    /// Adds recipient number `n` in its state after the attempt that `relay` made.
    pub(crate) fn add(&mut self, n: u32, r: &v1::RecipientRecord, relay: String) {
        if r.state() == State::Delivered {
            return;
        }
        self.step.relay = relay;
        add(&mut self.step.parts, n, r);
        let failure = !is_open(r.state());
        match self.slot {
            Some((_, FAILURE)) => {}
            Some(_) if !failure => {}
            _ if failure => self.slot = Some((n, FAILURE)),
            _ => self.slot = Some((n, byte(r.attempts))),
        }
    }

    pub(crate) fn keep<T: WriteTables>(mut self, s: &mut ApplyContext<'_, T>, id: MessageId) {
        if let Some((n, byte)) = self.slot {
            self.step.at_ms = s.now;
            put(s.tables, Table::History, &step_key(id, n, byte), &self.step);
        }
    }
}

/// Writes the final history record of a message that leaves the queue, with the last state of its
/// recipients.
pub(crate) fn end<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: v1::MessageRecord,
    recipients: &[v1::RecipientRecord],
) -> Result<(), TableError> {
    let end = v1::MessageHistoryEnd {
        ended_at_ms: s.latest,
        number: s.clock.finished,
        message_id_hash: hash_of(&m),
        steps: recipients.iter().any(|r| r.state() != State::Delivered || r.attempts != 1),
    };
    let history = v1::MessageHistory {
        // The plan has served its purpose, and has addresses that `message forget` would not find.
        envelope: m.envelope.map(|e| v1::Envelope { plan: None, ..e }),
        entry: m.entry,
        trace: m.trace,
        size: m.size,
        enqueued_at_ms: m.enqueued_at_ms,
        ended_at_ms: s.latest,
        log_index: s.record_index(),
        returned: m.returned,
        recipients: parts(recipients),
        ..Default::default()
    };
    put(s.tables, Table::History, id.as_bytes(), &history);
    let key = index_key(BY_END, s.record_index(), id);
    put(s.tables, Table::HistoryIndex, &key, &end);
    Ok(())
}

/// Deletes the history of messages that ended before `before_ms`, or that are not among the last
/// `messages` to end; 0 disables either limit. Deletes about `limit` records at most, and returns
/// their number. If `stays` is true for a message, its `MessageHistory` is left for
/// [`delete_retained`] to delete.
pub(crate) fn sweep<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    before_ms: u64,
    messages: u64,
    limit: usize,
    stays: impl Fn(&T, MessageId) -> Result<bool, TableError>,
) -> Result<u32, TableError> {
    if before_ms == 0 && messages == 0 {
        return Ok(0);
    }
    let before_ms = before_ms.min(s.latest);
    let finished = s.clock.finished;
    let cursor: v1::MessageHistoryCursor = get(s.tables, Table::HistoryIndex, CURSOR)?.unwrap_or_default();
    // Resume at the cursor to skip tombstones. New rows never precede it, because they are keyed by
    // log index.
    let first = [BY_END];
    let start = cursor.swept_to.as_ref().max(&first);
    let mut room = limit;
    let mut last = None;
    for (key, value) in s.tables.scan(Table::HistoryIndex, start, &[BY_END + 1], limit)? {
        let end: v1::MessageHistoryEnd = decode(Table::HistoryIndex, value)?;
        let old = end.ended_at_ms < before_ms;
        let superfluous = messages > 0 && end.number.saturating_add(messages) <= finished;
        if room == 0 || !(old || superfluous) {
            break;
        }
        let id = id_of(&key)?;
        let stays = stays(s.tables, id)?;
        if !forget(s, id, &end, stays, &mut room)? {
            break;
        }
        s.tables.delete(Table::HistoryIndex, &key);
        s.effects.push(Effect::Forgotten(id));
        last = Some(key);
    }
    if let Some(key) = last {
        let swept_to = [key.as_ref(), &[0]].concat().into();
        let cursor = v1::MessageHistoryCursor { swept_to };
        put(s.tables, Table::HistoryIndex, CURSOR, &cursor);
    }
    Ok(u32::try_from(limit - room).unwrap_or(u32::MAX))
}

/// Returns the log index at which the message ended that [`sweep`] deleted last, or 0 if it has
/// deleted none.
pub(crate) fn swept_index(t: &impl ReadTables) -> Result<u64, TableError> {
    let cursor: v1::MessageHistoryCursor = get(t, Table::HistoryIndex, CURSOR)?.unwrap_or_default();
    let index = cursor.swept_to.get(1..).and_then(<[u8]>::first_chunk);
    Ok(index.map_or(0, |index| u64::from_be_bytes(*index)))
}

/// Extracts the message id from a key of the history index.
fn id_of(key: &[u8]) -> Result<MessageId, TableError> {
    let id = key.get(9..).unwrap_or_default();
    MessageId::from_slice(id).map_err(|e| TableError { table: Table::HistoryIndex, reason: e.to_string() })
}

/// Deletes a message's history rows, and subtracts their number from the budget `room`. Returns
/// `false` if the budget ran out and rows may remain.
fn forget<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    end: &v1::MessageHistoryEnd,
    stays: bool,
    room: &mut usize,
) -> Result<bool, TableError> {
    if end.message_id_hash != 0 {
        let key = index_key(BY_MESSAGE_ID, end.message_id_hash, id);
        s.tables.delete(Table::HistoryIndex, &key);
    }
    if !end.steps {
        if !stays {
            s.tables.delete(Table::History, id.as_bytes());
        }
        *room -= 1;
        return Ok(true);
    }
    let behind = prefix_end(id.as_bytes());
    let first = if stays { [id.as_bytes().as_slice(), &[0]].concat() } else { id.as_bytes().to_vec() };
    let rows = s.tables.scan(Table::History, &first, &behind, *room)?;
    for (key, _) in &rows {
        s.tables.delete(Table::History, key);
    }
    *room -= rows.len();
    Ok(*room > 0)
}

/// The outcome of [`remove`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Removal {
    Removed,
    NotFound,
    /// The budget ran out. The message's record goes last, so a later call finds the rest.
    Incomplete,
}

/// Deletes the history of one finished message ahead of its time, even if it is retained for its
/// trace record. Subtracts the number of rows from the budget `room`, which must not be 0.
pub(crate) fn remove<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    room: &mut usize,
) -> Result<Removal, TableError> {
    let Some(m) = get::<v1::MessageHistory>(s.tables, Table::History, id.as_bytes())? else {
        return Ok(Removal::NotFound);
    };
    let key = index_key(BY_END, m.log_index, id);
    if let Some(end) = get::<v1::MessageHistoryEnd>(s.tables, Table::HistoryIndex, &key)? {
        if !forget(s, id, &end, true, room)? {
            return Ok(Removal::Incomplete);
        }
        s.tables.delete(Table::HistoryIndex, &key);
    }
    s.tables.delete(Table::History, id.as_bytes());
    s.effects.push(Effect::Forgotten(id));
    Ok(Removal::Removed)
}

/// Returns the range of the keys in the index that list the finished messages. Each of these keys
/// ends with the message id.
pub(crate) fn finished_keys(t: &impl ReadTables) -> Result<(Vec<u8>, Vec<u8>), TableError> {
    let cursor: v1::MessageHistoryCursor = get(t, Table::HistoryIndex, CURSOR)?.unwrap_or_default();
    let start = cursor.swept_to.to_vec().max(vec![BY_END]);
    Ok((start, vec![BY_END + 1]))
}

/// Deletes the `MessageHistory` that [`sweep`] retained for a message. Does nothing if the sweep
/// has not reached the message yet.
pub(crate) fn delete_retained<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId) -> Result<(), TableError> {
    let Some(m) = get::<v1::MessageHistory>(s.tables, Table::History, id.as_bytes())? else {
        return Ok(());
    };
    if !is_listed(s.tables, id, &m)? {
        s.tables.delete(Table::History, id.as_bytes());
    }
    Ok(())
}

/// Returns whether a finished message is still in the history, and not only retained for its trace
/// record.
pub(crate) fn is_listed(t: &impl ReadTables, id: MessageId, m: &v1::MessageHistory) -> Result<bool, TableError> {
    let end = index_key(BY_END, m.log_index, id);
    Ok(t.get(Table::HistoryIndex, &end)?.is_some())
}
