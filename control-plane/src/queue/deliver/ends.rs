//! A line of the log for each recipient that fails for good: relays know of attempts only, not of
//! the time that is up.
use sealane_state::queries::StoredMessage;
use sealane_types::MessageId;
use sealane_wire::v1::{self, Outcome};

/// Those of one entry, until it is known that it counts.
#[derive(Debug)]
pub(super) struct Failures {
    message: MessageId,
    report: String,
    /// Recipient, whether its time is up, the last reply.
    failed: Vec<(String, bool, String)>,
}

impl Failures {
    pub(super) fn new(
        message: &StoredMessage,
        results: &[v1::RecipientResult],
        report: Option<&v1::EnqueueOp>,
    ) -> Self {
        let envelope = message.record.envelope.as_ref();
        let failed = results.iter().filter(|r| r.outcome() == Outcome::Failed);
        let failed = failed.filter_map(|r| {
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
