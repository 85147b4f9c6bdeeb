//! The DMARC reports that others send about our domains, in one record per day, domain and reporter.
//!
//! What is stored is never replaced before it expires. A reporter keeps its slot as long as it has records,
//! and each slot has room of its own. Where the room ends, rows lose their sources and keep their sums.
use super::super::{is_domain, key};
use crate::{
    records::{decode, get, prefix_end, put},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use prost::Message;
use sealane_records::{
    reports::{MAX_RECEIVED_BYTES, RETENTION_DAYS, compact, is_kept},
    v1::{self, dmarc_reporters::Entry, unread_reports::Cause},
};
use sealane_types::{day_of, is_within};

const TABLE: Table = Table::DmarcReceived;
/// Maximum number of reporters for one domain.
const MAX_REPORTERS: usize = 200;
/// The bytes for the sources of one domain and day that all reporters share.
const SHARED_BYTES: usize = 1 << 20;
/// The bytes for sources that a reporter has whatever others send. It has as many again for sums.
const OWN_BYTES: usize = 4 << 10;
/// Maximum number of expired rows that one command deletes.
const MAX_EXPIRED_ROWS: usize = 256;
/// A page ends once it has this many bytes. `SCAN_ROWS` rows are read at a time.
const PAGE_BYTES: usize = 1 << 20;
const SCAN_ROWS: usize = 64;

fn record_key(day: u32, domain: &str, reporter: &str) -> Vec<u8> {
    key(day, &format!("{domain}\0{reporter}"))
}

/// Stores what a message has brought, and returns the number of new reports.
pub(in super::super) fn keep(
    t: &mut impl WriteTables,
    now_ms: u64,
    received: v1::ReceivedDmarcDay,
) -> Result<usize, TableError> {
    let today = day_of(now_ms);
    let oldest = today.saturating_sub(RETENTION_DAYS).to_be_bytes();
    for (expired, _) in t.scan(TABLE, b"", &oldest, MAX_EXPIRED_ROWS)? {
        t.delete(TABLE, &expired);
    }
    let domain = &received.domain;
    let mut reporter = received.reporter.as_str();
    if !is_domain(domain) {
        return Ok(0);
    }
    let mut unread: Vec<_> = received.unread.iter().map(|u| (u.cause(), u.count)).collect();
    if !reporter.is_empty() && !take_slot(t, today, domain, reporter)? {
        reporter = "";
    }
    let mut effective = 0;
    for report in received.reports {
        let cause = match () {
            () if reporter.is_empty() => Cause::TooMany,
            () if !is_kept(report.day(), today) => Cause::WrongPeriod,
            () => match add(t, domain, reporter, report)? {
                Some(added) => {
                    effective += added;
                    continue;
                }
                None => Cause::TooMany,
            },
        };
        unread.push((cause, 1));
    }
    if !unread.is_empty() {
        let mut record = record(t, today, domain, reporter)?;
        for (cause, count) in unread {
            record.add_unread(cause, count);
        }
        put(t, TABLE, &record_key(today, domain, reporter), &record);
    }
    Ok(effective)
}

fn record(t: &impl ReadTables, day: u32, domain: &str, reporter: &str) -> Result<v1::ReceivedDmarcDay, TableError> {
    let stored = get(t, TABLE, &record_key(day, domain, reporter))?;
    Ok(stored.unwrap_or_else(|| v1::ReceivedDmarcDay {
        day,
        domain: domain.to_owned(),
        reporter: reporter.to_owned(),
        ..Default::default()
    }))
}

/// Adds a report, and returns 1, or 0 for a repetition. Returns `None` if the reporter has no room.
fn add(
    t: &mut impl WriteTables,
    domain: &str,
    reporter: &str,
    mut report: v1::ReceivedDmarcReport,
) -> Result<Option<usize>, TableError> {
    let day = report.day();
    let mut record = record(t, day, domain, reporter)?;
    if record.reports.iter().any(|known| report.repeats(known)) {
        return Ok(Some(0));
    }
    let prefix = record_key(day, domain, "");
    let all = t.scan(TABLE, &prefix, &prefix_end(&prefix), 2 * MAX_REPORTERS)?;
    let used: usize = all.iter().map(|(_, value)| value.len()).sum();
    let own = record.encoded_len();
    let allowed = (SHARED_BYTES + own).saturating_sub(used);
    let allowed = allowed.clamp(OWN_BYTES, MAX_RECEIVED_BYTES);
    if own > allowed + OWN_BYTES {
        return Ok(None);
    }
    report.rows = compact(report.rows, allowed.saturating_sub(own));
    record.reports.push(report);
    put(t, TABLE, &record_key(day, domain, reporter), &record);
    Ok(Some(1))
}

/// Renews the slot of a reporter, or gives it a free one. The list of slots moves to the day of its last
/// change, so that it expires with the last record.
fn take_slot(t: &mut impl WriteTables, today: u32, domain: &str, reporter: &str) -> Result<bool, TableError> {
    let list_key = |day| key(day, &format!("{domain}\x01"));
    let mut slots = v1::DmarcReporters::default();
    for day in (today.saturating_sub(RETENTION_DAYS)..=today).rev() {
        if let Some(found) = get(t, TABLE, &list_key(day))? {
            t.delete(TABLE, &list_key(day));
            slots = found;
            break;
        }
    }
    slots.entries.retain(|e| e.reporter != reporter && is_kept(e.last_day, today));
    let has_slot = slots.entries.len() < MAX_REPORTERS;
    if has_slot {
        slots.entries.push(Entry { reporter: reporter.to_owned(), last_day: today });
    }
    put(t, TABLE, &list_key(today), &slots);
    Ok(has_slot)
}

/// Whether one name is the other or lies below it. A subdomain without a DMARC record is in its parent's reports.
fn are_related(a: &str, b: &str) -> bool {
    is_within(a, b.trim_start_matches('.')) || is_within(b, a.trim_start_matches('.'))
}

/// Returns a page of the received DMARC reports, by day, about the domains for which `is_visible` holds.
/// The cursor in the reply names no other domain.
pub fn page(
    t: &impl ReadTables,
    request: &v1::ListDmarcReportsRequest,
    now_ms: u64,
    is_visible: impl Fn(&str) -> bool,
) -> Result<v1::ListDmarcReportsReply, TableError> {
    let mut reply = v1::ListDmarcReportsReply { today: day_of(now_ms), ..Default::default() };
    let first = reply.today.saturating_sub(request.days.min(RETENTION_DAYS));
    let mut start = first.to_be_bytes().to_vec().max(request.cursor.to_vec());
    let is_wanted = |key: &Bytes| {
        let names = key.get(4..).and_then(|names| std::str::from_utf8(names).ok());
        names.and_then(|names| names.split_once('\0')).is_some_and(|(domain, _)| {
            (request.domain.is_empty() || are_related(&request.domain, domain)) && is_visible(domain)
        })
    };
    let mut bytes = 0;
    loop {
        let rows = t.scan(TABLE, &start, b"", SCAN_ROWS)?;
        let Some((last, _)) = rows.last() else {
            return Ok(reply);
        };
        start = [last, &[0][..]].concat();
        for (key, value) in rows.into_iter().filter(|(key, _)| is_wanted(key)) {
            if bytes >= PAGE_BYTES {
                reply.cursor = key;
                return Ok(reply);
            }
            bytes += value.len();
            reply.days.extend(visible_part(decode(TABLE, value)?, &is_visible));
        }
    }
}

/// Removes the rows about hidden domains from a record. The reports of a domain also cover its subdomains, which may
/// belong to another team.
fn visible_part(mut record: v1::ReceivedDmarcDay, is_visible: impl Fn(&str) -> bool) -> Option<v1::ReceivedDmarcDay> {
    record.reports.retain_mut(|report| {
        let mut rows = std::mem::take(&mut report.rows);
        rows.retain(|row| is_visible(report.author(row)));
        report.rows = rows;
        is_visible(&report.domain) || !report.rows.is_empty()
    });
    (!record.reports.is_empty() || !record.unread.is_empty()).then_some(record)
}
