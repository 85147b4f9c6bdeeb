//! Processes answers to this cluster's certified-delivery offers, before they are delivered to the
//! original sender.
use super::{
    certifier::{Certifier, offer_of, read},
    keys,
    letters::{Addressing, mailer_daemon},
};
use crate::delivery::{ControlPlane, Lease};
use sealane_evidence::certified::{
    DomainAnswer, Letter, Offer, answered, attachment, has_offer_id, verb,
};
use sealane_policy::PolicySnapshot;
use sealane_runtime::{blocking, world};
use sealane_wire::v1::{self, CertifiedMail, certified_record::State};

/// The name of the attachment that carries a domain's automatic answer.
pub(super) const DOMAIN: &str = "answer.txt";
/// The size of the largest message that is examined as an answer, in bytes. An answer is only a
/// keyword, a signature and the quoted offer.
const MAX_ANSWER_BYTES: u64 = 256 << 10;

/// The meaning of a reply to an offer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ReplyMeaning {
    /// The reply is ordinary correspondence, and neither accepts nor refuses.
    Nothing,
    /// The reply tries to answer the offer, but is invalid for this reason.
    Invalid(String),
    /// A valid acceptance or refusal, with the text that is stored as evidence.
    Answer { accepts: bool, text: String },
}

impl Certifier {
    /// Records the answer in a leased message, if it has one. Returns true for a domain's automatic
    /// answer, which need not be delivered. All other messages are delivered as usual.
    pub(super) async fn answered<C: ControlPlane>(
        &self,
        control: &C,
        lease: &Lease,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<bool> {
        if lease.size > MAX_ANSWER_BYTES {
            return Ok(false);
        }
        let mail = read(control, lease, MAX_ANSWER_BYTES).await?;
        let Some((id, recipient)) = blocking::if_large(mail.len(), || answered(&mail)) else {
            return Ok(false);
        };
        let message: bytes::Bytes = id.as_bytes().to_vec().into();
        let known = self.store.follow(v1::FollowOfferOp {
            message: message.clone(),
            recipient,
            sent: false,
            ..Default::default()
        });
        // If we have no such offer, the answer concerns another cluster.
        let Some(offer) = offer_of(&known.await?.offer) else {
            return Ok(false);
        };
        let (accepts, text) = match self.evaluate(&mail, &offer, policy).await? {
            ReplyMeaning::Nothing => return Ok(false),
            ReplyMeaning::Invalid(why) => {
                tracing::info!(
                    tx = offer.tx,
                    why,
                    "an answer to a certified message does not count"
                );
                if lease.attempt() == 1 {
                    self.explain(&offer, &why).await?;
                }
                return Ok(false);
            }
            ReplyMeaning::Answer { accepts, text } => (accepts, text),
        };
        let is_of_domain = DomainAnswer::parse(&text).is_some();
        let reply = self.store.answer(v1::AnswerOfferOp {
            message,
            recipient,
            offer_id: offer.id().to_vec().into(),
            accepts,
            answer: text.clone(),
        });
        let reply = reply.await?;
        let record = reply.record.unwrap_or_default();
        match record.state() {
            // A different answer was recorded earlier, and only the first one counts.
            _ if !record.answer.is_empty() && record.answer != text => {}
            State::Released => self.send_receipt(&offer, reply.proof).await?,
            State::Expired if !is_of_domain => {
                self.explain(&offer, "it came too late").await?;
            }
            _ => {}
        }
        Ok(is_of_domain)
    }

    async fn evaluate(
        &self,
        mail: &[u8],
        offer: &Offer,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<ReplyMeaning> {
        if let Some(file) = blocking::if_large(mail.len(), || attachment(mail, DOMAIN)) {
            let text = String::from_utf8_lossy(&file).into_owned();
            let Some(answer) = DomainAnswer::parse(&text) else {
                return Ok(ReplyMeaning::Nothing);
            };
            let fits = answer.offer == offer.id() && answer.speaks_for(&offer.to);
            if !fits || !keys::is_of_domain(&answer, policy, &self.context.resolver).await? {
                tracing::warn!(
                    tx = offer.tx,
                    domain = answer.domain,
                    "an answer is not signed with a key of the domain"
                );
                return Ok(ReplyMeaning::Nothing);
            }
            return Ok(ReplyMeaning::Answer {
                accepts: true,
                text,
            });
        }
        let now = world::now_ms() / 1000;
        Ok(blocking::in_place(|| of_person(mail, offer, policy, now)))
    }

    /// Mails the receipt, `receipt`, to the sender of an accepted message.
    async fn send_receipt(&self, offer: &Offer, receipt: String) -> anyhow::Result<()> {
        let Offer { tx, to, from, .. } = offer;
        let letter = Letter {
            text: format!(
                "{to} accepted your certified message and can read it now.\n\n\
                 The attached file is your receipt. Keep it with the message. Anybody can check\n\
                 it, without asking us:\n\n\
                 sealane certified verify receipt.json --message MESSAGE.eml\n"
            ),
            files: vec![("receipt.json", receipt.into_bytes())],
            ..Default::default()
        };
        let addressing = Addressing {
            tx,
            kind: CertifiedMail::Unspecified,
            from: mailer_daemon(&self.context.hostname),
            reverse_path: "",
            to: from,
            subject: format!("Receipt: {to} accepted your message"),
            require_tls: false,
        };
        self.send(addressing, letter).await
    }

    /// Mails an explanation of why an answer is invalid. It always goes to the recipient of the
    /// offer, whoever sent the answer.
    async fn explain(&self, offer: &Offer, why: &str) -> anyhow::Result<()> {
        let Offer { tx, to, from, .. } = offer;
        let letter = Letter {
            text: format!(
                "Your answer to the certified message from {from} does not count:\n{why}.\n\n\
                 Reply to the offer once more, with your signature (S/MIME or OpenPGP) and the\n\
                 word ACCEPT or REFUSE on a line of its own.\n"
            ),
            ..Default::default()
        };
        let addressing = Addressing {
            tx,
            kind: CertifiedMail::Unspecified,
            from: mailer_daemon(&self.context.hostname),
            reverse_path: "",
            to,
            subject: "Your answer does not count yet".to_owned(),
            require_tls: false,
        };
        self.send(addressing, letter).await
    }
}

/// Evaluates a person's reply. It is a valid answer if it has the keyword to accept or refuse,
/// quotes the offer's number, and is signed by the offer's recipient.
pub(super) fn of_person(
    mail: &[u8],
    offer: &Offer,
    policy: &PolicySnapshot,
    now: u64,
) -> ReplyMeaning {
    let text = sealane_content::readable_text(mail).unwrap_or_default();
    let Some(accepts) = verb(&text) else {
        return ReplyMeaning::Nothing;
    };
    if !has_offer_id(&text, &offer.id()) {
        let why = "it lacks the number of the offer. Leave the text of the offer below your answer";
        return ReplyMeaning::Invalid(why.to_owned());
    }
    if let Err(why) = keys::is_signed_by(mail, &offer.to, &offer.from, policy, now) {
        return ReplyMeaning::Invalid(why);
    }
    match String::from_utf8(mail.to_vec()) {
        Ok(text) => ReplyMeaning::Answer { accepts, text },
        Err(_) => ReplyMeaning::Invalid("it has bytes that are not UTF-8".to_owned()),
    }
}
