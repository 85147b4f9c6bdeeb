//! SMTP TLS reporting (RFC 8460): daily counts of outgoing TLS sessions per domain, kept until
//! their report is sent, and reports received about our own domains.
//!
//! ```text
//!  count (from relays) ─► one record per day and domain ─► take (a relay sends it) ─► finish (deleted)
//! ```
use crate::{
    records::{decode, get, prefix_end, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer};
use sealane_types::MessageId;

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;
/// Grace period after the end of a day for counts still in transit, in milliseconds.
const GRACE_MS: u64 = HOUR;
/// Time that a relay has to send a report before another may take it, in milliseconds.
const SEND_TIMEOUT_MS: u64 = 600_000;
/// How long a report's message id is reused for retries, in milliseconds. Shards deduplicate ids
/// for only an hour, so an older id would not be recognised.
const ID_REUSE_MS: u64 = 50 * 60_000;
/// Maximum number of attempts to send a report.
const MAX_ATTEMPTS: u32 = 24;
/// Maximum number of domains counted per day.
const MAX_DOMAINS: usize = 10_000;
/// Maximum number of policies per domain. `MAX_FAILURES` limits the detailed failure entries per
/// policy.
const MAX_POLICIES: usize = 8;
const MAX_FAILURES: usize = 100;
/// Maximum number of rows scanned when looking for a report that is due.
const MAX_SCANNED_ROWS: usize = 1_000;

fn key(day: u32, domain: &str) -> Vec<u8> {
    [&day.to_be_bytes()[..], domain.as_bytes()].concat()
}

/// Returns the key of a relay's sequence counter for a day. The 0 byte sets it apart from the keys
/// of domains.
fn counter_key(day: u32, relay: &str) -> Vec<u8> {
    [&day.to_be_bytes()[..], &[0], relay.as_bytes()].concat()
}

fn is_counter(key: &[u8]) -> bool {
    key.get(4) == Some(&0)
}

fn is_over(day: u32, now: u64) -> bool {
    (u64::from(day) + 1) * DAY + GRACE_MS <= now
}

/// Adds a relay's session counts, or stores a received report. Counts that are late, repeated or
/// beyond a limit are dropped.
pub(crate) fn count<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::CountTlsSessionsOp,
) -> Result<Answer, TableError> {
    if let Some(report) = o.received {
        return keep(s, report);
    }
    let counted = o.sessions.unwrap_or_default();
    let day = counted.day;
    if is_over(day, s.now) || u64::from(day) * DAY > s.now + DAY {
        return Ok(refused("day", "its reports are sent, or it has not begun"));
    }
    let counter = counter_key(day, &o.relay);
    let last: v1::TlsCounterRecord = get(s.tables, Table::TlsReport, &counter)?.unwrap_or_default();
    if last.session == counted.session && counted.sequence <= last.sequence {
        return Ok(Answer::Counted(v1::Counted::default()));
    }
    let record = v1::TlsCounterRecord {
        session: counted.session,
        sequence: counted.sequence,
    };
    put(s.tables, Table::TlsReport, &counter, &record);
    let mut room = None;
    let mut effective = 0;
    for sessions in counted.domains {
        if sessions.domain.is_empty() || sessions.domain.starts_with('\0') {
            continue;
        }
        let key = key(day, &sessions.domain);
        let mut record: v1::TlsReportRecord = match get(s.tables, Table::TlsReport, &key)? {
            Some(record) => record,
            None => {
                let left = match room {
                    Some(left) => left,
                    None => MAX_DOMAINS.saturating_sub(rows(s.tables, day)?),
                };
                room = Some(left.saturating_sub(1));
                if left == 0 {
                    continue;
                }
                v1::TlsReportRecord {
                    day,
                    ..Default::default()
                }
            }
        };
        add(record.sessions.get_or_insert_default(), sessions);
        put(s.tables, Table::TlsReport, &key, &record);
        effective += 1;
    }
    Ok(Answer::Counted(v1::Counted {
        effective,
        ..Default::default()
    }))
}

fn rows(t: &impl ReadTables, day: u32) -> Result<usize, TableError> {
    let prefix = day.to_be_bytes();
    let rows = t.scan(Table::TlsReport, &prefix, &prefix_end(&prefix), MAX_DOMAINS)?;
    Ok(rows.len())
}

/// Adds the counts in `more` to `to`, within the limits on policies and failures.
fn add(to: &mut v1::TlsSessions, more: v1::TlsSessions) {
    to.domain = more.domain;
    if !more.rua.is_empty() {
        to.rua = more.rua;
    }
    for policy in more.policies {
        let same = |p: &v1::TlsPolicySessions| {
            (p.r#type, &p.policy, &p.mx_host) == (policy.r#type, &policy.policy, &policy.mx_host)
        };
        let known = match to.policies.iter().position(same) {
            Some(n) => &mut to.policies[n],
            None if to.policies.len() < MAX_POLICIES => {
                to.policies.push(v1::TlsPolicySessions {
                    successful: 0,
                    failures: Vec::new(),
                    ..policy.clone()
                });
                let last = to.policies.len() - 1;
                &mut to.policies[last]
            }
            None => continue,
        };
        known.successful = known.successful.saturating_add(policy.successful);
        for failure in policy.failures {
            add_failures(&mut known.failures, failure);
        }
    }
}

/// Adds failed sessions. Beyond `MAX_FAILURES` entries, they are counted by result type only,
/// without host and addresses.
fn add_failures(to: &mut Vec<v1::TlsFailures>, more: v1::TlsFailures) {
    let of_kind = v1::TlsFailures {
        result: more.result.clone(),
        ..Default::default()
    };
    let sessions = more.sessions;
    let same = |a: &v1::TlsFailures, b: &v1::TlsFailures| {
        a.result == b.result
            && a.sending_ip == b.sending_ip
            && a.mx_host == b.mx_host
            && a.receiving_ip == b.receiving_ip
    };
    for (limit, one) in [(MAX_FAILURES, more), (2 * MAX_FAILURES, of_kind)] {
        if let Some(known) = to.iter_mut().find(|f| same(f, &one)) {
            known.sessions = known.sessions.saturating_add(sessions);
            return;
        }
        if to.len() < limit {
            to.push(v1::TlsFailures { sessions, ..one });
            return;
        }
    }
}

/// Number of days that received reports are kept. `MAX_RECEIVED_REPORTS` is the maximum number of
/// them per domain.
const RETENTION_DAYS: u64 = 30;
const MAX_RECEIVED_REPORTS: usize = 1_000;

/// Stores a received report about one of our domains. A second report for the same day and
/// organisation replaces the first.
fn keep<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    report: v1::ReceivedTlsReport,
) -> Result<Answer, TableError> {
    let domain = report.sessions.as_ref().map_or("", |s| &s.domain);
    let oldest = u32::try_from((s.now / DAY).saturating_sub(RETENTION_DAYS)).unwrap_or(u32::MAX);
    if domain.is_empty() || domain.contains('\0') || report.day < oldest {
        return Ok(refused("report", "it is about no domain, or too old"));
    }
    let prefix = [domain.as_bytes(), &[0]].concat();
    let row = |day: u32| [&prefix[..], &day.to_be_bytes()].concat();
    for (old, _) in s.tables.scan(
        Table::TlsReceived,
        &prefix,
        &row(oldest),
        MAX_RECEIVED_REPORTS,
    )? {
        s.tables.delete(Table::TlsReceived, &old);
    }
    let all = s.tables.scan(
        Table::TlsReceived,
        &prefix,
        &prefix_end(&prefix),
        MAX_RECEIVED_REPORTS,
    )?;
    let key = [&row(report.day)[..], report.organization.as_bytes()].concat();
    if all.len() >= MAX_RECEIVED_REPORTS && all.iter().all(|(known, _)| *known != key) {
        return Ok(refused("report", "there are too many about this domain"));
    }
    put(s.tables, Table::TlsReceived, &key, &report);
    Ok(Answer::Counted(v1::Counted {
        effective: 1,
        ..Default::default()
    }))
}

/// The next piece of work for days that have ended.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum DueWork {
    Report(Box<v1::TlsReportRecord>),
    /// Keys to delete, because only relay counters and reports that used up their attempts are
    /// left.
    Rest(Vec<Vec<u8>>),
    Nothing,
}

pub(crate) fn find(t: &impl ReadTables, now: u64) -> Result<DueWork, TableError> {
    let today = u32::try_from(now.saturating_sub(GRACE_MS) / DAY).unwrap_or(u32::MAX);
    let rows = t.scan(
        Table::TlsReport,
        b"",
        &today.to_be_bytes(),
        MAX_SCANNED_ROWS,
    )?;
    let (mut rest, mut waiting) = (Vec::new(), false);
    for (key, value) in rows {
        if is_counter(&key) {
            rest.push(key.to_vec());
            continue;
        }
        let record: v1::TlsReportRecord = decode(Table::TlsReport, value)?;
        if record.taken_until_ms > now {
            waiting = true;
        } else if record.taken >= MAX_ATTEMPTS {
            rest.push(key.to_vec());
        } else {
            return Ok(DueWork::Report(record.into()));
        }
    }
    Ok(if rest.is_empty() || waiting {
        DueWork::Nothing
    } else {
        DueWork::Rest(rest)
    })
}

/// Hands the next due report to a relay for sending, or cleans up if none is left.
pub(crate) fn take<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::TakeTlsReportOp,
) -> Result<Answer, TableError> {
    let mut record = match find(s.tables, s.now)? {
        DueWork::Report(record) => *record,
        DueWork::Rest(keys) => {
            for key in keys {
                s.tables.delete(Table::TlsReport, &key);
            }
            return Ok(Answer::TlsReport(v1::TakeTlsReportReply::default()));
        }
        DueWork::Nothing => return Ok(Answer::TlsReport(v1::TakeTlsReportReply::default())),
    };
    let made = MessageId::from_slice(&record.message_id).map_or(0, MessageId::time_ms);
    if made.saturating_add(ID_REUSE_MS) < s.now {
        record.message_id = o.message_id;
    }
    record.taken_until_ms = s.now + SEND_TIMEOUT_MS;
    record.taken += 1;
    let domain = record.sessions.as_ref().map_or("", |s| &s.domain);
    let key = key(record.day, domain);
    put(s.tables, Table::TlsReport, &key, &record);
    Ok(Answer::TlsReport(v1::TakeTlsReportReply {
        report: Some(record),
    }))
}

/// Deletes a report that a relay has finished with.
pub(crate) fn finish<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::FinishTlsReportOp,
) -> Result<Answer, TableError> {
    let key = key(o.day, &o.domain);
    let known = !is_counter(&key) && s.tables.get(Table::TlsReport, &key)?.is_some();
    if known {
        s.tables.delete(Table::TlsReport, &key);
    }
    Ok(Answer::Counted(v1::Counted {
        effective: known.into(),
        ..Default::default()
    }))
}
