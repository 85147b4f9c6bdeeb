//! The DMARC reports (RFC 9990) that others sent about our domains, and what they add up to.
mod source;
mod summary;

pub use source::Source;
pub use summary::{Reporter, Summary, Tally, Unread};

use crate::dns::stored;
use sealane_cluster_admin::{CallError, Cluster};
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

/// Returns the reports about today and the `days` before it, for one domain or for all that the caller may
/// see. Reports cover whole UTC days, and arrive on the day after.
pub async fn fetch(
    cluster: &Cluster,
    domain: Option<&str>,
    days: u32,
) -> Result<Received, CallError> {
    let mut request = v1::ListDmarcReportsRequest {
        domain: domain.map(stored).unwrap_or_default(),
        days,
        ..Default::default()
    };
    let (mut all, mut own_sources) = (Vec::new(), BTreeSet::new());
    loop {
        let page = cluster.ask_first(|channel| {
            let request = request.clone();
            async move {
                TransportClient::new(channel)
                    .list_dmarc_reports(request)
                    .await
            }
        });
        let page = page.await?;
        all.extend(page.days);
        own_sources.extend(page.own_sources);
        if page.cursor.is_empty() {
            return Ok(Received {
                period: page.today.saturating_sub(days)..=page.today,
                days: all,
                own_sources,
            });
        }
        request.cursor = page.cursor;
    }
}
