//! The header and the envelope of the messages that this relay generates for certified delivery and pick-up: offers,
//! answers, receipts, notices and codes. `sealane-wording` has their wording.
use crate::queue::outbox::{Outbox, OwnMail, PostError};
use anyhow::ensure;
use bytes::Bytes;
use sealane_client::SubmitError;
use sealane_evidence::certified::OFFER_ID_PREFIX;
use sealane_policy::Addressed;
use sealane_runtime::{blocking, world};
use sealane_types::{CHUNK_SIZE, MessageId};
use sealane_wire::{
    Origin,
    v1::{self, CertifiedMail},
};
use sealane_wording::{ComposedMail, Heading};

/// The envelope and the main header fields of a generated message.
#[derive(Debug, Clone)]
pub(crate) struct Addressing<'a> {
    /// What the message is part of, for its entry record, such as "certified delivery" or "pick-up".
    pub(crate) purpose: &'static str,
    /// The transaction id of the delivery that the message concerns.
    pub(crate) tx: &'a str,
    pub(crate) kind: CertifiedMail,
    /// The letter whose record gets the results of the message.
    pub(crate) letter: Option<v1::LetterMail>,
    /// The address in the From field.
    pub(crate) from: String,
    /// The envelope sender, who gets any bounce. An empty string is the null sender.
    pub(crate) reverse_path: &'a str,
    pub(crate) to: &'a str,
    pub(crate) addressed: Addressed,
    /// The route that a Flow rule chose for the message that this one stands for.
    pub(crate) route: Option<&'a v1::FlowRoute>,
    /// Further header fields.
    pub(crate) fields: Vec<(&'static str, String)>,
    pub(crate) require_tls: bool,
}

/// Returns the From address for automatically generated mail.
pub(crate) fn mailer_daemon(hostname: &str) -> String {
    format!("MAILER-DAEMON@{hostname}")
}

impl Addressing<'_> {
    /// Composes a message and submits it to the queue.
    pub(crate) async fn send(self, outbox: &Outbox, mail: ComposedMail) -> anyhow::Result<()> {
        Box::pin(self.queue(outbox, None, mail)).await
    }

    /// Like [`Self::send`], under an id that every relay derives alike, so that its shard ignores a
    /// repetition. If the shard does not take that id, the message gets a new one: a duplicate is better
    /// than a loss.
    pub(crate) async fn send_once(self, outbox: &Outbox, id: MessageId, mail: ComposedMail) -> anyhow::Result<()> {
        match Box::pin(self.clone().queue(outbox, Some(id), mail.clone())).await {
            Err(e) if e.downcast_ref() != Some(&PostError::Submit(SubmitError::Unknown)) => {
                tracing::debug!(message_id = %id, error = %e, "a generated message gets a new id");
                self.send(outbox, mail).await
            }
            settled => settled,
        }
    }

    async fn queue(mut self, outbox: &Outbox, fixed_id: Option<MessageId>, mail: ComposedMail) -> anyhow::Result<()> {
        let policy = outbox.current_policy()?;
        let id = fixed_id.map_or_else(|| outbox.new_id(), Ok)?;
        let hostname = &outbox.hostname;
        // An offer's Message-ID has a fixed prefix, by which its answers are recognized in In-Reply-To.
        let offer_id = format!("{OFFER_ID_PREFIX}{}@{hostname}", self.tx);
        if self.kind == CertifiedMail::Answer {
            self.fields.push(("In-Reply-To", format!("<{offer_id}>")));
        }
        let message_id = if self.kind == CertifiedMail::Offer { offer_id } else { format!("{id}@{hostname}") };
        let heading = Heading {
            from: &self.from,
            to: self.to,
            message_id: &message_id,
            date: world::now_ms() / 1000,
            fields: &self.fields,
        };
        let content = Bytes::from(blocking::in_place(|| mail.write(&heading)));
        // Chunks that two attempts upload under one id could be mixed.
        ensure!(fixed_id.is_none() || content.len() <= CHUNK_SIZE, "too large for a fixed id");
        let mail = OwnMail {
            id,
            origin: Origin::Letter,
            rule: format!("{} {}", self.purpose, self.tx),
            message_id,
            addressed: self.addressed,
            envelope: self.into_envelope(),
            content,
        };
        Ok(outbox.post(mail, &policy).await?)
    }

    fn into_envelope(self) -> v1::Envelope {
        // The bounce of an offer need not bring the encrypted message back.
        let dsn_return = match self.kind {
            CertifiedMail::Offer => v1::DsnReturn::Headers,
            _ => v1::DsnReturn::Unspecified,
        };
        let flow = self.route.map(|route| v1::FlowDelivery {
            routes: vec![v1::FlowRoute { recipients: vec![0], ..route.clone() }],
            ..Default::default()
        });
        v1::Envelope {
            reverse_path: self.reverse_path.to_owned(),
            recipients: vec![v1::Recipient { mailbox: self.to.to_owned(), ..Default::default() }],
            dsn_return: dsn_return.into(),
            require_tls: self.require_tls,
            certified: self.kind.into(),
            letter: self.letter.map(Box::new),
            flow: flow.map(Box::new),
            ..Default::default()
        }
    }
}
