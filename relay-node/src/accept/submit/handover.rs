//! Hands a newly accepted message to delivery on the same relay: its body, and the lease that was
//! granted with the enqueue.
use crate::{
    accept::crl_answers::RequestInbox,
    memory::body_cache::{BodyCache, Collected},
    queue::signing::SigningQueue,
    reports::{Inbox, Reading},
};
use sealane_client::{Content, DeliverClient, Durable, Submission};
use sealane_wire::v1;
use std::sync::Arc;

/// The shortcut from acceptance to delivery. Nothing is lost if it fails: the lease expires, and
/// the queue has the body.
#[derive(Debug, Clone)]
pub struct Handover {
    pub(crate) deliver: DeliverClient,
    pub(crate) kept: BodyCache,
    pub(crate) reports: Inbox,
    pub(crate) requests: RequestInbox,
    pub(crate) signing_queue: Arc<SigningQueue>,
}

impl Handover {
    /// Returns whether to request a delivery lease together with the enqueue.
    pub(crate) fn wanted(&self, submission: &Submission) -> bool {
        !self.deliver.is_paused()
            && submission.entry.hold.is_empty()
            // Only a lease from the leader shows whether the cluster can complete a plan.
            && submission.envelope.plan.as_ref().is_none_or(|plan| plan.unresolved.is_empty())
            && submission.envelope.destination().is_some()
    }

    /// Handles a message that has become durable: caches its body for a while and, if this relay
    /// was granted the lease, starts its delivery. The reply has to wait for the result, if there is one.
    #[must_use]
    pub(crate) fn accepted(&self, submission: &Submission, durable: &Durable, body: &mut Collected) -> Option<Reading> {
        let reading = self.reports.offer(submission, body.pieces());
        // CRL requests are too small to be uploaded in pieces.
        if let Content::Inline(body) = &submission.content {
            self.requests.offer(submission, body);
        }
        self.kept.keep(durable.id(), body);
        self.start_delivery(submission, durable);
        reading
    }

    fn start_delivery(&self, submission: &Submission, durable: &Durable) {
        let Some(grant) = durable.grant() else {
            return;
        };
        let Some(lease) = expected_lease(submission) else {
            return;
        };
        let lease = v1::Lease {
            id: durable.id().as_bytes().to_vec().into(),
            epoch: grant.epoch,
            lease_ms: u64::try_from(grant.length.as_millis()).unwrap_or(u64::MAX),
            arrival: Some(submission.entry.arrival()),
            ..lease
        };
        self.deliver.granted(lease, grant.node, grant.since);
    }
}

/// Returns the lease on all recipients of a message, without an epoch or a length. Returns `None` if
/// they have different destinations.
fn expected_lease(submission: &Submission) -> Option<v1::Lease> {
    let envelope = &submission.envelope;
    let destination = envelope.destination()?;
    let recipients = envelope.recipients.iter().zip(0..);
    Some(v1::Lease {
        id: submission.id.as_bytes().to_vec().into(),
        destination,
        recipients: recipients
            .map(|(r, n)| v1::LeasedRecipient {
                recipient: n,
                mailbox: r.mailbox.clone(),
                orcpt: r.orcpt.clone(),
                notify: r.notify,
                ..Default::default()
            })
            .collect(),
        size: submission.size,
        crc32c: submission.check.crc32c,
        trace: Some(submission.trace.clone().into()),
        accepted_at_ms: submission.entry.accepted_at_ms,
        submitter: submission.entry.submitter.clone(),
        relay_trace: submission.entry.relay_trace.clone(),
        ..v1::Lease::of(envelope)
    })
}
