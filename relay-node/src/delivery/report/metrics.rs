//! Counters of delivery.
use crate::queue::lease::OutcomeKind;
use prometheus_client::{
    encoding::{EncodeLabelSet, EncodeLabelValue},
    metrics::{counter::Counter, family::Family, gauge::Gauge},
};

sealane_runtime::metric_set! {
    /// Prometheus counters; every label has a closed set of values, or those that the policy names.
    #[derive(Debug, Clone)]
    pub struct DeliveryMetrics {
        /// Delivery attempts, one for each lease
        "sealane_delivery_attempts" => attempts: Counter,
        /// Recipients by outcome of an attempt
        "sealane_delivery_recipients" => recipients: Family<OutcomeLabel, Counter>,
        /// Recipients at a provider that the policy defines, by outcome: delivered or bounced
        "sealane_delivery_provider_recipients" => provider_recipients: Family<ProviderLabel, Counter>,
        /// Connections to other servers
        "sealane_delivery_connections" => connections: Family<ConnectionLabel, Counter>,
        /// TLS sessions to other servers by version
        "sealane_delivery_tls_sessions" => tls_sessions: Family<TlsLabel, Counter>,
        /// LMTP sessions on Unix sockets, which have no TLS
        "sealane_delivery_unix_socket_sessions" => socket_sessions: Counter,
        /// Leases lost before the content was sent
        "sealane_delivery_leases_lost" => leases_lost: Counter,
        /// Bytes of the budget for outgoing bodies in use
        "sealane_delivery_body_bytes" => body_bytes: Gauge,
        /// Connections that this relay may have open, over all destinations in use
        "sealane_delivery_places" => slots: Gauge,
        /// Attempts that waited for a connection slot of their destination
        "sealane_delivery_place_waits" => slot_waits: Counter,
        /// Leases returned because their destination had no connection slot in time, there was no
        /// memory for the content, or the relay was stopping
        "sealane_delivery_given_back" => given_back: Counter,
        /// Requests for destination quotas that were sent to the quota coordinator
        "sealane_delivery_share_questions" => quota_requests: Family<GrantedLabel, Counter>,
        /// Deliveries without the DKIM signature that they should have, by cause
        "sealane_delivery_unsigned" => unsigned: Family<UnsignedLabel, Counter>,
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct UnsignedLabel {
    cause: UnsignedCause,
}

/// Why a message that should have a DKIM signature has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(crate) enum UnsignedCause {
    /// There is no From field, or it contains no address.
    NoFromAddress,
    SeveralFromFields,
    /// What follows the `@` in From is not a domain name.
    InvalidFromDomain,
    /// The submitter may not send from one of the domains in From.
    SenderNotAllowed,
    HeaderTooLong,
    /// The content is binary and cannot be converted to text.
    BinaryContent,
    /// None of the domain's active keys can be read or used.
    UnusableKey,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GrantedLabel {
    dealt: YesNo,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabel {
    outcome: OutcomeKind,
    tls_caused: YesNo,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ProviderLabel {
    provider: String,
    outcome: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
enum YesNo {
    Yes,
    No,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ConnectionLabel {
    kind: ConnectionKind,
}

/// How a transaction obtained its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
pub enum ConnectionKind {
    /// A new connection was opened.
    Opened,
    /// An idle connection from the pool was reused.
    Reused,
    /// No connection was obtained, because connecting, TLS or its verification failed.
    Failed,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TlsLabel {
    version: TlsVersion,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
#[allow(non_camel_case_types, reason = "the label's value")]
enum TlsVersion {
    TLSv1_2,
    TLSv1_3,
    Other,
}

impl DeliveryMetrics {
    /// Returns the gauge of bytes in use in the memory budget for outbound bodies.
    pub(crate) fn body_bytes(&self) -> &Gauge {
        &self.body_bytes
    }
    /// Counts a delivery attempt.
    pub fn attempt(&self) {
        self.attempts.inc();
    }
    /// Counts the outcome of an attempt for one recipient.
    pub fn recipient(&self, outcome: OutcomeKind, tls_caused: bool) {
        let tls_caused = if tls_caused { YesNo::Yes } else { YesNo::No };
        self.recipients.get_or_create(&OutcomeLabel { outcome, tls_caused }).inc();
    }
    /// Counts the outcome for one recipient at a provider, if it is final.
    pub(crate) fn provider_recipient(&self, provider: &str, outcome: OutcomeKind) {
        let outcome = match outcome {
            OutcomeKind::Delivered => "delivered",
            OutcomeKind::Failed => "bounced",
            OutcomeKind::Deferred => return,
        };
        self.provider_recipients.get_or_create(&ProviderLabel { provider: provider.to_owned(), outcome }).inc();
    }
    /// Counts a connection that was opened, was reused or failed.
    pub fn connection(&self, kind: ConnectionKind) {
        self.connections.get_or_create(&ConnectionLabel { kind }).inc();
    }
    /// Returns the number of connections counted as `kind` so far.
    pub fn connections(&self, kind: ConnectionKind) -> u64 {
        self.connections.get_or_create(&ConnectionLabel { kind }).get()
    }
    /// Counts a successful TLS handshake by protocol version.
    pub fn tls_session(&self, version: &str) {
        let version = match version {
            "TLSv1.2" => TlsVersion::TLSv1_2,
            "TLSv1.3" => TlsVersion::TLSv1_3,
            _ => TlsVersion::Other,
        };
        self.tls_sessions.get_or_create(&TlsLabel { version }).inc();
    }
    /// Counts an LMTP session on a Unix socket.
    pub(crate) fn unix_socket_session(&self) {
        self.socket_sessions.inc();
    }
    /// Sets the gauge of the connection slots that this relay holds, over all destinations.
    pub(crate) fn slots(&self, held: u32) {
        self.slots.set(i64::from(held));
    }
    /// Counts an attempt that had to wait for its turn at a destination.
    pub(crate) fn waited_for_slot(&self) {
        self.slot_waits.inc();
    }
    /// Counts a lease that was returned unused.
    pub(crate) fn gave_back(&self) {
        self.given_back.inc();
    }
    /// Counts a request to the quota coordinator. `dealt` is whether it was answered.
    pub(crate) fn asked(&self, dealt: bool) {
        let dealt = if dealt { YesNo::Yes } else { YesNo::No };
        self.quota_requests.get_or_create(&GrantedLabel { dealt }).inc();
    }
    /// The counter of deliveries that lacked their DKIM signature for this cause.
    pub(crate) fn unsigned(&self, cause: UnsignedCause) -> Counter {
        self.unsigned.get_or_create(&UnsignedLabel { cause }).clone()
    }
    /// Counts a lease that expired or was lost before the final dot.
    pub fn lease_lost(&self) {
        self.leases_lost.inc();
    }
}
