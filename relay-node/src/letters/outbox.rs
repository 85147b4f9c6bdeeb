//! Queues the messages that this relay generates for certified delivery and pick-up: offers,
//! answers, receipts, notices and codes. `sealane-wording` has their wording.
use anyhow::{Context, ensure};
use bytes::Bytes;
use jiff::Timestamp;
use sealane_client::{Submission, SubmitClient, SubmitError};
use sealane_evidence::certified::OFFER_ID_PREFIX;
use sealane_policy::{Addressed, PolicySnapshot};
use sealane_runtime::blocking;
use sealane_types::{CHUNK_SIZE, MessageId, TraceContext};
use sealane_wire::v1::{self, CertifiedMail};
use sealane_wording::{ComposedMail, Heading};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};

const SUBMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The envelope and the main header fields of a generated message.
#[derive(Debug, Clone)]
pub(crate) struct Addressing<'a> {
    /// What the message is part of, for its entry record: "certified delivery" or "pick-up".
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

/// The way into the queue for the mail that this relay writes.
#[derive(Debug, Clone)]
pub(crate) struct Outbox {
    /// The name of this relay in the cluster.
    pub(crate) relay: String,
    pub(crate) hostname: String,
    pub(crate) submit: SubmitClient,
    pub(crate) policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
}

impl Outbox {
    /// Composes a message and submits it to the queue.
    pub(crate) async fn send(&self, addressing: Addressing<'_>, mail: ComposedMail) -> anyhow::Result<()> {
        Box::pin(queue(self, None, addressing, mail)).await
    }

    /// Like [`Self::send`], under an id that every relay derives alike, so that its shard ignores a
    /// repetition. If the shard does not take that id, the message gets a new one: a duplicate is better
    /// than a loss.
    pub(crate) async fn send_once(
        &self,
        id: MessageId,
        addressing: Addressing<'_>,
        mail: ComposedMail,
    ) -> anyhow::Result<()> {
        match Box::pin(queue(self, Some(id), addressing.clone(), mail.clone())).await {
            Err(e) if e.downcast_ref::<SubmitError>() != Some(&SubmitError::Unknown) => {
                tracing::debug!(message_id = %id, error = %e, "a generated message gets a new id");
                self.send(addressing, mail).await
            }
            settled => settled,
        }
    }
}

async fn queue(
    outbox: &Outbox,
    fixed_id: Option<MessageId>,
    addressing: Addressing<'_>,
    mail: ComposedMail,
) -> anyhow::Result<()> {
    let Outbox { relay, hostname, submit, policy } = outbox;
    let policy = policy.borrow().clone().context("there is no policy yet")?;
    let now = Timestamp::now();
    let id = match fixed_id {
        Some(id) => id,
        None => submit.new_id(submit.choose_shard().context("no shard has a leader")?),
    };
    // An offer's Message-ID has a fixed prefix, by which its answers are recognized in In-Reply-To.
    let message_id = match addressing.kind {
        CertifiedMail::Offer => format!("{OFFER_ID_PREFIX}{}@{hostname}", addressing.tx),
        _ => format!("{id}@{hostname}"),
    };
    let mut fields = addressing.fields;
    if addressing.kind == CertifiedMail::Answer {
        let offer = format!("<{OFFER_ID_PREFIX}{}@{hostname}>", addressing.tx);
        fields.push(("In-Reply-To", offer));
    }
    let heading = Heading {
        from: &addressing.from,
        to: addressing.to,
        message_id: &message_id,
        date: u64::try_from(now.as_second()).unwrap_or_default(),
        fields: &fields,
    };
    let body = Bytes::from(blocking::in_place(|| mail.write(&heading)));
    // Chunks that two attempts upload under one id could be mixed.
    ensure!(fixed_id.is_none() || body.len() <= CHUNK_SIZE, "too large for a fixed id");
    // The bounce of an offer need not bring the encrypted message back.
    let dsn_return = match addressing.kind {
        CertifiedMail::Offer => v1::DsnReturn::Headers,
        _ => v1::DsnReturn::Unspecified,
    };
    let until = Instant::now() + SUBMIT_TIMEOUT;
    let flow = addressing.route.map(|route| v1::FlowDelivery {
        routes: vec![v1::FlowRoute { recipients: vec![0], ..route.clone() }],
        ..Default::default()
    });
    let mut submission = Submission {
        id,
        envelope: v1::Envelope {
            reverse_path: addressing.reverse_path.to_owned(),
            recipients: vec![v1::Recipient { mailbox: addressing.to.to_owned(), ..Default::default() }],
            body_type: v1::BodyType::BodyType7bit.into(),
            dsn_return: dsn_return.into(),
            require_tls: addressing.require_tls,
            certified: addressing.kind.into(),
            letter: addressing.letter.map(Box::new),
            flow: flow.map(Box::new),
            ..Default::default()
        },
        entry: v1::EntryRecord {
            listener: "certified".into(),
            rule: format!("{} {}", addressing.purpose, addressing.tx),
            relay: relay.clone(),
            accepted_at_ms: u64::try_from(now.as_millisecond()).unwrap_or_default(),
            message_id,
            ..Default::default()
        },
        trace: TraceContext::default(),
        size: body.len() as u64,
        check: blocking::if_large(body.len(), || sealane_wire::BodyCheck::of(&body)),
        content: submit.upload(id, body, until).await?,
        lease: false,
    };
    policy.plan_own_mail(&mut submission.envelope, addressing.addressed);
    let durable = submit.submit(submission, until).await?;
    ensure!(durable.id() == id, "another message was stored");
    Ok(())
}
