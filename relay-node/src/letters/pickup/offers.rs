//! The links with which certified offers are answered, and which show an accepted message that cannot
//! be delivered.
use super::{Pickups, Subject, keeping::outcome, new_registration};
use crate::{
    letters::letter::{self, Lifetime},
    queue::lease::{HopFailure, Lease, LeasedRecipient, RecipientOutcome},
};
use sealane_client::PickupError;
use sealane_evidence::certified::Offer;
use sealane_policy::PolicySnapshot;
use sealane_runtime::world;
use sealane_types::MessageId;
use sealane_wire::v1::{self, PickupKind, PickupState, pickup_op::Step};

fn subject(id: MessageId, recipient: u32) -> Subject {
    Subject { id, recipient, kind: PickupKind::Offer }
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
            sender: offer.from.clone(),
            mailbox: offer.to.clone(),
            deadline_ms: offer.answer_by.saturating_mul(1000),
            ..new_registration(lease, recipient)
        };
        let step = Step::Register(registration);
        self.open_url(subject(lease.key.id, recipient), step).await
    }

    /// Returns the URL that an offer was mailed with, if it has one and is still open.
    pub(crate) async fn offer_url(&self, id: MessageId, recipient: u32) -> Result<Option<String>, PickupError> {
        if self.context.url.is_none() {
            return Ok(None);
        }
        self.open_url(subject(id, recipient), Step::Notified(false)).await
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

    /// Lets the link of an accepted offer show the message. Returns the letter, or `None` if the offer
    /// has no link, or the cluster stores no letters yet.
    pub(crate) async fn keep_accepted(
        &self,
        lease: &Lease,
        recipient: u32,
        refusal: Option<v1::Reply>,
        tls: Option<v1::TlsFacts>,
        policy: &PolicySnapshot,
    ) -> Result<Option<Box<v1::Letter>>, PickupError> {
        let subject = subject(lease.key.id, recipient);
        let look = subject.op(Step::Notified(false));
        if self.context.url.is_none() || self.client.advance(&look).await?.letter.is_none() {
            return Ok(None);
        }
        let lifetime = Lifetime::of(lease, policy.retry(lease.envelope.destination.as_str()).lifetime_ms);
        let keeping =
            v1::PickupKeeping { until_ms: lifetime.period_from(world::now_ms()).latest_end_ms, reply: refusal, tls };
        let keep = subject.op(Step::Keep(Box::new(keeping)));
        let letter = self.client.advance(&keep).await?.letter;
        Ok(letter.filter(|letter| letter.is_kept))
    }

    /// Returns the outcome for the recipient of such a `kept` letter. The first attempt to do so also
    /// mails the link again.
    pub(crate) async fn kept_outcome(
        &self,
        lease: &Lease,
        recipient: &LeasedRecipient,
        kept: &v1::Letter,
        policy: &PolicySnapshot,
    ) -> RecipientOutcome {
        let subject = subject(lease.key.id, recipient.number);
        let follow = async {
            let link = self.client.advance(&subject.op(Step::Notified(false))).await?;
            self.settle_read_receipt(lease, subject, &link, policy).await?;
            if kept.is_open() && !recipient.awaits_pickup {
                self.mail_notice(subject, &link.registration.unwrap_or_default(), "", policy).await?;
            }
            anyhow::Ok(())
        };
        if let Err(e) = follow.await {
            return HopFailure::own((4, 3, 0), format!("pick-up: {e:#}")).for_recipient(recipient.number);
        }
        outcome(recipient, &letter::result(&recipient.mailbox, kept, world::now_ms()))
    }

    /// Returns whether no receipt has been mailed yet for an offer that was accepted on its page.
    pub(crate) async fn owes_receipt(&self, id: MessageId, recipient: u32) -> Result<bool, PickupError> {
        let op = subject(id, recipient).op(Step::Notified(false));
        let reply = self.client.advance(&op).await?;
        // A deposed leader may not know of the answer yet, so the state need not be `Accepted`.
        Ok(reply.state() != PickupState::Unknown && !reply.notified)
    }

    /// Records that the receipt has been mailed.
    pub(crate) async fn note_receipt(&self, id: MessageId, recipient: u32) -> Result<(), PickupError> {
        let op = subject(id, recipient).op(Step::Notified(true));
        self.client.advance(&op).await.map(drop)
    }
}
