//! The operator's commands on those recipients of a message that are in one destination domain.
use crate::{
    history::{
        daily_accounts::{self, Flow},
        events,
    },
    queue::{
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
    self, command_reply::Result as Answer, dedupe_record::Fate, recipient_record::State,
    steer_op::Action,
};
use sealane_types::MessageId;

/// The text of the reply that a recipient gets when it is deleted from a message that stays queued.
pub const DELETED_BY_ADMINISTRATOR: &str = "deleted by an administrator";

fn is_open(r: &v1::RecipientRecord) -> bool {
    matches!(r.state(), State::Waiting | State::Leased | State::Held)
}

/// Holds, releases, retries or deletes the unsettled recipients in the given domain, or in all
/// domains if none is given. Replies with the listed messages that had such a recipient.
pub(crate) fn steer<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::SteerOp,
) -> Result<Answer, TableError> {
    let verb = match o.action() {
        Action::Hold if o.reason.is_empty() => return Ok(refused("steer.reason", "missing")),
        Action::Hold => "hold",
        Action::Release => "release",
        Action::Retry if o.unprotect => "unprotect",
        Action::Retry => "retry",
        Action::Delete => "delete",
        Action::Unspecified => return Ok(refused("steer.action", "missing or unknown")),
    };
    let mut done = Vec::new();
    for (index, raw) in o.ids.iter().enumerate() {
        let Ok(id) = parse_id(s, raw) else { continue };
        let spared = o.spared.get(index).map(|bits| &bits[..]);
        if one(s, id, &o, spared.unwrap_or_default())? {
            done.push(v1::LeaseRef {
                id: raw.clone(),
                ..Default::default()
            });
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
    audit(s, &o.actor, verb, &detail);
    Ok(counted(done))
}

/// Applies the action to one message. Returns `false` if it has no unsettled recipient in the
/// domain that is not `spared`.
fn one<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    o: &v1::SteerOp,
    spared: &[u8],
) -> Result<bool, TableError> {
    let Some(mut m) = get::<v1::MessageRecord>(s.tables, Table::Message, id.as_bytes())? else {
        return Ok(false);
    };
    let all = recipients(s.tables, id, recipient_count(&m))?;
    let given = m.envelope.iter().flat_map(|e| &e.recipients);
    let is_spared = |n: usize| {
        spared
            .get(n / 8)
            .is_some_and(|byte| *byte & (1 << (n % 8)) != 0)
    };
    let there: Vec<bool> = given
        .enumerate()
        .map(|(n, g)| !is_spared(n) && (o.destination.is_empty() || g.domain() == o.destination))
        .collect();
    let hold_is_needed = (all.iter().enumerate())
        .any(|(n, r)| is_spared(n) && matches!(r.state(), State::Held | State::Leased));
    let open = |at: bool| (all.iter().zip(&there)).any(|(r, there)| *there == at && is_open(r));
    let (concerned, whole) = (open(true), !open(false));
    if !concerned {
        return Ok(false);
    }
    if let Some(plan) = m.envelope.as_mut().and_then(|e| e.plan.as_mut())
        && o.action() == Action::Retry
        && o.unprotect
    {
        plan.unprotect(|n| usize::try_from(n).is_ok_and(|n| there.get(n) == Some(&true)));
    }
    if o.action() == Action::Delete {
        let numbered = (0u32..).zip(all.iter().zip(&there));
        let deleted = numbered.filter(|(_, (r, there))| **there && is_open(r));
        events::deleted(s, id, &m, deleted.map(|(n, _)| n));
    }
    match o.action() {
        // A hold on the message applies to all recipients, so set it only if all unsettled ones are
        // affected. Otherwise the recipients are held individually.
        Action::Hold if whole => m.hold.clone_from(&o.reason),
        // The hold and its reason stay for the recipients of other teams.
        Action::Release if !hold_is_needed => m.hold.clear(),
        Action::Retry => s.effects.push(Effect::Retried(id)),
        Action::Delete if whole => {
            let deleted = all.iter().filter(|r| is_open(r)).count();
            daily_accounts::count(s, &m, Flow::Deleted, deleted)?;
            remove_message(s, id)?;
            set_fate(s, id, Fate::Finished)?;
            return Ok(true);
        }
        _ => {}
    }
    // An operator's release does not override the future release time that the sender requested
    // (RFC 4865).
    let due = s.now.max(m.release_at_ms());
    let open_before = m.open_recipients;
    for ((n, mut r), there) in (0u32..).zip(all).zip(there) {
        if there && is_open(&r) {
            change(o.action(), &mut r, s.now, due);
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
    Ok(true)
}

/// Applies the action to one recipient. Only a deletion affects an attempt in progress. A released
/// recipient becomes due at `due`.
fn change(action: Action, r: &mut v1::RecipientRecord, now: u64, due: u64) {
    match (action, r.state()) {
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
pub(crate) fn return_recipients<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::ReturnOp,
) -> HandlerResult {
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
