//! The state machine of one outbound connection.
//!
//! Before TLS is established it sends only EHLO or LHLO, STARTTLS and QUIT, whatever the server
//! offers or demands. Only a session on a Unix socket does without TLS.
mod lmtp;

use super::{
    capabilities::Capabilities,
    failure::{Failure, RecipientOutcome, concerns_authorization},
    login::{Exchange, Login},
    replies::ReplyReader,
    transaction::Transaction,
};
use bytes::{Bytes, BytesMut};
use sealane_mutants::mutant;
use sealane_types::{Reply, classifier::Stage};
use std::{collections::VecDeque, sync::Arc};

/// The settings of a client session.
#[derive(Debug, Clone)]
pub struct ClientConfig {
    /// EHLO argument.
    pub hostname: String,
    /// Whether TLS was established before the greeting (implicit TLS), so that STARTTLS is not
    /// used.
    pub implicit_tls: bool,
    /// The role of the server.
    pub peer: PeerKind,
    /// The credentials for AUTH, or `None` to send without authenticating.
    pub login: Option<Arc<Login>>,
}

/// The role of the server. It decides the protocol, and which rejections mean that authentication
/// is required.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum PeerKind {
    /// A mail exchanger found in DNS, which accepts mail for its domains without authentication.
    #[default]
    Exchange,
    /// A smarthost that the operator configured.
    Smarthost,
    /// A configured smarthost on a submission port, where authentication is expected (RFC 6409
    /// section 4.3, RFC 8314 section 3.3).
    Submission,
    /// A configured mailbox server that speaks LMTP (RFC 2033).
    Lmtp,
}

/// An instruction to the I/O driver. Actions must be carried out in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Write these bytes to the server.
    Send(Bytes),
    /// Begin the TLS handshake as client.
    StartTls,
    /// The session is ready for a transaction: [`ClientSession::begin`] may be called.
    Ready,
    /// Stream the body through [`super::DotStuffer`], then call [`ClientSession::body_sent`].
    SendBody,
    /// Write this BDAT command, then the body without dot-stuffing, then call
    /// [`ClientSession::body_sent`]. The server cannot accept the message before the last byte has
    /// arrived (RFC 3030 section 2).
    SendChunk(Bytes),
    /// The transaction is over; one outcome per recipient, in order.
    Done(Vec<RecipientOutcome>),
    /// Close the connection. If this comes before the first [`Action::Ready`], the failure applies
    /// to every recipient.
    Close(Option<Failure>),
}

/// The reply that the session is waiting for. Each has its own timeout (RFC 5321 section 4.5.3.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Awaited {
    /// The server's greeting.
    Greeting,
    /// The reply to any command but DATA.
    Command,
    /// The reply to DATA.
    Data,
    /// The reply to the end of the message content.
    FinalDot,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Greeting,
    Ehlo,
    StartTls,
    Handshake,
    Auth,
    Ready,
    Mail,
    Rcpt,
    Data,
    Body,
    FinalDot,
    /// A pipelined DATA got 354 although no recipient was accepted. We sent only the final dot and
    /// are waiting for its reply.
    LoneDot,
    Reset,
    Quit,
    Closed,
}

/// One SMTP connection, client side.
#[derive(Debug)]
pub struct ClientSession {
    config: ClientConfig,
    state: State,
    secure: bool,
    reader: ReplyReader,
    out: BytesMut,
    actions: VecDeque<Action>,
    capabilities: Capabilities,
    /// The remaining lines of the AUTH exchange.
    exchange: Exchange,
    /// The host name that the server gave in its EHLO reply.
    peer: String,
    /// The number of complete replies received.
    replies: u64,
    transaction: Option<Transaction>,
    /// The size in bytes of the single BDAT chunk that carries the content, or `None` if DATA is
    /// used.
    chunk: Option<u64>,
    /// The outcome for each recipient. `None` means undecided: RCPT was accepted, or has not been
    /// answered yet (see `answered`).
    outcomes: Vec<Option<RecipientOutcome>>,
    /// The number of further recipients that were left out of this transaction because of the
    /// server's RCPTMAX (RFC 9422 section 4.2).
    excess_recipients: usize,
    /// The number of RCPT replies received in this transaction. After the content in LMTP, the
    /// number of recipients that have been passed in search of the next undecided one.
    answered: usize,
    /// The failure that left the transaction without recipients. It is kept until the replies to
    /// the remaining pipelined commands have arrived.
    refused: Option<Failure>,
    quit_after: Option<Failure>,
}

impl ClientSession {
    /// Creates a session for a new connection. With implicit TLS, the handshake must be complete.
    pub fn new(config: ClientConfig) -> Self {
        let secure = config.implicit_tls;
        Self {
            config,
            state: State::Greeting,
            secure,
            reader: ReplyReader::default(),
            out: BytesMut::new(),
            actions: VecDeque::new(),
            capabilities: Capabilities::default(),
            exchange: Exchange::default(),
            peer: String::new(),
            replies: 0,
            transaction: None,
            chunk: None,
            outcomes: Vec::new(),
            excess_recipients: 0,
            answered: 0,
            refused: None,
            quit_after: None,
        }
    }

    /// Returns the next action for the driver, if there is one.
    pub fn poll_action(&mut self) -> Option<Action> {
        if self.actions.is_empty() && !self.out.is_empty() {
            self.actions.push_back(Action::Send(self.out.split().freeze()));
        }
        self.actions.pop_front()
    }

    /// Returns whether a transaction may begin.
    pub fn is_ready(&self) -> bool {
        self.state == State::Ready
    }
    /// Returns whether the session has ended.
    pub fn is_closed(&self) -> bool {
        self.state == State::Closed
    }
    /// Returns the extensions that the server advertised in its latest EHLO reply.
    pub fn capabilities(&self) -> Capabilities {
        self.capabilities
    }
    /// Returns the server's host name: the first word of its latest EHLO reply.
    pub fn peer(&self) -> &str {
        &self.peer
    }
    /// Returns the number of complete replies received so far.
    pub fn replies(&self) -> u64 {
        self.replies
    }
    /// Returns which reply the session is waiting for, so that the driver can choose the timeout.
    pub fn awaits(&self) -> Awaited {
        match self.state {
            State::Greeting => Awaited::Greeting,
            State::Data => Awaited::Data,
            State::FinalDot => Awaited::FinalDot,
            _ => Awaited::Command,
        }
    }

    /// Processes bytes received from the server.
    pub fn input(&mut self, bytes: &[u8]) {
        self.reader.input.extend_from_slice(bytes);
        while !matches!(self.state, State::Closed | State::Handshake) {
            match self.reader.next() {
                Ok(Some(reply)) => {
                    self.replies += 1;
                    self.reply(reply);
                }
                Ok(None) => return,
                Err(g) => {
                    return self.fail(Failure::temporary((4, 5, 0), format!("protocol error: {}", g.0), false));
                }
            }
        }
    }

    /// Tells the session that the TLS handshake succeeded and the certificate is acceptable.
    pub fn tls_established(&mut self) {
        if self.state == State::Handshake {
            self.secure = true;
            // Discard everything that was learnt before TLS (RFC 3207 section 4.2).
            self.capabilities = Capabilities::default();
            self.ehlo();
        }
    }

    /// Tells the session that the connection was lost or timed out. `why` becomes the failure's
    /// text.
    pub fn lost(&mut self, why: &str) {
        if self.state == State::Quit {
            let why = self.quit_after.take();
            return self.close(why);
        }
        let text = if self.state == State::FinalDot {
            format!("{why} after the final dot: outcome unknown")
        } else {
            why.to_owned()
        };
        self.fail(Failure::temporary((4, 4, 2), text, false));
    }

    /// Begins a transaction. The session must be ready (see [`Self::is_ready`]).
    pub fn begin(&mut self, mut transaction: Transaction) {
        debug_assert!(self.is_ready() && self.secure, "a transaction begins only on a ready session");
        let verdict = transaction.needs.obstacle(self.capabilities);
        self.outcomes = vec![None; transaction.recipients.len()];
        self.answered = 0;
        self.refused = None;
        self.excess_recipients = 0;
        if let Some(why) = verdict {
            return self.finish_with(&why);
        }
        if let Some(max_recipients) = self.capabilities.limits.recipients {
            self.excess_recipients = self.outcomes.len().saturating_sub(max_recipients);
            self.outcomes.truncate(max_recipients);
            transaction.recipients.truncate(max_recipients);
        }
        let is_callout = transaction.is_callout;
        let chunked = transaction.exact && self.capabilities.chunking && !is_callout;
        self.chunk = chunked.then_some(transaction.needs.size);
        let mail = transaction.mail(self.capabilities);
        self.command(&mail);
        self.state = State::Mail;
        if self.capabilities.pipelining {
            for r in &transaction.recipients {
                self.command(&r.rcpt(self.capabilities));
            }
            // DATA may be pipelined as the last command of a group (RFC 2920 section 3.1). BDAT
            // waits for the RCPT replies, so that no content is sent if all recipients are
            // rejected.
            if self.chunk.is_none() && !is_callout {
                self.command("DATA");
            }
        }
        self.transaction = Some(transaction);
    }

    /// Tells the session that the body has been written, including the final dot after DATA.
    pub fn body_sent(&mut self) {
        if self.state == State::Body {
            self.state = State::FinalDot;
            self.answered = 0;
        }
    }

    /// Ends an idle session with QUIT.
    pub fn quit(&mut self) {
        if self.state != State::Closed {
            self.command("QUIT");
            self.state = State::Quit;
        }
    }

    // Private methods.

    fn push(&mut self, action: Action) {
        if !self.out.is_empty() {
            self.actions.push_back(Action::Send(self.out.split().freeze()));
        }
        self.actions.push_back(action);
    }

    fn command(&mut self, line: &str) {
        self.out.extend_from_slice(line.as_bytes());
        self.out.extend_from_slice(b"\r\n");
    }

    fn ehlo(&mut self) {
        let verb = if self.is_lmtp() { "LHLO" } else { "EHLO" };
        let line = format!("{verb} {}", self.config.hostname);
        self.command(&line);
        self.state = State::Ehlo;
    }

    fn close(&mut self, why: Option<Failure>) {
        self.state = State::Closed;
        self.push(Action::Close(why.map(|why| why.at(Stage::Connect))));
    }

    /// Closes the session because of `why`. During a transaction, the undecided recipients fail
    /// with it, unless an earlier rejection already explains their failure.
    fn fail(&mut self, why: Failure) {
        if self.transaction.take().is_some() {
            let why = self.refused.take().unwrap_or(why);
            self.finish_with(&why);
            self.close(None);
        } else {
            let why = self.quit_after.take().unwrap_or(why);
            self.close(Some(why));
        }
    }

    /// Returns `why` as the failure of all undecided recipients, at the present stage.
    fn for_undecided(&self, why: Failure) -> Failure {
        let stage = match self.state {
            State::Mail => Stage::Mail,
            State::Rcpt => Stage::Rcpt,
            State::Data | State::Body | State::LoneDot => Stage::Data,
            State::FinalDot => Stage::EndOfData,
            _ => Stage::Connect,
        };
        let mut undecided = self.outcomes.iter().filter(|outcome| outcome.is_none());
        Failure { is_shared: undecided.nth(1).is_some(), ..why.at(stage) }
    }

    fn finish_with(&mut self, why: &Failure) {
        let why = self.for_undecided(why.clone());
        let outcomes = std::mem::take(&mut self.outcomes)
            .into_iter()
            .map(|o| o.unwrap_or_else(|| RecipientOutcome::Failed(why.clone())))
            .collect();
        self.done(outcomes);
    }

    fn done(&mut self, mut outcomes: Vec<RecipientOutcome>) {
        let all = outcomes.len() + std::mem::take(&mut self.excess_recipients);
        let text = "the next hop takes no more recipients with one message";
        let next = Failure::temporary((4, 5, 3), text, false);
        outcomes.resize(all, RecipientOutcome::Failed(next));
        self.push(Action::Done(outcomes));
    }

    /// Sends QUIT, and reports `why` when the session closes.
    fn quit_with_failure(&mut self, why: Failure) {
        self.quit_after = Some(why);
        self.command("QUIT");
        self.state = State::Quit;
    }

    fn reply(&mut self, r: Reply) {
        let r = match &self.config.login {
            Some(login) if self.state == State::Auth && r.code >= 300 => login.redact_secrets(r),
            _ => r,
        };
        if self.is_lmtp() && matches!(self.state, State::Body | State::FinalDot) {
            return self.lmtp_content_reply(r);
        }
        if r.code == 421 && self.state != State::Quit {
            return self.fail(Failure::from_reply(r));
        }
        match self.state {
            State::Greeting if r.is_positive() => self.ehlo(),
            State::Greeting => self.quit_with_failure(Failure::from_reply(r)),
            State::Ehlo if r.code == 250 => self.ehlo_reply(&r),
            // The server may object to our host name, which the operator can fix, so the failure is
            // temporary.
            State::Ehlo => self.quit_with_failure(Failure { permanent: false, ..Failure::from_reply(r) }),
            State::StartTls if r.code == 220 => {
                if !self.reader.input.is_empty() {
                    // Plaintext after the 220 reply would later be read as if it had come over TLS
                    // (response injection).
                    return self.fail(Failure::temporary((4, 7, 5), "bytes after the reply to STARTTLS", true));
                }
                self.push(Action::StartTls);
                self.state = State::Handshake;
            }
            State::StartTls => {
                self.quit_with_failure(Failure::temporary((4, 7, 4), format!("STARTTLS refused: {r}"), true))
            }
            State::Auth => self.auth_reply(r),
            State::Mail => self.mail_reply(r),
            State::Rcpt => self.rcpt_reply(r),
            State::Data => self.data_reply(r),
            State::FinalDot => self.final_reply(r),
            // The reply to the empty message is irrelevant, because it had no recipient.
            State::LoneDot => self.abandon(),
            // A reply while the body is still being sent means that the server has aborted the
            // transfer.
            State::Body => self.fail(Failure::from_reply(r)),
            State::Reset if r.is_positive() => self.ready(),
            State::Reset => self.close(None),
            State::Quit => {
                let why = self.quit_after.take();
                self.close(why);
            }
            State::Ready => self.fail(Failure::temporary((4, 5, 0), "reply without command", false)),
            State::Handshake | State::Closed => {}
        }
    }

    fn ready(&mut self) {
        self.state = State::Ready;
        self.push(Action::Ready);
    }

    fn ehlo_reply(&mut self, r: &Reply) {
        let c = Capabilities { lmtp: self.is_lmtp(), ..Capabilities::read(&r.text) };
        self.capabilities = c;
        let name = r.text.split([' ', '\n']).next();
        self.peer = name.unwrap_or_default().to_owned();
        if self.secure {
            self.log_in();
        } else if mutant!(SendsInClear) && !c.starttls {
            self.ready();
        } else if c.starttls {
            self.command("STARTTLS");
            self.state = State::StartTls;
        } else {
            let text = "next hop does not offer STARTTLS; mail is never sent in clear";
            self.quit_with_failure(Failure::temporary((4, 7, 4), text, true));
        }
    }

    /// Begins AUTH if credentials are configured. Otherwise the session becomes ready at once.
    fn log_in(&mut self) {
        let Some(login) = &self.config.login else {
            return self.ready();
        };
        let offered = self.capabilities.auth.unwrap_or_default();
        match login.exchange(offered) {
            Ok(exchange) => {
                self.exchange = exchange;
                self.state = State::Auth;
                self.send_auth_line();
            }
            Err(text) => {
                self.quit_with_failure(Failure::authentication(Reply::new(0, (4, 7, 0), text)));
            }
        }
    }

    /// Sends the next line of the AUTH exchange. Returns false if none is left.
    fn send_auth_line(&mut self) -> bool {
        let line = self.exchange.next();
        line.iter().for_each(|line| self.command(line));
        line.is_some()
    }

    fn auth_reply(&mut self, r: Reply) {
        match r.code {
            334 if self.send_auth_line() => {}
            200..300 => self.ready(),
            // A 4xx reply is a temporary problem of the server, not of our credentials (RFC 4954
            // section 6).
            400..500 => self.quit_with_failure(Failure::from_reply(r)),
            _ => self.quit_with_failure(Failure::authentication(r)),
        }
    }

    /// Returns whether a rejection means that the server requires authentication. The standard code
    /// for that is 530 (RFC 4954 section 6), but many submission servers use others.
    fn requires_auth(&self, r: &Reply) -> bool {
        let offered = self.config.login.is_none() && self.capabilities.auth.is_some();
        match self.config.peer {
            PeerKind::Exchange => false,
            _ if r.code == 530 => true,
            PeerKind::Submission => offered && r.is_permanent() && concerns_authorization(r),
            PeerKind::Smarthost | PeerKind::Lmtp => false,
        }
    }

    fn refusal(&self, r: Reply) -> Failure {
        if self.requires_auth(&r) { Failure::authentication(r) } else { Failure::from_reply(r) }
    }

    fn mail_reply(&mut self, r: Reply) {
        if !r.is_positive() {
            let mut why = self.refusal(r).at(Stage::Mail);
            // In a callout, a rejected MAIL does not show that the recipients do not exist, so it
            // is never permanent.
            why.permanent &= !self.is_callout();
            if !self.capabilities.pipelining {
                return self.fail_transaction(&why);
            }
            self.refused = Some(why);
        }
        self.state = State::Rcpt;
        self.next_rcpt();
    }

    /// Sends the next RCPT, unless pipelining has already sent them all.
    fn next_rcpt(&mut self) {
        if self.capabilities.pipelining {
            return;
        }
        let next =
            self.transaction.as_ref().and_then(|t| t.recipients.get(self.answered)).map(|r| r.rcpt(self.capabilities));
        if let Some(line) = next {
            self.command(&line);
        }
    }

    fn rcpt_reply(&mut self, r: Reply) {
        let requires_auth = self.requires_auth(&r);
        let is_callout = self.is_callout();
        // If MAIL was rejected, that failure applies to all recipients, and the replies to the
        // pipelined RCPT commands are ignored.
        if self.refused.is_none()
            && let Some(slot) = self.outcomes.get_mut(self.answered)
        {
            *slot = if r.is_positive() {
                is_callout.then_some(RecipientOutcome::Delivered(r))
            } else {
                let why = if requires_auth { Failure::authentication(r) } else { Failure::from_rcpt_reply(r) };
                Some(RecipientOutcome::Failed(why.at(Stage::Rcpt)))
            };
        }
        self.answered += 1;
        if self.answered < self.outcomes.len() {
            return self.next_rcpt();
        }
        if self.refused.is_none() && self.outcomes.iter().all(Option::is_some) {
            let why = Failure::temporary((4, 5, 0), "no recipient accepted", false);
            self.refused = Some(why);
        }
        if self.capabilities.pipelining && self.chunk.is_none() && !is_callout {
            self.state = State::Data;
        } else if self.refused.is_some() {
            self.abandon();
        } else if let Some(size) = self.chunk {
            self.state = State::Body;
            let command = format!("BDAT {size} LAST\r\n");
            self.push(Action::SendChunk(command.into()));
        } else {
            self.command("DATA");
            self.state = State::Data;
        }
    }

    fn data_reply(&mut self, r: Reply) {
        match r.code {
            // The server replied 354 although no recipient was accepted. End the transaction with
            // an empty message (RFC 2920 section 3.1).
            354 if self.refused.is_some() => {
                self.command(".");
                self.state = State::LoneDot;
            }
            _ if self.refused.is_some() => self.abandon(),
            354 => {
                self.state = State::Body;
                self.push(Action::SendBody);
            }
            400.. => self.fail_transaction(&self.refusal(r)),
            // Any other reply, such as 250, is a protocol error: no content has been sent yet.
            _ => self.fail_transaction(&Failure::temporary((4, 5, 0), "unexpected reply to DATA", false)),
        }
    }

    fn final_reply(&mut self, r: Reply) {
        if self.chunk.is_some() && !r.is_positive() {
            // A rejected BDAT chunk must be followed by RSET (RFC 3030 section 2).
            return self.fail_transaction(&Failure::from_reply(r));
        }
        self.transaction = None;
        if r.is_positive() {
            let outcomes = std::mem::take(&mut self.outcomes)
                .into_iter()
                .map(|o| o.unwrap_or_else(|| RecipientOutcome::Delivered(r.clone())))
                .collect();
            self.done(outcomes);
        } else {
            self.finish_with(&Failure::from_reply(r));
        }
        self.ready();
    }

    fn is_callout(&self) -> bool {
        self.transaction.as_ref().is_some_and(|t| t.is_callout)
    }

    /// Ends a transaction that has no accepted recipient, with the failure saved in `refused`.
    fn abandon(&mut self) {
        if let Some(why) = self.refused.take() {
            self.fail_transaction(&why);
        }
    }

    /// Fails the undecided recipients with `why`, and sends RSET to prepare for the next
    /// transaction.
    fn fail_transaction(&mut self, why: &Failure) {
        self.transaction = None;
        self.finish_with(why);
        self.command("RSET");
        self.state = State::Reset;
    }
}
