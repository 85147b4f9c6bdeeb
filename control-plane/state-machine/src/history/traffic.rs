//! The counts of a group's mail over the last day, in buckets of five minutes.
//!
//! ```text
//!  handlers ──count──► ApplyContext ──store──► ClockRecord.traffic ──interval ends──► Table::Traffic
//!                      one entry               the open bucket                        288 slots
//! ```
//!
//! The open bucket is a field of the clock record, which the store keeps in memory and writes for
//! nearly every run of entries anyway. Counting therefore reads and writes a row of its own only
//! once per interval. The table is a ring whose slots are overwritten after a day, so it needs no
//! sweep.
//!
//! A handler counts where its change takes effect, so a repeated command counts nothing. Buckets
//! follow the entry's time and not the group's, which a wrong clock can leave far in the future. An
//! interval can thus be opened again.
use crate::{
    cluster_version::reached,
    records::{clock, decode, get, put, recipient_count},
    step::ApplyContext,
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::{
    gates,
    v1::{self, Outcome, TrafficBucket},
};
use std::collections::BTreeMap;

/// The number of rows in the ring.
const SLOTS: u64 = TrafficBucket::WINDOW_MS / TrafficBucket::INTERVAL_MS;

fn interval_start(at_ms: u64) -> u64 {
    at_ms - at_ms % TrafficBucket::INTERVAL_MS
}

fn slot_key(start_ms: u64) -> [u8; 8] {
    (start_ms / TrafficBucket::INTERVAL_MS % SLOTS).to_be_bytes()
}

/// Reads the bucket that begins at `start_ms` from the ring, unless its slot holds another one.
fn closed(t: &impl ReadTables, start_ms: u64) -> Result<Option<TrafficBucket>, TableError> {
    let bucket: Option<TrafficBucket> = get(t, Table::Traffic, &slot_key(start_ms))?;
    Ok(bucket.filter(|bucket| bucket.start_ms == start_ms))
}

/// Switches counting on if the group has reached the cluster version for it. The clock record then
/// shows that it is on, so that commands for mail need not read the version.
pub(crate) fn enable(t: &impl ReadTables, record: &mut v1::ClockRecord) -> Result<(), TableError> {
    if record.traffic.is_none() && reached(t)? >= gates::TRAFFIC {
        record.traffic = Some(TrafficBucket::default());
    }
    Ok(())
}

/// Whether a client submitted the message with this entry record. Those that the cluster writes
/// itself name no peer.
pub(crate) fn is_from_client(entry: Option<&v1::EntryRecord>) -> bool {
    entry.is_some_and(|e| !e.peer.is_empty())
}

/// Counts new `recipients` of a message.
pub(crate) fn count_accepted<T>(s: &mut ApplyContext<'_, T>, m: &v1::MessageRecord, recipients: usize) {
    if is_from_client(m.entry.as_ref()) {
        s.traffic.accepted += recipients as u64;
    }
}

/// Counts a result that takes effect. `before` is the recipient's record without that result.
pub(crate) fn count_result<T: ReadTables>(
    s: &mut ApplyContext<'_, T>,
    m: &v1::MessageRecord,
    before: &v1::RecipientRecord,
    result: &v1::RecipientResult,
) -> Result<(), TableError> {
    if !is_from_client(m.entry.as_ref()) {
        return Ok(());
    }
    match result.outcome() {
        Outcome::Delivered => {
            s.traffic.delivered += 1;
            *verification_counter(&mut s.traffic, result.tls.as_ref()) += 1;
        }
        Outcome::Failed => s.traffic.bounced += 1,
        Outcome::Deferred if before.last_attempt_ms == 0 => {
            let awaits_recipient = result.reply.as_ref().is_some_and(v1::Reply::awaits_recipient);
            let is_healthy = awaits_recipient && reached(s.tables)? >= gates::MONITORING;
            s.traffic.deferred += u64::from(!is_healthy);
        }
        Outcome::Deferred | Outcome::Unspecified => {}
    }
    Ok(())
}

/// Selects the counter for a delivery by how its next hop was authenticated. An unknown result of
/// verification counts as unverified.
fn verification_counter<'a>(bucket: &'a mut TrafficBucket, tls: Option<&v1::TlsFacts>) -> &'a mut u64 {
    match tls.map(|tls| tls.verification.as_str()) {
        None => &mut bucket.local,
        Some("dane" | "dane+webpki") => &mut bucket.tls_dane,
        Some("webpki") => &mut bucket.tls_ca,
        Some(result) if result.starts_with("secure:") => &mut bucket.tls_ca,
        Some("pinned") => &mut bucket.tls_pinned,
        Some(_) => &mut bucket.tls_unverified,
    }
}

/// Counts `refusals` at the entry's time, in a shard or in group 0. The caller must leave out those
/// that an earlier entry has counted.
pub(crate) fn count_refusals<T>(s: &mut ApplyContext<'_, T>, refusals: u64) {
    s.traffic.refused = s.traffic.refused.saturating_add(refusals);
}

/// Subtracts a withdrawn message from the interval in which it was enqueued. Its client got no 250,
/// and will send it again.
pub(crate) fn subtract_withdrawn<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    m: &v1::MessageRecord,
) -> Result<(), TableError> {
    if !is_from_client(m.entry.as_ref()) {
        return Ok(());
    }
    let recipients = recipient_count(m) as u64;
    let start_ms = interval_start(m.enqueued_at_ms.min(s.now));
    if let Some(open) = s.clock.traffic.as_mut().filter(|b| b.start_ms == start_ms) {
        open.accepted = open.accepted.saturating_sub(recipients);
    } else if let Some(mut bucket) = closed(s.tables, start_ms)? {
        bucket.accepted = bucket.accepted.saturating_sub(recipients);
        put(s.tables, Table::Traffic, &slot_key(start_ms), &bucket);
    }
    Ok(())
}

/// Adds what an entry has counted to the bucket of its time. Does nothing until counting is on.
pub(crate) fn store<T: WriteTables>(s: &mut ApplyContext<'_, T>) -> Result<(), TableError> {
    if s.traffic == TrafficBucket::default() {
        return Ok(());
    }
    let Some(mut open) = s.clock.traffic else {
        return Ok(());
    };
    let start_ms = interval_start(s.now);
    if open.start_ms != start_ms {
        if open != TrafficBucket::default() {
            put(s.tables, Table::Traffic, &slot_key(open.start_ms), &open);
        }
        open = closed(s.tables, start_ms)?.unwrap_or(TrafficBucket::empty(start_ms));
    }
    open.add_counts(&s.traffic);
    s.clock.traffic = Some(open);
    Ok(())
}

/// Returns a group's buckets, oldest first, or `None` if it does not count yet. Intervals without
/// mail are omitted, and a slot that nothing has overwritten may be older than a day.
pub fn buckets(t: &impl ReadTables) -> Result<Option<Vec<TrafficBucket>>, TableError> {
    // Entries may be applied between the two reads. In this order, a bucket that closes meanwhile
    // is found twice and not missed.
    let Some(open) = clock(t)?.traffic else {
        return Ok(None);
    };
    let mut by_start = BTreeMap::new();
    for (_, value) in t.scan(Table::Traffic, b"", b"", usize::MAX)? {
        let bucket: TrafficBucket = decode(Table::Traffic, value)?;
        by_start.insert(bucket.start_ms, bucket);
    }
    // The ring has an outdated copy of a bucket that was opened again.
    if open != TrafficBucket::default() {
        by_start.insert(open.start_ms, open);
    }
    Ok(Some(by_start.into_values().collect()))
}
