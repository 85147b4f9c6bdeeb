//! The operator's commands on those recipients of a message that are in one destination domain.
use crate::{
    history::{
        daily_accounts::{self, Flow},
        events,
    },
    queue::{
        decisions::Decider,
        fates::set_fate,
        hold::{counted, names},
        message::remove_message,
        results::results,
    },
    records::{get, put, recipient_count, recipient_key, recipients},
    step::{ApplyContext, Effect, HandlerResult, audit, parse_id, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{
    self, command_reply::Result as Answer, decision::Kind, dedupe_record::Fate, recipient_record::State,
    steer_op::Action,
};
use sealane_types::{HOUR_MS, MessageId};

/// The text of the reply that a recipient gets when it is deleted from a message that stays queued.
pub const DELETED_BY_ADMINISTRATOR: &str = "deleted by an administrator";

fn is_open(r: &v1::RecipientRecord) -> bool {
    matches!(r.state(), State::Waiting | State::Leased | State::Held)
}

/// Whether the action applies to an unsettled recipient in its domain.
fn concerns(o: &v1::SteerOp, m: &v1::MessageRecord, r: &v1::RecipientRecord) -> bool {
    match o.action() {
        Action::Release if o.only_recovered => r.is_held_by_recovery,
        Action::Extend => m.is_extensible(r),
        Action::Return => r.state() == State::Leased,
        _ => true,
    }
}

/// Whether the action has to wait for the attempt at this recipient to end.
fn waits(o: &v1::SteerOp, r: &v1::RecipientRecord) -> bool {
    o.after_attempt
        && r.state() == State::Leased
        && matches!(o.action(), Action::Hold | Action::Delete | Action::Return)
}

/// Holds, releases, retries, deletes or extends the unsettled recipients in the given domain, or in all
/// domains if none is given. Replies with the listed messages that had such a recipient, each with the
/// epoch of a lease for whose end the action waits, or else 0.
pub(crate) fn steer<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::SteerOp) -> Result<Answer, TableError> {
    let verb = match o.action() {
        Action::Hold if o.reason.is_empty() => return Ok(refused("steer.reason", "missing")),
        Action::Hold => "hold",
        Action::Release => "release",
        Action::Retry if o.unprotect => "unprotect",
        Action::Retry => "retry",
        Action::Delete => "delete",
        Action::Extend if o.extend_until_ms > 0 => "extend",
        Action::Return if o.after_attempt => "expire",
        // An older build knows neither of these actions.
        Action::Extend | Action::Return | Action::Unspecified => {
            return Ok(refused("steer.action", "missing or unknown"));
        }
    };
    let mut done = Vec::new();
    for (index, raw) in o.ids.iter().enumerate() {
        let Ok(id) = parse_id(s, raw) else { continue };
        let spared = o.spared.get(index).map(|bits| &bits[..]);
        if let Some(epoch) = one(s, id, &o, spared.unwrap_or_default())? {
            done.push(v1::LeaseRef { id: raw.clone(), epoch, ..Default::default() });
        }
    }
    let mut detail = names(&done);
    if !o.destination.is_empty() {
        detail = format!("{detail} at {}", o.destination);
    }
    if !o.spared.is_empty() {
        detail = format!("{detail} within the caller's limits");
    }
    if o.action() == Action::Hold {
        detail = format!("{detail}: {}", o.reason);
    }
    if o.action() == Action::Extend {
        let hours = o.extend_until_ms.saturating_sub(s.now).saturating_add(HOUR_MS / 2) / HOUR_MS;
        detail = format!("{detail}: for {hours} hours");
    }
    audit(s, &o.actor, verb, &detail);
    Ok(counted(done))
}

/// Applies the action to one message, and returns the epoch for its reply. Returns `None` if it concerns
/// no unsettled recipient in the domain that is not `spared`.
fn one<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    o: &v1::SteerOp,
    spared: &[u8],
) -> Result<Option<u64>, TableError> {
    let Some(mut m) = get::<v1::MessageRecord>(s.tables, Table::Message, id.as_bytes())? else {
        return Ok(None);
    };
    let all = recipients(s.tables, id, recipient_count(&m))?;
    let given = m.envelope.iter().flat_map(|e| &e.recipients);
    let is_spared = |n: usize| spared.get(n / 8).is_some_and(|byte| *byte & (1 << (n % 8)) != 0);
    let there: Vec<bool> = given
        .zip(&all)
        .enumerate()
        .map(|(n, (g, r))| {
            !is_spared(n) && (o.destination.is_empty() || g.domain() == o.destination) && concerns(o, &m, r)
        })
        .collect();
    let hold_is_needed =
        all.iter().enumerate().any(|(n, r)| is_spared(n) && matches!(r.state(), State::Held | State::Leased));
    let open = |at: bool| all.iter().zip(&there).any(|(r, there)| *there == at && is_open(r));
    let concerned = open(true);
    let whole = !open(false);
    if !concerned {
        return Ok(None);
    }
    let awaited = all.iter().zip(&there).find(|(r, there)| **there && waits(o, r));
    let epoch = awaited.map(|(r, _)| r.epoch);
    let mut loses_protection = vec![false; all.len()];
    if let Some(plan) = m.envelope.as_mut().and_then(|e| e.plan.as_mut())
        && o.action() == Action::Retry
        && o.unprotect
    {
        for (n, loses) in (0..).zip(&mut loses_protection) {
            *loses = plan.owed(n).is_some() || (plan.is_unresolved(n) && !plan.pending.is_empty());
        }
        plan.unprotect(|n| usize::try_from(n).is_ok_and(|n| there.get(n) == Some(&true)));
    }
    if o.action() == Action::Delete {
        let numbered = (0u32..).zip(all.iter().zip(&there));
        let deleted = numbered.filter(|(_, (r, there))| **there && is_open(r) && !waits(o, r));
        events::deleted(s, id, &m, deleted.map(|(n, _)| n));
    }
    match o.action() {
        // A hold on the message applies to all recipients, so set it only if all unsettled ones are
        // affected. Otherwise the recipients are held individually.
        Action::Hold if whole => m.hold.clone_from(&o.reason),
        // The hold and its reason stay for the recipients of other teams.
        Action::Release if !hold_is_needed => m.hold.clear(),
        Action::Retry => s.effects.push(Effect::Retried(id)),
        Action::Delete if whole && epoch.is_none() => {
            let deleted = all.iter().filter(|r| is_open(r)).count();
            daily_accounts::count(s, &m, Flow::Deleted, deleted)?;
            remove_message(s, id)?;
            set_fate(s, id, Fate::Finished)?;
            return Ok(Some(0));
        }
        _ => {}
    }
    // An operator's release does not override the future release time that the sender requested
    // (RFC 4865).
    let due = s.now.max(m.release_at_ms());
    let open_before = m.open_recipients;
    let decider = Decider::new(s, &o.actor)?;
    for ((n, mut r), (there, loses_protection)) in (0u32..).zip(all).zip(there.into_iter().zip(loses_protection)) {
        if there && is_open(&r) {
            if loses_protection {
                decider.note(&mut r, Kind::Unprotect);
            } else if o.action() == Action::Release {
                decider.note_release(&m, &mut r);
            }
            change(o, &mut r, s.now, due);
            if !is_open(&r) {
                m.open_recipients = m.open_recipients.saturating_sub(1);
                daily_accounts::count(s, &m, Flow::Deleted, 1)?;
            }
            put(s.tables, Table::Recipient, &recipient_key(id, n), &r);
        }
    }
    put(s.tables, Table::Message, id.as_bytes(), &m);
    daily_accounts::shrink_in_queue(s, id, &m, open_before)?;
    s.effects.push(Effect::Message(id));
    Ok(Some(epoch.unwrap_or(0)))
}

/// Forgets the earlier holds of a recipient that an operator holds or releases now.
pub(crate) fn forget_holds(r: &mut v1::RecipientRecord) {
    r.is_held_by_recovery = false;
    r.pending.take_if(|pending| pending.action() == Action::Hold);
}

/// Applies the action to one recipient. A released recipient becomes due at `due`.
fn change(o: &v1::SteerOp, r: &mut v1::RecipientRecord, now: u64, due: u64) {
    if matches!(o.action(), Action::Hold | Action::Release) {
        forget_holds(r);
    }
    match (o.action(), r.state()) {
        // An earlier deletion or return stands.
        _ if waits(o, r) && r.is_ending() => {}
        _ if waits(o, r) => {
            r.pending = Some(Box::new(v1::PendingAction { action: o.action, actor: o.actor.clone() }));
        }
        (Action::Extend, _) => r.extended_until_ms = r.extended_until_ms.max(o.extend_until_ms),
        (Action::Hold, State::Waiting) => {
            r.set_state(State::Held);
            r.due_ms = due;
        }
        (Action::Release, State::Held) => {
            r.set_state(State::Waiting);
            r.due_ms = due;
            r.lost_holders = 0;
            r.dead_holders = 0;
        }
        (Action::Retry, State::Waiting) => {
            r.due_ms = r.due_ms.min(now);
            r.lost_holders = 0;
        }
        (Action::Delete, _) => {
            r.set_state(State::Failed);
            r.holder.clear();
            r.lease_until_ms = 0;
            r.last_reply = Some(v1::Reply {
                text: DELETED_BY_ADMINISTRATOR.into(),
                letter: r.last_reply.take().and_then(|reply| reply.letter),
                ..Default::default()
            });
        }
        _ => {}
    }
}

/// Bounces some recipients of a message that has not expired yet. The message is marked as expired
/// while their results are recorded, and its expiry time is restored afterwards.
pub(crate) fn return_recipients<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::ReturnOp) -> HandlerResult {
    let Some(o_results) = o.results.filter(|r| r.epoch == 0) else {
        return Ok((refused("return.results", "missing, or of a lease"), false));
    };
    let id = match parse_id(s, &o_results.id) {
        Ok(id) => id,
        Err(a) => return Ok((a, false)),
    };
    let Some(mut m) = get::<v1::MessageRecord>(s.tables, Table::Message, id.as_bytes())? else {
        return Ok((counted(Vec::new()), false));
    };
    let expires_at_ms = m.expires_at_ms;
    m.expires_at_ms = expires_at_ms.min(s.now);
    put(s.tables, Table::Message, id.as_bytes(), &m);
    let (answer, keeps) = results(s, o_results)?;
    if let Some(mut m) = get::<v1::MessageRecord>(s.tables, Table::Message, id.as_bytes())? {
        m.expires_at_ms = expires_at_ms;
        put(s.tables, Table::Message, id.as_bytes(), &m);
    }
    if matches!(&answer, Answer::Counted(c) if c.effective > 0) {
        audit(s, &o.actor, "expire", &format!("some recipients of {id}"));
    }
    Ok((answer, keeps))
}
