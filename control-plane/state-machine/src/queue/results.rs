//! Recording delivery results, together with the DSNs that they cause.
use crate::{
    evidence::outcomes,
    history::{self, daily_accounts, events, traffic},
    letters::copies,
    queue::{
        body::inline_length,
        fates::{exists, fate, set_fate},
        leases::wait,
        message::{check_envelope, end, enqueue, remove_message},
    },
    records::{get, put, recipient_count, recipient_key},
    step::{ApplyContext, Effect, HandlerResult, parse_id, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_mutants::mutant;
use sealane_records::v1::{
    self, Outcome, command_reply::Result as Answer, dedupe_record::Fate, recipient_record::State,
};
use std::collections::BTreeMap;

/// Records the results whose lease epoch is current, and atomically enqueues the attached DSN.
///
/// The DSN is enqueued only if a failure takes effect, or a success that the sender asked to be
/// notified of. If it cannot be enqueued, nothing is recorded, because a failure without a bounce
/// would be lost mail.
///
/// Results with epoch 0 are expiries decided by the leader. They take effect all or none, so that
/// the DSN never names a recipient that was leased in the meantime. The leader then simply decides
/// again.
pub(crate) fn results<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::ResultsOp) -> HandlerResult {
    let id = match parse_id(s, &o.id) {
        Ok(id) => id,
        Err(a) => return Ok((a, false)),
    };
    let counted = |effective| Answer::Counted(v1::Counted { effective, accepted: Vec::new() });
    let Some(mut m) = get::<v1::MessageRecord>(s.tables, Table::Message, id.as_bytes())? else {
        return Ok((counted(0), false));
    };
    let offered = o.results.len();
    let mut current = BTreeMap::new();
    for result in o.results {
        let n = result.recipient;
        let r = get::<v1::RecipientRecord>(s.tables, Table::Recipient, &recipient_key(id, n))?;
        if let Some(r) = r.filter(|r| is_current(s.now, &m, r, o.epoch, &result)) {
            current.entry(n).or_insert((r, result));
        }
    }
    if current.is_empty() || (o.epoch == 0 && current.len() < offered) {
        return Ok((counted(0), false));
    }
    let reported = current.values().any(|(_, result)| warrants_dsn(&m, result));
    let dsn = o.dsn.filter(|_| reported);
    if let Some(Err(a)) = dsn.as_ref().map(|dsn| check_dsn(s, dsn)).transpose()? {
        return Ok((a, false));
    }
    let effective = u32::try_from(current.len()).unwrap_or(u32::MAX);
    let open_before = m.open_recipients;
    let mut history_rows = history::Results::new(dsn.as_ref());
    let mut settled = Vec::with_capacity(current.len());
    for (n, (mut r, result)) in current {
        traffic::count_result(s, &m, &r, &result)?;
        let relay = std::mem::take(&mut r.holder);
        record_result(s.now, &m, &mut r, result);
        if !matches!(r.state(), State::Waiting | State::Held) {
            m.open_recipients = m.open_recipients.saturating_sub(1);
        }
        history_rows.add(n, &r, relay);
        settled.push((n, r));
    }
    history_rows.keep(s, id);
    if !mutant!(OmitsResultEvent) {
        events::results(s, id, &m, &settled);
    }
    outcomes::note(s, id, &m, &settled)?;
    daily_accounts::count_results(s, &m, &settled)?;
    if m.open_recipients == 0 && settled.len() == recipient_count(&m) {
        // In the common case all recipients settle at once, so skip writing rows that would be
        // deleted immediately.
        let all: Vec<_> = settled.into_iter().map(|(_, r)| r).collect();
        daily_accounts::shrink_in_queue(s, id, &m, open_before)?;
        end(s, id, m, &all)?;
        set_fate(s, id, Fate::Finished)?;
    } else {
        for (n, r) in &settled {
            put(s.tables, Table::Recipient, &recipient_key(id, *n), r);
        }
        if m.open_recipients == 0 {
            remove_message(s, id)?;
            set_fate(s, id, Fate::Finished)?;
        } else {
            put(s.tables, Table::Message, id.as_bytes(), &m);
            daily_accounts::shrink_in_queue(s, id, &m, open_before)?;
            s.effects.push(Effect::Message(id));
        }
    }
    let keeps = match dsn {
        Some(dsn) => enqueue(s, dsn)?.1,
        None => false,
    };
    Ok((counted(effective), keeps))
}

/// Returns whether a result can warrant a DSN: a failure, or a success that the sender asked to be
/// notified of and that the next hop will not report.
fn warrants_dsn(m: &v1::MessageRecord, result: &v1::RecipientResult) -> bool {
    let wants_success = || {
        let n = usize::try_from(result.recipient).unwrap_or(usize::MAX);
        let envelope = m.envelope.as_ref();
        envelope.is_some_and(|e| e.recipients.get(n).is_some_and(|r| e.wants_relayed_dsn(r)))
    };
    match result.outcome() {
        Outcome::Failed => true,
        Outcome::Delivered => !result.dsn_passed_on && wants_success(),
        Outcome::Deferred | Outcome::Unspecified => false,
    }
}

/// Checks that a DSN attached to a command can be enqueued. The inner error is the refusal.
pub(crate) fn check_dsn<T: WriteTables>(
    s: &ApplyContext<'_, T>,
    dsn: &v1::EnqueueOp,
) -> Result<Result<(), Answer>, TableError> {
    let id = match parse_id(s, &dsn.id) {
        Ok(id) => id,
        Err(a) => return Ok(Err(a)),
    };
    if fate(s, id)?.is_some() || exists(s, id)? {
        return Ok(Err(refused("dsn.id", "is taken")));
    }
    if dsn.chunks != 0 {
        return Ok(Err(refused("dsn.chunks", "a report rides in one entry")));
    }
    Ok(check_envelope(dsn.envelope.as_ref()).and_then(|()| inline_length(dsn.size, s.body_len).map(drop)))
}

/// Returns whether a result may be recorded, which normally requires that its recipient is leased
/// under `epoch`. Epoch 0 marks the leader's own result, which can only expire an unleased
/// recipient, and only if the message has expired by the entry's time.
fn is_current(
    now: u64,
    m: &v1::MessageRecord,
    r: &v1::RecipientRecord,
    epoch: u64,
    result: &v1::RecipientResult,
) -> bool {
    match r.state() {
        State::Leased => {
            epoch != 0 && (r.epoch == epoch || mutant!(AcceptsAnyEpoch)) && result.outcome() != Outcome::Unspecified
        }
        State::Waiting | State::Held => {
            epoch == 0 && result.outcome() == Outcome::Failed && result.expired && m.expires_at_ms <= now
        }
        _ => false,
    }
}

fn record_result(now: u64, m: &v1::MessageRecord, r: &mut v1::RecipientRecord, mut result: v1::RecipientResult) {
    copies::follow(r, &mut result, now);
    // Without a lease there was no attempt: this is an expiry recorded by the leader.
    if r.state() == State::Leased {
        r.last_attempt_ms = now;
    }
    match result.outcome() {
        Outcome::Delivered => r.set_state(State::Delivered),
        Outcome::Failed if result.expired => r.set_state(State::Expired),
        Outcome::Failed => r.set_state(State::Failed),
        // `is_current` has already rejected `Unspecified`.
        Outcome::Deferred | Outcome::Unspecified => {
            wait(m, r, result.retry_at_ms.max(now));
            if result.hold {
                r.set_state(State::Held);
            }
        }
    }
    // The relay reported a result, so the run of silent or dead lease holders has ended.
    r.lost_holders = 0;
    r.dead_holders = 0;
    r.last_reply = result.reply;
    r.last_tls = result.tls;
    r.holder.clear();
    r.lease_until_ms = 0;
}

/// Records the results of several messages, without DSNs. Replies with the leases whose results
/// took effect.
pub(crate) fn results_batch<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::ResultsBatchOp,
) -> Result<Answer, TableError> {
    let mut accepted = Vec::with_capacity(o.items.len());
    for item in o.items {
        let lease = v1::LeaseRef { id: item.id.clone(), epoch: item.epoch, until_ms: 0 };
        let item = v1::ResultsOp { dsn: None, ..item };
        if let (Answer::Counted(c), _) = results(s, item)?
            && c.effective > 0
        {
            accepted.push(lease);
        }
    }
    let effective = u32::try_from(accepted.len()).unwrap_or(u32::MAX);
    Ok(Answer::Counted(v1::Counted { effective, accepted }))
}
