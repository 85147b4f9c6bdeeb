//! What all transactions of a process share.
use super::{
    RefusalLog, Refused,
    body::Budget,
    brakes::Brakes,
    checks::{Inspector, RecipientVerifier, RefusalPacer, ReportSlots, TrustCache},
    quotas::{QuotaUsage, Quotas},
    submit::{Handover, Queue},
};
use crate::{
    auth::throttle::Throttle, config::RelayNodeConfig, metrics::IngressMetrics, protection::Protector,
    queue::callout::CalloutClient, resolve::Resolver,
};
use sealane_client::{BrakeClient, SubmitClient, SuppressionClient, ThrottleClient, UsageClient};
use sealane_directory::Directories;
use sealane_evidence::SigningKey;
use sealane_policy::PolicySnapshot;
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;

/// How long a relay's first transactions wait for the trace key. It outlasts one call to a silent node.
const TRACE_KEY_TIMEOUT: Duration = Duration::from_secs(6);

/// The policy, the queue, the memory budget and the services that checks consult. There is one per
/// process, shared by all transports. [`Services`] describes the parts.
#[derive(Debug)]
pub struct Acceptor {
    /// The name of this relay in the cluster.
    pub(super) relay: String,
    pub(super) hostname: Arc<str>,
    pub(super) queue: Arc<Queue>,
    pub(super) budget: Arc<Budget>,
    pub(super) metrics: IngressMetrics,
    pub(super) draining: CancellationToken,
    pub(super) resolver: Arc<Resolver>,
    /// Whether the sender domains of unauthenticated clients have to exist.
    pub(super) checks_sender_domains: bool,
    pub(super) throttle: Arc<Throttle>,
    pub(crate) callouts: RecipientVerifier,
    pub(crate) tenants: super::TenantWatch,
    pub(super) suppressions: SuppressionClient,
    pub(super) refusal_pacer: RefusalPacer,
    pub(super) report_slots: ReportSlots,
    pub(super) quotas: Quotas,
    pub(crate) brakes: Arc<Brakes>,
    /// The directories, which logins share with recipients.
    pub(crate) directories: Arc<Directories>,
    pub(crate) refusals: RefusalLog,
    pub(crate) inspector: Inspector,
    pub(super) protector: Arc<Protector>,
    pub(super) trust: Arc<TrustCache>,
    policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    policy_is_outdated: watch::Receiver<bool>,
    trace_key: watch::Receiver<Option<Arc<SigningKey>>>,
    /// When transactions stop waiting for the trace key. The first one that has to wait sets it.
    trace_key_deadline: OnceLock<Instant>,
}

/// What an [`Acceptor`] is made of.
pub(crate) struct Services {
    pub(crate) policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    /// Whether the cluster has a newer policy, which the relay has failed to fetch in time.
    pub(crate) policy_is_outdated: watch::Receiver<bool>,
    /// The key that signs the trace of each message.
    pub(crate) trace_key: watch::Receiver<Option<Arc<SigningKey>>>,
    pub(crate) submit: SubmitClient,
    pub(crate) handover: Handover,
    /// Looks up sender domains, and what rules ask for.
    pub(crate) resolver: Arc<Resolver>,
    /// Counts rates, greylisted senders and failed logins in the cluster.
    pub(crate) throttle: ThrottleClient,
    /// Has the suppression lists, and takes the reports that arrive by mail.
    pub(crate) suppressions: SuppressionClient,
    /// Tells how much of their quotas submitters use.
    pub(crate) usage: UsageClient,
    /// Adds up the recipients of logins that have a brake.
    pub(crate) brakes: BrakeClient,
    /// Asks next hops whether recipients exist.
    pub(crate) callouts: CalloutClient,
    pub(crate) directories: Arc<Directories>,
    /// Verifies SPF, DKIM, DMARC and ARC, and calls hooks.
    pub(crate) inspector: Inspector,
    /// Tells how delivery will sign and encrypt a message.
    pub(crate) protector: Arc<Protector>,
    pub(crate) metrics: IngressMetrics,
    /// Cancelled when the node begins to drain.
    pub(crate) draining: CancellationToken,
}

impl Acceptor {
    pub(crate) fn new(config: &RelayNodeConfig, services: Services) -> Self {
        Self {
            relay: config.name.clone(),
            hostname: config.hostname.as_str().into(),
            queue: Arc::new(Queue {
                client: services.submit,
                handover: services.handover,
                timeout: config.sessions.enqueue_timeout.0,
            }),
            budget: Arc::new(Budget::new(
                // The other half is for outgoing mail.
                config.body_budget.0 / 2,
                config.sessions.budget_timeout.0,
                services.metrics.body_bytes().clone(),
            )),
            metrics: services.metrics,
            draining: services.draining,
            resolver: services.resolver,
            checks_sender_domains: config.sessions.sender_domains,
            throttle: Arc::new(Throttle::new(services.throttle)),
            callouts: RecipientVerifier::new(services.callouts),
            tenants: super::TenantWatch::default(),
            suppressions: services.suppressions,
            refusal_pacer: RefusalPacer::default(),
            report_slots: ReportSlots::default(),
            quotas: Quotas::new(services.usage),
            brakes: Brakes::new(services.brakes),
            directories: services.directories,
            refusals: RefusalLog::default(),
            inspector: services.inspector,
            protector: services.protector,
            trust: Arc::new(TrustCache::new()),
            policy: services.policy,
            policy_is_outdated: services.policy_is_outdated,
            trace_key: services.trace_key,
            trace_key_deadline: OnceLock::new(),
        }
    }

    /// Returns the name under which this relay reports the results of its checks.
    pub(crate) fn hostname(&self) -> &str {
        &self.hostname
    }

    /// Returns the policy in force, or `None` until the control plane has sent one.
    pub(crate) fn policy(&self) -> Option<Arc<PolicySnapshot>> {
        self.policy.borrow().clone()
    }

    pub(crate) fn policy_is_outdated(&self) -> bool {
        *self.policy_is_outdated.borrow()
    }

    /// Returns the policy by which a login or a new message is judged, or the deferral if there is none or it is
    /// outdated (INV-20).
    pub(crate) fn current_policy(&self) -> Result<Arc<PolicySnapshot>, Refused> {
        if self.policy_is_outdated() {
            return Err(Refused::outdated_policy());
        }
        self.policy().ok_or_else(Refused::no_policy)
    }

    /// Returns a submitter's quota and its use, or `None` if it has no quota. This may wait up to a
    /// second for the control plane.
    ///
    /// # Cancel safety
    /// A cancelled call changes nothing.
    pub async fn quota_usage(&self, submitter: &str) -> Option<QuotaUsage> {
        let quota = self.policy()?.submitters().quota(submitter)?;
        Some(self.quotas.usage(submitter, quota).await)
    }

    /// Returns the throttle, which logins share with Access rules.
    pub(crate) fn throttle(&self) -> Arc<Throttle> {
        self.throttle.clone()
    }

    /// Waits for the first trace key, which may arrive after the policy. All transactions share one
    /// deadline, so a cluster that is too old to have a key delays mail only once.
    pub(super) async fn wait_for_trace_key(&self) {
        if self.trace_key.borrow().is_some() {
            return;
        }
        let deadline = *self.trace_key_deadline.get_or_init(|| Instant::now() + TRACE_KEY_TIMEOUT);
        let mut key = self.trace_key.clone();
        let _ = Box::pin(timeout_at(deadline, key.changed())).await;
    }

    /// Returns the key for traces, or `None` until the control plane has sent one.
    pub(super) fn trace_key(&self) -> Option<Arc<SigningKey>> {
        self.trace_key.borrow().clone()
    }
}
