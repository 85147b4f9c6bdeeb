//! Prometheus metrics of accepting mail. Labels come from closed sets only.
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ListenerLabel {
    listener: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RefusalLabel {
    listener: &'static str,
    reason: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CheckLabel {
    check: String,
    result: &'static str,
}

/// The reason why a connection, command or message was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// A command came before TLS and got 530.
    Plaintext,
    /// The sender is not allowed.
    Sender,
    /// The recipient is not served or not allowed.
    Recipient,
    /// The recipient is on the submitter's suppression list.
    Suppressed,
    /// An Access rule refused the mail, or the sender's domain does not exist.
    Access,
    /// The content is not acceptable, for example because of bare line endings or too many hops.
    Content,
    /// The message exceeds a size limit.
    Size,
    /// There is no memory or disk space for the message at the moment.
    Resources,
    /// The submitter has as much mail waiting as its quota allows.
    Quota,
    /// The queue is unavailable.
    Queue,
    /// The relay has not received a policy yet.
    Policy,
    /// The idempotency key was used before, for another request.
    KeyConflict,
    /// The TLS handshake failed.
    Handshake,
    /// The client timed out, or sent too slowly.
    Timeout,
    /// The client's address has too many connections.
    Connections,
    /// A load balancer sent no PROXY header, or a malformed one.
    Proxy,
    /// The message fails DMARC, and the policy of its author's domain asks for rejection.
    Authentication,
    /// A hook refused the message, or failed to answer.
    Hook,
}

impl Refusal {
    /// Returns the value of the `reason` label.
    pub fn as_str(self) -> &'static str {
        match self {
            Refusal::Plaintext => "plaintext",
            Refusal::Sender => "sender",
            Refusal::Recipient => "recipient",
            Refusal::Suppressed => "suppressed",
            Refusal::Access => "access",
            Refusal::Content => "content",
            Refusal::Size => "size",
            Refusal::Resources => "resources",
            Refusal::Quota => "quota",
            Refusal::Queue => "queue",
            Refusal::Policy => "policy",
            Refusal::KeyConflict => "idempotency",
            Refusal::Handshake => "handshake",
            Refusal::Timeout => "timeout",
            Refusal::Connections => "connections",
            Refusal::Proxy => "proxy",
            Refusal::Authentication => "authentication",
            Refusal::Hook => "hook",
        }
    }
}

/// The metrics of inbound mail. Clones share the same values.
#[derive(Debug, Clone)]
pub struct IngressMetrics {
    accepted: Family<ListenerLabel, Counter>,
    accepted_bytes: Family<ListenerLabel, Counter>,
    refused: Family<RefusalLabel, Counter>,
    sessions: Family<ListenerLabel, Counter>,
    open_sessions: Family<ListenerLabel, Gauge>,
    auth_failures: Family<ListenerLabel, Counter>,
    unknown: Counter,
    enqueue_seconds: Histogram,
    body_bytes: Gauge,
    checks: Family<CheckLabel, Counter>,
}

impl IngressMetrics {
    /// Creates the metrics, and registers them under the prefix `sealane_relay`.
    pub fn register(registry: &mut Registry) -> Self {
        let m = Self {
            accepted: Family::default(),
            accepted_bytes: Family::default(),
            refused: Family::default(),
            sessions: Family::default(),
            open_sessions: Family::default(),
            auth_failures: Family::default(),
            unknown: Counter::default(),
            enqueue_seconds: Histogram::new(exponential_buckets(0.0005, 2.0, 17)),
            body_bytes: Gauge::default(),
            checks: Family::default(),
        };
        let r = registry.sub_registry_with_prefix("sealane_relay");
        r.register("accepted", "Messages that got 250", m.accepted.clone());
        r.register(
            "accepted_bytes",
            "Bytes of accepted messages",
            m.accepted_bytes.clone(),
        );
        r.register(
            "refused",
            "Commands and messages refused, by reason",
            m.refused.clone(),
        );
        r.register("sessions", "SMTP connections accepted", m.sessions.clone());
        r.register(
            "open_sessions",
            "SMTP connections open now",
            m.open_sessions.clone(),
        );
        r.register(
            "auth_failures",
            "Failed authentications",
            m.auth_failures.clone(),
        );
        r.register(
            "unknown_outcomes",
            "Connections closed without a reply because nobody knew whether the message is durable",
            m.unknown.clone(),
        );
        r.register(
            "enqueue_seconds",
            "From the final dot to the reply",
            m.enqueue_seconds.clone(),
        );
        r.register(
            "body_bytes",
            "Bytes of the budget for incoming bodies in use",
            m.body_bytes.clone(),
        );
        r.register(
            "checks",
            "Results of SPF, DKIM, DMARC, ARC and of hooks",
            m.checks.clone(),
        );
        m
    }
    pub(crate) fn accepted(&self, listener: &'static str, bytes: u64, took: Duration) {
        self.accepted
            .get_or_create(&ListenerLabel { listener })
            .inc();
        self.accepted_bytes
            .get_or_create(&ListenerLabel { listener })
            .inc_by(bytes);
        self.enqueue_seconds.observe(took.as_secs_f64());
    }
    pub(crate) fn refused(&self, listener: &'static str, why: Refusal) {
        self.refused
            .get_or_create(&RefusalLabel {
                listener,
                reason: why.as_str(),
            })
            .inc();
    }
    pub(crate) fn opened(&self, listener: &'static str) {
        self.sessions
            .get_or_create(&ListenerLabel { listener })
            .inc();
        self.open_sessions
            .get_or_create(&ListenerLabel { listener })
            .inc();
    }
    pub(crate) fn closed(&self, listener: &'static str) {
        self.open_sessions
            .get_or_create(&ListenerLabel { listener })
            .dec();
    }
    pub(crate) fn auth_failed(&self, listener: &'static str) {
        self.auth_failures
            .get_or_create(&ListenerLabel { listener })
            .inc();
    }
    /// Counts the result of a check. `check` is the name of a built-in verification or of a
    /// configured hook.
    pub(crate) fn checked(&self, check: &str, result: &'static str) {
        let check = check.to_owned();
        self.checks
            .get_or_create(&CheckLabel { check, result })
            .inc();
    }
    pub(crate) fn unknown(&self) {
        self.unknown.inc();
    }
    pub(crate) fn body_bytes(&self) -> &Gauge {
        &self.body_bytes
    }
}
