//! The converse stage of delivery: one SMTP transaction, from MAIL to the reply to the final dot.
use super::{
    connection::Connection,
    driver::DriverEvent,
    extensions::{requires_relayed_dsn, time_left},
    line_ends::LineEnds,
    outgoing::{Outgoing, WRITE_BYTES},
    pieces::Pieces,
};
use crate::{
    delivery::{DeliveryOptions, plan::flow, prepare::trace::TraceUpdate},
    queue::lease::{
        Body, BodyError, ControlPlane, Deferral, Envelope, HopFailure, Lease, LeaseClock, OutcomeKind, RecipientOutcome,
    },
};
use bytes::{Buf, Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use sealane_runtime::telemetry;
use sealane_seven_bit::Plan;
use sealane_smtp::client::{
    Action, Awaited, ClientSession, Needs, Recipient, RecipientOutcome as SessionOutcome, Transaction,
};
use sealane_types::{CHUNK_SIZE, classifier::Stage};
use std::time::Duration;
use tracing::Instrument;

/// The source of a message's content, the form in which to send it, and the time limits.
pub(crate) struct Content<'a, C> {
    pub(crate) control: &'a C,
    pub(crate) clock: &'a LeaseClock,
    pub(crate) options: &'a DeliveryOptions,
    /// The plan for re-encoding the content to 7 bits, or `None` to send it unchanged.
    pub(crate) plan: Option<&'a Plan>,
    /// The replacement for the stored trace field, if that field does not cover the content as it
    /// is sent.
    pub(crate) trace: Option<&'a TraceUpdate>,
    /// Header fields to prepend, such as DKIM signatures.
    pub(crate) fields: &'a Bytes,
}

/// What one transaction sends to one host.
pub(crate) struct Request<'a, C> {
    pub(crate) envelope: &'a Envelope,
    /// The message, or `None` for a callout, which ends after RCPT.
    pub(crate) content: Option<(&'a Lease, Content<'a, C>)>,
    pub(crate) options: &'a DeliveryOptions,
    /// Whether the next hop performs final delivery instead of relaying.
    pub(crate) mailboxes: bool,
    /// Whether the message can go to the next hop only with SMTPUTF8.
    pub(crate) smtputf8: bool,
}

/// The ways in which a transaction can break off. The connection is unusable afterwards.
pub(crate) enum Broken {
    /// The server had closed a reused connection. Nothing was delivered, and a new connection may
    /// work.
    Stale,
    /// The connection was lost before the content was complete: nothing was delivered.
    BeforeContent(HopFailure),
    /// The connection was lost before the content was complete, but after the server had rejected
    /// some recipients permanently. Those rejections stand.
    HungUp(Vec<RecipientOutcome>),
    /// A failure that trying another host would not fix, such as unavailable content.
    Settled(HopFailure),
    /// There was no memory for the content: nothing was delivered.
    NoMemory,
    /// The lease expired before the final dot, so nothing was delivered.
    LeaseOver,
}

/// The result of sending or reading the content of a message.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is returned once for each message, and never stored")]
pub(crate) enum Ending {
    Sent,
    /// The connection failed.
    Lost(&'static str),
    Refused(HopFailure),
    NoMemory,
    LeaseOver,
}

/// Converts the error text of a failed write into a lost connection.
impl From<&'static str> for Ending {
    fn from(why: &'static str) -> Self {
        Ending::Lost(why)
    }
}

impl Connection {
    /// Runs a transaction, and returns the outcomes of its recipients. `reused` is
    /// true if the connection comes from the pool. After an error, the connection must be dropped.
    ///
    /// # Cancel safety
    /// After cancellation the connection must be dropped. Nothing was delivered unless the final
    /// dot had been sent.
    pub(crate) async fn transact<C: ControlPlane>(
        &mut self,
        request: Request<'_, C>,
        reused: bool,
    ) -> Result<Vec<RecipientOutcome>, Broken> {
        let options = request.options;
        let replies_before = self.driver.session.replies();
        let mut content_begun = false;
        let mut dot_sent = false;
        self.transactions += 1;
        let mut transaction = request.transaction();
        if flow::is_copy(request.envelope) && !self.driver.session.capabilities().dsn {
            // This host cannot be told NOTIFY=NEVER, and might bounce the copy later (RFC 3461
            // section 5.2.2).
            transaction.reverse_path.clear();
        }
        self.driver.session.begin(transaction);
        let results = loop {
            match self.driver.step(|session| deadline(options, session)).await {
                DriverEvent::Action(action @ (Action::SendBody | Action::SendChunk(_))) => {
                    let chunk = match action {
                        Action::SendChunk(command) => Some(command),
                        _ => None,
                    };
                    let Some((lease, content)) = &request.content else {
                        return Err(self.protocol_error());
                    };
                    content_begun = true;
                    match self.send(lease, content, chunk).await {
                        Ending::Sent => {
                            dot_sent = true;
                            self.driver.session.body_sent();
                        }
                        Ending::Lost(why) => self.driver.read_final_reply(why).await,
                        Ending::Refused(failure) => {
                            return Err(Broken::Settled(self.with_session(failure)));
                        }
                        Ending::NoMemory => return Err(Broken::NoMemory),
                        Ending::LeaseOver => return Err(Broken::LeaseOver),
                    }
                }
                DriverEvent::Action(Action::Done(results)) => break results,
                DriverEvent::Action(Action::Ready) => {}
                DriverEvent::Action(Action::Close(_) | Action::StartTls | Action::Send(_)) | DriverEvent::Over => {
                    return Err(self.protocol_error());
                }
            }
        };
        self.settle_down(options).await;
        if self.driver.session.is_closed() && !dot_sent {
            let refused = results.iter().any(is_permanent_failure);
            // Servers end an idle session with 421, but also with 451 or even 5yz. If that was the
            // only reply, it may have been sent before our MAIL, and says nothing about this
            // message.
            let replies = self.driver.session.replies() - replies_before;
            if reused && !content_begun && (!refused || replies <= 1) {
                return Err(Broken::Stale);
            }
            match lost_before_content(&results) {
                Some(_) if refused => {
                    return Err(Broken::HungUp(self.outcomes(&request, results)));
                }
                Some(failure) if reused && failure.reply.code == 421 => return Err(Broken::Stale),
                Some(failure) => return Err(Broken::BeforeContent(self.with_session(failure))),
                None => {}
            }
        }
        Ok(self.outcomes(&request, results))
    }

    fn protocol_error(&self) -> Broken {
        Broken::BeforeContent(self.with_session(HopFailure::own((4, 5, 0), "protocol error")))
    }

    /// Drives the session until it is ready for the next transaction, or closed.
    async fn settle_down(&mut self, options: &DeliveryOptions) {
        while !self.driver.session.is_ready() && !self.driver.session.is_closed() {
            if let DriverEvent::Over = self.driver.step(|_| options.command_timeout.0).await {
                return;
            }
        }
        // Discard the pending `Ready` action, so that the next transaction does not see it.
        while self.driver.session.is_ready() && self.driver.session.poll_action().is_some() {}
    }

    async fn send<C: ControlPlane>(&mut self, lease: &Lease, content: &Content<'_, C>, chunk: Option<Bytes>) -> Ending {
        let sent = match chunk {
            Some(command) => self.send_chunk(lease, content, command).await,
            None => self.send_body(lease, content).await,
        };
        sent.err().unwrap_or(Ending::Sent)
    }

    /// Streams the content after DATA, with dot-stuffing, one piece at a time. The final dot is
    /// sent only when the content is complete and the lease is still valid.
    async fn send_body<C: ControlPlane>(&mut self, lease: &Lease, content: &Content<'_, C>) -> Result<(), Ending> {
        let within = content.options.block_timeout.0;
        let mut pieces = Pieces::open(lease, content).await?;
        let mut outgoing = Outgoing::new(content.fields, content.plan);
        let mut ends = LineEnds::default();
        let mut out = BytesMut::new();
        loop {
            let (piece, last) = pieces.next().await?;
            for step in piece.chunks(WRITE_BYTES) {
                if !out.is_empty() {
                    self.driver.write(&out[..], within).await?;
                }
                out.clear();
                outgoing.push(step, &mut out);
                // Binary content is checked here, after re-encoding, because DATA requires CRLF
                // line endings.
                if lease.content.binary && !ends.clean(&out) {
                    return Err(pieces.malformed().await);
                }
            }
            if last {
                // The last piece is written together with the final dot.
                break;
            }
            self.driver.write(&out[..], within).await?;
            out.clear();
        }
        pieces.commit().await?;
        outgoing.finish(&mut out);
        Ok(self.driver.write(&out[..], within).await?)
    }

    /// Sends the BDAT `command` and then the content, unchanged and without copying. The last piece
    /// completes the message, so like a final dot it is sent only while the lease is valid.
    async fn send_chunk<C: ControlPlane>(
        &mut self,
        lease: &Lease,
        content: &Content<'_, C>,
        command: Bytes,
    ) -> Result<(), Ending> {
        let within = content.options.block_timeout.0;
        let mut pieces = Pieces::open(lease, content).await?;
        let mut front = command.chain(content.fields.clone());
        loop {
            let (piece, last) = pieces.next().await?;
            if last {
                pieces.commit().await?;
                return Ok(self.driver.write(front.chain(piece), within).await?);
            }
            let bytes = (&mut front).chain(piece);
            self.driver.write(bytes, within).await?;
        }
    }

    fn outcomes<C>(&self, request: &Request<'_, C>, results: Vec<SessionOutcome>) -> Vec<RecipientOutcome> {
        let offers = self.driver.session.capabilities();
        let needs_relayed_dsn = !request.mailboxes && requires_relayed_dsn(request.envelope, offers);
        request
            .envelope
            .recipients
            .iter()
            .zip(results)
            .map(|(recipient, results)| {
                let login_caused = matches!(&results, SessionOutcome::Failed(f) if f.login_caused);
                let (stage, is_shared) = match &results {
                    SessionOutcome::Delivered(_) => (Stage::Unknown, false),
                    SessionOutcome::Failed(f) => (f.stage, f.is_shared),
                };
                let (kind, reply, tls_caused) = match results {
                    SessionOutcome::Delivered(reply) => (OutcomeKind::Delivered, reply, false),
                    SessionOutcome::Failed(f) if f.permanent => (OutcomeKind::Failed, f.reply, f.tls_caused),
                    SessionOutcome::Failed(f) => (OutcomeKind::Deferred, f.reply, f.tls_caused),
                };
                let remote = self.remote.clone();
                let tls = self.tls.clone();
                RecipientOutcome {
                    number: recipient.number,
                    kind,
                    deferral: Deferral::Retry,
                    reply,
                    stage,
                    is_shared,
                    remote,
                    tls,
                    tls_caused,
                    login_caused,
                    dsn_passed_on: !needs_relayed_dsn && (offers.dsn || !recipient.notify.on_success()),
                    tls_row: None,
                    protection: String::new(),
                    handling: None,
                }
            })
            .collect()
    }
}

impl<C> Request<'_, C> {
    /// Returns the extensions that a server must offer for the message, in the form in which it will
    /// be sent.
    pub(crate) fn needs(&self) -> Needs {
        let mut needs = Needs {
            size: 0,
            eight_bit: false,
            binary: false,
            smtputf8: self.smtputf8,
            require_tls: self.envelope.parameters.require_tls,
            by: time_left(self.envelope),
            mailboxes: self.mailboxes,
            report: self.envelope.reverse_path.is_null(),
        };
        if let Some((lease, content)) = &self.content {
            let facts = &lease.content;
            let plan = content.plan;
            let added = content.fields.len() as u64 + content.trace.map_or(0, TraceUpdate::max_growth);
            needs.size = plan.map_or(facts.size, Plan::size) + added;
            needs.eight_bit = facts.eight_bit && plan.is_none();
            needs.binary = facts.binary && plan.is_none();
        }
        needs
    }

    fn transaction(&self) -> Transaction {
        let Envelope { reverse_path, new_sender, recipients, parameters, .. } = self.envelope;
        // Our own mail must not be bounced to the sender that stands in for `<>`.
        let is_silent = self.envelope.own && new_sender.is_some();
        let recipients = recipients.iter().map(|r| Recipient {
            address: r.mailbox.to_string(),
            notify: if is_silent { sealane_types::Notify::NEVER } else { r.notify },
            orcpt: r.orcpt.clone(),
        });
        Transaction {
            reverse_path: new_sender.clone().unwrap_or_else(|| reverse_path.to_string()),
            recipients: recipients.collect(),
            needs: self.needs(),
            exact: self.content.as_ref().is_none_or(|(_, content)| content.plan.is_none()),
            is_callout: self.content.is_none(),
            envid: parameters.envid.clone(),
            returned: parameters.returned,
            priority: parameters.priority,
        }
    }
}

pub(crate) fn unavailable(lease: &Lease, why: &str) -> Ending {
    tracing::warn!(message_id = %lease.key.id, why, "content not available");
    Ending::Refused(HopFailure::own((4, 3, 0), "content not available now"))
}

pub(crate) fn missing(lease: &Lease, error: &BodyError) -> Ending {
    match error {
        BodyError::Unavailable(why) => unavailable(lease, why),
        BodyError::Damaged => Ending::Refused(HopFailure::own((4, 3, 0), error.to_string())),
        BodyError::NoMemory => {
            tracing::warn!(message_id = %lease.key.id, %error, "no memory for the content: the lease is returned");
            Ending::NoMemory
        }
    }
}

/// Returns the timeout for the reply that the session is waiting for (RFC 5321 section 4.5.3.2).
fn deadline(options: &DeliveryOptions, session: &ClientSession) -> Duration {
    match session.awaits() {
        Awaited::FinalDot => options.final_timeout.0,
        Awaited::Data => options.data_timeout.0,
        Awaited::Greeting | Awaited::Command => options.envelope_timeout.0,
    }
}

/// Opens the content as a stream: the signed, encrypted or decrypted version if this relay made
/// one, or else the queue's copy. The fetch has its own span, which the control plane continues.
pub(crate) async fn fetch<C: ControlPlane>(lease: &Lease, control: &C) -> Result<Body, BodyError> {
    if let Some(made) = &lease.content.made {
        let bytes = made.bytes.clone();
        let pieces = (0..bytes.len()).step_by(CHUNK_SIZE);
        let piece = move |at| Ok(bytes.slice(at..bytes.len().min(at + CHUNK_SIZE)));
        return Ok(stream::iter(pieces).map(piece).boxed());
    }
    let span = tracing::info_span!("delivery.fetch_body", message_id = %lease.key.id, size = lease.content.size);
    let context = telemetry::current_context(&span);
    lease.fetch(control, context).instrument(span).await
}

pub(crate) fn malformed(lease: &Lease) -> Ending {
    tracing::error!(message_id = %lease.key.id, "stored content has a bare CR or LF; it is not sent");
    Ending::Refused(HopFailure::own((5, 6, 0), "the content has a bare CR or LF"))
}

fn is_permanent_failure(results: &SessionOutcome) -> bool {
    matches!(results, SessionOutcome::Failed(f) if f.permanent)
}

/// Returns the temporary failure that a lost connection or a 421 reply caused for the undecided
/// recipients. Returns `None` if the server had answered for every recipient before that.
fn lost_before_content(results: &[SessionOutcome]) -> Option<HopFailure> {
    let lost = |code: u16| code < 400 || code == 421;
    results.iter().find_map(|s| match s {
        SessionOutcome::Failed(f) if !f.permanent && lost(f.reply.code) => {
            Some(HopFailure { stage: f.stage, ..HopFailure::refused(f.reply.clone()) })
        }
        _ => None,
    })
}
