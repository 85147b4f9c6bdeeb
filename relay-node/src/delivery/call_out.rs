//! Callouts, which ask a domain's next hop whether it would accept mail for a mailbox. A callout has
//! the same route, TLS, credentials and limits as a delivery attempt, but it sends
//! only MAIL, RCPT and RSET.
use super::DeliveryEngine;
use crate::queue::{
    callout::{CalloutRequest, CalloutResult, MAX_CALLOUTS},
    lease::{ControlPlane, Envelope, OutcomeKind, RecipientOutcome},
};
use sealane_runtime::panics::{Scope, contain};
use sealane_types::{EnhancedStatus, Mailbox};
use std::sync::Arc;
use tokio::{sync::mpsc, task::JoinSet};

/// Serves callout requests until all handles are dropped.
pub(super) async fn answer<C: ControlPlane>(
    engine: Arc<DeliveryEngine<C>>,
    mut questions: mpsc::Receiver<CalloutRequest>,
) {
    let mut running = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = running.join_next() => {}
            asked = questions.recv(), if running.len() < MAX_CALLOUTS => {
                let Some(CalloutRequest { mailbox, mut answer }) = asked else { return };
                let engine = Arc::clone(&engine);
                running.spawn(async move {
                    // Abandon the callout if the requester stops waiting.
                    let result = tokio::select! {
                        result = engine.call_out(mailbox) => result,
                        () = answer.closed() => return,
                    };
                    let _ = answer.send(result);
                });
            }
        }
    }
}

impl<C: ControlPlane> DeliveryEngine<C> {
    /// Asks the next hop whether it would accept mail for `mailbox`.
    ///
    /// # Cancel safety
    /// Cancelling drops the connection.
    pub(crate) async fn call_out(&self, mailbox: Mailbox) -> CalloutResult {
        let result = match self.callout_outcome(mailbox).await {
            Ok(result) => result,
            Err(why) => return CalloutResult::Unknown(why),
        };
        match result.kind {
            OutcomeKind::Delivered => CalloutResult::Accepted,
            // X.7.z is a policy rejection (RFC 3463 section 3.8), often of the null sender. Real
            // mail may still be accepted.
            OutcomeKind::Failed if result.reply.enhanced.is_some_and(|e| e.1 == 7) => CalloutResult::Accepted,
            // Only a reply from the server counts. A local failure (code 0), such as a wrong route,
            // says nothing about the mailbox.
            OutcomeKind::Failed if result.reply.code != 0 => CalloutResult::Rejected(result.reply),
            OutcomeKind::Failed if matches!(result.reply.enhanced, Some(EnhancedStatus(5, 6, 7))) => {
                CalloutResult::NeedsSmtpUtf8
            }
            _ => CalloutResult::Unknown(format!("{} {}", result.remote, result.reply)),
        }
    }

    /// Returns the outcome of a callout, or why there is none.
    pub(super) async fn callout_outcome(&self, mailbox: Mailbox) -> Result<RecipientOutcome, String> {
        let envelope = Envelope::for_callout(mailbox).ok_or("it has no domain")?;
        let attempt = Box::pin(self.attempt_callout(&envelope));
        let outcomes = contain(Scope::Delivery, attempt).await.map_err(|panicked| panicked.to_string())?;
        outcomes.ok().and_then(|mut all| all.pop()).ok_or_else(|| "no connection was free in time".to_owned())
    }
}
