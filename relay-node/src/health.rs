//! Tells the control plane what `sealane doctor` cannot see from outside: whether this relay
//! validates DNSSEC, which directories, hooks, callouts, issuers, ports and links fail for it, and when its identity expires.
use crate::{
    accept::Acceptor,
    auth::tokens::Tokens,
    config::ClientAddress,
    resolve::{Dnssec, Resolver},
};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
};
use sealane_client::{DeliverClient, HealthClient, Members};
use sealane_directory::DirectoryFailure;
use sealane_policy::PolicySnapshot;
use sealane_runtime::{identity::Identity, ports::Ports};
use sealane_types::sanitize;
use sealane_wire::v1::{self, relay_report};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

/// How often the relay looks for a change, or tries again if no node has taken its report.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How often an unchanged report is repeated, for nodes that have restarted or missed it.
const REPEAT_INTERVAL: Duration = Duration::from_secs(15);
/// Maximum number of failures of each kind in a report.
const MAX_FAILURES: usize = 16;
/// Maximum length of a text in a report, in bytes.
const MAX_TEXT_BYTES: usize = 400;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ServiceLabel {
    service: &'static str,
}

sealane_runtime::metric_set! {
    /// The failures in a report, for sites that are watched by alerts.
    #[derive(Debug, Clone)]
    pub(crate) struct HealthMetrics {
        /// Services whose latest call has failed, by service: callout, directory or hook
        "sealane_relay_failing_services" => failing: Family<ServiceLabel, Gauge>,
    }
}

impl HealthMetrics {
    fn set_failing(&self, report: &v1::RelayReport) {
        for (service, count) in [
            ("callout", report.callout_failures.len()),
            ("directory", report.directory_failures.len()),
            ("hook", report.hook_failures.len()),
        ] {
            self.failing.get_or_create(&ServiceLabel { service }).set(i64::try_from(count).unwrap_or(i64::MAX));
        }
    }
}

/// The task that reports, with the parts of the relay that it observes.
pub(crate) struct HealthReporter {
    pub(crate) hostname: String,
    pub(crate) dnssec: Dnssec,
    pub(crate) client_address: ClientAddress,
    pub(crate) resolver: Arc<Resolver>,
    pub(crate) acceptor: Arc<Acceptor>,
    pub(crate) members: Members,
    pub(crate) deliver: DeliverClient,
    pub(crate) identity: Identity,
    pub(crate) ports: Ports,
    pub(crate) tokens: Arc<Tokens>,
    pub(crate) metrics: HealthMetrics,
    pub(crate) policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
}

impl HealthReporter {
    /// Reports until it is cancelled.
    pub(crate) async fn run(self, client: HealthClient) {
        let mut sent: Option<(v1::RelayReport, Instant)> = None;
        loop {
            let report = self.observe().await;
            self.metrics.set_failing(&report);
            let is_known = sent.as_ref().is_some_and(|(last, at)| *last == report && at.elapsed() < REPEAT_INTERVAL);
            if !is_known && let replies @ [_, ..] = &client.report(&report).await[..] {
                self.acceptor.tenants.follow(replies.iter().find_map(|reply| reply.tenant_test.as_ref()));
                sent = Some((report, Instant::now()));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn observe(&self) -> v1::RelayReport {
        let (dnssec, cause) = match (self.dnssec, self.resolver.why_not_validated().await) {
            (Dnssec::Ignore, _) => (relay_report::Dnssec::Ignored, String::new()),
            (Dnssec::Server, _) => (relay_report::Dnssec::Delegated, String::new()),
            (_, None) => (relay_report::Dnssec::Validated, String::new()),
            (_, Some(cause)) => (relay_report::Dnssec::Unavailable, cause),
        };
        let policy = self.policy.borrow().clone();
        let failures = policy.map_or_else(Vec::new, |policy| self.acceptor.directories.failures(&policy));
        let hooks = self.acceptor.inspector.failures().into_iter().take(MAX_FAILURES);
        let hooks = hooks.map(|failure| v1::HookFailure {
            hook: bounded(&failure.hook),
            cause: bounded(&failure.cause),
            ..failure
        });
        let callouts = self.acceptor.callouts.failures().into_iter().take(MAX_FAILURES);
        let callouts = callouts.map(|failure| v1::CalloutFailure { cause: bounded(&failure.cause), ..failure });
        let issuers = self.tokens.failures().take(MAX_FAILURES);
        let issuers = issuers.map(|failure| v1::IssuerFailure { cause: bounded(&failure.cause), ..failure });
        let completed = self.resolver.completed_hosts().into_iter().take(MAX_FAILURES);
        let client_address = match self.client_address {
            ClientAddress::Kept => relay_report::ClientAddress::Kept,
            ClientAddress::Lost => relay_report::ClientAddress::Lost,
            ClientAddress::LostInside => relay_report::ClientAddress::LostInside,
            ClientAddress::Ignored => relay_report::ClientAddress::Ignored,
        };
        v1::RelayReport {
            client_address: client_address.into(),
            completed_hosts: completed.map(|(host, completed)| v1::CompletedHost { host, completed }).collect(),
            untrusted_provider: self.acceptor.tenants.untrusted_provider(),
            tenant_test: self.acceptor.tenants.result(),
            issuer_failures: issuers.collect(),
            callout_failures: callouts.collect(),
            closed_ports: self.ports.closed(),
            relay: String::new(),
            processes: 0,
            hook_failures: hooks.collect(),
            unreached_nodes: self.members.unreached(),
            lacks_slots: self.deliver.is_suspended(),
            policy_is_outdated: self.acceptor.policy_is_outdated(),
            identity_expires_ms: self.identity.expires_ms(),
            hostname: self.hostname.clone(),
            dnssec: dnssec.into(),
            dnssec_cause: bounded(&cause),
            directory_failures: failures.iter().take(MAX_FAILURES).map(to_wire).collect(),
        }
    }
}

fn bounded(text: &str) -> String {
    sanitize(text.as_bytes(), MAX_TEXT_BYTES)
}

fn to_wire(failure: &DirectoryFailure) -> v1::DirectoryFailure {
    v1::DirectoryFailure {
        directory: bounded(&failure.directory),
        server: bounded(failure.server.as_deref().unwrap_or_default()),
        cause: bounded(&failure.cause),
    }
}
