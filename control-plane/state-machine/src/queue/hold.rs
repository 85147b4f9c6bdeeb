//! The operator's commands on whole messages: hold, release, retry and expire. Every change is
//! audited in the message's shard.
use crate::{
    queue::{decisions::Decider, steer::forget_holds},
    records::{get, put, recipient_count, recipient_key, recipients},
    step::{ApplyContext, Effect, audit, parse_id},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, decision::Kind, recipient_record::State};
use sealane_types::MessageId;

/// Calls `change` on each listed message that exists, stores it, and tells the dispatcher to reload
/// it. Returns the ids of these messages, each with the epoch that `change` returns: that of a lease
/// for whose end the change waits, or else 0.
fn each<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    ids: Vec<bytes::Bytes>,
    change: impl Fn(&mut ApplyContext<'_, T>, MessageId, &mut v1::MessageRecord) -> Result<u64, TableError>,
) -> Result<Vec<v1::LeaseRef>, TableError> {
    let mut done = Vec::new();
    for raw in ids {
        let Ok(id) = parse_id(s, &raw) else { continue };
        let Some(mut m) = get::<v1::MessageRecord>(s.tables, Table::Message, id.as_bytes())? else {
            continue;
        };
        let epoch = change(s, id, &mut m)?;
        put(s.tables, Table::Message, id.as_bytes(), &m);
        s.effects.push(Effect::Message(id));
        done.push(v1::LeaseRef { id: raw, epoch, ..Default::default() });
    }
    Ok(done)
}

pub(crate) fn counted(accepted: Vec<v1::LeaseRef>) -> Answer {
    Answer::Counted(v1::Counted { effective: u32::try_from(accepted.len()).unwrap_or(u32::MAX), accepted })
}

pub(crate) fn names(done: &[v1::LeaseRef]) -> String {
    let ids = done.iter().filter_map(|l| MessageId::from_slice(&l.id).ok());
    ids.map(|id| id.to_string()).collect::<Vec<_>>().join(" ")
}

/// Calls `change` on every recipient of a message.
fn recipients_of<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::MessageRecord,
    change: impl Fn(&mut v1::RecipientRecord),
) -> Result<(), TableError> {
    let all = recipients(s.tables, id, recipient_count(m))?;
    for (n, mut r) in (0u32..).zip(all) {
        change(&mut r);
        put(s.tables, Table::Recipient, &recipient_key(id, n), &r);
    }
    Ok(())
}

/// Returns the epoch of a lease on the message, or 0 if there is none.
fn lease_epoch<T: WriteTables>(
    s: &ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::MessageRecord,
) -> Result<u64, TableError> {
    let all = recipients(s.tables, id, recipient_count(m))?;
    let leased = all.iter().find(|r| r.state() == State::Leased);
    Ok(leased.map_or(0, |r| r.epoch))
}

/// Holds messages, or releases them if the reason is empty. A release makes them due at once, and
/// resets their counts of lost and dead relays. Attempts in progress are not interrupted.
pub(crate) fn hold<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::HoldOp) -> Result<Answer, TableError> {
    let reason = o.reason;
    let now = s.now;
    let decider = Decider::new(s, &o.actor)?;
    let done = each(s, o.ids, |s, id, m| {
        m.hold.clone_from(&reason);
        // An operator's release does not override the future release time that the sender requested
        // (RFC 4865).
        let due = now.max(m.release_at_ms());
        let (from, to) = if reason.is_empty() { (State::Held, State::Waiting) } else { (State::Waiting, State::Held) };
        recipients_of(s, id, m, |r| {
            forget_holds(r);
            if reason.is_empty() {
                r.lost_holders = 0;
                r.dead_holders = 0;
                decider.note_release(m, r);
                if o.ends_quarantine && r.is_in_quarantine() {
                    r.is_released = true;
                    decider.note(r, Kind::EndQuarantine);
                }
            }
            if r.state() == from {
                r.set_state(to);
                r.due_ms = due;
            }
        })?;
        if reason.is_empty() { Ok(0) } else { lease_epoch(s, id, m) }
    })?;
    if reason.is_empty() {
        audit(s, &o.actor, "release", &names(&done));
    } else {
        audit(s, &o.actor, "hold", &format!("{}: {reason}", names(&done)));
    }
    Ok(counted(done))
}

/// Makes deferred recipients due now, resets their count of lost relays, and ends any back-off of
/// their destinations.
pub(crate) fn retry<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::RetryOp) -> Result<Answer, TableError> {
    let now = s.now;
    let done = each(s, o.ids, |s, id, m| {
        s.effects.push(Effect::Retried(id));
        recipients_of(s, id, m, |r| {
            if r.state() == State::Waiting {
                r.lost_holders = 0;
                r.due_ms = r.due_ms.min(now);
            }
        })?;
        Ok(0)
    })?;
    audit(s, &o.actor, "retry", &names(&done));
    Ok(counted(done))
}

/// Ends the queue lifetime of messages now. The leader then bounces their unsettled recipients in a
/// separate log entry.
pub(crate) fn expire<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::ExpireOp) -> Result<Answer, TableError> {
    let done = each(s, o.ids, |s, id, m| {
        m.expires_at_ms = m.expires_at_ms.min(s.now);
        m.returned = true;
        lease_epoch(s, id, m)
    })?;
    audit(s, &o.actor, "expire", &names(&done));
    Ok(counted(done))
}
