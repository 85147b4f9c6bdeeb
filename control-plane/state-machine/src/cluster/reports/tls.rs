//! The contents of TLS reports (RFC 8460): the sums of sessions, and the reports that others send.
use super::{counted, is_domain, key};
use crate::{
    cluster_version::reached,
    records::{get, prefix_end, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::{
    gates,
    reports::RETENTION_DAYS,
    v1::{self, command_reply::Result as Answer},
};
use sealane_types::day_of;

/// Maximum number of domains counted per day.
const MAX_DOMAINS: usize = 10_000;
/// Maximum number of policies per domain. `MAX_FAILURES` limits the detailed failure entries per
/// policy.
const MAX_POLICIES: usize = 8;
const MAX_FAILURES: usize = 100;
/// Maximum number of received reports per domain.
const MAX_RECEIVED_REPORTS: usize = 1_000;

/// Adds sessions to the records of `day`, and returns the number of domains that had room.
pub(super) fn count(t: &mut impl WriteTables, day: u32, domains: Vec<v1::TlsSessions>) -> Result<usize, TableError> {
    let mut room = None;
    let mut effective = 0;
    for sessions in domains.into_iter().filter(|s| is_domain(&s.domain)) {
        let key = key(day, &sessions.domain);
        let mut record: v1::OutgoingReportRecord = match get(t, Table::TlsReport, &key)? {
            Some(record) => record,
            None => {
                let left = match room {
                    Some(left) => left,
                    None => MAX_DOMAINS.saturating_sub(rows(t, day)?),
                };
                room = Some(left.saturating_sub(1));
                if left == 0 {
                    continue;
                }
                v1::OutgoingReportRecord { day, ..Default::default() }
            }
        };
        add(record.sessions.get_or_insert_default(), sessions);
        put(t, Table::TlsReport, &key, &record);
        effective += 1;
    }
    Ok(effective)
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
                to.policies.push(v1::TlsPolicySessions { successful: 0, failures: Vec::new(), ..policy.clone() });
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
    let of_kind = v1::TlsFailures { result: more.result.clone(), ..Default::default() };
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

/// Stores a received report about one of our domains. One that is sent again counts once.
pub(super) fn keep<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    report: v1::ReceivedTlsReport,
) -> Result<Answer, TableError> {
    let domain = report.sessions.as_ref().map_or("", |s| &s.domain);
    let oldest = day_of(s.now).saturating_sub(RETENTION_DAYS);
    if domain.is_empty() || domain.contains('\0') || report.day < oldest {
        return Ok(refused("report", "it is about no domain, or too old"));
    }
    let prefix = [domain.as_bytes(), &[0]].concat();
    let row = |day: u32| [&prefix[..], &day.to_be_bytes()].concat();
    for (old, _) in s.tables.scan(Table::TlsReceived, &prefix, &row(oldest), MAX_RECEIVED_REPORTS)? {
        s.tables.delete(Table::TlsReceived, &old);
    }
    let all = s.tables.scan(Table::TlsReceived, &prefix, &prefix_end(&prefix), MAX_RECEIVED_REPORTS)?;
    let mut key = [&row(report.day)[..], report.organization.as_bytes()].concat();
    let first: Option<v1::ReceivedTlsReport> = get(s.tables, Table::TlsReceived, &key)?;
    if first.is_some_and(|first| first != report) && reached(s.tables)? >= gates::SEVERAL_TLS_REPORTS {
        key.push(0);
        key.extend(report.digest());
    }
    if all.len() >= MAX_RECEIVED_REPORTS && all.iter().all(|(known, _)| *known != key) {
        return Ok(refused("report", "there are too many about this domain"));
    }
    put(s.tables, Table::TlsReceived, &key, &report);
    Ok(counted(1))
}
