//! Callouts, which ask a domain's next hop whether it would accept mail for a mailbox. A callout is
//! an ordinary delivery attempt, with the same route, TLS, credentials and limits, but it sends
//! only MAIL, RCPT and RSET.
use super::{DeliveryEngine, report::ledger::Ledger};
use crate::lease::{ControlPlane, Lease, LeaseClock, OutcomeKind};
use sealane_runtime::panics::{Scope, contain};
use sealane_types::{EnhancedStatus, Mailbox, Reply};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::{Instant, timeout},
};

/// The timeout of a callout. The inbound client that waits for its RCPT reply may give up after
/// five minutes (RFC 5321 section 4.5.3.2.3), and some do so sooner.
const CALLOUT_TIMEOUT: Duration = Duration::from_secs(20);
/// The length of the synthetic lease under which a callout runs.
const LEASE_LENGTH: Duration = Duration::from_secs(120);
/// The maximum number of running callouts, and also of queued ones. Further requests get
/// `CalloutResult::Unknown` at once.
const MAX_CALLOUTS: usize = 256;

/// The result of a callout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CalloutResult {
    /// The next hop would accept mail for the mailbox.
    Accepted,
    /// The next hop rejected the mailbox permanently, with this reply.
    Rejected(Reply),
    /// The address needs SMTPUTF8, which the next hop does not offer.
    NeedsSmtpUtf8,
    /// The next hop deferred the recipient or could not be asked, for this reason.
    Unknown(String),
    /// The callout timed out.
    TimedOut,
}

/// A callout request, with the channel for its result.
#[derive(Debug)]
pub(crate) struct CalloutRequest {
    pub(crate) mailbox: Mailbox,
    pub(crate) answer: oneshot::Sender<CalloutResult>,
}

/// A handle for requesting callouts from the delivery task.
#[derive(Debug, Clone)]
pub(crate) struct CalloutClient(mpsc::Sender<CalloutRequest>);

impl CalloutClient {
    /// Creates the handle, and the receiver that the delivery task reads requests from.
    pub(crate) fn new() -> (Self, mpsc::Receiver<CalloutRequest>) {
        let (tx, rx) = mpsc::channel(MAX_CALLOUTS);
        (Self(tx), rx)
    }

    /// Performs a callout for `mailbox`, without any caching.
    ///
    /// # Cancel safety
    /// If the call is cancelled, the callout may still reach the next hop.
    pub(crate) async fn ask(&self, mailbox: Mailbox) -> CalloutResult {
        let unknown = |why: &str| CalloutResult::Unknown(why.to_owned());
        let (answer, answered) = oneshot::channel();
        if self.0.try_send(CalloutRequest { mailbox, answer }).is_err() {
            return unknown("too many recipients are being checked");
        }
        match timeout(CALLOUT_TIMEOUT, answered).await {
            Ok(answer) => answer.unwrap_or_else(|_| unknown("the relay stops")),
            Err(_) => CalloutResult::TimedOut,
        }
    }
}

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
        let Some(lease) = Lease::for_callout(mailbox, LEASE_LENGTH) else {
            return CalloutResult::Unknown("it has no domain".to_owned());
        };
        let clock = LeaseClock::new(Instant::now(), LEASE_LENGTH);
        let ledger = Ledger::default();
        let attempt = Box::pin(self.attempt(&lease, &clock, &ledger));
        let result = match contain(Scope::Delivery, attempt).await {
            Ok(result) => result,
            Err(panicked) => return CalloutResult::Unknown(panicked.to_string()),
        };
        let Some(result) = result.ok().and_then(|mut result| result.pop()) else {
            return CalloutResult::Unknown("no connection was free in time".to_owned());
        };
        match result.kind {
            OutcomeKind::Delivered => CalloutResult::Accepted,
            // X.7.z is a policy rejection (RFC 3463 section 3.8), often of the null sender. Real
            // mail may still be accepted.
            OutcomeKind::Failed if result.reply.enhanced.is_some_and(|e| e.1 == 7) => {
                CalloutResult::Accepted
            }
            // Only a reply from the server counts. A local failure (code 0), such as a wrong route,
            // says nothing about the mailbox.
            OutcomeKind::Failed if result.reply.code != 0 => CalloutResult::Rejected(result.reply),
            OutcomeKind::Failed
                if matches!(result.reply.enhanced, Some(EnhancedStatus(5, 6, 7))) =>
            {
                CalloutResult::NeedsSmtpUtf8
            }
            _ => CalloutResult::Unknown(format!("{} {}", result.remote, result.reply)),
        }
    }
}
