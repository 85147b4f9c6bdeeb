//! Picks out incoming reports about our own domains from accepted mail.
use bytes::Bytes;
use sealane_client::Submission;
use sealane_policy::PolicySnapshot;
use sealane_reports::registered_domain;
use sealane_smtp::xtext;
use sealane_types::{DomainName, Mailbox, MessageId};
use sealane_wire::v1::{self, ReportKind, unread_reports::Cause};
use std::{sync::Arc, time::Duration};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

/// The number of unread messages, and their bytes. Further ones are delivered, but not read.
const CHANNEL_CAPACITY: usize = 4096;
const MAX_UNREAD_BYTES: usize = 32 << 20;
/// How long the reply to a DMARC report waits for the report to be stored.
const STORE_TIMEOUT: Duration = Duration::from_secs(20);
/// The length from which a name in an entry record may have been cut.
const CUT_NAME_BYTES: usize = 190;

/// A filter on accepted mail that passes reports to the task that parses them. The mail is also
/// delivered as usual.
#[derive(Debug, Clone)]
pub(crate) struct Inbox {
    policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    reports: mpsc::Sender<Arrival>,
    bytes: Arc<Semaphore>,
}

/// A message to a report address.
#[derive(Debug)]
pub(crate) struct Arrival {
    pub(super) message_id: MessageId,
    pub(super) kind: ReportKind,
    /// The domain of that address.
    pub(super) domain: String,
    /// The registered domain of the author, if the message has passed DMARC. Otherwise it is empty.
    pub(super) reporter: String,
    /// The pieces of the message, or why it is not read.
    pub(super) content: Result<Vec<Bytes>, Cause>,
    pub(super) policy: Arc<PolicySnapshot>,
    _bytes: Option<OwnedSemaphorePermit>,
    /// Ends the wait of a [`Reading`] when it is dropped.
    _done: oneshot::Sender<()>,
}

/// A DMARC report that is being read. Its sender gets 250 only afterwards, and so sends it again if this relay dies.
#[derive(Debug)]
pub(crate) struct Reading(oneshot::Receiver<()>);

impl Reading {
    /// Waits until the report has been stored or given up, but not so long that its sender would time out.
    pub(crate) async fn finish(self) {
        let _ = tokio::time::timeout(STORE_TIMEOUT, self.0).await;
    }
}

/// The channel of incoming report messages.
pub(crate) type Arrived = mpsc::Receiver<Arrival>;

impl Inbox {
    pub(crate) fn new(policy: watch::Receiver<Option<Arc<PolicySnapshot>>>) -> (Self, Arrived) {
        let (reports, arrived) = mpsc::channel(CHANNEL_CAPACITY);
        let inbox = Self { policy, reports, bytes: Arc::new(Semaphore::new(MAX_UNREAD_BYTES)) };
        (inbox, arrived)
    }

    /// Queues an accepted message for parsing if it is addressed to a report address. `pieces` is its
    /// content, unless that was too large to be kept.
    pub(crate) fn offer(&self, submission: &Submission, pieces: Option<&[Bytes]>) -> Option<Reading> {
        let policy = self.policy.borrow().clone()?;
        let mut reading = None;
        for kind in [ReportKind::Tls, ReportKind::Dmarc] {
            let Some(domain) = addressed_domain(&policy, &submission.envelope, kind) else {
                continue;
            };
            let reporter = reporter(&submission.entry).unwrap_or_default().to_owned();
            let pieces = match kind {
                ReportKind::Dmarc if reporter.is_empty() => Err(Cause::NotAuthenticated),
                _ => pieces.ok_or(Cause::TooLarge),
            };
            let size = u32::try_from(submission.size).unwrap_or(u32::MAX);
            let reserve = |_| self.bytes.clone().try_acquire_many_owned(size);
            let reserved = pieces.and_then(|p| reserve(p).map_err(|_| Cause::TooMany));
            let (done, finished) = oneshot::channel();
            if kind == ReportKind::Dmarc && reserved.is_ok() {
                reading = Some(Reading(finished));
            }
            let arrival = Arrival {
                message_id: submission.id,
                kind,
                domain,
                reporter,
                content: reserved.as_ref().map_err(|cause| *cause).and(pieces).map(<[_]>::to_vec),
                policy: policy.clone(),
                _bytes: reserved.ok(),
                _done: done,
            };
            if self.reports.try_send(arrival).is_err() {
                tracing::warn!(message_id = %submission.id, "a report is not read, because too many wait");
            }
        }
        reading
    }
}

/// Returns the domain of the first recipient that is an address for reports of this kind.
fn addressed_domain(policy: &PolicySnapshot, envelope: &v1::Envelope, kind: ReportKind) -> Option<String> {
    let domain = |text: &str| {
        let mailbox = Mailbox::parse(text).ok()?;
        let domain = mailbox.domain().filter(|_| policy.domains().takes_reports(&mailbox, kind));
        Some(domain?.as_str().to_owned())
    };
    // If the report address is an alias, it has been expanded and remains only in ORCPT.
    envelope.recipients.iter().find_map(|r| domain(&r.mailbox).or_else(|| domain(&xtext::original_address(&r.orcpt)?)))
}

/// Returns the registered domain for which a message has passed DMARC. Our own result is the first.
fn reporter(entry: &v1::EntryRecord) -> Option<&str> {
    let dmarc = entry.checks.iter().find(|check| check.method == "dmarc")?;
    // A name that was cut could end in somebody else's domain.
    let is_whole = dmarc.about.len() < CUT_NAME_BYTES && DomainName::parse(&dmarc.about).is_ok();
    (dmarc.result == "pass" && is_whole).then(|| registered_domain(&dmarc.about))
}
