//! Measures how many records a shard keeps, how old they are, and how much mail it takes in a day.
//!
//! A shard counts recipients, but neither messages nor bytes. These are estimated from a sample of
//! each hour's messages, so that no entry pays for them and no restart loses them. The number of rows
//! that are read does not depend on the amount of mail.
use crate::{
    evidence,
    history::{self, daily_accounts, events, traffic},
    records::{clock, decode},
    tables::{ReadTables, Table, TableError},
};
use sealane_records::v1::{self, TrafficBucket};
use sealane_types::{DAY_MS, HOUR_MS, MessageId, ShardId};
use std::{cmp::Reverse, collections::BTreeMap};

/// Maximum number of messages in the sample of one hour.
const SAMPLE_MESSAGES: usize = 16;

/// The space that a deferred message takes beside its content and its recipients, in bytes.
/// `tests/growth/message_sizes.rs` checks this figure and the next.
pub(crate) const QUEUED_MESSAGE_BYTES: u64 = 1337;
/// The space that each of its recipients takes, in bytes.
pub(crate) const QUEUED_RECIPIENT_BYTES: u64 = 357;

/// Measures a replica at the wall-clock time `now_ms`. The caller fills in the fields about Raft.
pub fn capacity(t: &impl ReadTables, shard: ShardId, now_ms: u64) -> Result<v1::ShardCapacity, TableError> {
    let oldest_batch = evidence::next_batch(t, 0)?;
    let events = kept_events(t, now_ms)?;
    Ok(v1::ShardCapacity {
        shard: shard.get(),
        history: kept_history(t, now_ms)?,
        events,
        oldest_trace_age_ms: oldest_batch.map(|batch| now_ms.saturating_sub(batch.closed_at_ms)),
        recent: recent_mail(t, shard, now_ms, events.unwrap_or_default())?,
        ..Default::default()
    })
}

/// Counts the history as its sweep does, by the numbers of the messages.
fn kept_history(t: &impl ReadTables, now_ms: u64) -> Result<Option<v1::KeptRecords>, TableError> {
    let (start, end) = history::finished_keys(t)?;
    let Some((_, row)) = t.scan(Table::HistoryIndex, &start, &end, 1)?.pop() else {
        return Ok(None);
    };
    let oldest: v1::MessageHistoryEnd = decode(Table::HistoryIndex, row)?;
    Ok(Some(v1::KeptRecords {
        count: clock(t)?.finished.saturating_sub(oldest.number) + 1,
        oldest_age_ms: now_ms.saturating_sub(oldest.ended_at_ms),
    }))
}

fn kept_events(t: &impl ReadTables, now_ms: u64) -> Result<Option<v1::KeptRecords>, TableError> {
    let oldest = events::read(t, 0, 1)?.events.pop();
    let range = events::range(t)?.unwrap_or_default();
    Ok(oldest.map(|oldest| v1::KeptRecords {
        count: range.last.saturating_sub(range.expired),
        oldest_age_ms: now_ms.saturating_sub(oldest.at_ms),
    }))
}

fn recent_mail(
    t: &impl ReadTables,
    shard: ShardId,
    now_ms: u64,
    kept_events: v1::KeptRecords,
) -> Result<Option<v1::RecentMail>, TableError> {
    let Some(mut buckets) = traffic::buckets(t)? else {
        return Ok(None);
    };
    let day_start_ms = now_ms.saturating_sub(DAY_MS);
    buckets.retain(|b| b.accepted > 0 && b.start_ms > day_start_ms && b.start_ms <= now_ms);
    let recipients = accepted(&buckets);
    let sampled = sampled_hours(t, shard, &buckets)?;
    if recipients > 0 && sampled.recipients == 0 {
        return Ok(None);
    }
    let mail = sampled.scaled_to(recipients);

    // If the event log covers only a part of the day, the rest had as many events per recipient.
    let last_event = events::range(t)?.unwrap_or_default().last;
    let logged = last_event.saturating_sub(events::position_at(t, day_start_ms)?);
    let log_start_ms = now_ms.saturating_sub(kept_events.oldest_age_ms);
    buckets.retain(|b| b.start_ms + TrafficBucket::INTERVAL_MS > log_start_ms);
    let events = scale(logged, recipients, accepted(&buckets)).unwrap_or(logged);

    // No shard keeps day 0, so this reads no account.
    let age_ms = now_ms.saturating_sub(daily_accounts::day(t, 0)?.opened_at_ms);
    Ok(Some(v1::RecentMail { period_ms: age_ms.min(DAY_MS), messages: mail.messages, bytes: mail.bytes, events }))
}

fn accepted(buckets: &[TrafficBucket]) -> u64 {
    buckets.iter().fold(0, |sum, bucket| sum.saturating_add(bucket.accepted))
}

/// Returns `value` × `numerator` / `denominator`, rounded to the nearest number, or `None` if
/// `denominator` is 0.
fn scale(value: u64, numerator: u64, denominator: u64) -> Option<u64> {
    let product = u128::from(value) * u128::from(numerator) + u128::from(denominator / 2);
    let scaled = product.checked_div(denominator.into())?;
    Some(u64::try_from(scaled).unwrap_or(u64::MAX))
}

/// An amount of mail from clients.
#[derive(Debug, Clone, Copy, Default)]
struct Mail {
    messages: u64,
    recipients: u64,
    /// The space that it takes while it is queued.
    bytes: u64,
}

impl Mail {
    /// Returns the amount of one message. Like the traffic counts, it leaves out those that the
    /// cluster has written.
    fn of(envelope: Option<v1::Envelope>, entry: Option<v1::EntryRecord>, size: u64) -> Self {
        if !traffic::is_from_client(entry.as_ref()) {
            return Self::default();
        }
        let recipients = envelope.map_or(0, |e| e.recipients.len() as u64);
        let records = QUEUED_MESSAGE_BYTES + recipients * QUEUED_RECIPIENT_BYTES;
        Self { messages: 1, recipients, bytes: size.saturating_add(records) }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            messages: self.messages.saturating_add(other.messages),
            recipients: self.recipients.saturating_add(other.recipients),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    /// Returns the amount of similar mail that has `recipients`.
    fn scaled_to(self, recipients: u64) -> Self {
        let scaled = |value| scale(value, recipients, self.recipients).unwrap_or(0);
        Self { messages: scaled(self.messages), recipients, bytes: scaled(self.bytes) }
    }
}

/// Estimates the mail of those hours of `buckets` of which records are left. Each hour's sample comes
/// from its busiest interval that has one, so that a campaign is not judged by the mail around it.
fn sampled_hours(t: &impl ReadTables, shard: ShardId, buckets: &[TrafficBucket]) -> Result<Mail, TableError> {
    let mut total = Mail::default();
    for hour in buckets.chunk_by(|a, b| a.start_ms / HOUR_MS == b.start_ms / HOUR_MS) {
        let mut intervals = hour.to_vec();
        intervals.sort_by_key(|bucket| Reverse(bucket.accepted));
        for bucket in intervals {
            let sample = sample(t, shard, bucket.start_ms)?;
            // A few messages that are stuck in the queue do not stand for those that the history
            // has dropped.
            if 2 * sample.recipients >= bucket.accepted.min(SAMPLE_MESSAGES as u64) {
                total = total.plus(sample.scaled_to(accepted(hour)));
                break;
            }
        }
    }
    Ok(total)
}

/// Adds up the first queued or finished messages of the interval that begins at `start_ms`.
fn sample(t: &impl ReadTables, shard: ShardId, start_ms: u64) -> Result<Mail, TableError> {
    let [start, end] =
        [start_ms, start_ms + TrafficBucket::INTERVAL_MS].map(|at_ms| *MessageId::new(shard, at_ms, [0; 9]).as_bytes());
    let mut by_id = BTreeMap::new();
    for (id, row) in t.scan(Table::Message, &start, &end, SAMPLE_MESSAGES)? {
        let m: v1::MessageRecord = decode(Table::Message, row)?;
        by_id.insert(id, Mail::of(m.envelope, m.entry, m.size));
    }
    // Longer keys belong to the steps of a message.
    let rows = t.scan(Table::History, &start, &end, 4 * SAMPLE_MESSAGES)?;
    let finished = rows.into_iter().filter(|(key, _)| key.len() == start.len());
    for (id, row) in finished.take(SAMPLE_MESSAGES) {
        let m: v1::MessageHistory = decode(Table::History, row)?;
        by_id.insert(id, Mail::of(m.envelope, m.entry, m.size));
    }
    let first = by_id.into_values().take(SAMPLE_MESSAGES);
    Ok(first.fold(Mail::default(), Mail::plus))
}
