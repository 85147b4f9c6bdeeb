//! The DSN of a pick-up notice that its next hop had taken.
use super::{Letters, unreadable};
use sealane_evidence::sha256;
use sealane_runtime::blocking;
use sealane_state_machine::letters::pickup;
use sealane_wire::v1::{self, LetterMailKind, LetterStep, LetterStepKind, pickup_op::Step};
use tonic::Status;

impl Letters<'_> {
    /// Records the bounce of a notice, if the report has the hash of the secret of a failed recipient's
    /// link. Only those who handled the notice know that.
    pub(crate) async fn note_returned_notice(self, report: &v1::Feedback) -> Result<(), Status> {
        let envelope = self.message()?.and_then(|m| m.record.envelope);
        let recipients = envelope.map(|e| e.recipients).unwrap_or_default();
        let mut steps = Vec::new();
        for (n, recipient) in (0u32..).zip(&recipients) {
            let mut failures = report.failures.iter();
            let Some(failure) =
                failures.find(|f| f.address.eq_ignore_ascii_case(&recipient.mailbox))
            else {
                continue;
            };
            let step = LetterStep {
                reply: failure.reply.clone(),
                ..LetterStep::of_mail(LetterStepKind::MailBounced, LetterMailKind::Notice)
            };
            let link = self.link(n)?;
            // Both sides are hashed again, so that the time of the comparison tells nothing.
            let is_proven = |r: v1::PickupRegistration| {
                !r.secret.is_empty() && sha256(&sha256(&r.secret)) == sha256(&report.record_hash)
            };
            if link.registration.is_some_and(is_proven)
                && link
                    .letter
                    .is_some_and(|letter| self.is_news(&letter, &step))
            {
                steps.push((n, step));
            }
        }
        let changed = self.advance(&steps).await?;
        self.copy(changed).await;
        Ok(())
    }

    /// Reads a recipient's link to the message from this node's replica of group 0.
    fn link(self, recipient: u32) -> Result<v1::PickupReply, Status> {
        let look = v1::PickupOp {
            message: self.raw_id(),
            recipient,
            kind: v1::PickupKind::Message.into(),
            step: Some(Step::Notified(false)),
        };
        let groups = &self.proposer.groups;
        let now_ms = groups.clock().wall_ms();
        let found =
            blocking::in_place(|| pickup::preview(&groups.meta().store().reader(), &look, now_ms));
        Ok(found.map_err(unreadable)?.unwrap_or_default())
    }
}
