//! Where the letter of a recipient is stored, and the steps that the queue reports for it.
//!
//! A letter is a field of its certified delivery, or else of the link to its message. It therefore
//! changes in the same log entry as that record, and is backed up, forgotten and deleted with it.
pub mod certified;
pub(crate) mod copies;
pub mod pickup;
mod pickup_codes;

use crate::{
    backup::restore,
    cluster_version::reached,
    queue::steer::DELETED_BY_ADMINISTRATOR,
    step::{ApplyContext, refused},
    tables::{ReadTables, TableError, WriteTables},
};
use sealane_records::{
    gates,
    v1::{self, Letter, LetterStep, LetterStepKind as Kind, command_reply::Result as Answer, recipient_record::State},
};
use sealane_types::MessageId;

/// The number of letters in a history that have all their steps, so that it fits a gRPC message.
const MAX_DETAILED_LETTERS: usize = 100;

/// Returns whether group 0 stores letters yet.
pub(crate) fn are_stored(t: &impl ReadTables) -> Result<bool, TableError> {
    Ok(reached(t)? >= gates::LETTERS)
}

/// Returns the letter of a recipient with this certified delivery and this link to the message.
pub(crate) fn of(delivery: Option<&v1::CertifiedRecord>, link: Option<&v1::PickupRecord>) -> Option<Letter> {
    let stored = link.and_then(|link| link.letter.as_deref());
    if let Some(letter) = stored.or_else(|| delivery?.letter.as_deref()) {
        return Some(letter.clone());
    }
    let offered = delivery.map(v1::CertifiedRecord::to_letter);
    // What `message forget` leaves of a link does not show whether it was opened.
    let is_whole = |r: &v1::PickupRegistration| !r.mailbox.is_empty();
    match link.filter(|link| link.registration.as_ref().is_some_and(is_whole)) {
        Some(link) if offered.as_ref().is_none_or(|l| l.accepted_at_ms > 0) => Some(link.derive_letter(offered)),
        _ => offered,
    }
}

/// Returns the letter of a recipient as of its last step. It may be overdue.
pub fn find(t: &impl ReadTables, id: MessageId, recipient: u32) -> Result<Option<Letter>, TableError> {
    let delivery = certified::find(t, id, recipient)?;
    let link = pickup::message_link(t, id, recipient)?;
    Ok(of(delivery.as_ref(), link.as_ref()))
}

/// Applies the steps that the queue reports, and replies with the letters.
pub(crate) fn advance<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::AdvanceLettersOp,
) -> Result<Answer, TableError> {
    let id = match MessageId::from_slice(&o.message) {
        Ok(id) => id,
        Err(e) => return Ok(refused("message", e)),
    };
    let needs_recipient = |step: &LetterStep| {
        matches!(step.kind(), Kind::Opened | Kind::AcceptanceWaits | Kind::Accepted | Kind::Refused)
    };
    if o.steps.iter().flat_map(|r| &r.step).any(needs_recipient) {
        return Ok(refused("steps", "only the recipient answers or opens"));
    }
    let mut letters = Vec::with_capacity(o.steps.len());
    for v1::RecipientStep { recipient, step } in o.steps {
        let letter = take(s, id, recipient, &[step.unwrap_or_default()])?;
        if letter.is_some() {
            letters.push(v1::RecipientLetter { recipient, letter });
        }
    }
    Ok(Answer::Letters(v1::RecipientLetters { letters }))
}

/// Takes steps for a recipient, and returns its letter if it has one.
pub(crate) fn take<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    recipient: u32,
    steps: &[LetterStep],
) -> Result<Option<Letter>, TableError> {
    let delivery = certified::find(s.tables, id, recipient)?;
    let link = pickup::message_link(s.tables, id, recipient)?;
    let Some(before) = of(delivery.as_ref(), link.as_ref()) else {
        return Ok(None);
    };
    let mut letter = before.clone();
    for step in steps {
        letter.advance(step.clone(), s.now);
    }
    match (delivery, link) {
        _ if letter == before => {}
        (Some(delivery), _) if letter.is_certified => {
            certified::store(s, delivery, letter.clone())?;
        }
        (_, Some(link)) => pickup::store_letter(s.tables, id, recipient, link, letter.clone()),
        (_, None) => {}
    }
    Ok(Some(letter))
}

/// Returns the step of a letter whose fate is not known from `backup_at_ms` on.
pub(crate) fn restored(backup_at_ms: u64) -> LetterStep {
    LetterStep { backup_at_ms, ..Kind::Restored.into() }
}

/// Returns the time of the first backup whose lost cluster may have had this message, and so may have
/// offered it too.
pub(crate) fn unknown_since(t: &impl ReadTables, id: MessageId) -> Result<Option<u64>, TableError> {
    let restores = restore::caveats(t, &[])?.restores;
    let first = restores.iter().find(|p| id.time_ms() < p.until_ms);
    Ok(first.map(|period| period.from_ms))
}

/// Fills `m.letters` as of `now_ms`, from group 0 or else from the copies in the replies.
pub fn add_to_history(meta: &impl ReadTables, m: &mut v1::MessageHistory, now_ms: u64) -> Result<(), TableError> {
    let (Ok(id), Some(envelope)) = (MessageId::from_slice(&m.id), &m.envelope) else {
        return Ok(());
    };
    let is_certified = envelope.certified() == v1::CertifiedMail::Request;
    let mut letters = Vec::new();
    for part in &m.recipients {
        let is_mailed = part.reply.as_ref().is_some_and(|reply| !reply.is_pickup());
        if !is_certified && is_mailed && part.state() == State::Delivered {
            continue;
        }
        for &recipient in &part.recipients {
            let copy = || part.reply.as_ref()?.to_letter();
            let Some(mut letter) = find(meta, id, recipient)?.or_else(copy) else {
                continue;
            };
            match untold_end(m, part) {
                Some(kind) if m.ended_at_ms > 0 => letter.advance(kind.into(), m.ended_at_ms),
                Some(kind) => letter.advance(kind.into(), now_ms),
                None => letter.settle(now_ms),
            }
            // This replica of group 0 may lag behind the copy.
            let copy = part.reply.as_ref().and_then(|r| r.letter.as_deref());
            if let Some(copy) = copy.filter(|c| is_final(part, c) && c.state != letter.state) {
                letter = copy.clone();
            }
            if letters.len() >= MAX_DETAILED_LETTERS {
                letter.abridge();
            }
            let letter = Some(letter);
            letters.push(v1::RecipientLetter { recipient, letter });
        }
    }
    letters.sort_by_key(|l| l.recipient);
    m.letters = letters;
    Ok(())
}

fn has_result(part: &v1::MessageHistoryPart) -> bool {
    matches!(part.state(), State::Delivered | State::Failed | State::Expired)
}

fn is_final(part: &v1::MessageHistoryPart, copy: &Letter) -> bool {
    has_result(part) && !copy.is_open()
}

/// Returns how some recipients have left the queue, which an older build did not tell group 0.
fn untold_end(m: &v1::MessageHistory, part: &v1::MessageHistoryPart) -> Option<Kind> {
    let is_deleted = if has_result(part) {
        part.reply.as_ref().is_some_and(|reply| reply.text == DELETED_BY_ADMINISTRATOR)
    } else {
        m.ended_at_ms > 0
    };
    if is_deleted || (m.returned && part.state() == State::Expired) {
        return Some(Kind::Withdrawn);
    }
    has_result(part).then_some(Kind::Ended)
}
