//! Replacing the envelope of a message, once directories have resolved recipients that the cluster
//! added. The leader derives the new envelope, because that takes the policy.
use crate::{
    history::{daily_accounts, events, traffic},
    queue::{hold::counted, leases::wait, message::check_envelope},
    records::{get, insert, put, recipient_count, recipient_key},
    step::{ApplyContext, Effect, parse_id, refused},
    tables::{Table, TableError, WriteTables},
};
use prost::Message;
use sealane_evidence::{Hash, sha256};
use sealane_records::v1::{self, command_reply::Result as Answer, recipient_record::State};

/// Returns the value of [`v1::ReplanOp::replaces`] for an envelope.
pub fn envelope_digest(envelope: &v1::Envelope) -> Hash {
    sha256(&envelope.encode_to_vec())
}

/// Stores the new envelope, and makes the resolved and the added recipients due. Replies with the lease,
/// or with none if it is over.
pub(crate) fn replan<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::ReplanOp) -> Result<Answer, TableError> {
    let id = match parse_id(s, &o.id) {
        Ok(id) => id,
        Err(a) => return Ok(a),
    };
    let Some(mut m) = get::<v1::MessageRecord>(s.tables, Table::Message, id.as_bytes())? else {
        return Ok(counted(Vec::new()));
    };
    let mut resolved = Vec::with_capacity(o.recipients.len());
    for n in o.recipients {
        match get::<v1::RecipientRecord>(s.tables, Table::Recipient, &recipient_key(id, n))? {
            Some(r) if r.state() == State::Leased && r.epoch == o.epoch => resolved.push((n, r)),
            _ => return Ok(counted(Vec::new())),
        }
    }
    if let Err(a) = check_envelope(o.envelope.as_ref()) {
        return Ok(a);
    }
    if m.envelope.as_ref().is_none_or(|old| envelope_digest(old)[..] != o.replaces[..]) {
        return Ok(refused("replan.replaces", "the envelope has changed"));
    }
    let count = |m: &v1::MessageRecord| u32::try_from(recipient_count(m)).unwrap_or(u32::MAX);
    let before = count(&m);
    m.envelope = o.envelope;
    let Some(growth) = count(&m).checked_sub(before) else {
        return Ok(refused("replan.envelope", "lacks recipients"));
    };

    // The members of a group inherit what operators have decided about it.
    let inherited = resolved.first().map(|(_, r)| v1::RecipientRecord {
        extended_until_ms: r.extended_until_ms,
        is_held_by_recovery: r.is_held_by_recovery,
        pending: r.pending.clone(),
        decisions: r.decisions.clone(),
        ..Default::default()
    });
    for (n, mut r) in resolved {
        r.attempts = r.attempts.saturating_sub(1);
        wait(&m, &mut r, s.now);
        put(s.tables, Table::Recipient, &recipient_key(id, n), &r);
    }
    let added = before..count(&m);
    let mut record = inherited.unwrap_or_default();
    wait(&m, &mut record, s.now);
    for n in added.clone() {
        insert(s.tables, Table::Recipient, &recipient_key(id, n), &record);
    }
    m.open_recipients = m.open_recipients.saturating_add(growth);
    put(s.tables, Table::Message, id.as_bytes(), &m);
    if growth > 0 {
        events::added(s, id, &m, added);
        traffic::count_accepted(s, &m, growth as usize);
        daily_accounts::grow_in_queue(s, &m, growth)?;
    }
    s.effects.push(Effect::Message(id));
    Ok(counted(vec![v1::LeaseRef { id: o.id, epoch: o.epoch, until_ms: 0 }]))
}
