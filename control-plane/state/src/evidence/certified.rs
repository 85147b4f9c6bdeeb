//! Certified deliveries: an offer waits for its answer, and its key for the log.
//!
//! ```text
//!  SUBMITTED ─► OFFERED ─┬─► RELEASED   accepted: answer and key come into the log with one entry
//!                        ├─► REFUSED
//!                        └─► EXPIRED    nobody answered in time
//! ```
//!
//! So there is no receipt without the key in the log, and no key before the receipt. A step that is
//! asked for again gives the first answer. Keys of the table are message ids with the number of the
//! recipient (u16 BE).
//!
//! What is old is forgotten but for its state, which stays for good: a message that an
//! administrator held may still ask.
use super::log;
use crate::{
    records::{get, prefix_end, put, recipient_key},
    step::{Step, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_evidence::{
    certified::{entry, tx},
    sha256,
};
use sealane_records::v1::{self, certified_record::State, command_reply::Result as Answer};
use sealane_types::MessageId;

const TABLE: Table = Table::Certified;
/// Deliveries of one shard that are looked at when old ones are forgotten.
const AT_ONCE: usize = 100;

/// What is known of a delivery, its key included.
pub fn find(
    t: &impl ReadTables,
    id: MessageId,
    recipient: u32,
) -> Result<Option<v1::CertifiedRecord>, TableError> {
    get(t, TABLE, &recipient_key(id, recipient))
}

/// How a delivery ended whose record is forgotten.
fn end(
    t: &impl ReadTables,
    id: MessageId,
    recipient: u32,
) -> Result<Option<v1::CertifiedRecord>, TableError> {
    get(t, Table::CertifiedEnd, &recipient_key(id, recipient))
}

/// Whether there is or was such a delivery.
pub fn is_known(t: &impl ReadTables, id: MessageId, recipient: u32) -> Result<bool, TableError> {
    Ok(find(t, id, recipient)?.is_some() || end(t, id, recipient)?.is_some())
}

/// Deliveries behind that key, in the order of their ids.
pub fn list(
    t: &impl ReadTables,
    behind: &[u8],
    limit: usize,
) -> Result<Vec<v1::CertifiedRecord>, TableError> {
    let from = [behind, &[0]].concat();
    let rows = t.scan(TABLE, &from, b"", limit)?.into_iter();
    let rows = rows.map(|(_, row)| crate::records::decode(TABLE, row));
    rows.collect()
}

/// The key of a delivery, by which [`list`] goes on.
pub fn key(r: &v1::CertifiedRecord) -> Vec<u8> {
    MessageId::from_slice(&r.message)
        .map_or_else(|_| Vec::new(), |id| recipient_key(id, r.recipient).to_vec())
}

/// Whether nothing has ended it yet.
pub fn is_open(r: &v1::CertifiedRecord) -> bool {
    matches!(r.state(), State::Submitted | State::Offered)
}

fn save<T: WriteTables>(s: &mut Step<'_, T>, r: v1::CertifiedRecord) -> Answer {
    put(s.tables, TABLE, &key(&r), &r);
    Answer::Certified(r.into())
}

/// One more entry of the log.
fn note<T: WriteTables>(
    s: &mut Step<'_, T>,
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

/// Makes a delivery. Until its offer was sent, another offer takes the place of the first.
pub(crate) fn offer<T: WriteTables>(
    s: &mut Step<'_, T>,
    o: v1::OfferMessageOp,
) -> Result<Answer, TableError> {
    let id = match MessageId::from_slice(&o.message) {
        Ok(id) => id,
        Err(e) => return Ok(refused("message", e)),
    };
    if let Some(end) = end(s.tables, id, o.recipient)? {
        return Ok(Answer::Certified(end.into()));
    }
    if let Some(known) = find(s.tables, id, o.recipient)?
        && (known.state() != State::Submitted || known.offer == o.offer)
    {
        return Ok(Answer::Certified(known.into()));
    }
    let mut record = v1::CertifiedRecord {
        message: o.message,
        recipient: o.recipient,
        offer: o.offer,
        offer_id: o.offer_id,
        key: o.key,
        state: State::Submitted.into(),
        answer_by_ms: o.answer_by_ms,
        ..Default::default()
    };
    let offer = record.offer_id.clone();
    note(s, &mut record, "offer", &offer)?;
    Ok(save(s, record))
}

/// Says how far a delivery is. Its time may be over by now, or its offer is on its way. One that is
/// withdrawn before there is an offer never gets one.
pub(crate) fn follow<T: WriteTables>(
    s: &mut Step<'_, T>,
    o: &v1::FollowOfferOp,
) -> Result<Answer, TableError> {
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
    if is_open(&record) && (o.withdrawn || s.now > record.answer_by_ms) {
        return expire(s, record);
    }
    if o.sent && record.state() == State::Submitted {
        record.set_state(State::Offered);
        return Ok(save(s, record));
    }
    Ok(Answer::Certified(record.into()))
}

fn expire<T: WriteTables>(
    s: &mut Step<'_, T>,
    mut record: v1::CertifiedRecord,
) -> Result<Answer, TableError> {
    let offer = record.offer_id.clone();
    note(s, &mut record, "expire", &offer)?;
    record.set_state(State::Expired);
    Ok(save(s, record))
}

/// Takes the first answer that is in time.
pub(crate) fn answer<T: WriteTables>(
    s: &mut Step<'_, T>,
    o: v1::AnswerOfferOp,
) -> Result<Answer, TableError> {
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
    if s.now > record.answer_by_ms {
        return expire(s, record);
    }
    let hash = sha256(o.answer.as_bytes());
    record.answer = o.answer;
    if o.accepts {
        note(s, &mut record, "accept", &hash)?;
        let key = record.key.clone();
        note(s, &mut record, "release", &key)?;
        record.set_state(State::Released);
    } else {
        note(s, &mut record, "refuse", &hash)?;
        record.set_state(State::Refused);
    }
    Ok(save(s, record))
}

fn of<T: WriteTables>(
    s: &Step<'_, T>,
    message: &[u8],
    recipient: u32,
) -> Result<Result<v1::CertifiedRecord, Answer>, TableError> {
    let id = match MessageId::from_slice(message) {
        Ok(id) => id,
        Err(e) => return Ok(Err(refused("message", e))),
    };
    Ok(match find(s.tables, id, recipient)? {
        Some(found) => Ok(found),
        // An empty record: it is none of this cluster.
        None => Err(Answer::Certified(
            end(s.tables, id, recipient)?.unwrap_or_default().into(),
        )),
    })
}

/// Keeps how it ended, and nothing else.
fn remember_end<T: WriteTables>(
    s: &mut Step<'_, T>,
    r: &v1::CertifiedRecord,
) -> v1::CertifiedRecord {
    let end = v1::CertifiedRecord {
        message: r.message.clone(),
        recipient: r.recipient,
        state: r.state,
        ..Default::default()
    };
    put(s.tables, Table::CertifiedEnd, &key(r), &end);
    end
}

/// Some that nobody can answer any more, and that did not change since `before_ms`.
fn old(t: &impl ReadTables, before_ms: u64) -> Result<Vec<v1::CertifiedRecord>, TableError> {
    let (mut found, mut from) = (Vec::new(), Vec::new());
    // Keys begin with the shard and the time of the message: of each shard only old ones are read.
    while let Some((first, _)) = t.scan(TABLE, &from, b"", 1)?.pop() {
        let id = first.get(..16).map(MessageId::from_slice);
        let Some(Ok(id)) = id else {
            return Err(super::broken(TABLE));
        };
        let shard = &id.as_bytes()[..1];
        let young = MessageId::new(id.shard(), before_ms, [0; 9]);
        let rows = t.scan(TABLE, shard, young.as_bytes(), AT_ONCE)?;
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

/// Whether [`forget`] has anything to do.
pub fn is_any_old(t: &impl ReadTables, before_ms: u64) -> Result<bool, TableError> {
    Ok(!old(t, before_ms)?.is_empty())
}

/// Forgets some of the old deliveries. One that nobody followed to its end comes to it now, and is
/// forgotten when that is old. Answers how many there were.
pub(crate) fn forget<T: WriteTables>(
    s: &mut Step<'_, T>,
    before_ms: u64,
) -> Result<Answer, TableError> {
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
    Ok(Answer::Counted(v1::Counted {
        effective,
        accepted: Vec::new(),
    }))
}

/// What may leave the control plane: no key before its release.
pub fn shown(mut r: v1::CertifiedRecord) -> v1::CertifiedRecord {
    if r.state() != State::Released {
        r.key.clear();
    }
    r
}
