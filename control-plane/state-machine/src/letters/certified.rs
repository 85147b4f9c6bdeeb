//! Certified delivery: the recipient gets an offer, and the key that decrypts the message is
//! released only if the recipient accepts.
//!
//! ```text
//!  SUBMITTED ─► OFFERED ─┬─► RELEASED   accepted: one Raft entry logs both the answer and the key
//!                        ├─► REFUSED
//!                        └─► EXPIRED    ended without an answer
//! ```
//!
//! The record's `Letter` decides each change, and [`store`] makes the record and the log follow it.
//! So there is no receipt without the key in the evidence log, and no key before the receipt. Every
//! step is idempotent. Rows are keyed by message id and recipient number (u16 BE).
//!
//! A delivery that was open when a backup was made gets the step `restore` in the restored cluster,
//! because the recipient may have answered the lost one.
//!
//! Old deliveries are deleted except for their final state. That is kept forever, because a message
//! that an administrator held may still ask for it much later.
pub mod recent;
pub(crate) mod removal;

use crate::{
    cluster_version::reached,
    evidence::log,
    letters,
    records::{get, prefix_end, put, recipient_key},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_evidence::{
    certified::{entry, tx},
    sha256,
};
use sealane_records::{
    gates,
    v1::{
        self, Letter, LetterMailKind, LetterState, LetterStep, LetterStepKind as Kind, certified_record::State,
        command_reply::Result as Answer,
    },
};
use sealane_types::MessageId;

const TABLE: Table = Table::Certified;
/// Maximum number of deliveries per shard that one clean-up examines.
const MAX_CLEANUP_ROWS: usize = 100;

/// Returns the record of a delivery, including its secret key.
pub fn find(t: &impl ReadTables, id: MessageId, recipient: u32) -> Result<Option<v1::CertifiedRecord>, TableError> {
    get(t, TABLE, &recipient_key(id, recipient))
}

/// Returns the final state of a delivery whose full record has been deleted.
fn end(t: &impl ReadTables, id: MessageId, recipient: u32) -> Result<Option<v1::CertifiedRecord>, TableError> {
    get(t, Table::CertifiedEnd, &recipient_key(id, recipient))
}

/// Returns whether the delivery exists or once existed.
pub fn is_known(t: &impl ReadTables, id: MessageId, recipient: u32) -> Result<bool, TableError> {
    Ok(find(t, id, recipient)?.is_some() || end(t, id, recipient)?.is_some())
}

/// Returns up to `limit` deliveries after the table key `behind`, in the order of their message
/// ids.
pub fn list(t: &impl ReadTables, behind: &[u8], limit: usize) -> Result<Vec<v1::CertifiedRecord>, TableError> {
    let from = [behind, &[0]].concat();
    let rows = t.scan(TABLE, &from, b"", limit)?.into_iter().map(|(_, row)| crate::records::decode(TABLE, row));
    rows.collect()
}

/// Returns the table key of a delivery, which also serves as the cursor for [`list`].
pub fn key(r: &v1::CertifiedRecord) -> Vec<u8> {
    MessageId::from_slice(&r.message).map_or_else(|_| Vec::new(), |id| recipient_key(id, r.recipient).to_vec())
}

/// Returns whether the delivery is still waiting for the recipient's answer.
pub fn is_open(r: &v1::CertifiedRecord) -> bool {
    matches!(r.state(), State::Submitted | State::Offered)
}

fn save<T: WriteTables>(s: &mut ApplyContext<'_, T>, r: v1::CertifiedRecord) -> Answer {
    put(s.tables, TABLE, &key(&r), &r);
    Answer::Certified(r.into())
}

/// Appends one step of the delivery to the evidence log, and stores the entry's number in the
/// record.
fn note<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    r: &mut v1::CertifiedRecord,
    step: &str,
    value: &[u8],
) -> Result<(), TableError> {
    let Ok(id) = MessageId::from_slice(&r.message) else {
        return Ok(());
    };
    let entry = entry(&tx(id, r.recipient), step, value, s.now);
    r.entries.push(log::append(s, &entry)?);
    r.changed_at_ms = s.now;
    Ok(())
}

/// Creates a delivery with its offer. Until the offer has been sent, a different offer replaces it.
pub(crate) fn offer<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::OfferMessageOp) -> Result<Answer, TableError> {
    let id = match MessageId::from_slice(&o.message) {
        Ok(id) => id,
        Err(e) => return Ok(refused("message", e)),
    };
    if let Some(end) = end(s.tables, id, o.recipient)? {
        return Ok(Answer::Certified(end.into()));
    }
    let mut is_held = false;
    if let Some(known) = find(s.tables, id, o.recipient)? {
        let letter = known.to_letter();
        if known.state() != State::Submitted || known.offer == o.offer || letter.acceptance_waits {
            return Ok(Answer::Certified(known.into()));
        }
        is_held = letter.is_held;
    }
    let mut letter = Letter::default();
    let queued = LetterStep::announcement(LetterMailKind::Offer, o.period_ms, o.answer_by_ms);
    letter.advance(queued, s.now);
    let mut record = v1::CertifiedRecord {
        message: o.message,
        recipient: o.recipient,
        offer: o.offer,
        offer_id: o.offer_id,
        key: o.key,
        state: State::Submitted.into(),
        answer_by_ms: o.answer_by_ms,
        summary: o.summary,
        submitter: o.submitter,
        ..Default::default()
    };
    let offer = record.offer_id.clone();
    note(s, &mut record, "offer", &offer)?;
    if let Some(backup_at_ms) = letters::unknown_since(s.tables, id)? {
        note_restore(s, &mut record, backup_at_ms)?;
        letter.advance(letters::restored(backup_at_ms), s.now);
    }
    if !letters::are_stored(s.tables)? {
        return Ok(save(s, record));
    }
    if is_held {
        letter.advance(Kind::Held.into(), s.now);
    }
    store(s, record, letter)
}

fn note_restore<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    record: &mut v1::CertifiedRecord,
    backup_at_ms: u64,
) -> Result<(), TableError> {
    note(s, record, "restore", &(backup_at_ms / 1000).to_be_bytes())
}

/// Stores an open delivery from a backup. It ends at once if an acceptance could not be honoured,
/// because the backup lacks the message or its key.
pub(crate) fn restore_open<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    mut record: v1::CertifiedRecord,
    backup_at_ms: u64,
    lacks_message: bool,
) -> Result<(), TableError> {
    let offered_at_ms = record.changed_at_ms;
    let mut letter = record.to_letter();
    note_restore(s, &mut record, backup_at_ms)?;
    if reached(s.tables)? >= gates::KEPT_OFFER_TIME {
        record.changed_at_ms = offered_at_ms;
    }
    if letters::are_stored(s.tables)? {
        letter.advance(letters::restored(backup_at_ms), s.now);
    }
    if lacks_message || record.key.is_empty() {
        letter.advance(Kind::Ended.into(), s.now);
    }
    store(s, record, letter).map(drop)
}

/// Returns the state of a delivery, after marking its offer as sent if so reported, or expiring it
/// if it is overdue, withdrawn or bounced. A delivery that is withdrawn before it has an offer never
/// gets one.
pub(crate) fn follow<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: &v1::FollowOfferOp) -> Result<Answer, TableError> {
    let mut record = match of(s, &o.message, o.recipient)? {
        Ok(record) => record,
        Err(Answer::Certified(known)) if o.withdrawn && known.message.is_empty() => {
            let never = v1::CertifiedRecord {
                message: o.message.clone(),
                recipient: o.recipient,
                state: State::Expired.into(),
                ..Default::default()
            };
            return Ok(Answer::Certified(remember_end(s, &never).into()));
        }
        Err(answer) => return Ok(answer),
    };
    let mut letter = record.to_letter();
    let was_open = letter.is_open();
    match &o.bounce {
        _ if !is_open(&record) => letter.settle(s.now),
        Some(bounce) if !letter.acceptance_waits => {
            record.bounce = Some(bounce.clone());
            letter.advance(bounce.to_step(), s.now);
        }
        _ if o.withdrawn => letter.advance(Kind::Withdrawn.into(), s.now),
        _ => letter.settle(s.now),
    }
    if was_open && !letter.is_open() {
        return store(s, record, letter);
    }
    if o.explained {
        record.explanations = record.explanations.saturating_add(1);
        return Ok(save(s, record));
    }
    if o.receipt_sent && record.state() == State::Released {
        record.summary = None;
        return Ok(save(s, record));
    }
    if o.sent && record.state() == State::Submitted {
        record.set_state(State::Offered);
        return Ok(save(s, record));
    }
    Ok(Answer::Certified(record.into()))
}

/// Stores a delivery with its new letter. If that has ended the offer, the evidence log gets the
/// outcome, and an acceptance releases the key.
pub(crate) fn store<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    mut record: v1::CertifiedRecord,
    letter: Letter,
) -> Result<Answer, TableError> {
    let has_letter = letters::are_stored(s.tables)?;
    if is_open(&record) && !letter.is_open() {
        let answer = std::mem::take(&mut record.waiting_answer);
        let hash = sha256(answer.as_bytes());
        match letter.state() {
            LetterState::Accepted => {
                record.answer = answer;
                note(s, &mut record, "accept", &hash)?;
                let key = record.key.clone();
                note(s, &mut record, "release", &key)?;
                record.set_state(State::Released);
            }
            LetterState::Refused => {
                record.answer = answer;
                note(s, &mut record, "refuse", &hash)?;
                record.set_state(State::Refused);
                record.summary = None;
            }
            state => {
                let step = match state {
                    _ if !has_letter => "expire",
                    LetterState::Withdrawn => "withdraw",
                    LetterState::Undeliverable => "undeliverable",
                    // Older builds logged `expire` before the signed deadline for a withdrawal.
                    LetterState::Expired if s.now <= record.answer_by_ms => "lapse",
                    _ => "expire",
                };
                let offer = record.offer_id.clone();
                note(s, &mut record, step, &offer)?;
                record.set_state(State::Expired);
                record.summary = None;
                record.bounce = record.bounce.take().or_else(|| bounce_of(&letter));
            }
        }
    }
    record.letter = has_letter.then(|| Box::new(letter));
    Ok(save(s, record))
}

/// Returns the bounce of the offer, if it has bounced.
fn bounce_of(letter: &Letter) -> Option<v1::OfferBounce> {
    let result = letter.last_result(LetterMailKind::Offer);
    let bounce = result.filter(|step| step.kind() == Kind::MailBounced)?;
    let reply = bounce.reply.clone().unwrap_or_default();
    Some(v1::OfferBounce {
        status: reply.enhanced,
        diagnostic: match reply.code {
            0 => reply.text,
            code => format!("{code} {}", reply.text),
        },
    })
}

fn expire<T: WriteTables>(s: &mut ApplyContext<'_, T>, record: v1::CertifiedRecord) -> Result<Answer, TableError> {
    let mut letter = record.to_letter();
    letter.advance(Kind::Ended.into(), s.now);
    store(s, record, letter)
}

/// Returns the step of an answer.
pub(crate) fn answer_step(accepts: bool) -> LetterStep {
    LetterStep::from(if accepts { Kind::Accepted } else { Kind::Refused })
}

/// Records the recipient's answer, if it is the first and arrives before the deadline. An
/// acceptance releases the key, once the letter is not held.
pub(crate) fn answer<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::AnswerOfferOp) -> Result<Answer, TableError> {
    let mut record = match of(s, &o.message, o.recipient)? {
        Ok(record) => record,
        Err(answer) => return Ok(answer),
    };
    if !is_open(&record) {
        return Ok(Answer::Certified(record.into()));
    }
    if record.offer_id != o.offer_id {
        return Ok(refused("offer_id", "another offer is in force"));
    }
    let mut letter = record.to_letter();
    if !letter.acceptance_waits {
        record.waiting_answer = o.answer;
    }
    letter.advance(answer_step(o.accepts), s.now);
    store(s, record, letter)
}

fn of<T: WriteTables>(
    s: &ApplyContext<'_, T>,
    message: &[u8],
    recipient: u32,
) -> Result<Result<v1::CertifiedRecord, Answer>, TableError> {
    let id = match MessageId::from_slice(message) {
        Ok(id) => id,
        Err(e) => return Ok(Err(refused("message", e))),
    };
    Ok(match find(s.tables, id, recipient)? {
        Some(found) => Ok(found),
        // Reply with the final state if there is one. An empty record means that this cluster does
        // not know the delivery.
        None => Err(Answer::Certified(end(s.tables, id, recipient)?.unwrap_or_default().into())),
    })
}

/// Stores only the final state of a delivery, and returns that reduced record.
fn remember_end<T: WriteTables>(s: &mut ApplyContext<'_, T>, r: &v1::CertifiedRecord) -> v1::CertifiedRecord {
    let end = v1::CertifiedRecord {
        message: r.message.clone(),
        recipient: r.recipient,
        state: r.state,
        ..Default::default()
    };
    put(s.tables, Table::CertifiedEnd, &key(r), &end);
    end
}

/// Returns a limited number of deliveries whose answer deadline and last change both precede
/// `before_ms`.
fn old(t: &impl ReadTables, before_ms: u64) -> Result<Vec<v1::CertifiedRecord>, TableError> {
    let mut found = Vec::new();
    let mut from = Vec::new();
    // Keys begin with the shard and the message's time, so only the old part of each shard's range
    // is read.
    while let Some((first, _)) = t.scan(TABLE, &from, b"", 1)?.pop() {
        let id = first.get(..16).map(MessageId::from_slice);
        let Some(Ok(id)) = id else {
            return Err(crate::evidence::broken(TABLE));
        };
        let shard = &id.as_bytes()[..1];
        let young = MessageId::new(id.shard(), before_ms, [0; 9]);
        let rows = t.scan(TABLE, shard, young.as_bytes(), MAX_CLEANUP_ROWS)?;
        for (_, row) in rows {
            let record: v1::CertifiedRecord = crate::records::decode(TABLE, row)?;
            if record.answer_by_ms.max(record.changed_at_ms) < before_ms {
                found.push(record);
            }
        }
        from = prefix_end(shard);
        if from.is_empty() {
            break;
        }
    }
    Ok(found)
}

/// Returns whether [`forget`] would find an old delivery.
pub fn is_any_old(t: &impl ReadTables, before_ms: u64) -> Result<bool, TableError> {
    Ok(!old(t, before_ms)?.is_empty())
}

/// Deletes some old deliveries, and replies with how many it processed. One that is still open is
/// expired instead, and deleted by a later call.
pub(crate) fn forget<T: WriteTables>(s: &mut ApplyContext<'_, T>, before_ms: u64) -> Result<Answer, TableError> {
    let old = old(s.tables, before_ms.min(s.now))?;
    let effective = u32::try_from(old.len()).unwrap_or(u32::MAX);
    for record in old {
        if is_open(&record) {
            expire(s, record)?;
            continue;
        }
        s.tables.delete(TABLE, &key(&record));
        remember_end(s, &record);
    }
    Ok(Answer::Counted(v1::Counted { effective, accepted: Vec::new() }))
}

/// Prepares a record for leaving the control plane, by removing the key, the summary and a waiting
/// answer unless the message has been released.
pub fn shown(mut r: v1::CertifiedRecord) -> v1::CertifiedRecord {
    if r.state() != State::Released {
        r.waiting_answer.clear();
        r.key.clear();
        r.summary = None;
    }
    r
}
