//! The links with which certified offers are answered.
use super::{Pickups, Subject, link::new_secret};
use crate::lease::Lease;
use sealane_client::PickupError;
use sealane_evidence::certified::Offer;
use sealane_types::MessageId;
use sealane_wire::v1::{self, PickupKind, PickupState, pickup_op::Step};

fn subject(id: MessageId, recipient: u32) -> Subject {
    Subject {
        id,
        recipient,
        kind: PickupKind::Offer,
    }
}

impl Pickups {
    /// Returns the URL for a recorded offer that is about to be mailed. It is `None` if the sender
    /// asked for a signature, or if pick-up is not available, so that the offer goes out without one.
    pub(crate) async fn new_offer_url(
        &self,
        lease: &Lease,
        recipient: u32,
        offer: &Offer,
    ) -> Result<Option<String>, PickupError> {
        if self.context.url.is_none() || lease.needs_signature {
            return Ok(None);
        }
        let registration = v1::PickupRegistration {
            secret: new_secret(),
            sender: offer.from.clone(),
            mailbox: offer.to.clone(),
            deadline_ms: offer.answer_by.saturating_mul(1000),
            require_tls: lease.require_tls,
            route: lease.route_of(recipient).cloned(),
        };
        let step = Step::Register(registration);
        self.open_url(subject(lease.key.id, recipient), step).await
    }

    /// Returns the URL that an offer was mailed with, if it has one and is still open.
    pub(crate) async fn offer_url(
        &self,
        id: MessageId,
        recipient: u32,
    ) -> Result<Option<String>, PickupError> {
        if self.context.url.is_none() {
            return Ok(None);
        }
        self.open_url(subject(id, recipient), Step::Notified(false))
            .await
    }

    async fn open_url(&self, subject: Subject, step: Step) -> Result<Option<String>, PickupError> {
        let reply = match self.client.advance(&subject.op(step)).await {
            Err(error @ PickupError::Unsupported) => {
                tracing::warn!(message_id = %subject.id, %error, "a certified offer has no link");
                return Ok(None);
            }
            reply => reply?,
        };
        let is_open = reply.state() == PickupState::Waiting;
        let registration = reply.registration.filter(|_| is_open);
        Ok(registration.and_then(|registration| self.url_of(subject, &registration)))
    }

    /// Returns whether no receipt has been mailed yet for an offer that was accepted on its page.
    pub(crate) async fn owes_receipt(
        &self,
        id: MessageId,
        recipient: u32,
    ) -> Result<bool, PickupError> {
        let op = subject(id, recipient).op(Step::Notified(false));
        let reply = self.client.advance(&op).await?;
        // A deposed leader may not know of the answer yet, so the state need not be `Accepted`.
        Ok(reply.state() != PickupState::Unknown && !reply.notified)
    }

    /// Records that the receipt has been mailed.
    pub(crate) async fn note_receipt(
        &self,
        id: MessageId,
        recipient: u32,
    ) -> Result<(), PickupError> {
        let op = subject(id, recipient).op(Step::Notified(true));
        self.client.advance(&op).await.map(drop)
    }
}
