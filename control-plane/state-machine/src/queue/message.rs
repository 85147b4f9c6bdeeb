//! Enqueuing, aborting and removing messages.
use crate::{
    backup::restore,
    evidence::batches,
    history::{
        self,
        daily_accounts::{self, Flow},
        events, traffic,
    },
    queue::{
        body::{drop_uploads, take_body},
        fates::{fate, set_fate},
        idempotency, notices,
    },
    records::{RECIPIENT_LIMIT, get, insert, put, recipient_count, recipient_key, recipients},
    step::{ApplyContext, Effect, HandlerResult, parse_id, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_mutants::mutant;
use sealane_records::v1::{self, command_reply::Result as Answer, dedupe_record::Fate, recipient_record::State};
use sealane_types::MessageId;

/// Enqueues a message. This is idempotent: a repeated request with the same id gets the original
/// outcome.
pub(crate) fn enqueue<T: WriteTables>(s: &mut ApplyContext<'_, T>, mut o: v1::EnqueueOp) -> HandlerResult {
    let id = match parse_id(s, &o.id) {
        Ok(id) => id,
        Err(a) => return Ok((a, false)),
    };
    let first = first_answer(s, id, &o.holder)?;
    let key = o.idempotency_key.take();
    // An id that lost to another message's key is aborted. If its entry is repeated, the key must
    // still answer it.
    if let Some(key) = &key
        && !matches!(first, Some(Answer::Enqueued(_)))
        && let Some(answer) = idempotency::intercept(s, id, key)?
    {
        return Ok((answer, false));
    }
    if let Some(answer) = first {
        return Ok((answer, false));
    }
    if let Err(a) = check_envelope(o.envelope.as_ref()) {
        return Ok((a, false));
    }
    let (body, keeps) = match take_body(s, id, o.size, o.chunks)? {
        Ok(taken) => taken,
        Err(a) => return Ok((a, false)),
    };
    if let Some(key) = key.map(|key| *key) {
        idempotency::store(s, id, &key.digest, key.fingerprint)?;
    }
    let lease = store_message(s, id, o, body)?;
    let enqueued = v1::Enqueued {
        duplicate: false,
        lease_epoch: lease.map_or(0, |(epoch, _)| epoch),
        lease_until_ms: lease.map_or(0, |(_, until)| until),
    };
    Ok((Answer::Enqueued(enqueued), keeps))
}

/// Returns the reply for an id that was already enqueued or aborted, or `None` if the id is new.
fn first_answer<T: WriteTables>(
    s: &ApplyContext<'_, T>,
    id: MessageId,
    holder: &str,
) -> Result<Option<Answer>, TableError> {
    if mutant!(StoresRepeatedEnqueue) {
        return Ok(None);
    }
    let Some(m) = get::<v1::MessageRecord>(s.tables, Table::Message, id.as_bytes())? else {
        return Ok(match fate(s, id)?.map(|f| f.fate()) {
            Some(Fate::Aborted) => Some(Answer::Aborted(v1::Aborted {})),
            Some(_) => Some(Answer::Enqueued(duplicate())),
            None => None,
        });
    };
    // The first reply may have been lost, so tell the holder again about the lease that it carried.
    let mut answer = duplicate();
    if let Some(r) = first_lease(s, id, &m)?.filter(|r| !holder.is_empty() && r.holder == holder) {
        answer.lease_epoch = r.epoch;
        answer.lease_until_ms = r.lease_until_ms;
    }
    Ok(Some(Answer::Enqueued(answer)))
}

fn duplicate() -> v1::Enqueued {
    v1::Enqueued { duplicate: true, lease_epoch: 0, lease_until_ms: 0 }
}

/// Returns the first recipient's record, provided that all recipients are still held by the lease
/// granted with the enqueue.
fn first_lease<T: WriteTables>(
    s: &ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::MessageRecord,
) -> Result<Option<v1::RecipientRecord>, TableError> {
    let all = recipients(s.tables, id, recipient_count(m))?;
    let held = |r: &v1::RecipientRecord| r.state() == State::Leased && r.epoch == m.log_index;
    Ok(if all.iter().all(held) { all.into_iter().next() } else { None })
}

/// Checks only the envelope rules that every release shares. Nodes of different releases apply the
/// same log, and mail that one of them refused would be lost once it leads. Addresses are validated
/// before the command is proposed.
pub(crate) fn check_envelope(envelope: Option<&v1::Envelope>) -> Result<(), Answer> {
    let envelope = envelope.ok_or_else(|| refused("envelope", "missing"))?;
    match envelope.recipients.len() {
        0 => Err(refused("envelope.recipients", "empty")),
        // Recipient keys have only 16 bits for the recipient number.
        n if n > RECIPIENT_LIMIT => Err(refused("envelope.recipients", "too many")),
        _ => Ok(()),
    }
}

fn store_message<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    o: v1::EnqueueOp,
    body: Vec<v1::BodyPart>,
) -> Result<Option<(u64, u64)>, TableError> {
    let open = o.envelope.as_ref().map_or(0, |e| e.recipients.len());
    let open = u32::try_from(open).unwrap_or(u32::MAX);
    let release = o.envelope.as_ref().map_or(0, |e| e.release_at_ms);
    let mut recipient =
        v1::RecipientRecord { state: State::Waiting.into(), due_ms: s.now.max(release), ..Default::default() };
    let hold = o.entry.as_ref().map(|e| e.hold.clone()).unwrap_or_default();
    if !hold.is_empty() {
        recipient.set_state(State::Held);
    }
    let wanted = !o.holder.is_empty() && hold.is_empty();
    let lease = wanted.then_some((s.index, o.lease_until_ms));
    if let Some((epoch, until_ms)) = lease {
        // Count the attempt in advance, as every lease does.
        recipient.set_state(State::Leased);
        recipient.attempts = 1;
        recipient.epoch = epoch;
        recipient.lease_until_ms = until_ms;
        recipient.holder = o.holder;
    }
    for n in 0..open {
        insert(s.tables, Table::Recipient, &recipient_key(id, n), &recipient);
    }
    let record = v1::MessageRecord {
        envelope: o.envelope,
        entry: o.entry,
        trace: o.trace,
        body,
        size: o.size,
        sha256: o.sha256,
        crc32c: o.crc32c,
        enqueued_at_ms: s.latest,
        // Keep the lifetime that the leader intended, but count it from the group's time, in case
        // the leader's clock is behind.
        expires_at_ms: s.latest.saturating_add(o.expires_at_ms.saturating_sub(s.now)),
        open_recipients: open,
        log_index: s.index,
        hold,
        kept: false,
        returned: false,
    };
    insert(s.tables, Table::Message, id.as_bytes(), &record);
    history::list(s, id, &record);
    batches::add(s, id, &record);
    events::accepted(s, id, &record);
    count(s, 1, 0);
    traffic::count_accepted(s, &record, recipient_count(&record));
    daily_accounts::count(s, &record, Flow::Accepted, recipient_count(&record))?;
    daily_accounts::enter_queue(s, &record)?;
    s.effects.push(match lease {
        Some((epoch, until_ms)) => Effect::Leased { id, epoch, until_ms },
        None => Effect::Message(id),
    });
    Ok(lease)
}

/// Adds to the shard's numbers of queued and of finished messages.
pub(crate) fn count<T>(s: &mut ApplyContext<'_, T>, messages: i64, finished: u64) {
    s.clock.messages = s.clock.messages.saturating_add_signed(messages);
    s.clock.finished = s.clock.finished.saturating_add(finished);
}

/// Resolves an enqueue whose outcome the relay does not know. Afterwards the id is either aborted
/// or enqueued, permanently.
pub(crate) fn abort<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::AbortOp) -> Result<Answer, TableError> {
    let id = match parse_id(s, &o.id) {
        Ok(id) => id,
        Err(a) => return Ok(a),
    };
    match get::<v1::MessageRecord>(s.tables, Table::Message, id.as_bytes())? {
        Some(mut m) => {
            // The message can be aborted only if no delivery has begun: it was never leased, or
            // only by the enqueue whose reply the relay did not get, or it was held from the start.
            let from_start = m.entry.as_ref().is_some_and(|e| !e.hold.is_empty());
            let waits =
                |r: &v1::RecipientRecord| r.state() == State::Waiting || (from_start && r.state() == State::Held);
            let untouched = first_lease(s, id, &m)?.is_some_and(|r| r.attempts == 1)
                || recipients(s.tables, id, recipient_count(&m))?.iter().all(|r| waits(r) && r.attempts == 0);
            if m.kept || !untouched {
                // This reply may lead to a 250, so mark the message to stop a delayed duplicate of
                // the abort from removing it.
                if !m.kept {
                    m.kept = true;
                    put(s.tables, Table::Message, id.as_bytes(), &m);
                }
                return Ok(Answer::Enqueued(duplicate()));
            }
            traffic::subtract_withdrawn(s, &m)?;
            daily_accounts::count(s, &m, Flow::Withdrawn, recipient_count(&m))?;
            erase(s, id, &m)?;
            events::withdrawn(s, id, &m);
            history::unlist(s, id, &m);
            idempotency::free(s, id)?;
        }
        None => match fate(s, id)?.map(|f| f.fate()) {
            Some(Fate::Aborted) => return Ok(Answer::Aborted(v1::Aborted {})),
            Some(_) => return Ok(Answer::Enqueued(duplicate())),
            // The message has finished, and its key has outlived its fate.
            None if idempotency::has_key(s, id)? => return Ok(Answer::Enqueued(duplicate())),
            // The chunks may belong to a message from a backup, which may overrule this abort.
            None if restore::is_unfinished(s.tables)? => {}
            None => drop_uploads(s, id)?,
        },
    }
    set_fate(s, id, Fate::Aborted)?;
    Ok(Answer::Aborted(v1::Aborted {}))
}

/// Removes a message from the queue, and records the outcome of its recipients in the history.
pub(crate) fn remove_message<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId) -> Result<(), TableError> {
    let Some(m) = get::<v1::MessageRecord>(s.tables, Table::Message, id.as_bytes())? else {
        return Ok(());
    };
    let all = recipients(s.tables, id, recipient_count(&m))?;
    end(s, id, m, &all)
}

/// Like `remove_message`, for a caller that has already read the records.
pub(crate) fn end<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: v1::MessageRecord,
    all: &[v1::RecipientRecord],
) -> Result<(), TableError> {
    erase(s, id, &m)?;
    history::end(s, id, m, all)
}

/// Deletes a message's queue records and releases its body. Its fate and history are left to the
/// caller.
fn erase<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId, m: &v1::MessageRecord) -> Result<(), TableError> {
    notices::forget(s, id, m);
    let n = recipient_count(m);
    for n in 0..u32::try_from(n).unwrap_or(u32::MAX) {
        s.tables.delete(Table::Recipient, &recipient_key(id, n));
    }
    for part in m.body.iter().filter(|p| p.length > 0) {
        s.tables.release_body(part.log_index);
    }
    s.tables.delete(Table::Message, id.as_bytes());
    daily_accounts::leave_queue(s, id, m)?;
    count(s, -1, 1);
    s.effects.push(Effect::Gone(id));
    Ok(())
}
