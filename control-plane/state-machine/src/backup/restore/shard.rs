//! The steps of a restore in a shard.
//!
//! Each restored message names its predecessor, and the shard remembers the last id restored. This
//! detects duplicates without a set of ids: an id that is not greater than the last one is a
//! duplicate, and a message that names another predecessor is refused, because one would be
//! skipped. An interrupted restore resumes from that id, so a message that was restored and has
//! since been delivered is not restored again.
use super::{Progress, begin, is_unfinished, rows, save, under_way};
use crate::{
    cluster_version::reached,
    history::{
        self,
        daily_accounts::{self, Flow},
        events,
    },
    queue::{
        body::{drop_uploads, take_body},
        fates::{exists, fate, set_fate},
        idempotency,
        leases::wait,
        message::{check_envelope, count},
    },
    records::{prefix_end, put, recipient_key},
    step::{ApplyContext, Effect, HandlerResult, parse_id, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::{
    gates,
    v1::{self, command_reply::Result as Answer, dedupe_record::Fate, recipient_record::State, restore_op::Step as Do},
};
use sealane_types::MessageId;

/// Performs one step of a shard's restore, and replies with the progress so far.
pub(crate) fn apply<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::RestoreOp) -> HandlerResult {
    let step = match o.step {
        Some(Do::Open(open)) => {
            let c = &s.clock;
            let has_events = c.events.is_some_and(|range| range.last > 0);
            let fresh = if c.messages == 0 && c.finished == 0 {
                match open.source {
                    Some(_) if has_events => {
                        let why = format!("shard {} is in use: it has events", s.group);
                        Err(refused("shard", why))
                    }
                    _ => Ok(()),
                }
            } else {
                let all = c.messages.saturating_add(c.finished);
                let why = format!("shard {} is in use: it had {all} messages", s.group);
                Err(refused("shard", why))
            };
            return Ok((begin(s, o.backup, open, fresh)?, false));
        }
        Some(step) => step,
        None => return Ok((refused("restore.step", "missing or unknown"), false)),
    };
    let r = match under_way(s, &o.backup)? {
        Ok(r) => r,
        Err(a) => return Ok((a, false)),
    };
    match step {
        Do::Open(_) => Ok((Answer::Restore(r.into()), false)),
        Do::Rows(rows) => Ok((rows::store(s, r, rows)?, false)),
        _ if s.clock.awaits_rows => Ok((refused("restore.step", "rows are missing"), false)),
        Do::Message(m) => message(s, r, m),
        Do::Fates(f) => Ok((fates(s, r, f)?, false)),
        Do::Close(c) => Ok((close(s, r, &c), false)),
    }
}

/// Restores the deduplication records, so that a relay that still retries a finished or aborted id
/// gets the original outcome, and the idempotency keys, which do the same for clients.
fn fates<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    r: v1::RestoreRecord,
    f: v1::RestoredFates,
) -> Result<Answer, TableError> {
    for (ids, kind) in [(f.aborted, Fate::Aborted), (f.finished, Fate::Finished)] {
        for raw in ids {
            let id = match parse_id(s, &raw) {
                Ok(id) => id,
                Err(a) => return Ok(a),
            };
            if !exists(s, id)? && fate(s, id)?.is_none() {
                set_fate(s, id, kind)?;
            }
        }
    }
    for key in f.keys {
        if let Err(refusal) = idempotency::restore(s, key)? {
            return Ok(refusal);
        }
    }
    for key in f.moved_keys {
        if let Err(refusal) = idempotency::restore_moved(s, key)? {
            return Ok(refusal);
        }
    }
    Ok(Answer::Restore(r.into()))
}

fn close<T: WriteTables>(s: &mut ApplyContext<'_, T>, mut r: v1::RestoreRecord, c: &v1::RestoreClose) -> Answer {
    if r.last != c.after {
        return refused("close.after", "is not the last message restored");
    }
    if r.state() != Progress::Restored {
        r.set_state(Progress::Restored);
        r.ended_at_ms = s.now;
    }
    save(s, r)
}

fn message<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    mut r: v1::RestoreRecord,
    m: v1::RestoredMessage,
) -> HandlerResult {
    let id = match parse_id(s, &m.id) {
        Ok(id) => id,
        Err(a) => return Ok((a, false)),
    };
    if m.id <= r.last {
        drop_uploads(s, id)?;
        return Ok((Answer::Restore(r.into()), false));
    }
    if r.state() == Progress::Restored {
        return Ok((refused("restore", "of this shard is over"), false));
    }
    if m.after != r.last {
        return Ok((refused("message.after", "is not the last one restored"), false));
    }
    r.last = m.id.clone();
    overrule_abort(s, id, &m)?;
    let counted = r.rows.clone().unwrap_or_default();
    let is_void = r.rows.is_some() && m.record.as_ref().is_some_and(v1::MessageRecord::has_pickup_code);
    if is_void || exists(s, id)? || fate(s, id)?.is_some() {
        // The message's relay has already enqueued it in this cluster, or aborted it. Or it has a
        // code, which is not in the backup.
        drop_uploads(s, id)?;
        write_off(s, id, &m.record.unwrap_or_default(), &counted)?;
        return Ok((save(s, r), false));
    }
    let mut record = match check(m.record, &m.recipients) {
        Ok(record) => record,
        Err(a) => return Ok((a, false)),
    };
    let (body, keeps) = match take_body(s, id, record.size, m.chunks)? {
        Ok(taken) => taken,
        Err(a) => return Ok((a, false)),
    };
    record.body = body;
    record.log_index = s.index;
    if record.hold.is_empty() {
        record.hold.clone_from(&r.hold);
    }
    mark_as_restored(&mut record, r.backup_at_ms, s.now);
    history::list(s, id, &record);
    let open = (0u32..).zip(&m.recipients).filter(|(_, r)| is_open(r));
    let open: Vec<u32> = open.map(|(n, _)| n).collect();
    record.open_recipients = u32::try_from(open.len()).unwrap_or(u32::MAX);
    if !counted.continues_events {
        events::restored(s, id, &record, open.iter().copied());
    }
    if !counted.continues_books {
        daily_accounts::count(s, &record, Flow::Restored, open.len())?;
        daily_accounts::enter_queue(s, &record)?;
    }
    store(s, id, &record, m.recipients, !r.hold.is_empty());
    count(s, 1, 0);
    s.effects.push(Effect::Message(id));
    r.messages = r.messages.saturating_add(1);
    Ok((save(s, r), keeps))
}

/// Records in a message that its fate between the backup and now is unknown. After several restores,
/// the period begins with the first backup.
fn mark_as_restored(record: &mut v1::MessageRecord, backup_at_ms: u64, now: u64) {
    if let Some(entry) = record.entry.as_mut().filter(|_| backup_at_ms > 0) {
        let unknown = &mut entry.backup.get_or_insert_default().unknown;
        *unknown =
            Some(v1::UnknownPeriod { from_ms: unknown.map_or(backup_at_ms, |earlier| earlier.from_ms), until_ms: now });
    }
}

/// Takes a message that is not restored out of the restored records, which count it as queued.
fn write_off<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::MessageRecord,
    counted: &v1::RowsProgress,
) -> Result<(), TableError> {
    if counted.continues_books {
        daily_accounts::count(s, m, Flow::Withdrawn, m.open_recipients as usize)?;
        daily_accounts::leave_queue(s, id, m)?;
    }
    let is_enqueued_again = exists(s, id)? || fate(s, id)?.is_some_and(|f| f.fate() != Fate::Aborted);
    if counted.is_complete && !is_enqueued_again {
        events::withdrawn(s, id, m);
        history::unlist(s, id, m);
        // No sweep would find the steps of a message that has no record.
        let steps_end = prefix_end(id.as_bytes());
        for (key, _) in s.tables.scan(Table::History, id.as_bytes(), &steps_end, usize::MAX)? {
            s.tables.delete(Table::History, &key);
        }
        s.tables.delete(Table::Notice, id.as_bytes());
    }
    Ok(())
}

/// Forgets an abort that reached this cluster before the message `m`, if the backup has marked that
/// as `kept`. A retry with its idempotency key may have been acknowledged with its id, unknown to the
/// relay that withdraws it.
fn overrule_abort<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::RestoredMessage,
) -> Result<(), TableError> {
    if (m.chunks == 0 || is_unfinished(s.tables)?)
        && m.record.as_ref().is_some_and(|record| record.kept)
        && fate(s, id)?.is_some_and(|f| f.fate() == Fate::Aborted)
        && reached(s.tables)? >= gates::IDEMPOTENCY_KEYS
    {
        s.tables.delete(Table::Dedupe, id.as_bytes());
    }
    Ok(())
}

/// Checks that a restored message has one record per envelope recipient, and that at least one
/// recipient is unsettled.
fn check(record: Option<v1::MessageRecord>, recipients: &[v1::RecipientRecord]) -> Result<v1::MessageRecord, Answer> {
    let record = record.ok_or_else(|| refused("message.record", "missing"))?;
    check_envelope(record.envelope.as_ref())?;
    let named = record.envelope.as_ref().map_or(0, |e| e.recipients.len());
    if recipients.len() != named {
        let why = format!("{}, but the envelope has {named}", recipients.len());
        return Err(refused("message.recipients", why));
    }
    if let Some(n) = recipients.iter().position(|r| r.state() == State::Unspecified) {
        return Err(refused(&format!("message.recipients[{n}].state"), "missing or unknown"));
    }
    if !recipients.iter().any(is_open) {
        return Err(refused("message.recipients", "none is open"));
    }
    Ok(record)
}

fn is_open(r: &v1::RecipientRecord) -> bool {
    matches!(r.state(), State::Waiting | State::Leased | State::Held)
}

fn store<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    record: &v1::MessageRecord,
    recipients: Vec<v1::RecipientRecord>,
    holds: bool,
) {
    for (mut r, n) in recipients.into_iter().zip(0..) {
        match r.state() {
            // The result of the attempt in progress will never arrive. It stays counted, and the
            // recipient is due again.
            State::Leased => wait(record, &mut r, s.now),
            State::Waiting if holds => r.set_state(State::Held),
            _ => {}
        }
        // The lease epoch is a log index of the source cluster, and means nothing here.
        r.epoch = 0;
        r.holder.clear();
        r.lease_until_ms = 0;
        put(s.tables, Table::Recipient, &recipient_key(id, n), &r);
    }
    put(s.tables, Table::Message, id.as_bytes(), record);
}
