//! Prometheus metrics of accepting mail. Labels come from closed sets only.
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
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

sealane_runtime::metric_set! {
    /// The metrics of inbound mail. Clones share the same values.
    #[derive(Debug, Clone)]
    pub struct IngressMetrics {
        /// Messages that got 250
        "sealane_relay_accepted" => accepted: Family<ListenerLabel, Counter>,
        /// Bytes of accepted messages
        "sealane_relay_accepted_bytes" => accepted_bytes: Family<ListenerLabel, Counter>,
        /// Commands and messages refused, by reason
        "sealane_relay_refused" => refused: Family<RefusalLabel, Counter>,
        /// SMTP connections accepted
        "sealane_relay_sessions" => sessions: Family<ListenerLabel, Counter>,
        /// SMTP connections open now
        "sealane_relay_open_sessions" => open_sessions: Family<ListenerLabel, Gauge>,
        /// Failed authentications
        "sealane_relay_auth_failures" => auth_failures: Family<ListenerLabel, Counter>,
        /// Connections closed without a reply because it was unknown whether the message is durable
        "sealane_relay_unknown_outcomes" => unknown: Counter,
        /// Time from the final dot to the reply
        "sealane_relay_enqueue_seconds" => enqueue_seconds: Histogram =
            Histogram::new(exponential_buckets(0.0005, 2.0, 17)),
        /// Bytes of the budget for incoming bodies in use
        "sealane_relay_body_bytes" => body_bytes: Gauge,
        /// Results of SPF, DKIM, DMARC, ARC and of hooks
        "sealane_relay_checks" => checks: Family<CheckLabel, Counter>,
    }
}

impl IngressMetrics {
    pub(crate) fn accepted(&self, listener: &'static str, bytes: u64, took: Duration) {
        self.accepted.get_or_create(&ListenerLabel { listener }).inc();
        self.accepted_bytes.get_or_create(&ListenerLabel { listener }).inc_by(bytes);
        self.enqueue_seconds.observe(took.as_secs_f64());
    }
    pub(crate) fn refused(&self, listener: &'static str, why: Refusal) {
        self.refused.get_or_create(&RefusalLabel { listener, reason: why.as_str() }).inc();
    }
    pub(crate) fn opened(&self, listener: &'static str) {
        self.sessions.get_or_create(&ListenerLabel { listener }).inc();
        self.open_sessions.get_or_create(&ListenerLabel { listener }).inc();
    }
    pub(crate) fn closed(&self, listener: &'static str) {
        self.open_sessions.get_or_create(&ListenerLabel { listener }).dec();
    }
    pub(crate) fn auth_failed(&self, listener: &'static str) {
        self.auth_failures.get_or_create(&ListenerLabel { listener }).inc();
    }
    /// Counts the result of a check. `check` is the name of a built-in verification or of a
    /// configured hook.
    pub(crate) fn checked(&self, check: &str, result: &'static str) {
        let check = check.to_owned();
        self.checks.get_or_create(&CheckLabel { check, result }).inc();
    }
    pub(crate) fn unknown(&self) {
        self.unknown.inc();
    }
    pub(crate) fn body_bytes(&self) -> &Gauge {
        &self.body_bytes
    }
}
