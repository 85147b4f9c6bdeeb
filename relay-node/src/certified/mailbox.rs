//! The receipt for an offer that was accepted on the pick-up page.
//!
//! The relay that serves the page may die as soon as the answer is logged, and a browser does not
//! retry. So the receipt is left to the attempt that delivers the message, which the queue repeats.
use super::{Certifier, certifier::offer_of};
use anyhow::Context as _;
use sealane_evidence::certified::MailboxAnswer;
use sealane_letters::AcceptedBy;
use sealane_policy::PolicySnapshot;
use sealane_types::MessageId;
use sealane_wire::v1::{self, certified_record::State};

impl Certifier {
    /// Mails the receipt for the delivery in `record`, if it was accepted on the page and no earlier
    /// attempt has done so. After an error the message must be deferred.
    pub(super) async fn send_mailbox_receipt(
        &self,
        id: MessageId,
        record: &v1::CertifiedRecord,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<()> {
        let pickups = &self.context.pickups;
        if record.state() != State::Released
            || MailboxAnswer::parse(&record.answer).is_none()
            || !pickups.owes_receipt(id, record.recipient).await?
        {
            return Ok(());
        }
        let offer = offer_of(&record.offer).context("the offer cannot be read")?;
        // Repeating the answer changes nothing, and returns the proof.
        let recorded = self.store.answer(v1::AnswerOfferOp {
            message: record.message.clone(),
            recipient: record.recipient,
            offer_id: record.offer_id.clone(),
            accepts: true,
            answer: record.answer.clone(),
        });
        let recorded = recorded.await?;
        self.send_receipt(&offer, &recorded, AcceptedBy::Mailbox, policy)
            .await?;
        // Deferring the message because of a failure here would cause a second receipt.
        if let Err(error) = pickups.note_receipt(id, record.recipient).await {
            tracing::warn!(tx = offer.tx, %error, "a receipt was mailed, but that is not recorded");
        }
        Ok(())
    }
}
