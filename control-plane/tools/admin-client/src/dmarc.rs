//! The DMARC reports (RFC 9990) that others sent about our domains, and what they add up to.
mod source;
mod summary;

pub use source::Source;
pub use summary::{Reporter, Summary, Tally, Unread};

use crate::dns::stored;
use sealane_cluster_admin::{CallError, Cluster};
use sealane_reports::registered_domain;
use sealane_types::is_within;
use sealane_wire::v1::{self, transport_client::TransportClient};
use std::{collections::BTreeSet, ops::RangeInclusive};

/// The reports about a period, as the cluster stores them.
#[derive(Debug, Clone)]
pub struct Received {
    /// The period, in UTC days since 1970. It ends today.
    pub period: RangeInclusive<u32>,
    pub days: Vec<v1::ReceivedDmarcDay>,
    /// The host names and addresses from which the cluster sends mail.
    pub own_sources: BTreeSet<String>,
}

impl Received {
    /// Keeps only what one reporter has sent. `name` may lie below the reporter's registered domain.
    pub fn keep_reporter(&mut self, name: &str) {
        let name = stored(name);
        self.days.retain(|day| day.reporter == registered_domain(&name));
    }
}

/// Keeps only the mail in the name of `domain` and its subdomains.
pub fn keep_domain(days: &mut Vec<v1::ReceivedDmarcDay>, domain: &str) {
    let domain = stored(domain);
    let domain = domain.trim_start_matches('.');
    for day in &mut *days {
        day.reports.retain_mut(|report| {
            let is_whole = is_within(&report.domain, domain);
            let mut rows = std::mem::take(&mut report.rows);
            rows.retain(|row| is_within(report.author(row), domain));
            report.rows = rows;
            is_whole || !report.rows.is_empty()
        });
        day.unread.retain(|_| is_within(&day.domain, domain));
    }
    days.retain(|day| !day.reports.is_empty() || !day.unread.is_empty());
}

/// Returns the reports about today and the `days` before it, for one domain or for all that the caller may
/// see. Reports cover whole UTC days, and arrive on the day after.
pub async fn fetch(cluster: &Cluster, domain: Option<&str>, days: u32) -> Result<Received, CallError> {
    let mut request =
        v1::ListDmarcReportsRequest { domain: domain.map(stored).unwrap_or_default(), days, ..Default::default() };
    let mut all = Vec::new();
    let mut own_sources = BTreeSet::new();
    loop {
        let page = cluster.ask_first(|channel| {
            let request = request.clone();
            async move { TransportClient::new(channel).list_dmarc_reports(request).await }
        });
        let page = page.await?;
        all.extend(page.days);
        own_sources.extend(page.own_sources);
        if page.cursor.is_empty() {
            if let Some(domain) = domain {
                keep_domain(&mut all, domain);
            }
            return Ok(Received { period: page.today.saturating_sub(days)..=page.today, days: all, own_sources });
        }
        request.cursor = page.cursor;
    }
}
