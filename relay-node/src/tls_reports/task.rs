//! The TLS reporting task. It uploads session counts to the control plane, sends the reports that
//! are due, and parses incoming reports.
use super::{
    Sessions,
    inbox::Arrived,
    sessions::add_sending_addresses,
    store::{Cluster, Store},
};
use crate::resolve::{Resolver, WebAddress, sts::WebClient};
use anyhow::Context as _;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use sealane_client::{AnyNode, Content, Members, Submission, SubmitClient, SubmitError};
use sealane_policy::{Addressed, PolicySnapshot, in_use};
use sealane_runtime::{
    blocking,
    panics::{Scope, contain},
    world,
};
use sealane_tls_report::{Report, addresses, compressed, message, read, web_addresses};
use sealane_types::{MessageId, TraceContext};
use sealane_wire::v1;
use sha2::{Digest, Sha256};
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

/// The interval between uploads of counts. Each upload is a Raft log entry.
const UPLOAD_INTERVAL: Duration = Duration::from_secs(60);
/// The media type of a report that is submitted by HTTPS (RFC 8460 section 6.5).
const MEDIA_TYPE: &str = "application/tlsrpt+gzip";
/// The task checks for due reports after every this many uploads.
const UPLOADS_PER_REPORT_CHECK: u32 = 5;
/// The maximum number of concurrent DNS look-ups. `MAX_DOMAINS_PER_UPLOAD` is the maximum number of
/// domains in one upload.
const MAX_CONCURRENT_LOOKUPS: usize = 16;
const MAX_DOMAINS_PER_UPLOAD: usize = 500;
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of HTTPS attempts, ten minutes apart, after which a report is sent by mail instead,
/// if the domain also publishes a mail address.
const MAX_POST_ATTEMPTS: u32 = 3;

/// The dependencies of the TLS reporting task.
#[derive(Debug)]
pub(crate) struct Context {
    /// The name of this relay in the cluster.
    pub(crate) name: String,
    /// Our host name, which reports give as their submitter.
    pub(crate) hostname: String,
    pub(crate) submit: SubmitClient,
    pub(crate) policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    pub(crate) resolver: Arc<Resolver>,
    /// The client for domains that receive reports by HTTPS.
    pub(crate) web: WebClient,
    pub(crate) sessions: Sessions,
}

/// Runs the task until `stop` is cancelled. Counts that have not been uploaded by then are lost.
pub(crate) async fn run(
    context: Context,
    members: Members,
    arrived: Arrived,
    stop: CancellationToken,
) {
    let nodes = AnyNode::new(members);
    let reader = Cluster(nodes.clone());
    let mut task = Task::new(context, Cluster(nodes));
    let work = async {
        for turn in 1u32.. {
            tokio::time::sleep(UPLOAD_INTERVAL).await;
            if let Err(error) = task.count().await {
                tracing::warn!(error = %format!("{error:#}"), "TLS sessions not counted");
            }
            if turn.is_multiple_of(UPLOADS_PER_REPORT_CHECK)
                && let Ok(Err(error)) = contain(Scope::Report, Box::pin(task.report())).await
            {
                tracing::warn!(error = %format!("{error:#}"), "TLS report not sent, another attempt follows");
            }
        }
    };
    let all = async { tokio::join!(work, keep(arrived, &reader)) };
    stop.run_until_cancelled(Box::pin(all)).await;
}

/// Parses incoming reports about our own domains, and stores them.
pub(crate) async fn keep(mut arrived: Arrived, store: &impl Store) {
    while let Some((domain, body)) = arrived.recv().await {
        let reading = pin!(blocking::run(move || read(&body)));
        let mut reports = match contain(Scope::Report, reading).await {
            Ok(Ok(Ok(reports))) => reports,
            Ok(Ok(Err(error))) => {
                tracing::info!(domain, %error, "a message to the mailbox for TLS reports is not a valid report");
                continue;
            }
            Ok(Err(_)) | Err(_) => continue,
        };
        // If a report names no domain, assume the domain that it was sent to.
        for sessions in reports.iter_mut().filter_map(|r| r.sessions.as_mut()) {
            if sessions.domain.is_empty() {
                sessions.domain.clone_from(&domain);
            }
        }
        let about =
            |r: &v1::ReceivedTlsReport| r.sessions.as_ref().is_some_and(|s| s.domain == domain);
        for report in reports.into_iter().filter(about) {
            let from = report.organization.clone();
            match store.add(report).await {
                Ok(()) => tracing::info!(domain, from, "TLS report received"),
                Err(error) => {
                    tracing::warn!(domain, from, error = %format!("{error:#}"), "TLS report not kept");
                }
            }
        }
    }
}

/// Returns the report destinations (`rua`) that a domain publishes in DNS. A failed look-up gives
/// none.
async fn destinations(resolver: &Resolver, domain: &str) -> Vec<String> {
    let texts = resolver.texts(&format!("_smtp._tls.{domain}")).await;
    let text = |record: &Vec<u8>| String::from_utf8_lossy(record).into_owned();
    let records: Vec<String> = texts.unwrap_or_default().iter().map(text).collect();
    sealane_tls_report::destinations(&records)
}

pub(crate) struct Task<S> {
    context: Context,
    store: S,
    session: u64,
    sequence: u64,
}

impl<S: Store> Task<S> {
    pub(crate) fn new(context: Context, store: S) -> Self {
        Self {
            context,
            store,
            session: rand::random(),
            sequence: 0,
        }
    }

    /// Returns whether our host name has an active DKIM key, without which no report may be sent
    /// (RFC 8460 section 5.3).
    fn may_report(&self) -> bool {
        let policy = self.context.policy.borrow();
        let keys = policy
            .as_ref()
            .and_then(|p| p.dkim_keys().of(&self.context.hostname));
        keys.is_some_and(|d| d.keys.iter().any(in_use))
    }

    /// Uploads the counts for the domains that request reports, and discards the others.
    pub(crate) async fn count(&mut self) -> anyhow::Result<()> {
        let counted = self.context.sessions.take();
        if !self.may_report() {
            return Ok(());
        }
        let resolver = &*self.context.resolver;
        for (day, domains) in counted {
            let wanted = stream::iter(domains).map(|mut sessions| async move {
                sessions.rua = destinations(resolver, &sessions.domain).await;
                if !sessions.rua.is_empty() {
                    add_sending_addresses(&mut sessions).await;
                }
                sessions
            });
            let mut wanted: Vec<_> = wanted
                .buffer_unordered(MAX_CONCURRENT_LOOKUPS)
                .collect()
                .await;
            wanted.retain(|sessions| !sessions.rua.is_empty());
            for domains in wanted.chunks(MAX_DOMAINS_PER_UPLOAD) {
                self.sequence += 1;
                let request = v1::CountTlsSessionsRequest {
                    session: self.session,
                    sequence: self.sequence,
                    day,
                    domains: domains.to_vec(),
                };
                self.store.count(request).await?;
            }
        }
        Ok(())
    }

    /// Sends the reports that are due, one after the other.
    pub(crate) async fn report(&self) -> anyhow::Result<()> {
        while self.may_report() {
            let shard = self.context.submit.choose_shard();
            let id = self
                .context
                .submit
                .new_id(shard.context("no shard has a leader")?);
            let request = v1::TakeTlsReportRequest {
                message_id: id.as_bytes().to_vec().into(),
            };
            let Some(record) = self.store.take(request).await? else {
                break;
            };
            let (day, sessions) = (record.day, record.sessions.unwrap_or_default());
            let id = MessageId::from_slice(&record.message_id)?;
            let web = web_addresses(&sessions.rua).next().is_some();
            if !web || !self.post(id, day, &sessions).await? {
                let waits = record.taken < MAX_POST_ATTEMPTS || addresses(&sessions.rua).is_empty();
                if web && waits {
                    // Leave the report unfinished, so that it becomes due again later.
                    continue;
                }
                self.send(id, day, &sessions).await?;
            }
            let request = v1::FinishTlsReportRequest {
                day,
                domain: sessions.domain,
            };
            self.store.finish(request).await?;
        }
        Ok(())
    }

    /// Posts a report to the domain's HTTPS destinations until one accepts it (RFC 8460 section 3).
    /// Returns false if none does.
    async fn post(
        &self,
        id: MessageId,
        day: u32,
        sessions: &v1::TlsSessions,
    ) -> anyhow::Result<bool> {
        let report = Report {
            sessions,
            day,
            id: &id.to_string(),
            submitter: &self.context.hostname,
        };
        let body = Bytes::from(blocking::in_place(|| compressed(&report))?);
        let domain = &sessions.domain;
        for url in web_addresses(&sessions.rua) {
            match self.post_to(url, body.clone()).await {
                Ok(()) => {
                    tracing::info!(domain, url, report_id = %id, "TLS report sent");
                    return Ok(true);
                }
                Err(error) => {
                    let error = format!("{error:#}");
                    tracing::info!(domain, url, error, "TLS report not taken");
                }
            }
        }
        Ok(false)
    }

    async fn post_to(&self, url: &str, body: Bytes) -> anyhow::Result<()> {
        let to: WebAddress = url.parse()?;
        let addresses = self.context.resolver.host_addresses(to.host()).await?;
        let web = &self.context.web;
        Ok(web.post(&to, &addresses, MEDIA_TYPE, body).await?)
    }

    async fn send(
        &self,
        id: MessageId,
        day: u32,
        sessions: &v1::TlsSessions,
    ) -> anyhow::Result<()> {
        let (relay, hostname) = (&*self.context.name, &*self.context.hostname);
        let written =
            blocking::in_place(|| submission(id, day, sessions, relay, hostname, world::now_ms()));
        let Some(mut submission) = written? else {
            tracing::info!(
                domain = sessions.domain,
                "no TLS report: the domain takes none by mail"
            );
            return Ok(());
        };
        if let Some(policy) = &*self.context.policy.borrow() {
            policy.plan_own_mail(&mut submission.envelope, Addressed::Named);
        }
        let until = Instant::now() + SUBMIT_TIMEOUT;
        match self.context.submit.submit(submission, until).await {
            Ok(_durable) => {
                tracing::info!(domain = sessions.domain, message_id = %id, "TLS report sent");
                Ok(())
            }
            Err(error @ SubmitError::Rejected(_)) => {
                tracing::error!(domain = sessions.domain, %error, "TLS report dropped");
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Builds the queue submission for a report, or returns `None` if the domain publishes no mail
/// address. It has the null sender, so that it cannot bounce.
fn submission(
    id: MessageId,
    day: u32,
    sessions: &v1::TlsSessions,
    relay: &str,
    hostname: &str,
    now_ms: u64,
) -> anyhow::Result<Option<Submission>> {
    let to = addresses(&sessions.rua);
    if to.is_empty() {
        return Ok(None);
    }
    let report = Report {
        sessions,
        day,
        id: &id.to_string(),
        submitter: hostname,
    };
    // Take the date from the message id, so that another relay that retries the report produces
    // identical content.
    let content = message(&report, &to, i64::try_from(id.time_ms() / 1000)?)?;
    let recipients = to.iter().map(|mailbox| v1::Recipient {
        mailbox: mailbox.as_given().to_owned(),
        ..Default::default()
    });
    Ok(Some(Submission {
        id,
        envelope: v1::Envelope {
            recipients: recipients.collect(),
            body_type: v1::BodyType::BodyType7bit.into(),
            // This matches the report's own `TLS-Required: No` field.
            tls_optional: true,
            ..Default::default()
        },
        entry: v1::EntryRecord {
            listener: "tls-report".into(),
            rule: format!("TLS report for {}", sessions.domain),
            relay: relay.to_owned(),
            accepted_at_ms: now_ms,
            ..Default::default()
        },
        trace: TraceContext::default(),
        size: content.len() as u64,
        sha256: Sha256::digest(&content).into(),
        content: Content::Inline(content.into()),
        lease: false,
    }))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_types::ShardId;

    #[test]
    fn a_tls_report_has_the_null_sender_and_is_the_same_for_every_relay() {
        let sessions = |rua: &str| v1::TlsSessions {
            domain: "a.example".into(),
            rua: vec![rua.into()],
            policies: vec![v1::TlsPolicySessions::default()],
        };
        let id = MessageId::new(ShardId::new(1).unwrap(), 7, [7; 9]);
        let by = |relay, now, rua| {
            submission(id, 20_000, &sessions(rua), relay, "mail.example", now).unwrap()
        };
        let one = by("r1", 1, "mailto:tls@a.example").unwrap();
        let other = by("r2", 2, "mailto:tls@a.example").unwrap();
        assert_eq!((one.id, one.sha256), (other.id, other.sha256));
        one.envelope.validate().unwrap();
        assert_eq!(one.envelope.reverse_path, "");
        assert_eq!(one.envelope.recipients[0].mailbox, "tls@a.example");
        assert!(by("r1", 1, "https://a.example/report").is_none());
    }
}
