//! The TLS reports (RFC 8460) that others sent about our domains.
use super::Search;
use crate::{
    page::matcher,
    ui::{Count, Paging, Tone},
};
use askama::Template;
use sealane_admin_client::tls::reports::{causes, date, failed, kind};
use sealane_wire::v1;
use std::cmp::Reverse;

pub(super) const PATH: &str = "/tls/reports";

#[derive(Template)]
#[template(path = "tls/reports.html")]
pub(super) struct ReportsPage {
    words: String,
    rows: Vec<Row>,
    paging: Paging,
    more: bool,
}

/// The sessions of one report to which one policy applied.
struct Row {
    domain: String,
    day: String,
    reporter: String,
    policy: &'static str,
    successful: Count,
    tone: Tone,
    failed: Count,
    causes: String,
}

impl ReportsPage {
    /// Lists the reports that match, the latest first.
    pub(super) fn new(reply: v1::ListTlsReportsReply, search: Search) -> Self {
        let v1::ListTlsReportsReply { mut reports, more } = reply;
        reports.sort_by_key(|report| Reverse(report.day));
        let mut rows: Vec<Row> = reports.iter().flat_map(rows_of).collect();
        let is_match = matcher(&search.q);
        rows.retain(|row| is_match(&row.domain) || is_match(&row.reporter));
        let paging = Paging::cut(&mut rows, search.page, PATH, &[("q", search.q.as_str())]);
        Self { words: search.q, rows, paging, more }
    }
}

fn rows_of(report: &v1::ReceivedTlsReport) -> Vec<Row> {
    let Some(sessions) = &report.sessions else {
        return Vec::new();
    };
    let row = |policy: &v1::TlsPolicySessions| Row {
        domain: sessions.domain.clone(),
        day: date(report.day),
        reporter: report.organization.clone(),
        policy: kind(policy),
        successful: Count(policy.successful),
        tone: if failed(policy) == 0 { Tone::Good } else { Tone::Bad },
        failed: Count(failed(policy)),
        causes: causes(policy),
    };
    sessions.policies.iter().map(row).collect()
}
