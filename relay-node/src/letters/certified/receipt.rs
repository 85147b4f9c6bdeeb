//! The receipt that is mailed to the sender of an accepted message.
use super::{Certifier, keys};
use crate::letters::addressing::{Addressing, mailer_daemon};
use sealane_content::ContentFormat;
use sealane_evidence::{
    certified::{DomainAnswer, MailboxAnswer, Offer},
    sha256,
};
use sealane_message::{Header, decode_field_text};
use sealane_policy::{Addressed, PolicySnapshot};
use sealane_runtime::blocking;
use sealane_types::MessageId;
use sealane_wire::v1::{self, CertifiedMail};
use sealane_wording::{AcceptedBy, Receipt};

/// The maximum number of bytes of a field that are decoded.
const MAX_FIELD_BYTES: usize = 4 << 10;
/// The maximum length of a subject or a Message-ID in a receipt, in characters.
const MAX_TEXT_CHARS: usize = 250;

/// Returns the fields by which a receipt names `message`. They are recorded with the offer, because
/// the relay that gets the answer cannot read the message.
pub(super) fn summary(message: &[u8]) -> v1::CertifiedSummary {
    let header = Header::parse(message);
    let text = |name: &str| -> String {
        let value = header.first(name).map(|field| field.value());
        let value = value.unwrap_or_default();
        let text = decode_field_text(value.get(..MAX_FIELD_BYTES).unwrap_or(value));
        text.trim().chars().take(MAX_TEXT_CHARS).collect()
    };
    v1::CertifiedSummary { subject: text("Subject"), message_id: text("Message-ID") }
}

/// Returns the queue id of the receipt for an accepted delivery. A shard remembers an id for an hour
/// after its time, which here is that of the acceptance.
fn receipt_id(record: &v1::CertifiedRecord) -> anyhow::Result<MessageId> {
    let shard = MessageId::from_slice(&record.message)?.shard();
    let delivery = [&record.message[..], &record.recipient.to_be_bytes()[..]].concat();
    let hash = sha256(&delivery);
    let unique = *hash.first_chunk::<9>().expect("a hash has 32 bytes");
    Ok(MessageId::new(shard, record.changed_at_ms, unique))
}

impl Certifier {
    /// Mails the receipt to the sender. `recorded` is the control plane's reply to the acceptance.
    /// A repetition, as after the death of a relay, queues no second receipt.
    pub(super) async fn send_receipt(
        &self,
        offer: &Offer,
        recorded: &v1::CertifiedReply,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<()> {
        let record = recorded.record.clone().unwrap_or_default();
        let summary = record.summary.clone().unwrap_or_default();
        let anchors;
        let of_domain = DomainAnswer::parse(&record.answer);
        let accepted_by = if let Some(answer) = &of_domain {
            AcceptedBy::Domain { name: &answer.domain }
        } else if MailboxAnswer::parse(&record.answer).is_some() {
            AcceptedBy::Mailbox
        } else {
            let format = blocking::in_place(|| keys::format_of(&record.answer));
            anchors = keys::trust_anchors(format, offer, policy);
            match format {
                ContentFormat::Openpgp => AcceptedBy::Openpgp { keys: &anchors },
                ContentFormat::Smime | ContentFormat::Pem => AcceptedBy::Smime { roots: &anchors },
            }
        };
        let receipt = Receipt {
            recipient: &offer.to,
            subject: &summary.subject,
            message_id: &summary.message_id,
            sent: offer.sent,
            accepted: record.changed_at_ms / 1000,
            accepted_by,
            tx: &offer.tx,
            proof: &recorded.proof,
        };
        let addressing = Addressing {
            purpose: "certified delivery",
            tx: &offer.tx,
            kind: CertifiedMail::Unspecified,
            letter: Some(v1::LetterMail {
                message: record.message.clone(),
                recipient: record.recipient,
                kind: v1::LetterMailKind::Receipt.into(),
                sender: offer.from.clone(),
                submitter: record.submitter.clone(),
            }),
            from: mailer_daemon(&self.context.outbox.hostname),
            reverse_path: "",
            to: &offer.from,
            addressed: Addressed::Named,
            route: None,
            fields: Vec::new(),
            require_tls: false,
        };
        let mail = receipt.compose(policy.domains().wording_style(&offer.from));
        let id = receipt_id(&record)?;
        addressing.send_once(&self.context.outbox, id, mail).await?;
        if record.summary.is_some() {
            let erase = self.store.follow(v1::FollowOfferOp {
                message: record.message,
                recipient: record.recipient,
                receipt_sent: true,
                ..Default::default()
            });
            // A failure must not cause a second receipt. The summary then goes with its record.
            if let Err(e) = erase.await {
                tracing::debug!(tx = offer.tx, error = %e, "the subject of a certified message is not erased");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn each_accepted_delivery_has_one_receipt_id() {
        let message = MessageId::from_slice(&[1; 16]).unwrap();
        let id = |recipient, summary| {
            let record = v1::CertifiedRecord {
                message: message.as_bytes().to_vec().into(),
                recipient,
                changed_at_ms: 5000,
                summary,
                ..Default::default()
            };
            receipt_id(&record).unwrap()
        };
        let first = id(0, Some(v1::CertifiedSummary::default()));
        assert_eq!((first.shard(), first.time_ms()), (message.shard(), 5000));
        assert_eq!(id(0, None), first, "after the summary is erased");
        assert_ne!(id(1, None), first);
    }
}
