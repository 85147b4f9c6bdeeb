//! Logs one line for each recipient that fails permanently. The relays' logs cannot show this,
//! because relays see only attempts and not expiry.
use sealane_state_machine::queries::StoredMessage;
use sealane_types::MessageId;
use sealane_wire::v1::{self, Outcome};

/// The failures of one proposed entry, collected so that they can be logged once it has taken
/// effect.
#[derive(Debug)]
pub(super) struct Failures {
    message: MessageId,
    report: String,
    /// For each failed recipient: its mailbox, whether it expired, and the last reply.
    failed: Vec<(String, bool, String)>,
}

impl Failures {
    pub(super) fn new(
        message: &StoredMessage,
        results: &[v1::RecipientResult],
        report: Option<&v1::EnqueueOp>,
    ) -> Self {
        let envelope = message.record.envelope.as_ref();
        let failed = results.iter().filter(|r| r.outcome() == Outcome::Failed).filter_map(|r| {
            let n = usize::try_from(r.recipient).ok()?;
            let mailbox = envelope?.recipients.get(n)?.mailbox.clone();
            let reply = r.reply.clone().unwrap_or_default();
            let reply = format!("{} {} {}", reply.code, reply.enhanced, reply.text);
            Some((mailbox, r.expired, reply))
        });
        let report = report.and_then(|dsn| MessageId::from_slice(&dsn.id).ok());
        Self {
            message: message.id,
            report: report.map(|id| id.to_string()).unwrap_or_default(),
            failed: failed.collect(),
        }
    }

    pub(super) fn log(&self) {
        for (recipient, expired, reply) in &self.failed {
            tracing::info!(
                message_id = %self.message,
                recipient,
                outcome = if *expired { "expired" } else { "failed" },
                report = self.report,
                reply,
                "recipient given up"
            );
        }
    }
}
