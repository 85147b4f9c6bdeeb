//! The codes and sessions of one link, and their limits. Replicas must agree on every limit, so
//! changing one needs a new cluster version.
//!
//! Somebody who has the link but not the mailbox gets `MAX_CODES` × `MAX_TRIES` = 150 guesses at
//! codes of eight digits, and can cause `MAX_CODES` mails.
use bytes::Bytes;
use sealane_evidence::sha256;
use sealane_records::{
    PICKUP_CODE_VALIDITY_MS,
    v1::{PickupRecord, PickupVerdict, PickupVisit},
};
use sealane_types::HOUR_MS;

/// The number of wrong entries that invalidate a code.
const MAX_TRIES: u32 = 5;
const MAX_CODES_PER_HOUR: usize = 5;
/// The maximum number of mails with a code in the life of a link.
const MAX_CODES: u32 = 30;
/// The maximum number of answers in the life of a link.
const MAX_REPLIES: u32 = 20;

/// Compares a presented secret with a stored one. Hashing both keeps the time from revealing how
/// much of it is right. An empty secret never matches.
pub(super) fn is_same(presented: &[u8], stored: &[u8]) -> bool {
    !stored.is_empty() && sha256(presented) == sha256(stored)
}

/// Returns whether this visit has been counted before.
pub(super) fn is_repeated(record: &PickupRecord, visit: &PickupVisit) -> bool {
    visit.request != 0 && visit.request == record.last_request
}

/// Returns when the current code was last mailed, in Unix milliseconds.
fn last_sent_ms(record: &PickupRecord) -> u64 {
    record.code_sent_ms.last().copied().unwrap_or_default()
}

/// Returns how often the current code may still be entered wrongly. It is 0 if no code is valid.
pub(super) fn tries_left(record: &PickupRecord, now: u64) -> u32 {
    let until = last_sent_ms(record).saturating_add(PICKUP_CODE_VALIDITY_MS);
    if record.code.is_empty() || now >= until {
        return 0;
    }
    MAX_TRIES.saturating_sub(record.wrong_tries)
}

/// Counts a mail with a code. A code that is still valid is mailed again, with the tries that it has
/// left, so that it does not matter which of two mails the recipient reads.
pub(super) fn issue(record: &mut PickupRecord, visit: &PickupVisit, now: u64) -> PickupVerdict {
    if is_repeated(record, visit) {
        return PickupVerdict::Granted;
    }
    if record.codes_sent >= MAX_CODES {
        return PickupVerdict::Locked;
    }
    let is_recent = |sent: &u64| sent.saturating_add(HOUR_MS) > now;
    if record.code_sent_ms.iter().copied().filter(is_recent).count() >= MAX_CODES_PER_HOUR {
        return PickupVerdict::TryLater;
    }
    if tries_left(record, now) == 0 {
        record.code.clone_from(&visit.code);
        record.wrong_tries = 0;
    }
    record.code_sent_ms.retain(is_recent);
    record.code_sent_ms.push(now);
    record.codes_sent += 1;
    record.last_request = visit.request;
    PickupVerdict::Granted
}

/// Checks the code that a visitor entered, and counts it if it is wrong.
pub(super) fn check(record: &mut PickupRecord, visit: &PickupVisit, now: u64) -> PickupVerdict {
    if tries_left(record, now) == 0 {
        return PickupVerdict::NoCode;
    }
    if is_same(visit.code.as_bytes(), record.code.as_bytes()) {
        return PickupVerdict::Granted;
    }
    if !is_repeated(record, visit) {
        record.wrong_tries += 1;
        record.last_request = visit.request;
    }
    PickupVerdict::WrongCode
}

/// Returns the session token for a visitor who entered the right code. The session ends an hour
/// after the code was mailed, so that entering the code again changes nothing.
pub(super) fn begin_session(record: &mut PickupRecord, visit: &PickupVisit, now: u64) -> Bytes {
    if now >= record.session_until_ms {
        record.session = visit.session.clone();
    }
    record.session_until_ms = last_sent_ms(record).saturating_add(HOUR_MS);
    record.session.clone()
}

/// Counts an answer of a visitor who has a session.
pub(super) fn count_reply(record: &mut PickupRecord, visit: &PickupVisit, now: u64) -> PickupVerdict {
    if !has_session(record, visit, now) {
        return PickupVerdict::NoCode;
    }
    if !is_repeated(record, visit) {
        if record.replies >= MAX_REPLIES {
            return PickupVerdict::Locked;
        }
        record.replies += 1;
        record.last_request = visit.request;
    }
    PickupVerdict::Granted
}

/// Returns whether the visit presents the token of a session that has not ended.
pub(super) fn has_session(record: &PickupRecord, visit: &PickupVisit, now: u64) -> bool {
    now < record.session_until_ms && is_same(&visit.session, &record.session)
}
