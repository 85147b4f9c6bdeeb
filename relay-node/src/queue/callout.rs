//! The channel through which acceptance asks delivery whether a next hop knows a mailbox.
use sealane_types::{Mailbox, Reply};
use std::time::Duration;
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

/// The timeout of a callout. The inbound client that waits for its RCPT reply may give up after
/// five minutes (RFC 5321 section 4.5.3.2.3), and some do so sooner.
const CALLOUT_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of running callouts, and also of queued ones. Further requests get
/// `CalloutResult::Unknown` at once.
pub(crate) const MAX_CALLOUTS: usize = 256;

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
