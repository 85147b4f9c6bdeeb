//! Granting, renewing and releasing leases. A lease gives one relay the right to deliver to some
//! recipients of a message until a deadline.
use crate::{
    records::{get, put, recipient_count, recipient_key, recipients},
    step::{ApplyContext, Effect, parse_id},
    tables::{Table, TableError, WriteTables},
};
use sealane_mutants::mutant;
use sealane_records::v1::{self, command_reply::Result as Answer, recipient_record::State, steer_op::Action};

/// Number of consecutive relays that may go silent while holding a recipient's lease before the
/// message is suspected as the cause. Further attempts are then delayed.
const LOST_HOLDERS: u32 = 5;
/// Delay before the next attempt for a suspected recipient, in milliseconds. The leader caps it at
/// the destination's retry interval.
///
/// The message is not held, because relays also go silent through machine faults, and no operator
/// may be around to release it. Only relay crashes lead to a hold, which the leader proposes.
const SUSPECT_MS: u64 = 3_600_000;

/// Returns whether a recipient can be leased, that is, it is waiting and no relay holds it.
fn is_free(r: &v1::RecipientRecord) -> bool {
    match r.state() {
        State::Waiting => !r.is_ending(),
        State::Leased => mutant!(LeasesTwice) || mutant!(OffersLeased),
        _ => false,
    }
}

/// Leases the listed recipients that are waiting, and counts the attempt in advance. Due times are
/// checked by the leader, not here, so that a due time stored by a wrong clock cannot block
/// delivery for years.
pub(crate) fn lease<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::LeaseOp) -> Result<Answer, TableError> {
    let mut granted = Vec::new();
    for item in o.items {
        let Ok(id) = parse_id(s, &item.id) else {
            continue;
        };
        let mut taken = Vec::new();
        for n in item.recipients {
            let key = recipient_key(id, n);
            let Some(mut r) = get::<v1::RecipientRecord>(s.tables, Table::Recipient, &key)? else {
                continue;
            };
            if !is_free(&r) {
                continue;
            }
            r.set_state(State::Leased);
            r.attempts = r.attempts.saturating_add(1);
            r.epoch = s.index;
            r.lease_until_ms = o.until_ms;
            r.holder.clone_from(&o.holder);
            put(s.tables, Table::Recipient, &key, &r);
            taken.push(n);
        }
        if !taken.is_empty() {
            granted.push(v1::LeaseItem { id: item.id, recipients: taken });
        }
        s.effects.push(Effect::Message(id));
    }
    Ok(Answer::Leased(v1::Leased { epoch: s.index, granted }))
}

/// Calls `change` on every recipient that is still held by one of `leases`, and stores it if
/// `change` returns true. Replies with the leases for which at least one recipient changed.
fn each_leased<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    leases: Vec<v1::LeaseRef>,
    change: impl Fn(&mut v1::MessageRecord, &mut v1::RecipientRecord, u64) -> bool,
) -> Result<Answer, TableError> {
    let mut accepted = Vec::new();
    for l in leases {
        let Ok(id) = parse_id(s, &l.id) else { continue };
        let Some(mut m) = get::<v1::MessageRecord>(s.tables, Table::Message, id.as_bytes())? else {
            continue;
        };
        let before = m.hold.clone();
        let mut any = false;
        let all = recipients(s.tables, id, recipient_count(&m))?;
        for (n, mut r) in all.into_iter().enumerate() {
            let named = l.until_ms == 0 || l.until_ms == r.lease_until_ms;
            if r.state() == State::Leased && r.epoch == l.epoch && named && change(&mut m, &mut r, s.now) {
                put(s.tables, Table::Recipient, &recipient_key(id, u32::try_from(n).unwrap_or(u32::MAX)), &r);
                any = true;
            }
        }
        if m.hold != before {
            put(s.tables, Table::Message, id.as_bytes(), &m);
        }
        if any {
            s.effects.push(Effect::Message(id));
            accepted.push(l);
        }
    }
    let effective = u32::try_from(accepted.len()).unwrap_or(u32::MAX);
    Ok(Answer::Counted(v1::Counted { effective, accepted }))
}

/// Ends a recipient's lease, and makes it due at `due_ms`. It becomes held instead if its message
/// is held, or if an operator has held it meanwhile.
pub(crate) fn wait(m: &v1::MessageRecord, r: &mut v1::RecipientRecord, due_ms: u64) {
    let pending_hold = r.pending.take_if(|pending| pending.action() == Action::Hold);
    r.set_state(if m.hold.is_empty() && pending_hold.is_none() { State::Waiting } else { State::Held });
    r.due_ms = due_ms;
    r.holder.clear();
    r.lease_until_ms = 0;
}

/// Extends a holder's leases. A lease is not extended once its message has expired, so that no
/// attempt runs forever.
pub(crate) fn renew<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::RenewOp) -> Result<Answer, TableError> {
    let holder = o.holder;
    let until = o.until_ms;
    each_leased(s, o.leases, |m, r, now| {
        // An attempt for which a deletion or a return waits runs to its end.
        let expiry = m.steered_expiry(r, m.expires_at_ms).max(m.expires_at_ms);
        let held = r.holder == holder && expiry > now;
        if held {
            // Always change the deadline. That is how the leader sees the renewal, and it
            // invalidates a revocation that was decided before.
            r.lease_until_ms = r.lease_until_ms.saturating_add(1).max(until);
        }
        held
    })
}

/// Ends leases that a relay returned or that the leader revoked. The recipients are due again after
/// the command's pause, unless the message is suspected of making relays go silent.
pub(crate) fn release<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::ReleaseOp) -> Result<Answer, TableError> {
    each_leased(s, o.leases, |m, r, now| {
        let mut due = now.saturating_add(o.pause_ms);
        if o.expired {
            r.lost_holders = r.lost_holders.saturating_add(1);
            r.dead_holders = r.dead_holders.saturating_add(u32::from(o.holder_died));
            if r.lost_holders >= LOST_HOLDERS {
                due = now.saturating_add(SUSPECT_MS);
                // Keep an existing reply from the destination, which tells the sender more.
                r.last_reply.get_or_insert_with(|| v1::Reply {
                    enhanced: "4.3.0".into(),
                    text: "relay nodes went silent while they delivered it".into(),
                    ..Default::default()
                });
            }
        } else {
            r.attempts = r.attempts.saturating_sub(1);
        }
        wait(m, r, due);
        true
    })
}
