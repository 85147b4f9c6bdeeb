//! TLS reports (RFC 8460) and DMARC reports (RFC 9990): daily counts per domain, kept until their report
//! is sent, and reports received about our own domains.
//!
//! ```text
//!  count (from relays) ─► one record per day and domain ─► take (a relay sends it) ─► finish (deleted)
//! ```
//!
//! Both kinds go this way, each in a table of its own. The submodules know what is counted.
pub(crate) mod dmarc;
mod tls;

use crate::{
    records::{decode, get, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{self, ReportKind, command_reply::Result as Answer};
use sealane_types::{DAY_MS, HOUR_MS, MessageId, day_of};

/// Grace period after the end of a day for counts still in transit, in milliseconds.
const GRACE_MS: u64 = HOUR_MS;
/// Time that a relay has to send a report before another may take it, in milliseconds.
const SEND_TIMEOUT_MS: u64 = 600_000;
/// How long a report's message id is reused for retries, in milliseconds. Shards deduplicate ids
/// for only an hour, so an older id would not be recognised.
const ID_REUSE_MS: u64 = 50 * 60_000;
/// Maximum number of attempts to send a report.
const MAX_ATTEMPTS: u32 = 24;
/// Maximum number of rows scanned when looking for a report that is due.
const MAX_SCANNED_ROWS: usize = 1_000;
/// The number of rows that are read at once. It divides `MAX_SCANNED_ROWS`.
const SCAN_ROWS: usize = 10;

fn key(day: u32, domain: &str) -> Vec<u8> {
    [&day.to_be_bytes()[..], domain.as_bytes()].concat()
}

/// Returns the key of a relay's sequence counter for a day. The 0 byte sets it apart from the keys
/// of domains.
fn counter_key(day: u32, relay: &str) -> Vec<u8> {
    [&day.to_be_bytes()[..], &[0], relay.as_bytes()].concat()
}

/// Whether `name` can follow the day in the key of a report. Keys that continue with a control character
/// are those of counters and indexes.
fn is_domain(name: impl AsRef<[u8]>) -> bool {
    name.as_ref().first().is_some_and(|first| *first >= b' ')
}

fn table(kind: ReportKind) -> Table {
    match kind {
        ReportKind::Tls => Table::TlsReport,
        ReportKind::Dmarc => Table::DmarcReport,
    }
}

fn counted(effective: usize) -> Answer {
    Answer::Counted(v1::Counted { effective: effective.try_into().unwrap_or_default(), ..Default::default() })
}

fn is_over(day: u32, now: u64) -> bool {
    (u64::from(day) + 1) * DAY_MS + GRACE_MS <= now
}

/// Adds a relay's counts, or stores a received report. Counts that are late, repeated or beyond a
/// limit are dropped.
pub(crate) fn count<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::AddReportDataOp) -> Result<Answer, TableError> {
    if let Some(report) = o.received {
        return tls::keep(s, report);
    }
    if let Some(received) = o.received_dmarc {
        return dmarc::received::keep(s.tables, s.now, *received).map(counted);
    }
    let request = o.sessions.unwrap_or_default();
    let day = request.day;
    if is_over(day, s.now) || u64::from(day) * DAY_MS > s.now + DAY_MS {
        return Ok(refused("day", "its reports are sent, or it has not begun"));
    }
    let kind = if request.dmarc.is_empty() { ReportKind::Tls } else { ReportKind::Dmarc };
    let counter = counter_key(day, &o.relay);
    let last: v1::ReportCounterRecord = get(s.tables, table(kind), &counter)?.unwrap_or_default();
    if last.session == request.session && request.sequence <= last.sequence {
        return Ok(counted(0));
    }
    let record = v1::ReportCounterRecord { session: request.session, sequence: request.sequence };
    put(s.tables, table(kind), &counter, &record);
    let effective = match kind {
        ReportKind::Tls => tls::count(s.tables, day, request.domains)?,
        ReportKind::Dmarc => dmarc::count(s.tables, day, request.dmarc)?,
    };
    Ok(counted(effective))
}

/// The next piece of work for days that have ended.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum DueWork {
    Report(Box<v1::OutgoingReportRecord>),
    /// Keys to delete, because only counters, indexes and reports that used up their attempts
    /// are left.
    Rest(Vec<Vec<u8>>),
    Nothing,
}

pub(crate) fn find(t: &impl ReadTables, kind: ReportKind, now: u64) -> Result<DueWork, TableError> {
    let end = day_of(now.saturating_sub(GRACE_MS)).to_be_bytes();
    let mut rest = Vec::new();
    let mut waiting = false;
    let mut start = Vec::new();
    let mut scanned = 0;
    // Records are large and the first one is usually due, so read few at a time.
    while scanned < MAX_SCANNED_ROWS {
        let rows = t.scan(table(kind), &start, &end, SCAN_ROWS)?;
        let Some((last, _)) = rows.last() else {
            break;
        };
        start = [last, &[0][..]].concat();
        scanned += rows.len();
        for (key, value) in rows {
            if !key.get(4..).is_some_and(is_domain) {
                rest.push(key.to_vec());
                continue;
            }
            let record: v1::OutgoingReportRecord = decode(table(kind), value)?;
            if record.taken_until_ms > now {
                waiting = true;
            } else if record.taken >= MAX_ATTEMPTS {
                rest.push(key.to_vec());
            } else {
                return Ok(DueWork::Report(record.into()));
            }
        }
    }
    Ok(if rest.is_empty() || waiting { DueWork::Nothing } else { DueWork::Rest(rest) })
}

/// Hands the next due report to a relay for sending, or cleans up if none is left.
pub(crate) fn take<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::TakeReportOp) -> Result<Answer, TableError> {
    let kind = o.kind();
    let mut record = match find(s.tables, kind, s.now)? {
        DueWork::Report(record) => record,
        DueWork::Rest(keys) => {
            for key in keys {
                s.tables.delete(table(kind), &key);
            }
            return Ok(Answer::TakenReport(v1::TakeTlsReportReply::default()));
        }
        DueWork::Nothing => return Ok(Answer::TakenReport(v1::TakeTlsReportReply::default())),
    };
    let made = MessageId::from_slice(&record.message_id).map_or(0, MessageId::time_ms);
    if made.saturating_add(ID_REUSE_MS) < s.now {
        record.message_id = o.message_id;
    }
    record.taken_until_ms = s.now + SEND_TIMEOUT_MS;
    record.taken += 1;
    let key = key(record.day, record.domain());
    put(s.tables, table(kind), &key, &record);
    Ok(Answer::TakenReport(v1::TakeTlsReportReply { report: Some(record) }))
}

/// Deletes a report that a relay has finished with.
pub(crate) fn finish<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::FinishReportOp,
) -> Result<Answer, TableError> {
    let table = table(o.kind());
    let key = key(o.day, &o.domain);
    let known = is_domain(&o.domain) && s.tables.get(table, &key)?.is_some();
    if known {
        s.tables.delete(table, &key);
    }
    Ok(counted(known.into()))
}
