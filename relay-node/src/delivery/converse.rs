//! converse: one transaction, its content, the final dot.
use super::{
    Body, BodyError, ControlPlane, DeliveryOptions, Lease, LeaseClock, OutcomeKind,
    RecipientOutcome,
    connection::Connection,
    driver::Step,
    line_ends::LineEnds,
    outgoing::{Outgoing, STEP},
    pieces::Pieces,
    report::HopFailure,
    trace::TraceUpdate,
    wishes::{tells_of_relaying, time_left},
};
use bytes::{Buf, Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use sealane_runtime::telemetry;
use sealane_seven_bit::Plan;
use sealane_smtp::client::{
    Action, Awaited, ClientSession, Needs, Recipient, RecipientOutcome as Said, Transaction,
};
use sealane_types::CHUNK_SIZE;
use std::time::Duration;
use tracing::Instrument;

/// Where the content comes from, and how long there is.
pub(crate) struct Content<'a, C> {
    pub(crate) control: &'a C,
    pub(crate) clock: &'a LeaseClock,
    pub(crate) options: &'a DeliveryOptions,
    /// How to write it; `None`: as it is.
    pub(crate) plan: Option<&'a Plan>,
    /// Replaces its trace field, if that does not cover it as it is sent.
    pub(crate) trace: Option<&'a TraceUpdate>,
    /// Header fields to put before it: its signatures.
    pub(crate) fields: &'a Bytes,
    /// The host has the mailboxes: what it takes is delivered.
    pub(crate) mailboxes: bool,
}

/// A transaction without an outcome for each recipient.
pub(crate) enum Broken {
    /// The peer gave up a reused connection: nothing was delivered, and a new one may work.
    Stale,
    /// The connection was lost before the content was complete: nothing was delivered.
    BeforeContent(HopFailure),
    /// The same, after the peer refused some recipients for good: those have their outcome.
    HungUp(Vec<RecipientOutcome>),
    /// Another host would not do better.
    Settled(HopFailure),
    /// There was no memory for the content: nothing was delivered.
    NoMemory,
    /// The lease is over: nothing may be delivered, and nothing was.
    LeaseOver,
}

/// How the content ended.
#[derive(Debug)]
pub(super) enum Ending {
    Sent,
    /// The connection failed.
    Lost(&'static str),
    Refused(HopFailure),
    NoMemory,
    LeaseOver,
}

/// A write that failed.
impl From<&'static str> for Ending {
    fn from(why: &'static str) -> Self {
        Ending::Lost(why)
    }
}

impl Connection {
    /// One message to the recipients of the lease. After an error the connection is of no use.
    /// `reused`: the connection comes from the pool.
    ///
    /// # Cancel safety
    /// Drop the connection: without the final dot nothing was delivered.
    pub(crate) async fn transact<C: ControlPlane>(
        &mut self,
        lease: &Lease,
        content: Content<'_, C>,
        reused: bool,
    ) -> Result<Vec<RecipientOutcome>, Broken> {
        let options = content.options;
        let replies_before = self.driver.session.replies();
        let (mut content_begun, mut dot_sent) = (false, false);
        self.transactions += 1;
        self.driver.session.begin(transaction(lease, &content));
        let said = loop {
            match self.driver.step(|session| deadline(options, session)).await {
                Step::Action(action @ (Action::SendBody | Action::SendChunk(_))) => {
                    let chunk = match action {
                        Action::SendChunk(command) => Some(command),
                        _ => None,
                    };
                    content_begun = true;
                    match self.send(lease, &content, chunk).await {
                        Ending::Sent => {
                            dot_sent = true;
                            self.driver.session.body_sent();
                        }
                        Ending::Lost(why) => self.driver.last_word(why).await,
                        Ending::Refused(failure) => {
                            return Err(Broken::Settled(self.place(failure)));
                        }
                        Ending::NoMemory => return Err(Broken::NoMemory),
                        Ending::LeaseOver => return Err(Broken::LeaseOver),
                    }
                }
                Step::Action(Action::Done(said)) => break said,
                Step::Action(Action::Ready) => {}
                Step::Action(Action::Close(_) | Action::StartTls | Action::Send(_))
                | Step::Over => {
                    let failure = HopFailure::own((4, 5, 0), "protocol error");
                    return Err(Broken::BeforeContent(self.place(failure)));
                }
            }
        };
        self.settle_down(options).await;
        if self.driver.session.is_closed() && !dot_sent {
            let refused = said.iter().any(refused_for_good);
            // Servers end an old session with 421, but also with 451 or even 5yz. If that was the
            // only reply, it may have been on its way before MAIL.
            let replies = self.driver.session.replies() - replies_before;
            if reused && !content_begun && (!refused || replies <= 1) {
                return Err(Broken::Stale);
            }
            match lost_before_content(&said) {
                Some(_) if refused => {
                    return Err(Broken::HungUp(self.outcomes(lease, said, &content)));
                }
                Some(failure) if reused && failure.reply.code == 421 => return Err(Broken::Stale),
                Some(failure) => return Err(Broken::BeforeContent(self.place(failure))),
                None => {}
            }
        }
        Ok(self.outcomes(lease, said, &content))
    }

    /// Takes the session to where it can begin again, or to its end.
    async fn settle_down(&mut self, options: &DeliveryOptions) {
        while !self.driver.session.is_ready() && !self.driver.session.is_closed() {
            if let Step::Over = self.driver.step(|_| options.command_timeout.0).await {
                return;
            }
        }
        // `Ready` itself, when the session was ready already.
        while self.driver.session.is_ready() && self.driver.session.poll_action().is_some() {}
    }

    async fn send<C: ControlPlane>(
        &mut self,
        lease: &Lease,
        content: &Content<'_, C>,
        chunk: Option<Bytes>,
    ) -> Ending {
        let sent = match chunk {
            Some(command) => self.send_chunk(lease, content, command).await,
            None => self.send_body(lease, content).await,
        };
        sent.err().unwrap_or(Ending::Sent)
    }

    /// Streams the content through the stuffer: one piece in memory, the final dot kept back until
    /// everything else is written and the lease still holds.
    async fn send_body<C: ControlPlane>(
        &mut self,
        lease: &Lease,
        content: &Content<'_, C>,
    ) -> Result<(), Ending> {
        let within = content.options.block_timeout.0;
        let mut pieces = Pieces::open(lease, content).await?;
        let mut outgoing = Outgoing::new(content.fields, content.plan);
        let (mut ends, mut out) = (LineEnds::default(), BytesMut::new());
        loop {
            let (piece, last) = pieces.next().await?;
            for step in piece.chunks(STEP) {
                if !out.is_empty() {
                    self.driver.write(&out[..], within).await?;
                }
                out.clear();
                outgoing.push(step, &mut out);
                // What was binary must be text by now.
                if lease.binary && !ends.clean(&out) {
                    return Err(malformed(lease));
                }
            }
            if last {
                // The last piece leaves together with the final dot.
                break;
            }
            self.driver.write(&out[..], within).await?;
            out.clear();
        }
        pieces.commit().await?;
        outgoing.finish(&mut out);
        Ok(self.driver.write(&out[..], within).await?)
    }

    /// Sends the content as it is and uncopied, behind its length. The last piece is kept back as
    /// the final dot is: without it there is no message.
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
            let octets = (&mut front).chain(piece);
            self.driver.write(octets, within).await?;
        }
    }

    fn place(&self, failure: HopFailure) -> HopFailure {
        failure.at(&self.remote).within(&self.tls)
    }

    fn outcomes<C>(
        &self,
        lease: &Lease,
        said: Vec<Said>,
        content: &Content<'_, C>,
    ) -> Vec<RecipientOutcome> {
        let offers = self.driver.session.capabilities();
        let told = !content.mailboxes && tells_of_relaying(lease, offers);
        lease
            .recipients
            .iter()
            .zip(said)
            .map(|(recipient, said)| {
                let login_caused = matches!(&said, Said::Failed(f) if f.login_caused);
                let (kind, reply, tls_caused) = match said {
                    Said::Delivered(reply) => (OutcomeKind::Delivered, reply, false),
                    Said::Failed(f) if f.permanent => (OutcomeKind::Failed, f.reply, f.tls_caused),
                    Said::Failed(f) => (OutcomeKind::Deferred, f.reply, f.tls_caused),
                };
                let (remote, tls) = (self.remote.clone(), Some(self.tls.clone()));
                RecipientOutcome {
                    number: recipient.number,
                    kind,
                    reply,
                    remote,
                    tls,
                    tls_caused,
                    login_caused,
                    dsn_passed_on: !told && (offers.dsn || !recipient.notify.on_success()),
                    tls_row: None,
                    protection: String::new(),
                }
            })
            .collect()
    }
}

/// What a host has to offer, so that it can have this message in this form.
pub(super) fn needs<C>(lease: &Lease, content: &Content<'_, C>) -> Needs {
    let plan = content.plan;
    let added = content.fields.len() as u64 + content.trace.map_or(0, TraceUpdate::max_growth);
    Needs {
        size: plan.map_or(lease.size, Plan::size) + added,
        eight_bit: lease.eight_bit && plan.is_none(),
        binary: lease.binary && plan.is_none(),
        smtputf8: lease.smtputf8,
        require_tls: lease.require_tls,
        by: time_left(lease),
        mailboxes: content.mailboxes,
        report: lease.reverse_path.is_null(),
    }
}

fn transaction<C>(lease: &Lease, content: &Content<'_, C>) -> Transaction {
    let recipients = lease.recipients.iter().map(|r| Recipient {
        address: r.mailbox.to_string(),
        notify: r.notify,
        orcpt: r.orcpt.clone(),
    });
    Transaction {
        reverse_path: lease.reverse_path.to_string(),
        recipients: recipients.collect(),
        needs: needs(lease, content),
        exact: content.plan.is_none(),
        asks_only: lease.asks_only,
        envid: lease.envid.clone(),
        returned: lease.returned,
        priority: lease.priority,
    }
}

pub(super) fn unavailable(lease: &Lease, why: &str) -> Ending {
    tracing::warn!(message_id = %lease.key.id, why, "content not available");
    Ending::Refused(HopFailure::own((4, 3, 0), "content not available now"))
}

pub(super) fn missing(lease: &Lease, error: &BodyError) -> Ending {
    match error {
        BodyError::Unavailable(why) => unavailable(lease, why),
        BodyError::NoMemory => {
            tracing::warn!(message_id = %lease.key.id, %error, "message put back");
            Ending::NoMemory
        }
    }
}

/// RFC 5321 section 4.5.3.2, by what is waited for.
fn deadline(options: &DeliveryOptions, session: &ClientSession) -> Duration {
    match session.awaits() {
        Awaited::FinalDot => options.final_timeout.0,
        Awaited::Data => options.data_timeout.0,
        Awaited::Greeting | Awaited::Command => options.envelope_timeout.0,
    }
}

/// The content, under a span of its own that the control plane continues.
pub(super) async fn fetch<C: ControlPlane>(lease: &Lease, control: &C) -> Result<Body, BodyError> {
    if let Some(made) = &lease.made {
        let octets = made.octets.clone();
        let pieces = (0..octets.len()).step_by(CHUNK_SIZE);
        let piece = move |at| Ok(octets.slice(at..octets.len().min(at + CHUNK_SIZE)));
        return Ok(stream::iter(pieces).map(piece).boxed());
    }
    let span =
        tracing::info_span!("delivery.fetch_body", message_id = %lease.key.id, size = lease.size);
    let context = telemetry::current_context(&span);
    control.fetch_body(lease, context).instrument(span).await
}

pub(super) fn malformed(lease: &Lease) -> Ending {
    tracing::error!(message_id = %lease.key.id, "stored content has a bare CR or LF; it is not sent");
    Ending::Refused(HopFailure::own(
        (5, 6, 0),
        "the content has a bare CR or LF",
    ))
}

fn refused_for_good(said: &Said) -> bool {
    matches!(said, Said::Failed(f) if f.permanent)
}

/// The temporary failure that a broken connection left for the open recipients. What the peer
/// refused before is none, though the connection broke later.
fn lost_before_content(said: &[Said]) -> Option<HopFailure> {
    let lost = |code: u16| code < 400 || code == 421;
    said.iter().find_map(|s| match s {
        Said::Failed(f) if !f.permanent && lost(f.reply.code) => {
            Some(HopFailure::refused(f.reply.clone()))
        }
        _ => None,
    })
}
