//! One message, from its sender to its final reply.
mod finish;
mod late;
mod phase;

pub(super) use late::AcknowledgedRecipient;

use super::{
    Acceptor, Client, IdempotencyKey, RecipientRefused, Refused, RefusedMail, accounting,
    body::{Body, INITIAL_CAPACITY},
    checks::{Checks, Chunk, Context, Needs},
    envelope::{Envelope, Recipient},
    header::{self, Prefix, Summary},
    idempotency::Deduplication,
    submit::Enqueue,
};
use crate::metrics::Refusal;
use bytes::Bytes;
use late::LateRecipients;
use phase::Phase;
use sealane_message::decode_field_text;
use sealane_runtime::{
    panics::{Panicked, Scope, contain, contain_sync},
    telemetry,
};
use sealane_smtp::{MailParameters, RcptParameters, server::BodyOutcome};
use sealane_types::{Mailbox, Reply, ReversePath, subject_text};
use std::{mem, pin::pin, sync::Arc, time::Duration};
use tracing::Span;

const SCOPE: Scope = Scope::Transaction;

/// A mail transaction (RFC 5321 section 3.3).
///
/// A transport calls [`mail`](Self::mail), [`rcpt`](Self::rcpt) for each recipient,
/// [`data`](Self::data), [`write`](Self::write) for each part of the content, and
/// [`finish`](Self::finish). Nothing is accepted before `finish`, so dropping a transaction resets
/// it. Its client, its sender and the policy that was in force at `mail` stay the same to the end.
///
/// A panic in a check defers the whole transaction with 451. One during the submission leaves the
/// outcome unknown, because the queue may have the message (INV-5).
///
/// # Cancel safety
/// After a cancelled call, the transaction must be ended without `finish`.
#[derive(Debug)]
pub(crate) struct Transaction {
    acceptor: Arc<Acceptor>,
    span: Span,
    envelope: Envelope,
    checks: Checks,
    phase: Phase,
    /// The recipients as the client knows them, if a stage in front has answered for them.
    late: Option<Box<LateRecipients>>,
    /// How the queue recognises a repetition of the message, if it has to.
    deduplication: Option<Box<Deduplication>>,
    /// The rule that refused the complete message, if it was one.
    refusing_rule: String,
    /// What a DMARC report says of the message, if its reply is final.
    dmarc_counts: Option<Box<sealane_wire::v1::DmarcCounts>>,
}

impl Transaction {
    /// Begins a transaction, if the checks accept its sender.
    pub(crate) async fn mail(
        acceptor: Arc<Acceptor>,
        client: Arc<Client>,
        reverse_path: ReversePath,
        parameters: MailParameters,
    ) -> Result<Self, Refused> {
        let policy = acceptor.current_policy()?;
        acceptor.wait_for_trace_key().await;
        let envelope = Envelope::new(policy, client, reverse_path, parameters);
        let mut checks = Checks::default();
        let checked = contained(pin!(checks.mail(Context::new(&acceptor, &envelope)))).await;
        checked.inspect_err(|Refused { reply, why }| {
            let sender = envelope.sender_address();
            let mail = RefusedMail::new(&envelope.client, &sender, reply, why.as_str());
            acceptor.refusals.note(&mail);
        })?;
        Ok(Self::new(acceptor, envelope, checks))
    }

    fn new(acceptor: Arc<Acceptor>, envelope: Envelope, checks: Checks) -> Self {
        Self {
            acceptor,
            span: accounting::span(&envelope.client),
            envelope,
            checks,
            phase: Phase::Envelope,
            late: None,
            deduplication: None,
            refusing_rule: String::new(),
            dmarc_counts: None,
        }
    }

    pub(super) fn acceptor(&self) -> &Arc<Acceptor> {
        &self.acceptor
    }

    pub(super) fn envelope(&self) -> &Envelope {
        &self.envelope
    }

    pub(crate) fn reverse_path(&self) -> &ReversePath {
        &self.envelope.reverse_path
    }

    /// Gives the message an idempotency key, which must happen before [`rcpt`](Self::rcpt). If the
    /// key is in use, [`finish`](Self::finish) returns the first message as durable, or the reply of
    /// [`Refused::key_conflict`]. After a refusal by an earlier step, call [`Acceptor::recall`].
    pub(crate) fn set_idempotency_key(&mut self, key: IdempotencyKey) {
        self.envelope.key = Some(Box::new(key.clone()));
        self.deduplication = Some(Box::new(Deduplication::ByKey(key)));
    }

    /// Adds a recipient, if the checks accept it. After a refusal the transaction goes on. This may
    /// wait for DNS, the cluster or a next hop, or because a rule slows the client down.
    pub(crate) async fn rcpt(&mut self, mailbox: Mailbox, parameters: &RcptParameters) -> Result<(), RecipientRefused> {
        if let Some(refused) = self.phase.refusal() {
            return Err(RecipientRefused { refused, rule: None });
        }
        let added = contain(SCOPE, pin!(self.add_recipient(mailbox.clone(), parameters))).await;
        let added = added.map_err(|Panicked| RecipientRefused { refused: self.refuse_after_panic(), rule: None })?;
        added.inspect_err(|RecipientRefused { refused, rule }| {
            let rule = rule.as_ref().map_or("", |rule| rule.name.as_str());
            self.note_refused_recipient(mailbox.as_given().to_owned(), &refused.reply, refused.why.as_str(), rule);
        })
    }

    async fn add_recipient(&mut self, mailbox: Mailbox, parameters: &RcptParameters) -> Result<(), RecipientRefused> {
        let mut recipient = Recipient::new(mailbox);
        let cx = Context::new(&self.acceptor, &self.envelope);
        let checked = self.checks.rcpt(cx, &mut recipient).await;
        let rule = recipient.refusing_rule.take();
        let added = checked.and_then(|()| self.envelope.add(recipient, parameters));
        added.map_err(|refused| RecipientRefused { refused, rule })
    }

    /// Closes the envelope, and reserves the initial memory for the content. `protocol` is the
    /// "with" clause of our Received field (RFC 3848).
    pub(crate) async fn data(&mut self, protocol: &str) -> Result<(), Refused> {
        if let Some(refused) = self.phase.refusal() {
            return Err(refused);
        }
        let begun = contain(SCOPE, pin!(self.begin_content(protocol))).await;
        let begun = begun.unwrap_or_else(|Panicked| Err(self.refuse_after_panic()));
        begun.inspect_err(|refused| self.note_refused_message(&refused.reply, refused.why))
    }

    /// Does the work of [`Self::data`], but neither contains a panic nor records a refusal.
    pub(super) async fn begin_content(&mut self, protocol: &str) -> Result<(), Refused> {
        let acceptor = &self.acceptor;
        let trace = telemetry::current_context(&self.span);
        if self.deduplication.is_none() {
            self.deduplication = Deduplication::by_content(&self.envelope).map(Box::new);
        }
        let home = self.deduplication.as_deref().map(Deduplication::home);
        let enqueue = Enqueue::new(acceptor.queue.clone(), trace, home)?;
        let cx = Context::new(acceptor, &self.envelope);
        let needs = self.checks.data(cx, enqueue.id());
        let hides_client = self.checks.hides_client();
        let prefix = Prefix::new(acceptor, &self.envelope, enqueue.id(), protocol, hides_client);
        // The `own_results` check sees only staged messages. For one that streams, the header
        // filter removes those fields.
        let own_name = (needs < Needs::Header).then(|| acceptor.hostname.clone());
        let mut summary = Summary::new(&self.envelope.client, own_name);
        summary.collect_labels(&self.envelope);
        summary.adapt_to(&self.envelope);
        if acceptor.queue.client.keeps_subjects() {
            summary.fields.keep_subject();
        }
        let body = Body::new(acceptor.budget.clone(), summary, enqueue, prefix, needs).await?;
        self.phase = Phase::Content(Box::new(body));
        Ok(())
    }

    /// Waits for memory, and returns how many bytes the transport may read from the client now.
    pub(crate) async fn read_limit(&mut self) -> usize {
        if let Phase::Content(body) = &mut self.phase {
            match body.make_room().await {
                Ok(room) => return room,
                Err(refused) => self.refuse(refused),
            }
        }
        INITIAL_CAPACITY
    }

    /// Takes the next bytes of the content, whose lines end in CRLF. If the transport converted
    /// line ends, `received` is their original form, and they must not span the end of the header. A refusal is
    /// reported by `finish`, and content that follows it is discarded.
    pub(crate) async fn write(&mut self, bytes: Bytes, received: Option<&[u8]>) {
        let written = contain(SCOPE, pin!(self.try_write(bytes, received))).await;
        match written {
            Ok(Ok(())) => {}
            Ok(Err(refused)) => self.refuse(refused),
            Err(Panicked) => drop(self.refuse_after_panic()),
        }
    }

    async fn try_write(&mut self, bytes: Bytes, received: Option<&[u8]>) -> Result<(), Refused> {
        let (Phase::Content(body) | Phase::Refused { body: Some(body), .. }) = &mut self.phase else {
            return Ok(());
        };
        if let Some(deduplication) = &mut self.deduplication {
            deduplication.feed(&bytes);
        }
        // The header is verified as it is stored. Otherwise a bare LF could hide a field, such as a second From, from
        // DMARC but not from the recipient.
        let received = received.filter(|_| body.summary().fields.is_over());
        let bytes = body.scan(bytes);
        let Phase::Content(body) = &mut self.phase else {
            return Ok(());
        };
        let cx = Context::new(&self.acceptor, &self.envelope);
        let chunk = Chunk { bytes: &bytes, received: received.unwrap_or(&bytes), summary: body.summary() };
        self.checks.stream(cx, &chunk).await?;
        if let Some(mut staged) = body.write(bytes).await? {
            self.checks.header(cx, &mut staged).await?;
            body.append_staged(staged).await?;
        }
        Ok(())
    }

    /// Returns how long the transport may wait for the client before it has to call
    /// [`Self::release_memory`], or `None` if there is too little to release.
    pub(crate) fn release_timeout(&self) -> Option<Duration> {
        match &self.phase {
            Phase::Content(body) => body.release_timeout(),
            _ => None,
        }
    }

    /// Frees the memory of a slow client for others.
    pub(crate) async fn release_memory(&mut self) {
        let released = contained(pin!(self.try_release())).await;
        if let Err(refused) = released {
            self.refuse(refused);
        }
    }

    async fn try_release(&mut self) -> Result<(), Refused> {
        if let Phase::Content(body) = &mut self.phase
            && let Some(mut staged) = body.release().await?
        {
            let cx = Context::new(&self.acceptor, &self.envelope);
            self.checks.header(cx, &mut staged).await?;
            body.append_staged(staged).await?;
        }
        Ok(())
    }

    /// Refuses the content, and frees its memory at once.
    pub(super) fn refuse(&mut self, refused: Refused) {
        self.phase = Phase::Refused { refused, body: self.discard() };
    }

    /// Refuses the whole transaction, since a check may have recorded only half of what it found.
    fn refuse_after_panic(&mut self) -> Refused {
        // Further content is not hashed, and the key of a part would be that of another message.
        self.deduplication = None;
        self.phase = Phase::Panicked { body: self.discard() };
        Refused::internal_error()
    }

    /// Frees the memory of the checks and of the content, and returns the emptied body for the next phase.
    fn discard(&mut self) -> Option<Box<Body>> {
        self.checks = Checks::default();
        let mut body = mem::take(&mut self.phase).into_body()?;
        body.discard();
        Some(body)
    }

    /// Whether all further steps are refused.
    pub(super) fn is_refused(&self) -> bool {
        matches!(self.phase, Phase::Refused { .. } | Phase::Panicked { .. })
    }

    /// Returns the 451 outcome for an end of content that has no matching start.
    pub(crate) fn lost() -> BodyOutcome {
        let text = "Message lost here, send it again";
        BodyOutcome::Reply(Reply::new(451, (4, 3, 0), text))
    }

    /// Records for the search that a recipient was refused. `rule` may be empty.
    pub(crate) fn note_refused_recipient(&self, mailbox: String, reply: &Reply, reason: &str, rule: &str) {
        let sender = self.envelope.sender_address();
        self.acceptor.refusals.note(&RefusedMail {
            recipients: &[mailbox],
            rule,
            ..RefusedMail::new(&self.envelope.client, &sender, reply, reason)
        });
    }

    /// Records for the search that the message was refused, for all its recipients.
    pub(crate) fn note_refused_message(&self, reply: &Reply, why: Refusal) {
        self.note_refusal(self.phase.body().map(Body::summary), reply, why);
    }

    fn note_refusal(&self, summary: Option<&Summary>, reply: &Reply, why: Refusal) {
        let sender = self.envelope.sender_address();
        let message_id = summary.map(|summary| summary.fields.message_id());
        self.acceptor.refusals.note(&RefusedMail {
            recipients: self.late.as_ref().map_or(self.envelope.draft.named(), |late| &late.named),
            rule: &self.refusing_rule,
            message_id: &message_id.unwrap_or_default(),
            subject: &summary.map(subject).unwrap_or_default(),
            author: &summary.map(author).unwrap_or_default(),
            ..RefusedMail::new(&self.envelope.client, &sender, reply, why.as_str())
        });
    }

    /// Records `labels` with the message, for its events.
    pub(crate) fn set_labels(&mut self, labels: sealane_wire::v1::MessageLabels) {
        self.envelope.labels = Some(Box::new(labels));
    }

    /// Gives the number under which a refusal names the broken line of a header that the transport has edited.
    pub(crate) fn set_broken_line(&mut self, number: Option<usize>) {
        self.envelope.broken_line = number;
    }

    /// Returns the event of the recipient that was just refused, if `skipSuppressed` leaves it to the
    /// transport to record it.
    pub(crate) fn take_skipped(&mut self) -> Option<Box<sealane_wire::v1::Event>> {
        self.checks.take_skipped()
    }

    /// Whether the message is a submitter's own, and not one that it may be forwarding. Only such mail is repaired.
    pub(crate) fn is_own_mail(&self) -> bool {
        self.envelope.trusts_header()
    }

    /// Refuses a message that its transport has repaired, unless it has turned out to be a submitter's own.
    pub(crate) fn refuse_unless_own(&mut self, reply: Reply) {
        if !self.is_own_mail() && !self.is_refused() {
            self.refuse(Refused { reply, why: Refusal::Content });
        }
    }

    /// Whether the client has begun to send the content.
    pub(super) fn has_content(&self) -> bool {
        !matches!(self.phase, Phase::Envelope | Phase::Panicked { body: None })
    }

    /// Ends a transaction whose content the transport itself has refused.
    pub(crate) fn abort(self, why: Refusal) {
        let listener = self.envelope.client.listener.as_str();
        self.acceptor.metrics.refused(listener, why);
        accounting::log(&self.span, &self.envelope, "refused", None);
    }

    /// Ends a transaction whose client is gone.
    pub(crate) fn interrupt(self) {
        accounting::log(&self.span, &self.envelope, "interrupted", None);
    }
}

/// Returns the subject to record, which is empty unless subjects are kept. A message does not fail
/// because its subject cannot be decoded.
pub(super) fn subject(summary: &Summary) -> String {
    let Some(value) = summary.fields.subject() else {
        return String::new();
    };
    contain_sync(SCOPE, || subject_text(&decode_field_text(value))).unwrap_or_default()
}

/// Returns the author to record, who has a name only if subjects are kept.
fn author(summary: &Summary) -> String {
    let value = summary.fields.author();
    let with_name = summary.fields.subject().is_some();
    contain_sync(SCOPE, || header::author::text(value, with_name)).unwrap_or_default()
}

/// Runs a step before the submission, and defers the message if it panics.
pub(super) async fn contained(step: impl Future<Output = Result<(), Refused>> + Unpin) -> Result<(), Refused> {
    let result = contain(SCOPE, step).await;
    result.unwrap_or_else(|Panicked| Err(Refused::internal_error()))
}
