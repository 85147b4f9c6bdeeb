//! Processes the answers to this cluster's certified-delivery offers, and the bounces of those
//! offers, before they are delivered to the original sender.
use super::{
    certifier::{Certifier, offer_of, read_start},
    keys,
    reply::{Reply, ReplyMeaning},
};
use crate::{
    letters::addressing::{Addressing, mailer_daemon},
    queue::lease::{ControlPlane, Lease},
};
use sealane_evidence::certified::{DomainAnswer, Offer, OfferDsn, answered, attachment};
use sealane_policy::{Addressed, PolicySnapshot};
use sealane_runtime::{blocking, world};
use sealane_wire::{
    message_id,
    v1::{self, CertifiedMail, certified_record::State},
};
use sealane_wording::{AnswerFault, InvalidAnswer};

/// The name of the attachment that carries a domain's automatic answer.
pub(super) const DOMAIN: &str = "answer.txt";
/// The size of the largest answer, in bytes. An answer is only a keyword, a signature and the quoted
/// offer. Of a larger message, only this much is examined.
pub(crate) const MAX_ANSWER_BYTES: usize = 256 << 10;
/// The maximum number of explanations that the recipient of one offer gets. Anybody who has seen the
/// offer can cause one.
const MAX_EXPLANATIONS: u32 = 3;

/// A delivery of this cluster to which a leased message refers.
struct Delivery {
    offer: Offer,
    record: v1::CertifiedRecord,
}

impl Delivery {
    /// Returns a request that names this delivery and changes nothing.
    fn request(&self) -> v1::FollowOfferOp {
        v1::FollowOfferOp {
            message: self.record.message.clone(),
            recipient: self.record.recipient,
            ..Default::default()
        }
    }
}

impl Certifier {
    /// Records the answer or the bounce in a leased message, if it has one. Returns true if the
    /// message need not be delivered, because the sender gets a receipt or a bounce in its place.
    pub(super) async fn answered<C: ControlPlane>(
        &self,
        control: &C,
        lease: &Lease,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<bool> {
        let mail = read_start(control, lease, MAX_ANSWER_BYTES).await?;
        let (dsn, replied) = blocking::if_large(mail.len(), || (OfferDsn::parse(&mail), answered(&mail)));
        let reply = Reply {
            mail: &mail,
            is_whole: mail.len() as u64 == lease.content.size,
            has_null_sender: lease.envelope.reverse_path.mailbox().is_none(),
        };
        let Some((id, recipient)) = dsn.as_ref().map(|dsn| dsn.delivery).or(replied) else {
            // This is ordinary mail, so a failure must not defer it.
            if lease.envelope.attempt() == 1
                && let Err(error) = self.explain_unthreaded(lease, reply, policy).await
            {
                tracing::warn!(
                    message_id = %lease.key.id,
                    %error,
                    "a possible answer to a certified message is not examined"
                );
            }
            return Ok(false);
        };
        let known = self.store.follow(v1::FollowOfferOp {
            message: id.as_bytes().to_vec().into(),
            recipient,
            ..Default::default()
        });
        let record = known.await?;
        // If we have no such offer, the message concerns another cluster.
        let Some(offer) = offer_of(&record.offer) else {
            return Ok(false);
        };
        let delivery = Delivery { offer, record };
        if let Some(dsn) = dsn {
            return self.record_bounce(&delivery, &dsn).await;
        }
        if let Some(file) = blocking::if_large(mail.len(), || attachment(&mail, DOMAIN)) {
            let text = String::from_utf8_lossy(&file);
            return self.record_domain_answer(&delivery, &text, policy).await;
        }
        let fault = self.record_reply(&delivery, reply, policy).await?;
        if let Some(fault) = fault.filter(|_| lease.envelope.attempt() == 1) {
            self.explain(&delivery, &fault, policy).await?;
        }
        Ok(false)
    }

    /// Tells the author of a signed mail that is meant as an answer, but does not name its offer in
    /// In-Reply-To. The mail must quote the number of an open offer to its author, or bear a trusted
    /// signature, so that a forged From field causes nothing.
    async fn explain_unthreaded(&self, lease: &Lease, reply: Reply<'_>, policy: &PolicySnapshot) -> anyhow::Result<()> {
        let Some((author, text)) = blocking::in_place(|| reply.statement()) else {
            return Ok(());
        };
        let _permit = self.permits.acquire().await?;
        let open: Vec<_> = self
            .store
            .find_offers(&author)
            .await?
            .into_iter()
            .filter(|record| !record.to_letter().acceptance_waits)
            .filter_map(|record| offer_of(&record.offer).map(|offer| Delivery { offer, record }))
            .collect();
        let now = world::now_ms() / 1000;
        let meant = blocking::in_place(|| {
            let is_addressed = |d: &&Delivery| lease.envelope.recipients.iter().any(|r| r.is_named(&d.offer.from));
            let is_signed = |d: &&Delivery| keys::check_signature(reply.mail, &d.offer, policy, now).is_ok();
            let quoted = open.iter().find(|d| text.names(&d.offer.id()));
            quoted.or_else(|| open.iter().find(is_addressed).filter(is_signed))
        });
        let Some(delivery) = meant else {
            return Ok(());
        };
        let fault = if policy.trusts_signatures(&delivery.offer.to, &delivery.offer.from) {
            AnswerFault::NotAReply
        } else {
            AnswerFault::NoTrust
        };
        self.explain(delivery, &fault, policy).await
    }

    /// Ends an offer that has bounced. Returns whether it ended because it was not delivered.
    async fn record_bounce(&self, delivery: &Delivery, dsn: &OfferDsn) -> anyhow::Result<bool> {
        let Some(failure) = dsn.failure_of(&delivery.offer) else {
            return Ok(false);
        };
        let bounce = v1::OfferBounce {
            status: failure.status.map(|s| s.to_string()).unwrap_or_default(),
            diagnostic: failure.diagnostic.clone(),
        };
        let ended = self.store.follow(v1::FollowOfferOp { bounce: Some(bounce), ..delivery.request() });
        let record = ended.await?;
        let has_ended = record.bounce.is_some() || record.to_letter().state() == v1::LetterState::Undeliverable;
        if has_ended {
            tracing::info!(tx = delivery.offer.tx, "the offer of a certified message bounced");
        }
        Ok(has_ended)
    }

    /// Records a domain's automatic answer. Returns whether `text` is a valid one.
    async fn record_domain_answer(
        &self,
        delivery: &Delivery,
        text: &str,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<bool> {
        let offer = &delivery.offer;
        let Some(answer) = DomainAnswer::parse(text) else {
            return Ok(false);
        };
        let fits = answer.offer == offer.id() && answer.speaks_for(&offer.to);
        if !fits || !keys::is_of_domain(&answer, policy, &self.context.resolver).await? {
            tracing::warn!(tx = offer.tx, domain = answer.domain, "an answer is not signed with a key of the domain");
            return Ok(false);
        }
        self.record_answer(delivery, true, text, policy).await?;
        Ok(true)
    }

    /// Records a person's reply if it is a valid answer. Returns what the recipient should be told.
    async fn record_reply(
        &self,
        delivery: &Delivery,
        reply: Reply<'_>,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<Option<AnswerFault>> {
        let offer = &delivery.offer;
        let now = world::now_ms() / 1000;
        match blocking::in_place(|| reply.meaning(offer, policy, now)) {
            ReplyMeaning::Nothing => Ok(None),
            ReplyMeaning::Invalid(_) if delivery.record.to_letter().acceptance_waits => Ok(None),
            ReplyMeaning::Invalid(fault) => Ok(match delivery.record.state() {
                State::Submitted | State::Offered => Some(fault),
                State::Expired => Some(AnswerFault::TooLate),
                State::Released | State::Refused | State::Unspecified => None,
            }),
            ReplyMeaning::Answer { accepts, text } => {
                let state = self.record_answer(delivery, accepts, &text, policy).await?;
                Ok((state == State::Expired).then_some(AnswerFault::TooLate))
            }
        }
    }

    /// Logs a valid answer, sends the receipt if it releases the message, and returns the new state.
    async fn record_answer(
        &self,
        delivery: &Delivery,
        accepts: bool,
        text: &str,
        policy: &PolicySnapshot,
    ) -> anyhow::Result<State> {
        let recorded = self.store.answer(v1::AnswerOfferOp {
            message: delivery.record.message.clone(),
            recipient: delivery.record.recipient,
            offer_id: delivery.offer.id().to_vec().into(),
            accepts,
            answer: text.to_owned(),
        });
        let recorded = recorded.await?;
        let record = recorded.record.as_ref();
        let state = record.map_or(State::Unspecified, v1::CertifiedRecord::state);
        // A different answer may have been recorded earlier, and only the first one counts.
        if state == State::Released && record.is_some_and(|record| record.answer == text) {
            self.send_receipt(&delivery.offer, &recorded, policy).await?;
        }
        Ok(state)
    }

    /// Mails an explanation of why a reply does not count. It always goes to the recipient of the
    /// offer, whoever sent the reply.
    async fn explain(&self, delivery: &Delivery, fault: &AnswerFault, policy: &PolicySnapshot) -> anyhow::Result<()> {
        let offer = &delivery.offer;
        tracing::info!(tx = offer.tx, why = ?fault, "an answer to a certified message does not count");
        let counted = self.store.follow(v1::FollowOfferOp { explained: true, ..delivery.request() });
        if counted.await?.explanations > MAX_EXPLANATIONS {
            return Ok(());
        }
        let id = message_id("record.message", &delivery.record.message)?;
        let link = self.context.pickups.offer_url(id, delivery.record.recipient);
        let link = link.await?;
        let explanation = InvalidAnswer {
            sender: &offer.from,
            fault,
            answer_by: delivery.record.to_letter().deadline_ms(world::now_ms()) / 1000,
            link: link.as_deref(),
        };
        let addressing = Addressing {
            purpose: "certified delivery",
            tx: &offer.tx,
            kind: CertifiedMail::Unspecified,
            letter: None,
            from: mailer_daemon(&self.context.outbox.hostname),
            reverse_path: "",
            to: &offer.to,
            addressed: Addressed::Mailbox,
            route: None,
            fields: Vec::new(),
            require_tls: false,
        };
        let mail = explanation.compose(policy.domains().wording_style(&offer.from));
        addressing.send(&self.context.outbox, mail).await
    }
}
