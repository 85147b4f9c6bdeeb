//! Picks out incoming TLS reports about our own domains from accepted mail.
use bytes::Bytes;
use sealane_policy::PolicySnapshot;
use sealane_types::Mailbox;
use sealane_wire::v1;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

/// The capacity of the channel of unread reports. It is small, because each may hold 1 MiB.
const CHANNEL_CAPACITY: usize = 8;

/// A filter on accepted mail that passes TLS reports to the task that parses them. The mail is also
/// delivered as usual.
#[derive(Debug, Clone)]
pub(crate) struct Inbox {
    policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    reports: mpsc::Sender<(String, Bytes)>,
}

/// The channel of incoming report messages, each with the domain that it was sent to.
pub(crate) type Arrived = mpsc::Receiver<(String, Bytes)>;

impl Inbox {
    pub(crate) fn new(policy: watch::Receiver<Option<Arc<PolicySnapshot>>>) -> (Self, Arrived) {
        let (reports, arrived) = mpsc::channel(CHANNEL_CAPACITY);
        (Self { policy, reports }, arrived)
    }

    /// Queues an accepted message for parsing if it is addressed to a mailbox for TLS reports. If
    /// the channel is full, the report is skipped.
    pub(crate) fn offer(&self, envelope: &v1::Envelope, body: &Bytes) {
        let Some(policy) = self.policy.borrow().clone() else {
            return;
        };
        let given = envelope.recipients.iter();
        // If the report address is an alias, it has been expanded and remains only in ORCPT.
        let mut texts = given.flat_map(|r| [r.mailbox.as_str(), r.orcpt.as_str()]);
        let domain = texts.find_map(|text| {
            let text = text.rsplit_once(';').map_or(text, |(_, address)| address);
            let mailbox = Mailbox::parse(text).ok()?;
            let wanted = policy.domains().takes_tls_reports(&mailbox);
            wanted.then(|| mailbox.domain().map(|d| d.as_str().to_owned()))?
        });
        if let Some(domain) = domain {
            let _ = self.reports.try_send((domain, body.clone()));
        }
    }
}
