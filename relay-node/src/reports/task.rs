//! The reporting task. It uploads counts to the control plane, sends the reports that are due, and
//! parses incoming reports.
use super::{DmarcCounter, Sessions, inbox::Arrived, read::keep, send::send_due, store::Cluster, upload::Uploader};
use crate::{
    queue::outbox::Outbox,
    resolve::{Resolver, sts::WebClient},
};
use sealane_client::{AnyNode, Members};
use sealane_policy::in_use;
use sealane_runtime::panics::{Scope, contain};
use sealane_wire::v1::ReportKind;
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The interval between uploads of counts, each of which is a Raft log entry, and between checks for
/// reports that are due.
const INTERVAL: Duration = Duration::from_secs(60);
/// How long a relay that stops tries to upload its last counts.
const LAST_UPLOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// The dependencies of the reporting task.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) outbox: Outbox,
    pub(crate) resolver: Arc<Resolver>,
    /// The client for domains that receive reports by HTTPS.
    pub(crate) web: WebClient,
    pub(crate) sessions: Sessions,
    pub(crate) dmarc: DmarcCounter,
}

impl Context {
    /// Returns the name that our reports give as their submitter, or `None` if this relay must send none.
    /// It has an active DKIM key (RFC 8460 section 5.3, RFC 9990 section 3.5.2).
    pub(super) fn submitter(&self, kind: ReportKind) -> Option<String> {
        let Outbox { hostname, policy, .. } = &self.outbox;
        let policy = policy.borrow().clone()?;
        match kind {
            ReportKind::Tls => {
                let document = policy.dkim_keys().of(hostname)?;
                document.keys.iter().any(in_use).then(|| hostname.clone())
            }
            ReportKind::Dmarc => policy.dmarc_report_submitter(hostname).map(str::to_owned),
        }
    }
}

/// Runs the task until `stop` is cancelled, and then uploads the last counts.
pub(crate) async fn run(context: Context, members: Members, arrived: Arrived, stop: CancellationToken) {
    let store = Cluster(AnyNode::new(members));
    let mut uploader = Uploader::new();
    let upload = async {
        loop {
            sleep(INTERVAL).await;
            if let Err(error) = uploader.upload(&context, &store).await {
                tracing::warn!(error = %format!("{error:#}"), "counts for reports not uploaded");
            }
        }
    };
    let send = async {
        loop {
            sleep(INTERVAL).await;
            for kind in [ReportKind::Tls, ReportKind::Dmarc] {
                let sending = Box::pin(send_due(&context, &store, kind));
                if let Ok(Err(error)) = contain(Scope::Report, sending).await {
                    tracing::warn!(error = %format!("{error:#}"), "reports not sent, another attempt follows");
                }
            }
        }
    };
    let all = async { tokio::join!(upload, send, keep(arrived, &store)) };
    stop.run_until_cancelled(Box::pin(all)).await;
    let last = Box::pin(uploader.upload(&context, &store));
    if !matches!(timeout(LAST_UPLOAD_TIMEOUT, last).await, Ok(Ok(()))) {
        tracing::warn!("the last counts for reports are lost");
    }
}
