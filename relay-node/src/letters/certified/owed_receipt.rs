//! The receipt for an offer that was accepted on the pick-up page, or during a hold.
//!
//! The relay that serves the page may die as soon as the answer is logged, and a browser does not
//! retry. No relay takes part in a release. So these receipts are left to the attempt that delivers the
//! message, which the queue repeats.
use super::{Certifier, certifier::offer_of};
use anyhow::Context as _;
use sealane_evidence::certified::MailboxAnswer;
use sealane_policy::PolicySnapshot;
use sealane_types::MessageId;
use sealane_wire::v1::{self, LetterStepKind, certified_record::State};

impl Certifier {
    /// Mails such a receipt for the delivery in `record`, unless an earlier attempt has done so. After an
    /// error the message must be deferred.
    pub(super) async fn send_owed_receipt(
        &self,
        id: MessageId,
        record: &v1::CertifiedRecord,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<()> {
        let pickups = &self.context.pickups;
        let is_from_page = MailboxAnswer::parse(&record.answer).is_some();
        let has_waited = |l: &v1::Letter| l.last_step(LetterStepKind::AcceptanceWaits).is_some();
        let is_owed = match record.state() {
            State::Released if is_from_page => pickups.owes_receipt(id, record.recipient).await?,
            // Sending the receipt erases the summary.
            State::Released => record.summary.is_some() && record.letter.as_deref().is_some_and(has_waited),
            _ => false,
        };
        if !is_owed {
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
        self.send_receipt(&offer, &recorded, policy).await?;
        // Deferring the message because of a failure here would cause a second receipt.
        if is_from_page && let Err(error) = pickups.note_receipt(id, record.recipient).await {
            tracing::warn!(tx = offer.tx, %error, "a receipt was mailed, but that is not recorded");
        }
        Ok(())
    }
}
