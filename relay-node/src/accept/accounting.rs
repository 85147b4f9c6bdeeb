//! The span, the log record and the metrics of each transaction.
use super::{Acceptor, Client, Refused, envelope::Envelope, header::Summary, submit::Submitted};
use sealane_runtime::telemetry;
use sealane_smtp::server::Listener;
use sealane_types::MessageId;
use std::time::Duration;
use tracing::{Span, field, info_span};

/// The maximum number of recipients that a log record lists.
const MAX_LOGGED_RECIPIENTS: usize = 20;

/// A message whose content arrived completely.
#[derive(Debug)]
pub(super) struct Finished {
    pub(super) id: MessageId,
    /// The message size in bytes, including the header fields that we added.
    pub(super) size: u64,
    /// The value of its Message-ID field.
    pub(super) message_id_field: String,
    /// The time from the end of the content to the result.
    pub(super) elapsed: Duration,
    pub(super) result: Result<Submitted, Refused>,
}

/// Opens the root span of a message's trace: `smtp.receive`, or `http.receive` for the HTTP API.
pub(super) fn span(client: &Client) -> Span {
    // The name of a span must be a constant.
    macro_rules! root_span {
        ($name:literal) => {
            info_span!(
                parent: None,
                $name,
                otel.kind = "server",
                peer = %client.address,
                listener = client.listener_name(),
                helo = client.helo.as_str(),
                tls.version = client.tls.version,
                tls.cipher = client.tls.cipher,
                tls.group = client.tls.group,
                submitter = client.submitter.as_deref().unwrap_or_default(),
                message.id = field::Empty,
                message.size = field::Empty,
                recipients = field::Empty,
                outcome = field::Empty,
            )
        };
    }
    match client.listener {
        Listener::Https => root_span!("http.receive"),
        _ => root_span!("smtp.receive"),
    }
}

/// Links the message's trace to that of the application which submitted it. Other clients could
/// attach their mail to any trace whose id they know, so their field is ignored.
pub(super) fn link(span: &Span, client: &Client, summary: &Summary) {
    if client.submitter.is_some() {
        telemetry::link(span, summary.fields.traceparent());
    }
}

/// Counts and logs a finished message.
pub(super) fn record(acceptor: &Acceptor, span: &Span, envelope: &Envelope, message: &Finished) {
    span.record("message.id", field::display(message.id));
    span.record("message.size", message.size);
    span.record("recipients", envelope.draft.recipients().len());
    let metrics = &acceptor.metrics;
    let listener = envelope.client.listener.as_str();
    let outcome = match &message.result {
        Ok(Submitted::Durable(_)) => {
            metrics.accepted(listener, message.size, message.elapsed);
            if let Some(name) = envelope.client.submitter.as_deref()
                && envelope.policy.submitters().quota(name).is_some()
            {
                acceptor.quotas.count_accepted(name, message.size);
            }
            "accepted"
        }
        Ok(Submitted::Repeated(_)) => "repeated",
        Ok(Submitted::Unknown) => {
            metrics.unknown();
            let _trace = telemetry::attach(span);
            tracing::warn!(message_id = %message.id, "outcome unknown: closing without a reply");
            "unknown"
        }
        Err(refused) => {
            metrics.refused(listener, refused.why);
            "refused"
        }
    };
    log(span, envelope, outcome, Some(message));
}

/// Writes the one log record of a transaction. `message` is `None` if the content did not arrive
/// completely.
pub(super) fn log(span: &Span, envelope: &Envelope, outcome: &'static str, message: Option<&Finished>) {
    span.record("outcome", outcome);
    let client = &envelope.client;
    let refused = message.and_then(|m| m.result.as_ref().err());
    let _trace = telemetry::attach(span);
    tracing::info!(
        parent: None,
        message_id = message.map(|m| m.id.to_string()).unwrap_or_default(),
        message_id_field = message.map_or("", |m| m.message_id_field.as_str()),
        size = message.map_or(0, |m| m.size),
        listener = client.listener_name(),
        peer = %client.address,
        helo = client.helo.as_str(),
        submitter = client.submitter.as_deref().unwrap_or_default(),
        user = client.user_name(),
        by_network = client.by_network,
        tls_version = client.tls.version,
        tls_cipher = client.tls.cipher,
        reverse_path = %envelope.reverse_path,
        recipients = envelope.draft.recipients().len(),
        to = envelope.named_recipients(MAX_LOGGED_RECIPIENTS),
        policy_revision = envelope.policy.revision(),
        outcome,
        reply = refused.map(|r| r.reply.to_string()).unwrap_or_default(),
        "message received"
    );
}
