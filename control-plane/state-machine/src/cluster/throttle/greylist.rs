//! Greylisting: mail from an unknown sender is deferred once, because spam software rarely retries.
//! A sender that does retry becomes known.
use super::{RecordKind, ThrottleRecords, Verdict, evicted};
use crate::tables::{ReadTables, TableError};
use sealane_records::v1::{GreylistedMail, ThrottleRecord};
use sealane_types::DAY_MS;

/// How long a sender stays known after its last message, in milliseconds.
const KNOWN_SENDER_MS: u64 = 35 * DAY_MS;
/// Minimum interval between two renewals of a known sender's record, in milliseconds.
const RENEWAL_INTERVAL_MS: u64 = DAY_MS;
/// How long after the greylisting delay a retry is still recognised, in milliseconds.
const RETRY_WINDOW_MS: u64 = 2 * DAY_MS;

pub(super) fn judge<T: ReadTables>(
    memory: &ThrottleRecords<'_, T>,
    mail: &GreylistedMail,
) -> Result<Verdict, TableError> {
    let now = memory.now;
    let known = || {
        let record = ThrottleRecord { until_ms: now.saturating_add(KNOWN_SENDER_MS), ..Default::default() };
        (RecordKind::KnownSender, mail.sender.to_vec(), Some(record))
    };
    if let Some(record) = memory.get(RecordKind::KnownSender, &mail.sender)? {
        let left = record.until_ms - now;
        let renewed = (left + RENEWAL_INTERVAL_MS <= KNOWN_SENDER_MS).then(known);
        return Ok((0, renewed.into_iter().collect()));
    }
    match memory.get(RecordKind::Greylisted, &mail.message)? {
        // The filter does not know when the first attempt was. The oldest records are evicted first,
        // so the retry is taken to be due. The sender does not become known, or one false positive
        // would let all its mail pass.
        None if evicted::may_contain(memory, &mail.message)? => Ok((0, Vec::new())),
        None => {
            let record = ThrottleRecord {
                until_ms: now.saturating_add(mail.delay_ms).saturating_add(RETRY_WINDOW_MS),
                at_ms: now,
                ..Default::default()
            };
            let change = (RecordKind::Greylisted, mail.message.to_vec(), Some(record));
            Ok((mail.delay_ms, vec![change]))
        }
        Some(first) => {
            // Clamp the first attempt to now, so that a clock that was ahead does not lengthen the
            // delay.
            let due = first.at_ms.min(now).saturating_add(mail.delay_ms);
            if due > now {
                return Ok((due - now, Vec::new()));
            }
            let over = (RecordKind::Greylisted, mail.message.to_vec(), None);
            Ok((0, vec![known(), over]))
        }
    }
}
