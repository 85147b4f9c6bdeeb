//! The state machine of one outbound connection.
//!
//! Before TLS it says EHLO, STARTTLS and QUIT, nothing else, whatever the peer offers or demands.
use super::{
    capabilities::Capabilities,
    failure::{Failure, RecipientOutcome, is_about_us},
    login::{Exchange, Login},
    replies::ReplyReader,
    transaction::Transaction,
};
use bytes::{Bytes, BytesMut};
use sealane_mutants::mutant;
use sealane_types::Reply;
use std::{collections::VecDeque, sync::Arc};

/// How to speak.
#[derive(Debug, Clone)]
pub struct ClientConfig {
    /// EHLO argument.
    pub hostname: String,
    /// TLS stands before the greeting.
    pub implicit_tls: bool,
    /// What the peer is to us.
    pub peer: PeerKind,
    /// Who we are there; `None`: nobody in particular.
    pub login: Option<Arc<Login>>,
}

/// What a peer is to us: some refusals mean that we have to log in, at a host where we may have a
/// login.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum PeerKind {
    /// DNS names it: it takes mail for its domains from everybody.
    #[default]
    Exchange,
    /// Our operator names it.
    Smarthost,
    /// The same, at a port that is for those who log in (RFC 6409 section 4.3, RFC 8314 section
    /// 3.3).
    Submission,
}

/// What the driver shall do, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Write these octets.
    Send(Bytes),
    /// Begin the TLS handshake as client.
    StartTls,
    /// A transaction may begin.
    Ready,
    /// Stream the body through [`super::DotStuffer`], then call [`ClientSession::body_sent`].
    SendBody,
    /// Write this command, and behind it the body as it is; then call [`ClientSession::body_sent`].
    /// Without its last octet it is no message (RFC 3030 section 2).
    SendChunk(Bytes),
    /// The transaction is over; one outcome per recipient, in order.
    Done(Vec<RecipientOutcome>),
    /// The connection is of no more use. Before the first [`Action::Ready`], the reason holds for
    /// every recipient.
    Close(Option<Failure>),
}

/// What a reply is waited for; each has its own deadline (RFC 5321 section 4.5.3.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Awaited {
    /// The connection itself.
    Greeting,
    /// Any command but DATA.
    Command,
    /// DATA.
    Data,
    /// The content.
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
    /// DATA was under way when nobody was left to send to, and got 354: a dot alone was sent.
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
    /// Of AUTH.
    exchange: Exchange,
    /// What the peer calls itself.
    peer: String,
    /// Whole replies heard.
    replies: u64,
    transaction: Option<Transaction>,
    /// Its content goes in a chunk of so many octets, and not by DATA.
    chunk: Option<u64>,
    /// `None`: open (accepted by RCPT or not asked yet, see `answered`).
    outcomes: Vec<Option<RecipientOutcome>>,
    /// Recipients behind those, for whom there is no room in this message (RFC 9422 section 4.2).
    left_over: usize,
    /// RCPT replies heard.
    answered: usize,
    /// Why nobody is left to send to, while replies to what is under way are still to come.
    refused: Option<Failure>,
    quit_after: Option<Failure>,
}

impl ClientSession {
    /// For a connection that just stands (with TLS, if implicit).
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
            left_over: 0,
            answered: 0,
            refused: None,
            quit_after: None,
        }
    }

    /// What to do next.
    pub fn poll_action(&mut self) -> Option<Action> {
        if self.actions.is_empty() && !self.out.is_empty() {
            self.actions
                .push_back(Action::Send(self.out.split().freeze()));
        }
        self.actions.pop_front()
    }

    /// A transaction may begin.
    pub fn is_ready(&self) -> bool {
        self.state == State::Ready
    }
    /// Over.
    pub fn is_closed(&self) -> bool {
        self.state == State::Closed
    }
    /// What the peer offers, by its last reply to EHLO.
    pub fn capabilities(&self) -> Capabilities {
        self.capabilities
    }
    /// What the peer calls itself: the first word of its last reply to EHLO.
    pub fn peer(&self) -> &str {
        &self.peer
    }
    /// Whole replies heard so far.
    pub fn replies(&self) -> u64 {
        self.replies
    }
    /// What the next reply answers.
    pub fn awaits(&self) -> Awaited {
        match self.state {
            State::Greeting => Awaited::Greeting,
            State::Data => Awaited::Data,
            State::FinalDot => Awaited::FinalDot,
            _ => Awaited::Command,
        }
    }

    /// Octets from the peer.
    pub fn input(&mut self, octets: &[u8]) {
        self.reader.input.extend_from_slice(octets);
        while !matches!(self.state, State::Closed | State::Handshake) {
            match self.reader.next() {
                Ok(Some(reply)) => {
                    self.replies += 1;
                    self.reply(reply);
                }
                Ok(None) => return,
                Err(g) => {
                    return self.fail(Failure::temporary(
                        (4, 5, 0),
                        format!("protocol error: {}", g.0),
                        false,
                    ));
                }
            }
        }
    }

    /// The handshake succeeded and the certificate is acceptable.
    pub fn tls_established(&mut self) {
        if self.state == State::Handshake {
            self.secure = true;
            // RFC 3207 section 4.2: nothing learnt in clear is used.
            self.capabilities = Capabilities::default();
            self.ehlo();
        }
    }

    /// The connection ended or a deadline passed.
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

    /// Begins a transaction; only when ready.
    pub fn begin(&mut self, mut transaction: Transaction) {
        debug_assert!(
            self.is_ready() && self.secure,
            "a transaction begins only on a ready session"
        );
        let verdict = transaction.needs.obstacle(self.capabilities);
        self.outcomes = vec![None; transaction.recipients.len()];
        self.answered = 0;
        self.refused = None;
        self.left_over = 0;
        if let Some(why) = verdict {
            return self.finish_with(&why);
        }
        if let Some(most) = self.capabilities.limits.recipients {
            self.left_over = self.outcomes.len().saturating_sub(most);
            self.outcomes.truncate(most);
            transaction.recipients.truncate(most);
        }
        let asks_only = transaction.asks_only;
        let chunked = transaction.exact && self.capabilities.chunking && !asks_only;
        self.chunk = chunked.then_some(transaction.needs.size);
        let mail = transaction.mail(self.capabilities);
        self.command(&mail);
        self.state = State::Mail;
        if self.capabilities.pipelining {
            for r in &transaction.recipients {
                self.command(&r.rcpt(self.capabilities));
            }
            // RFC 2920 section 3.1: the last one of a group. A chunk waits for the replies: content
            // is for nobody if all of them are refusals.
            if self.chunk.is_none() && !asks_only {
                self.command("DATA");
            }
        }
        self.transaction = Some(transaction);
    }

    /// The body and its final dot are written.
    pub fn body_sent(&mut self) {
        if self.state == State::Body {
            self.state = State::FinalDot;
        }
    }

    /// Ends a ready session politely.
    pub fn quit(&mut self) {
        if self.state != State::Closed {
            self.command("QUIT");
            self.state = State::Quit;
        }
    }

    // ---- inside

    fn push(&mut self, action: Action) {
        if !self.out.is_empty() {
            self.actions
                .push_back(Action::Send(self.out.split().freeze()));
        }
        self.actions.push_back(action);
    }

    fn command(&mut self, line: &str) {
        self.out.extend_from_slice(line.as_bytes());
        self.out.extend_from_slice(b"\r\n");
    }

    fn ehlo(&mut self) {
        let line = format!("EHLO {}", self.config.hostname);
        self.command(&line);
        self.state = State::Ehlo;
    }

    fn close(&mut self, why: Option<Failure>) {
        self.state = State::Closed;
        self.push(Action::Close(why));
    }

    /// Ends everything with this reason: for the open recipients, unless they have a better one, or
    /// for the session.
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

    fn finish_with(&mut self, why: &Failure) {
        let outcomes = std::mem::take(&mut self.outcomes)
            .into_iter()
            .map(|o| o.unwrap_or_else(|| RecipientOutcome::Failed(why.clone())))
            .collect();
        self.done(outcomes);
    }

    fn done(&mut self, mut outcomes: Vec<RecipientOutcome>) {
        let all = outcomes.len() + std::mem::take(&mut self.left_over);
        let text = "the next hop takes no more recipients with one message";
        let next = Failure::temporary((4, 5, 3), text, false);
        outcomes.resize(all, RecipientOutcome::Failed(next));
        self.push(Action::Done(outcomes));
    }

    /// Says QUIT, then reports `why`.
    fn give_up(&mut self, why: Failure) {
        self.quit_after = Some(why);
        self.command("QUIT");
        self.state = State::Quit;
    }

    fn reply(&mut self, r: Reply) {
        let r = match &self.config.login {
            Some(login) if self.state == State::Auth => login.without_secrets(r),
            _ => r,
        };
        if r.code == 421 && self.state != State::Quit {
            return self.fail(Failure::said(r));
        }
        match self.state {
            State::Greeting if r.is_positive() => self.ehlo(),
            State::Greeting => self.give_up(Failure::said(r)),
            State::Ehlo if r.code == 250 => self.learn(&r),
            // It may have something against our name, which can be mended.
            State::Ehlo => self.give_up(Failure {
                permanent: false,
                ..Failure::said(r)
            }),
            State::StartTls if r.code == 220 => {
                if !self.reader.input.is_empty() {
                    // Response injection: octets in clear that pretend to come from inside TLS.
                    return self.fail(Failure::temporary(
                        (4, 7, 5),
                        "octets behind the reply to STARTTLS",
                        true,
                    ));
                }
                self.push(Action::StartTls);
                self.state = State::Handshake;
            }
            State::StartTls => self.give_up(Failure::temporary(
                (4, 7, 4),
                format!("STARTTLS refused: {r}"),
                true,
            )),
            State::Auth => self.auth_reply(r),
            State::Mail => self.mail_reply(r),
            State::Rcpt => self.rcpt_reply(r),
            State::Data => self.data_reply(r),
            State::FinalDot => self.final_reply(r),
            // Whatever it says: there was no recipient.
            State::LoneDot => self.abandon(),
            // A reply to a body that is still being sent: the peer gave up on it.
            State::Body => self.fail(Failure::said(r)),
            State::Reset if r.is_positive() => self.ready(),
            State::Reset => self.close(None),
            State::Quit => {
                let why = self.quit_after.take();
                self.close(why);
            }
            State::Ready => self.fail(Failure::temporary(
                (4, 5, 0),
                "reply without command",
                false,
            )),
            State::Handshake | State::Closed => {}
        }
    }

    fn ready(&mut self) {
        self.state = State::Ready;
        self.push(Action::Ready);
    }

    fn learn(&mut self, r: &Reply) {
        let c = Capabilities::read(&r.text);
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
            self.give_up(Failure::temporary((4, 7, 4), text, true));
        }
    }

    /// Says who we are, where somebody wants to know.
    fn log_in(&mut self) {
        let Some(login) = &self.config.login else {
            return self.ready();
        };
        let offered = self.capabilities.auth.unwrap_or_default();
        match login.exchange(offered) {
            Some(exchange) => {
                self.exchange = exchange;
                self.state = State::Auth;
                self.say_more();
            }
            None => {
                let text = "it offers neither AUTH PLAIN nor AUTH LOGIN";
                self.give_up(Failure::of_login(Reply::new(0, (4, 7, 0), text)));
            }
        }
    }

    /// The next line of the exchange; false: there is none.
    fn say_more(&mut self) -> bool {
        let line = self.exchange.next();
        line.iter().for_each(|line| self.command(line));
        line.is_some()
    }

    fn auth_reply(&mut self, r: Reply) {
        match r.code {
            334 if self.say_more() => {}
            200..300 => self.ready(),
            // The peer's own trouble (RFC 4954 section 6).
            400..500 => self.give_up(Failure::said(r)),
            _ => self.give_up(Failure::of_login(r)),
        }
    }

    /// Whether this refusal means that only those send here who log in. 530 says so (RFC 4954
    /// section 6). At a port for submission many hosts say something else.
    fn wants_login(&self, r: &Reply) -> bool {
        let offered = self.config.login.is_none() && self.capabilities.auth.is_some();
        match self.config.peer {
            PeerKind::Exchange => false,
            _ if r.code == 530 => true,
            PeerKind::Submission => offered && r.is_permanent() && is_about_us(r),
            PeerKind::Smarthost => false,
        }
    }

    fn refusal(&self, r: Reply) -> Failure {
        if self.wants_login(&r) {
            Failure::of_login(r)
        } else {
            Failure::said(r)
        }
    }

    fn mail_reply(&mut self, r: Reply) {
        if !r.is_positive() {
            let mut why = self.refusal(r);
            // It says nothing of the recipients.
            why.permanent &= !self.asks_only();
            if !self.capabilities.pipelining {
                return self.transaction_over(&why);
            }
            self.refused = Some(why);
        }
        self.state = State::Rcpt;
        self.next_rcpt();
    }

    /// In lockstep, the next RCPT; pipelined, they are all under way.
    fn next_rcpt(&mut self) {
        if self.capabilities.pipelining {
            return;
        }
        let next = self
            .transaction
            .as_ref()
            .and_then(|t| t.recipients.get(self.answered))
            .map(|r| r.rcpt(self.capabilities));
        if let Some(line) = next {
            self.command(&line);
        }
    }

    fn rcpt_reply(&mut self, r: Reply) {
        let wants_login = self.wants_login(&r);
        let asks_only = self.asks_only();
        // The refusal of MAIL holds for all, not what RCPT hears for it.
        if self.refused.is_none()
            && let Some(slot) = self.outcomes.get_mut(self.answered)
        {
            *slot = match r.is_positive() {
                true => asks_only.then_some(RecipientOutcome::Delivered(r)),
                false if wants_login => Some(RecipientOutcome::Failed(Failure::of_login(r))),
                false => {
                    let why = Failure::said_to_recipient(r);
                    Some(RecipientOutcome::Failed(why))
                }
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
        if self.capabilities.pipelining && self.chunk.is_none() && !asks_only {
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
            // RFC 2920 section 3.1: 354 though no recipient was valid. An empty message to nobody
            // ends it.
            354 if self.refused.is_some() => {
                self.command(".");
                self.state = State::LoneDot;
            }
            _ if self.refused.is_some() => self.abandon(),
            354 => {
                self.state = State::Body;
                self.push(Action::SendBody);
            }
            400.. => self.transaction_over(&self.refusal(r)),
            // 250 to DATA is nonsense: nothing was sent.
            _ => self.transaction_over(&Failure::temporary(
                (4, 5, 0),
                "unexpected reply to DATA",
                false,
            )),
        }
    }

    fn final_reply(&mut self, r: Reply) {
        if self.chunk.is_some() && !r.is_positive() {
            // RFC 3030 section 2: RSET behind a chunk that was refused.
            return self.transaction_over(&Failure::said(r));
        }
        self.transaction = None;
        if r.is_positive() {
            let outcomes = std::mem::take(&mut self.outcomes)
                .into_iter()
                .map(|o| o.unwrap_or_else(|| RecipientOutcome::Delivered(r.clone())))
                .collect();
            self.done(outcomes);
        } else {
            self.finish_with(&Failure::said(r));
        }
        self.ready();
    }

    fn asks_only(&self) -> bool {
        self.transaction.as_ref().is_some_and(|t| t.asks_only)
    }

    /// Nobody is left to send to.
    fn abandon(&mut self) {
        if let Some(why) = self.refused.take() {
            self.transaction_over(&why);
        }
    }

    /// Reports and resets for the next transaction.
    fn transaction_over(&mut self, why: &Failure) {
        self.transaction = None;
        self.finish_with(why);
        self.command("RSET");
        self.state = State::Reset;
    }
}
