//! The copy of a letter in the last reply of its recipient, and the attempts that the letter calls for.
use crate::{
    records::{get, put, recipient_key},
    step::{ApplyContext, Effect, parse_id},
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{
    self, Letter, Outcome, command_reply::Result as Answer, recipient_record::State, reply::Origin,
};

/// The shortest wait for the end of a period, in milliseconds. Group 0 may have another clock.
const MIN_WAIT_MS: u64 = 1000;

/// Returns when an attempt will find that the period of an open letter is over.
fn after_period(letter: &Letter, now: u64) -> u64 {
    let over_ms = letter.ends_at_ms().saturating_add(1);
    over_ms.max(now.saturating_add(MIN_WAIT_MS))
}

/// Stores the copies, unless a recipient has a final result or a newer copy. A recipient whose letter
/// has just been opened or has ended becomes due.
pub(crate) fn copy<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::CopyLettersOp) -> Result<Answer, TableError> {
    let id = match parse_id(s, &o.message) {
        Ok(id) => id,
        Err(a) => return Ok(a),
    };
    let mut counted = v1::Counted::default();
    for v1::RecipientLetter { recipient, letter } in o.letters {
        let key = recipient_key(id, recipient);
        let found: Option<v1::RecipientRecord> = get(s.tables, Table::Recipient, &key)?;
        let Some((mut r, letter)) = found.zip(letter) else {
            continue;
        };
        let old = r.letter().cloned().unwrap_or_default();
        let is_queued = matches!(r.state(), State::Waiting | State::Leased | State::Held);
        if !is_queued || old.changed_at_ms > letter.changed_at_ms {
            continue;
        }
        // An attempt would bounce a withdrawn letter, which may be about to be deleted instead.
        if r.state() == State::Waiting && !letter.is_withdrawn {
            if (old.opened_at_ms, old.ended_at_ms) != (letter.opened_at_ms, letter.ended_at_ms) {
                r.due_ms = r.due_ms.min(s.now);
            } else if letter.is_open() {
                r.due_ms = r.due_ms.min(after_period(&letter, s.now));
            }
        }
        v1::Reply::attach_letter(&mut r.last_reply, letter);
        put(s.tables, Table::Recipient, &key, &r);
        counted.effective += 1;
    }
    if counted.effective > 0 {
        s.effects.push(Effect::Message(id));
    }
    Ok(Answer::Counted(counted))
}

/// Gives a deferral the newer of its own copy and that of its recipient `r`. It also brings the retry
/// forward to the end of the period, or to `now` if the letter has ended behind the relay's back.
pub(crate) fn follow(r: &v1::RecipientRecord, result: &mut v1::RecipientResult, now: u64) {
    let is_deferral = result.outcome() == Outcome::Deferred;
    let Some(reply) = result.reply.as_mut().filter(|_| is_deferral) else {
        return;
    };
    let is_local = reply.origin() == Origin::Relay;
    let Some(letter) = reply.letter.as_deref_mut() else {
        return;
    };
    if let Some(newer) = r.letter().filter(|l| l.changed_at_ms > letter.changed_at_ms) {
        letter.clone_from(newer);
        letter.abridge();
    }
    if letter.is_open() {
        result.retry_at_ms = result.retry_at_ms.min(after_period(letter, now));
    } else if is_local && letter.ended_at_ms > r.last_attempt_ms {
        result.retry_at_ms = now;
    }
}
