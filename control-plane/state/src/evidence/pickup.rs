//! Pick-up: the links with which recipients answer an offer, or read a message, in a browser.
//!
//! ```text
//!  offer    WAITING ─► ACCEPTED, REFUSED or EXPIRED    the state of its certified delivery
//!  message  WAITING ─┬─► OPENED ─► CLOSED              the recipient then counts as delivered
//!                    └─► EXPIRED                       the message then bounces
//! ```
//!
//! An answer on the page goes through the same function as a signed reply, so only the first of
//! them counts. Anybody can make a relay send a visit, so the leader calls [`preview`] first, and
//! proposes only what changes a record. The limits in `codes.rs` bound how often that can happen.
//!
//! | key | value |
//! |---|---|
//! | 0, message id, recipient number (u16 BE), kind (u8) | `PickupRecord` |
//! | 1, deadline in Unix milliseconds (u64 BE), the key above | empty |
mod codes;
pub(crate) mod removal;

use super::certified;
use crate::{
    records::{get, put, recipient_key},
    step::ApplyContext,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_evidence::certified::MailboxAnswer;
use sealane_records::v1::{
    self, PickupAction, PickupKind, PickupState, PickupVerdict, certified_record,
    command_reply::Result as Answer, pickup_op::Step,
};
use sealane_types::MessageId;

const TABLE: Table = Table::Pickup;
const RECORD: u8 = 0;
const DEADLINE: u8 = 1;
/// The last byte of a record's key, which is the kind of its link.
const OFFER: u8 = 1;
const MESSAGE: u8 = 2;
/// The length of a key of the index of deadlines, without the record's key at its end.
const DEADLINE_PREFIX_BYTES: usize = 9;
/// The length of a link's secret, in bytes.
const SECRET_BYTES: usize = 16;
/// Maximum number of records that one clean-up deletes.
const MAX_CLEANUP_ROWS: usize = 1000;

/// What a step returns and changes. The default is that of a link that does not exist.
#[derive(Default)]
struct Transition {
    reply: v1::PickupReply,
    /// The key and the new record, if the record changes.
    write: Option<(Vec<u8>, v1::PickupRecord)>,
    /// The answer to the certified offer, if the step gives one.
    answer: Option<v1::AnswerOfferOp>,
}

/// Returns the reply to `op` at `now_ms` if applying it would change nothing, and otherwise `None`.
pub fn preview(
    t: &impl ReadTables,
    op: &v1::PickupOp,
    now_ms: u64,
) -> Result<Option<v1::PickupReply>, TableError> {
    let transition = transition(t, op, now_ms)?;
    Ok(transition.write.is_none().then_some(transition.reply))
}

/// Returns whether the offer of this delivery has a link.
pub fn has_link(t: &impl ReadTables, offer: &v1::CertifiedRecord) -> Result<bool, TableError> {
    let key = super::key(RECORD, &[&certified::key(offer)[..], &[OFFER][..]]);
    Ok(get::<v1::PickupRecord>(t, TABLE, &key)?.is_some())
}

/// Returns whether the row with this key is a `PickupRecord`.
pub fn is_record_key(key: &[u8]) -> bool {
    key.first() == Some(&RECORD)
}

/// Applies one step. Repeating it changes nothing more.
pub(crate) fn apply<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    op: &v1::PickupOp,
) -> Result<Answer, TableError> {
    if let Some(Step::ForgetBeforeMs(before_ms)) = op.step {
        return forget(s, before_ms);
    }
    let transition = transition(s.tables, op, s.now)?;
    if let Some(answer) = transition.answer {
        certified::answer(s, answer)?;
    }
    if let Some((key, record)) = transition.write {
        let deadline_ms = record.registration.as_ref().map_or(0, |r| r.deadline_ms);
        s.tables.put(TABLE, &deadline_key(deadline_ms, &key), b"");
        put(s.tables, TABLE, &key, &record);
    }
    Ok(Answer::Pickup(Box::new(transition.reply)))
}

fn transition(t: &impl ReadTables, op: &v1::PickupOp, now: u64) -> Result<Transition, TableError> {
    let (Ok(id), Some(step)) = (MessageId::from_slice(&op.message), &op.step) else {
        return Ok(Transition::default());
    };
    let (kind, offer) = match op.kind() {
        PickupKind::Offer => (OFFER, certified::find(t, id, op.recipient)?),
        PickupKind::Message => (MESSAGE, None),
        PickupKind::Unspecified => return Ok(Transition::default()),
    };
    let key = super::key(RECORD, &[&recipient_key(id, op.recipient), &[kind]]);
    let stored: Option<v1::PickupRecord> = get(t, TABLE, &key)?;
    let mut record = match (&stored, step) {
        (Some(stored), _) => stored.clone(),
        (None, Step::Register(new)) if new.secret.len() == SECRET_BYTES => v1::PickupRecord {
            registration: Some(new.clone()),
            ..Default::default()
        },
        (None, _) => return Ok(Transition::default()),
    };
    let mut registration = record.registration.clone().unwrap_or_default();
    if let Some(offer) = &offer {
        registration.deadline_ms = offer.answer_by_ms;
    }
    let is_over = record.closed || now > registration.deadline_ms;
    let mut reply = v1::PickupReply::default();
    reply.set_state(match op.kind() {
        PickupKind::Offer => offer_state(offer.as_ref(), is_over),
        _ => message_state(&record, is_over),
    });
    let mut answer = None;
    match step {
        Step::Register(_) => record.closed = is_over && op.kind() == PickupKind::Message,
        Step::Notified(notified) => record.notified |= *notified,
        Step::Visit(visit) if codes::is_same(&visit.secret, &registration.secret) => {
            let verdict = act(&mut record, op.kind(), visit, &mut reply, now);
            reply.set_verdict(verdict);
            if verdict == PickupVerdict::Granted
                && reply.state() == PickupState::Waiting
                && let Some((offer, accepts)) = offer.zip(decision(visit))
            {
                answer = Some(mailbox_answer(&offer, &record, accepts));
                reply.set_state(if accepts {
                    PickupState::Accepted
                } else {
                    PickupState::Refused
                });
            }
        }
        Step::Visit(_) | Step::ForgetBeforeMs(_) => return Ok(Transition::default()),
    }
    reply.registration = Some(registration);
    reply.tries_left = codes::tries_left(&record, now);
    reply.notified = record.notified;
    reply.opened_at_ms = record.opened_at_ms;
    let is_changed = answer.is_some() || stored.as_ref() != Some(&record);
    Ok(Transition {
        reply,
        write: is_changed.then_some((key, record)),
        answer,
    })
}

/// `offer` is `None` if the delivery is so old that its record has been deleted.
fn offer_state(offer: Option<&v1::CertifiedRecord>, is_over: bool) -> PickupState {
    match offer.map(v1::CertifiedRecord::state) {
        Some(certified_record::State::Released) => PickupState::Accepted,
        Some(certified_record::State::Refused) => PickupState::Refused,
        _ if !is_over && offer.is_some_and(certified::is_open) => PickupState::Waiting,
        _ => PickupState::Expired,
    }
}

fn message_state(record: &v1::PickupRecord, is_over: bool) -> PickupState {
    match (record.opened_at_ms > 0, is_over) {
        (false, false) => PickupState::Waiting,
        (false, true) => PickupState::Expired,
        (true, false) => PickupState::Opened,
        (true, true) => PickupState::Closed,
    }
}

/// Returns whether the visit accepts or refuses an offer, if it does either.
fn decision(visit: &v1::PickupVisit) -> Option<bool> {
    match visit.action() {
        PickupAction::Accept => Some(true),
        PickupAction::Refuse => Some(false),
        PickupAction::Look | PickupAction::SendCode | PickupAction::Open => None,
    }
}

/// Carries out the action of a visit whose link is right, apart from answering the offer. `reply`
/// has the state before the visit.
fn act(
    record: &mut v1::PickupRecord,
    kind: PickupKind,
    visit: &v1::PickupVisit,
    reply: &mut v1::PickupReply,
    now: u64,
) -> PickupVerdict {
    let is_open = matches!(reply.state(), PickupState::Waiting | PickupState::Opened);
    let is_answer = kind == PickupKind::Offer && decision(visit).is_some();
    let is_answered = matches!(reply.state(), PickupState::Accepted | PickupState::Refused);
    match visit.action() {
        // The relay repeats its call because the reply was lost, for example with the leader.
        _ if is_answer && is_answered && codes::is_repeated(record, visit) => {
            PickupVerdict::Granted
        }
        _ if !is_open => PickupVerdict::None,
        PickupAction::Look if codes::has_session(record, visit, now) => PickupVerdict::Granted,
        PickupAction::SendCode => {
            let verdict = codes::issue(record, visit, now);
            if verdict == PickupVerdict::Granted {
                reply.code.clone_from(&record.code);
            }
            verdict
        }
        PickupAction::Open if kind == PickupKind::Message => {
            let verdict = codes::check(record, visit, now);
            if verdict == PickupVerdict::Granted {
                reply.session = codes::begin_session(record, visit, now);
                reply.set_state(PickupState::Opened);
                if record.opened_at_ms == 0 {
                    record.opened_at_ms = now.max(1);
                }
            }
            verdict
        }
        _ if is_answer => {
            let verdict = codes::check(record, visit, now);
            if verdict == PickupVerdict::Granted {
                record.last_request = visit.request;
            }
            verdict
        }
        _ => PickupVerdict::None,
    }
}

fn mailbox_answer(
    offer: &v1::CertifiedRecord,
    record: &v1::PickupRecord,
    accepts: bool,
) -> v1::AnswerOfferOp {
    let mailbox = record.registration.as_ref().map(|r| r.mailbox.clone());
    let answer = MailboxAnswer {
        offer: offer.offer_id[..].try_into().unwrap_or_default(),
        accepts,
        mailbox: mailbox.unwrap_or_default(),
        code_sent: record.code_sent_ms.last().map_or(0, |ms| ms / 1000),
    };
    v1::AnswerOfferOp {
        message: offer.message.clone(),
        recipient: offer.recipient,
        offer_id: offer.offer_id.clone(),
        accepts,
        answer: answer.text(),
    }
}

fn deadline_key(deadline_ms: u64, record_key: &[u8]) -> Vec<u8> {
    super::key(DEADLINE, &[&deadline_ms.to_be_bytes(), record_key])
}

/// Returns up to `limit` rows of the index of deadlines that precede `before_ms`.
fn old(
    t: &impl ReadTables,
    before_ms: u64,
    limit: usize,
) -> Result<Vec<(Bytes, Bytes)>, TableError> {
    t.scan(TABLE, &[DEADLINE], &deadline_key(before_ms, &[]), limit)
}

/// Returns whether a record has a deadline before `before_ms`.
pub fn is_any_old(t: &impl ReadTables, before_ms: u64) -> Result<bool, TableError> {
    Ok(!old(t, before_ms, 1)?.is_empty())
}

/// Deletes some records whose deadline precedes `before_ms`, and replies with their number.
fn forget<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    before_ms: u64,
) -> Result<Answer, TableError> {
    let old = old(s.tables, before_ms.min(s.now), MAX_CLEANUP_ROWS)?;
    for (key, _) in &old {
        let record_key = key.get(DEADLINE_PREFIX_BYTES..).unwrap_or_default();
        s.tables.delete(TABLE, record_key);
        s.tables.delete(TABLE, key);
    }
    Ok(Answer::Counted(v1::Counted {
        effective: u32::try_from(old.len()).unwrap_or(u32::MAX),
        accepted: Vec::new(),
    }))
}
