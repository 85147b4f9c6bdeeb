//! Removing single recipients and texts from the history of a finished message.
use crate::{
    history::{self, mail_records::ID_BYTES},
    records::{get, texts},
    step::{ApplyContext, Effect, parse_id},
    tables::{Table, TableError, WriteTables},
};
use prost::Message;
use sealane_records::v1;
use std::collections::BTreeSet;

fn redact_parts(parts: &mut Vec<v1::MessageHistoryPart>, o: &v1::HistoryRedaction) {
    let gone: BTreeSet<u32> = o.recipients.iter().copied().collect();
    let replies: BTreeSet<u32> = o.replies.iter().copied().collect();
    parts.retain_mut(|part| {
        if part.recipients.iter().any(|n| replies.contains(n)) {
            for text in texts::of_reply(part.reply.as_mut()).filter(|text| text.contains('@')) {
                texts::REMOVED.clone_into(text);
            }
        }
        part.recipients.retain(|n| !gone.contains(n));
        !part.recipients.is_empty()
    });
}

/// Redacts one row of a finished message's history. Returns whether that changed the message's record,
/// as opposed to a step.
pub(super) fn apply<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: &v1::HistoryRedaction) -> Result<bool, TableError> {
    let Ok(id) = parse_id(s, o.key.get(..ID_BYTES).unwrap_or_default()) else {
        return Ok(false);
    };
    if o.key.len() > ID_BYTES {
        return redact_step(s.tables, o).map(|()| false);
    }
    let Some(old) = get::<v1::MessageHistory>(s.tables, Table::History, &o.key)? else {
        return Ok(false);
    };
    let mut m = old.clone();
    redact_parts(&mut m.recipients, o);
    let all = texts::of_mail(m.envelope.as_mut(), m.entry.as_mut());
    texts::remove(all, &o.texts);
    for number in &o.recipients {
        let recipients = m.envelope.as_mut().map(|e| &mut e.recipients);
        if let Some(recipient) = recipients.and_then(|all| all.get_mut(*number as usize)) {
            *recipient = v1::Recipient::default();
        }
    }
    // With the salt that a backup has added, the hash of the trace record would confirm a guess. That
    // record does not list the copies of Flow rules.
    let has_lost_one = |e: &v1::Envelope| e.requested_recipients().any(v1::Recipient::is_forgotten);
    if m.envelope.as_ref().is_some_and(has_lost_one)
        && let Some(facts) = m.entry.as_mut().and_then(|entry| entry.backup.as_mut())
    {
        facts.record_salt.clear();
    }
    if m == old {
        return Ok(false);
    }
    s.tables.redact(Table::History, &o.key, &m.encode_to_vec());
    // The search index drops its text of the message, and reads what is left like that of any message
    // that has just finished.
    s.effects.push(Effect::Forgotten(id));
    if history::is_listed(s.tables, id, &m)? {
        s.effects.push(Effect::Gone(id));
    }
    Ok(true)
}

fn redact_step(t: &mut impl WriteTables, o: &v1::HistoryRedaction) -> Result<(), TableError> {
    let Some(mut step) = get::<v1::MessageHistoryStep>(t, Table::History, &o.key)? else {
        return Ok(());
    };
    redact_parts(&mut step.parts, o);
    if step.parts.is_empty() {
        t.delete(Table::History, &o.key);
    } else {
        t.redact(Table::History, &o.key, &step.encode_to_vec());
    }
    Ok(())
}
