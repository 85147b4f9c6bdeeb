//! The telemetry of a delivery attempt: its span, one log event per outcome, and counters.
use super::metrics::UnsignedCause;
use crate::{
    delivery::DeliveryMetrics,
    queue::lease::{Lease, OutcomeKind, RecipientOutcome},
};
use sealane_types::TlsFacts;
use tracing::{Span, field::Empty};

/// Creates the span of a delivery attempt. The empty fields are recorded as they become known.
pub(crate) fn span(lease: &Lease) -> Span {
    tracing::info_span!(
        parent: None,
        "delivery.attempt",
        otel.kind = "client",
        message_id = %lease.key.id,
        destination = %lease.envelope.destination,
        attempt = lease.envelope.attempt(),
        recipients = lease.envelope.recipients.len(),
        remote = Empty,
        tls.version = Empty,
        tls.cipher = Empty,
        tls.group = Empty,
        tls.verification = Empty,
        decision = Empty,
        code = Empty,
        outcome = Empty,
    )
}

/// Records the remote host and the TLS parameters in the current attempt's span.
pub(crate) fn record_session(remote: &str, tls: Option<&TlsFacts>) {
    let span = Span::current();
    span.record("remote", remote);
    let Some(tls) = tls else { return };
    span.record("tls.version", tls.version.as_str());
    span.record("tls.cipher", tls.cipher.as_str());
    span.record("tls.group", tls.group.as_str());
    span.record("tls.verification", tls.verification.as_str());
}

/// Counts and logs the outcome of each recipient, and records a summary in the attempt's span.
pub(crate) fn settle(lease: &Lease, outcomes: &[RecipientOutcome], metrics: &DeliveryMetrics) {
    for outcome in outcomes {
        metrics.recipient(outcome.kind, outcome.tls_caused);
        if let Some(provider) = lease.assumed_provider.as_deref().filter(|name| !name.is_empty()) {
            metrics.provider_recipient(provider, outcome.kind);
        }
        let mailbox =
            lease.envelope.recipients.iter().find(|r| r.number == outcome.number).map(|r| r.mailbox.to_string());
        let tls = outcome.tls.as_ref();
        tracing::info!(
            message_id = %lease.key.id,
            recipient = mailbox.unwrap_or_default(),
            destination = %lease.envelope.destination,
            attempt = lease.envelope.attempt(),
            outcome = outcome_label(outcome.kind),
            reply = %outcome.reply,
            remote = outcome.remote,
            tls_version = tls.map_or("", |t| t.version.as_str()),
            tls_cipher = tls.map_or("", |t| t.cipher.as_str()),
            tls_verification = tls.map_or("", |t| t.verification.as_str()),
            tls_caused = outcome.tls_caused,
            "delivery attempt"
        );
    }
    let span = Span::current();
    if let Some(first) = outcomes.first() {
        let mixed = outcomes.iter().any(|o| o.kind != first.kind);
        span.record("outcome", if mixed { "mixed" } else { outcome_label(first.kind) });
        span.record("code", first.reply.code);
        if !first.remote.is_empty() {
            span.record("remote", first.remote.as_str());
        }
    }
}

/// Counts and logs a transaction that lacked its DKIM signature, if it delivered the message. A
/// message that is deferred ten times thus counts once.
pub(crate) fn unsigned(lease: &Lease, cause: UnsignedCause, outcomes: &[RecipientOutcome], metrics: &DeliveryMetrics) {
    if outcomes.iter().any(|o| o.kind == OutcomeKind::Delivered) {
        metrics.unsigned(cause).inc();
        tracing::warn!(
            message_id = %lease.key.id,
            submitter = lease.envelope.submitter,
            destination = %lease.envelope.destination,
            ?cause,
            "message sent without DKIM signature"
        );
    }
}

fn outcome_label(kind: OutcomeKind) -> &'static str {
    match kind {
        OutcomeKind::Delivered => "delivered",
        OutcomeKind::Deferred => "deferred",
        OutcomeKind::Failed => "failed",
    }
}
