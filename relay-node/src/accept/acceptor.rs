//! What all transactions of a process share.
use super::{
    RefusalLog,
    body::Budget,
    checks::{Inspector, RecipientVerifier, RefusalPacer, ReportSlots, TrustCache},
    quotas::{QuotaUsage, Quotas},
    submit::{Handover, Queue},
};
use crate::{
    auth::throttle::Throttle, config::RelayNodeConfig, metrics::IngressMetrics,
    protection::Protector, queue::callout::CalloutClient, resolve::Resolver,
};
use sealane_client::{SubmitClient, SuppressionClient, ThrottleClient, UsageClient};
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
/// process, shared by all transports.
#[derive(Debug)]
pub struct Acceptor {
    /// The name of this relay in the cluster.
    pub(super) relay: String,
    pub(super) hostname: Arc<str>,
    pub(super) queue: Arc<Queue>,
    pub(super) budget: Arc<Budget>,
    pub(super) metrics: IngressMetrics,
    /// Cancelled when the node begins to drain.
    pub(super) draining: CancellationToken,
    /// Answers the DNS look-ups of Access rules.
    pub(super) resolver: Option<Arc<Resolver>>,
    /// Whether the sender domains of unauthenticated clients have to exist.
    pub(super) checks_sender_domains: bool,
    pub(super) throttle: Arc<Throttle>,
    pub(super) callouts: RecipientVerifier,
    /// Has the suppression lists, and takes the reports that arrive by mail.
    pub(super) suppressions: Option<SuppressionClient>,
    pub(super) refusal_pacer: RefusalPacer,
    pub(super) report_slots: ReportSlots,
    pub(super) quotas: Quotas,
    /// The directories, which logins share with recipients.
    pub(crate) directories: Arc<Directories>,
    pub(crate) refusals: RefusalLog,
    pub(super) inspector: Inspector,
    pub(super) protector: Arc<Protector>,
    pub(super) trust: Arc<TrustCache>,
    policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    trace_key: watch::Receiver<Option<Arc<SigningKey>>>,
    /// When transactions stop waiting for the trace key. The first one that has to wait sets it.
    trace_key_deadline: OnceLock<Instant>,
}

impl Acceptor {
    /// Creates an acceptor that consults nothing but the policy. The other methods add services.
    pub fn new(
        config: &RelayNodeConfig,
        submit: SubmitClient,
        handover: Handover,
        policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
        metrics: IngressMetrics,
        draining: CancellationToken,
    ) -> Self {
        Self {
            relay: config.name.clone(),
            hostname: config.hostname.as_str().into(),
            queue: Arc::new(Queue {
                client: submit,
                handover,
                timeout: config.sessions.enqueue_timeout.0,
            }),
            budget: Arc::new(Budget::new(
                // The other half is for outgoing mail.
                config.body_budget.0 / 2,
                config.sessions.budget_timeout.0,
                metrics.body_bytes().clone(),
            )),
            metrics,
            draining,
            resolver: None,
            checks_sender_domains: config.sessions.sender_domains,
            throttle: Arc::default(),
            callouts: RecipientVerifier::default(),
            suppressions: None,
            refusal_pacer: RefusalPacer::default(),
            report_slots: ReportSlots::default(),
            quotas: Quotas::new(None),
            directories: Arc::default(),
            refusals: RefusalLog::default(),
            inspector: Inspector::default(),
            protector: Arc::new(Protector::without_key_discovery(&config.hostname)),
            trust: Arc::new(TrustCache::new()),
            policy,
            trace_key: watch::channel(None).1,
            trace_key_deadline: OnceLock::new(),
        }
    }

    /// Signs the trace of each message with the key that is current at that moment.
    pub fn signing(self, trace_key: watch::Receiver<Option<Arc<SigningKey>>>) -> Self {
        Self { trace_key, ..self }
    }

    /// Looks up sender domains, and what Access rules ask for, with `resolver`.
    pub fn resolving(self, resolver: Arc<Resolver>) -> Self {
        let resolver = Some(resolver);
        Self { resolver, ..self }
    }

    /// Counts rates, greylisted senders and failed logins in the cluster.
    pub fn throttling(self, cluster: ThrottleClient) -> Self {
        let throttle = Arc::new(Throttle::new(cluster));
        Self { throttle, ..self }
    }

    /// Consults the cluster's suppression lists, and hands it the reports that arrive by mail.
    pub(crate) fn suppressing(self, cluster: SuppressionClient) -> Self {
        let suppressions = Some(cluster);
        Self {
            suppressions,
            ..self
        }
    }

    /// Asks the cluster how much of their quotas submitters use.
    pub(crate) fn enforcing_quotas(self, cluster: UsageClient) -> Self {
        let quotas = Quotas::new(Some(cluster));
        Self { quotas, ..self }
    }

    /// Asks next hops whether recipients exist.
    pub(crate) fn calling_out(self, call_outs: CalloutClient) -> Self {
        let callouts = RecipientVerifier::new(call_outs);
        Self { callouts, ..self }
    }

    /// Looks up recipients and users with `directories`.
    pub(crate) fn consulting(self, directories: Directories) -> Self {
        let directories = Arc::new(directories);
        Self {
            directories,
            ..self
        }
    }

    /// Verifies SPF, DKIM, DMARC and ARC, and calls hooks, as `inspector` is configured.
    pub(crate) fn inspecting(self, inspector: Inspector) -> Self {
        Self { inspector, ..self }
    }

    /// Asks `protector` how delivery will sign and encrypt a message.
    pub(crate) fn protecting(self, protector: Arc<Protector>) -> Self {
        Self { protector, ..self }
    }

    /// Returns the policy in force, or `None` until the control plane has sent one.
    pub(crate) fn policy(&self) -> Option<Arc<PolicySnapshot>> {
        self.policy.borrow().clone()
    }

    /// Returns a submitter's quota and its use, or `None` if it has no quota. This may wait up to a
    /// second for the control plane.
    ///
    /// # Cancel safety
    /// A cancelled call changes nothing.
    pub async fn quota_usage(&self, submitter: &str) -> Option<QuotaUsage> {
        let quota = self.policy()?.quota(submitter)?;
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
        let deadline = *self
            .trace_key_deadline
            .get_or_init(|| Instant::now() + TRACE_KEY_TIMEOUT);
        let mut key = self.trace_key.clone();
        let _ = Box::pin(timeout_at(deadline, key.changed())).await;
    }

    /// Returns the key for traces, or `None` until the control plane has sent one.
    pub(super) fn trace_key(&self) -> Option<Arc<SigningKey>> {
        self.trace_key.borrow().clone()
    }
}
