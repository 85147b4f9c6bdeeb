//! Parses incoming reports about our own domains, and stores them.
use super::{
    inbox::{Arrival, Arrived},
    store::{Store, is_refusal},
};
use sealane_reports::{dmarc, tls};
use sealane_runtime::{
    blocking,
    panics::{Scope, contain},
};
use sealane_wire::{
    reports::{MAX_RECEIVED_BYTES, compact},
    v1::{self, ReportKind, unread_reports::Cause},
};
use std::{pin::pin, sync::Arc, time::Duration};

/// How often a report is offered to the control plane, and the pause between. That outlasts a failover.
const MAX_ATTEMPTS: u32 = 12;
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Reads and stores the reports that arrive, until their channel is closed.
pub(crate) async fn keep(mut arrived: Arrived, store: &impl Store) {
    while let Some(arrival) = arrived.recv().await {
        let arrival = Arc::new(arrival);
        let shared = arrival.clone();
        let Arrival { domain, reporter, message_id, .. } = &*arrival;
        let reading = pin!(blocking::run(move || match shared.kind {
            ReportKind::Tls => tls_requests(&shared),
            ReportKind::Dmarc => dmarc_requests(&shared),
        }));
        let Ok(Ok(requests)) = contain(Scope::Report, reading).await else {
            continue;
        };
        for request in requests {
            let unread = request.dmarc.as_ref().and_then(|day| day.unread.first());
            let cause = unread.map(|unread| unread.cause().as_str_name());
            match (add(store, request).await, cause) {
                (Err(error), _) => {
                    tracing::warn!(domain, %message_id, error = %format!("{error:#}"), "report not kept");
                }
                (Ok(()), Some(cause)) => {
                    tracing::info!(domain, reporter, %message_id, cause, "DMARC report not counted")
                }
                (Ok(()), None) if arrival.kind == ReportKind::Dmarc => {
                    tracing::info!(domain, reporter, %message_id, "DMARC report received");
                }
                (Ok(()), None) => {}
            }
        }
    }
}

async fn add(store: &impl Store, request: v1::AddTlsReportRequest) -> anyhow::Result<()> {
    for _ in 1..MAX_ATTEMPTS {
        match store.add(request.clone()).await {
            Err(error) if !is_refusal(&error) => tokio::time::sleep(RETRY_DELAY).await,
            result => return result,
        }
    }
    store.add(request).await
}

fn tls_requests(Arrival { domain, content, .. }: &Arrival) -> Vec<v1::AddTlsReportRequest> {
    let Ok(pieces) = content else {
        return Vec::new();
    };
    let reports = tls::read(&pieces.concat()).unwrap_or_else(|error| {
        tracing::info!(domain, %error, "a message to the mailbox for TLS reports is not a valid report");
        Vec::new()
    });
    let request = |mut report: v1::ReceivedTlsReport| {
        let sessions = report.sessions.as_mut()?;
        // If a report names no domain, assume the domain that it was sent to.
        if sessions.domain.is_empty() {
            sessions.domain.clone_from(domain);
        }
        (sessions.domain == *domain).then(|| {
            tracing::info!(domain, from = report.organization, "TLS report received");
            v1::AddTlsReportRequest { report: Some(report), dmarc: None }
        })
    };
    reports.into_iter().filter_map(request).collect()
}

/// Returns a request for each report. One address may get the reports about all our domains.
fn dmarc_requests(arrival: &Arrival) -> Vec<v1::AddTlsReportRequest> {
    let Arrival { domain, reporter, policy, .. } = arrival;
    let cause = |error| {
        tracing::info!(domain, reporter, %error, "a message to the address for DMARC reports is not a valid report");
        dmarc::cause(&error)
    };
    let results = match &arrival.content {
        Ok(pieces) => Vec::from_iter(dmarc::read(&pieces.concat()).into_iter().map(|r| r.map_err(cause))),
        Err(cause) => vec![Err(*cause)],
    };
    let request = |result: Result<v1::ReceivedDmarcReport, Cause>| {
        let owned = result.and_then(|report| {
            let owner = policy.report_owner(&report.domain).ok_or(Cause::OtherDomain)?;
            Ok((owner, report))
        });
        let mut received = v1::ReceivedDmarcDay { reporter: reporter.clone(), ..Default::default() };
        match owned {
            Ok((owner, mut report)) => {
                report.rows = compact(report.rows, MAX_RECEIVED_BYTES);
                owner.clone_into(&mut received.domain);
                received.reports.push(report);
            }
            Err(cause) => {
                policy.report_owner(domain).unwrap_or(domain).clone_into(&mut received.domain);
                received.add_unread(cause, 1);
            }
        }
        v1::AddTlsReportRequest { report: None, dmarc: Some(received) }
    };
    results.into_iter().map(request).collect()
}
