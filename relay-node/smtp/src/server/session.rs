//! The state machine of one connection: lines, replies, which command may come when.
mod auth;
mod chunks;
mod transaction;

use super::{
    Action, Event, Mechanism, Phase, Refused, ServerConfig,
    chunk::{Chunk, ChunkScanner},
    data::DataScanner,
    line_end::LineEnd,
};
use auth::Awaited;
use bytes::{Buf, BytesMut};
use sealane_mutants::mutant;
use sealane_types::{Reply, ReversePath, TlsFacts, sanitize};
use std::{borrow::Cow, collections::VecDeque, fmt::Write as _, sync::Arc};

#[derive(Debug)]
enum State {
    Command,
    AuthResponse(Awaited),
    /// An answer to the named question.
    Waiting(Question),
    Handshake,
    Data(DataScanner),
    /// Content of BDAT.
    Chunk(Chunk),
    /// So many octets of a chunk that was refused.
    Skip(u64),
    Closed,
}

#[derive(Debug)]
enum Question {
    /// The mechanism, unless it is PLAIN or LOGIN.
    Auth(Option<Mechanism>),
    /// With SMTPUTF8, or without.
    Mail(ReversePath, bool),
    Rcpt,
    Data,
    /// The first chunk.
    Chunk(Chunk),
    Body,
}

/// One SMTP connection, server side.
#[derive(Debug)]
pub struct ServerSession {
    config: Arc<ServerConfig>,
    state: State,
    input: BytesMut,
    actions: VecDeque<Action>,
    out: BytesMut,
    tls: Option<TlsFacts>,
    /// `None`: the next line decides.
    line_end: Option<LineEnd>,
    helo: Option<String>,
    /// It came by HELO: no extension may be used, PIPELINING either.
    is_plain_smtp: bool,
    submitter: Option<String>,
    /// Who the peer is without AUTH, by the network that it is in.
    neighbour: Option<String>,
    sender: Option<ReversePath>,
    /// Addresses of this message need not be ASCII.
    utf8: bool,
    /// Its content need not be text (BODY=BINARYMIME).
    binary: bool,
    /// Some of its content came by BDAT.
    chunks: Option<ChunkScanner>,
    recipients: usize,
    refused_recipients: usize,
    size: u64,
    too_big: bool,
    skipping_line: bool,
    errors: u32,
    auth_failures: u32,
    /// Beside PLAIN and LOGIN.
    mechanisms: Vec<Mechanism>,
    /// What EHLO says of how long submissions may be held.
    future_release: Option<String>,
    /// Commands since the last accepted message that brought none nearer.
    idle_commands: u32,
    lines: u64,
    draining: bool,
    /// As in [`Refused`].
    command: String,
    refused: Vec<Refused>,
}

/// NOOP, RSET, VRFY and EHLO between two messages, as in Postfix.
const MAX_IDLE_COMMANDS: u32 = 100;
/// Replies that may wait to be sent before further commands are looked at.
const REPLIES: usize = 16 << 10;
const TLS_FIRST: (u16, (u8, u16, u16), &str) =
    (530, (5, 7, 0), "Must issue a STARTTLS command first");

impl ServerSession {
    /// Before anything happened.
    pub fn new(config: Arc<ServerConfig>) -> Self {
        Self {
            config,
            state: State::Command,
            input: BytesMut::new(),
            actions: VecDeque::new(),
            out: BytesMut::new(),
            tls: None,
            line_end: Some(LineEnd::CrLf),
            helo: None,
            is_plain_smtp: false,
            submitter: None,
            neighbour: None,
            sender: None,
            utf8: false,
            binary: false,
            chunks: None,
            recipients: 0,
            refused_recipients: 0,
            size: 0,
            too_big: false,
            skipping_line: false,
            errors: 0,
            auth_failures: 0,
            mechanisms: Vec::new(),
            future_release: None,
            idle_commands: 0,
            lines: 0,
            draining: false,
            command: String::new(),
            refused: Vec::new(),
        }
    }

    /// Commands that were refused since this was asked last.
    pub fn take_refused(&mut self) -> Vec<Refused> {
        std::mem::take(&mut self.refused)
    }

    /// The EHLO argument, sanitised; for the Received header.
    pub fn helo(&self) -> &str {
        self.helo.as_deref().unwrap_or("unknown")
    }
    /// Facts of the TLS session, once there is one.
    pub fn tls(&self) -> Option<&TlsFacts> {
        self.tls.as_ref()
    }
    /// Who submits: who authenticated, or else who is known by its network.
    pub fn submitter(&self) -> Option<&str> {
        self.submitter.as_deref().or(self.neighbour.as_deref())
    }
    /// Whether the submitter did not authenticate.
    pub fn is_by_network(&self) -> bool {
        self.submitter.is_none() && self.neighbour.is_some()
    }
    /// "with" word of the Received header (RFC 3848, RFC 6531 section 4.3).
    pub fn protocol(&self) -> &'static str {
        match (self.utf8, self.submitter.is_some()) {
            (false, false) => "ESMTPS",
            (false, true) => "ESMTPSA",
            (true, false) => "UTF8SMTPS",
            (true, true) => "UTF8SMTPSA",
        }
    }

    /// Whether the message that comes exceeds the limit.
    pub fn is_too_big(&self) -> bool {
        self.too_big
    }
    /// Whether the message that comes is no text: DATA could not carry it.
    pub fn is_binary(&self) -> bool {
        self.chunks.as_ref().is_some_and(|c| c.binary)
    }
    /// Lines heard so far: a peer that sends octets but no line makes no progress.
    pub fn lines(&self) -> u64 {
        self.lines
    }
    /// Whether the peer still owes TLS, or AUTH where it is needed.
    pub fn is_early(&self) -> bool {
        self.tls.is_none() || self.unauthenticated()
    }

    /// What it waits for.
    pub fn phase(&self) -> Phase {
        match self.state {
            State::Command | State::AuthResponse(_) | State::Skip(_) => Phase::Command,
            State::Waiting(_) => Phase::Verdict,
            State::Handshake => Phase::Handshake,
            State::Data(_) | State::Chunk(_) => Phase::Data,
            State::Closed => Phase::Closed,
        }
    }

    /// Whether [`Self::input`] would use more octets now.
    pub fn wants_input(&self) -> bool {
        !matches!(
            self.state,
            State::Waiting(_) | State::Handshake | State::Closed
        )
    }

    /// Octets from the peer. They are kept while an answer is awaited; the driver should not read
    /// on then.
    pub fn input(&mut self, mut octets: &[u8]) {
        // Content is scanned where it stands: only what follows it is copied.
        if let State::Data(scanner) = &mut self.state
            && self.input.is_empty()
        {
            let scanned = scanner.scan(octets);
            octets = &octets[scanned.consumed..];
            self.data(scanned);
        }
        if !matches!(self.state, State::Closed) {
            self.input.extend_from_slice(octets);
            self.advance();
        }
    }

    /// What to do next; `None` until something happens.
    pub fn poll_action(&mut self) -> Option<Action> {
        if self.actions.is_empty() && self.out.is_empty() {
            // Commands that waited for their replies to be taken.
            self.advance();
        }
        if self.actions.is_empty() && !self.out.is_empty() {
            self.actions
                .push_back(Action::Send(self.out.split().freeze()));
        }
        self.actions.pop_front()
    }

    /// Something happened.
    pub fn handle(&mut self, event: Event) {
        match event {
            Event::Connected(tls) => {
                if let Some(facts) = tls {
                    self.secured(facts);
                }
                let greeting = format!("220 {} ESMTP Sealane\r\n", self.config.hostname);
                self.out.extend_from_slice(greeting.as_bytes());
            }
            Event::SpokeFirst => self.early(),
            Event::TlsEstablished(facts) => {
                // RFC 3207 section 4.2: all knowledge is discarded.
                self.secured(facts);
                self.helo = None;
                self.is_plain_smtp = false;
                self.submitter = None;
                self.neighbour = None;
                self.mechanisms.clear();
                self.future_release = None;
                self.state = State::Command;
                self.reset();
            }
            Event::KnownByNetwork(name) => {
                if self.tls.is_some() && self.config.listener.needs_auth() {
                    self.neighbour = Some(name);
                }
            }
            Event::Mechanisms(offered) => {
                if self.tls.is_some() {
                    self.mechanisms = offered;
                }
            }
            Event::FutureRelease(seconds, until) => {
                if self.tls.is_some() && self.config.listener.is_submission() {
                    self.future_release = Some(format!("FUTURERELEASE {seconds} {until}"));
                }
            }
            Event::Auth(outcome) => self.auth_done(outcome),
            Event::Verdict(verdict) => self.verdict(verdict),
            Event::Body(outcome) => self.body_done(outcome),
            Event::Timeout => {
                let text = format!("{} timeout, closing", self.config.hostname);
                let mut reply = Reply::new(421, (4, 4, 2), text);
                let fault = match &self.state {
                    State::Data(scanner) => Some(scanner.fault),
                    State::Chunk(_) => Some(self.chunks.as_ref().and_then(|c| c.fault)),
                    _ => None,
                };
                if let Some(fault) = fault {
                    // Who hears 421 sends the same again: what is refused anyway is better refused
                    // now.
                    reply = self.refusal(fault).unwrap_or(reply);
                    self.push(Action::BodyAborted);
                }
                self.reply(&reply);
                self.close();
            }
            Event::Shutdown => self.draining = true,
        }
        self.advance();
    }

    fn secured(&mut self, facts: TlsFacts) {
        self.tls = Some(facts);
        // Mail servers know how lines end.
        self.line_end = (!self.config.listener.is_submission()).then_some(LineEnd::CrLf);
    }

    // ---- output

    fn push(&mut self, action: Action) {
        if !self.out.is_empty() {
            self.actions
                .push_back(Action::Send(self.out.split().freeze()));
        }
        self.actions.push_back(action);
    }

    fn reply(&mut self, r: &Reply) {
        let mut lines = r.text.split('\n').peekable();
        while let Some(line) = lines.next() {
            let dash = if lines.peek().is_some() { '-' } else { ' ' };
            let (code, text) = (r.code, sanitize(line.as_bytes(), 400));
            // Memory takes whatever is written.
            let _ = match r.enhanced {
                Some(enhanced) => write!(self.out, "{code}{dash}{enhanced} {text}\r\n"),
                None => write!(self.out, "{code}{dash}{text}\r\n"),
            };
        }
    }

    fn say(&mut self, code: u16, enhanced: (u8, u16, u16), text: &str) {
        self.reply(&Reply::new(code, enhanced, text));
    }

    fn error(&mut self, code: u16, enhanced: (u8, u16, u16), text: &str) {
        self.refuse(&Reply::new(code, enhanced, text));
    }

    /// A refusal; only a permanent one is the peer's mistake.
    fn refuse(&mut self, r: &Reply) {
        self.reply(r);
        self.refused.push(Refused {
            reply: r.clone(),
            command: self.command.clone(),
            in_clear: self.tls.is_none() && r.code == TLS_FIRST.0,
        });
        self.errors += u32::from(r.code >= 500);
        if self.errors >= self.config.max_errors {
            self.say(421, (4, 7, 0), "Too many errors, closing");
            self.close();
        }
    }

    /// The peer does not listen, so replies mean nothing to it.
    fn early(&mut self) {
        self.error(554, (5, 5, 0), "You spoke before it was your turn, closing");
        if !matches!(self.state, State::Closed) {
            self.close();
        }
    }

    fn close(&mut self) {
        self.state = State::Closed;
        self.input.clear();
        self.push(Action::Close);
    }

    // ---- input

    fn advance(&mut self) {
        loop {
            match &mut self.state {
                State::Command | State::AuthResponse(_) => {
                    if self.draining
                        && matches!(self.state, State::Command)
                        && self.sender.is_none()
                    {
                        self.say(421, (4, 3, 2), "Service shutting down, closing");
                        self.close();
                        return;
                    }
                    if self.out.len() > REPLIES {
                        return;
                    }
                    let Some(line) = self.next_line() else { return };
                    self.lines += 1;
                    // Whatever else it is, it ends an AUTH exchange.
                    let state = std::mem::replace(&mut self.state, State::Command);
                    if matches!(state, State::Command) {
                        self.command.clear();
                    }
                    match (line, state) {
                        (Line::TooLong, State::AuthResponse(_)) => {
                            self.error(500, (5, 5, 6), "Authentication exchange line is too long");
                        }
                        (Line::TooLong, _) => self.error(500, (5, 5, 2), "Line too long"),
                        (Line::Bare, _) => {
                            let text = "Bare CR or LF in command: end every line with CRLF";
                            self.error(500, (5, 5, 2), text);
                        }
                        (Line::Text(text), State::AuthResponse(awaited)) => {
                            self.auth_response(awaited, &text);
                        }
                        (Line::Text(text), _) => self.line(&text),
                    }
                }
                State::Data(scanner) => {
                    if self.input.is_empty() {
                        return;
                    }
                    let scanned = scanner.scan(&self.input);
                    self.input.advance(scanned.consumed);
                    self.data(scanned);
                }
                State::Chunk(chunk) => {
                    if chunk.left > 0 && self.input.is_empty() {
                        return;
                    }
                    let octets = self.input.split_to(within(chunk.left, self.input.len()));
                    chunk.left -= octets.len() as u64;
                    let chunk = *chunk;
                    self.chunk_data(chunk, octets.freeze());
                }
                State::Skip(left) => {
                    if *left > 0 && self.input.is_empty() {
                        return;
                    }
                    let octets = within(*left, self.input.len());
                    self.input.advance(octets);
                    *left -= octets as u64;
                    if *left == 0 {
                        self.state = State::Command;
                    }
                }
                State::Waiting(_) | State::Handshake | State::Closed => return,
            }
        }
    }

    fn next_line(&mut self) -> Option<Line> {
        let exchange = matches!(self.state, State::AuthResponse(_))
            || self
                .input
                .get(..5)
                .is_some_and(|verb| verb.eq_ignore_ascii_case(b"AUTH "));
        let limit = if exchange {
            auth::LONGEST_LINE + 2
        } else {
            self.config.max_line
        };
        let Some(end) = memchr::memchr(b'\n', &self.input) else {
            if self.input.len() > limit {
                self.input.clear();
                self.skipping_line = true;
            }
            return None;
        };
        let line = self.input.split_to(end + 1);
        if std::mem::take(&mut self.skipping_line) || line.len() > limit {
            return Some(Line::TooLong);
        }
        let line_end = *self.line_end.get_or_insert_with(|| LineEnd::of(&line));
        Some(match line_end.strip(&line) {
            Some(text) => Line::Text(text.to_vec()),
            None => Line::Bare,
        })
    }

    fn line(&mut self, line: &[u8]) {
        let Some(text) = command(line) else {
            return self.not_ascii(line);
        };
        // RFC 5321 section 4.1.1: trailing white space is tolerated.
        let text = text.trim_end_matches([' ', '\t']);
        let (verb, argument) = text.split_once([' ', '\t']).unwrap_or((text, ""));
        let argument = argument.trim_start_matches([' ', '\t']);
        let verb = verb.to_ascii_uppercase();
        self.command = for_log(&verb, text);
        // Cross-protocol: a browser or worse speaks (CVE class of ALPACA).
        if ["GET", "POST", "PUT", "HEAD", "CONNECT", "OPTIONS", "PRI"].contains(&verb.as_str()) {
            self.say(554, (5, 5, 0), "This is not HTTP, closing");
            return self.close();
        }
        if self.tls.is_none() && !["EHLO", "NOOP", "STARTTLS", "QUIT"].contains(&verb.as_str()) {
            let (code, enhanced, text) = TLS_FIRST;
            return self.error(code, enhanced, text);
        }
        if self.tls.is_some() && verb == "BDAT" {
            // Whatever is wrong, its octets are no commands.
            return self.begin_chunk(argument);
        }
        // Who greets has to see first which extensions there are (RFC 2920 section 3.1).
        let waits = self.is_plain_smtp || ["EHLO", "HELO"].contains(&verb.as_str());
        if waits && self.config.refuses_early_talkers && !self.input.is_empty() {
            return self.early();
        }
        // RFC 4954 section 6.
        let before_auth = ["AUTH", "EHLO", "HELO", "NOOP", "RSET", "QUIT", "STARTTLS"];
        if self.tls.is_some() && self.unauthenticated() && !before_auth.contains(&verb.as_str()) {
            return self.error(530, (5, 7, 0), "Authentication required");
        }
        if ["EHLO", "HELO", "NOOP", "RSET", "VRFY"].contains(&verb.as_str()) {
            self.idle_commands += 1;
            if self.idle_commands > MAX_IDLE_COMMANDS {
                self.say(421, (4, 7, 0), "Too many commands without mail, closing");
                return self.close();
            }
        }
        match verb.as_str() {
            "EHLO" => self.ehlo(argument, true),
            "HELO" => self.ehlo(argument, false),
            "STARTTLS" => self.starttls(argument),
            "AUTH" => self.auth(argument),
            "MAIL" => self.mail(argument),
            "RCPT" => self.rcpt(argument),
            "DATA" => self.begin_data(argument),
            "RSET" if !argument.is_empty() => {
                self.error(501, (5, 5, 4), "RSET takes no parameter");
            }
            "RSET" => {
                self.reset();
                self.say(250, (2, 0, 0), "Ok");
            }
            "NOOP" => self.say(250, (2, 0, 0), "Ok"),
            "QUIT" => {
                self.say(221, (2, 0, 0), "Bye");
                self.close();
            }
            "VRFY" if argument.is_empty() => self.error(501, (5, 5, 4), "Syntax: VRFY address"),
            "VRFY" => self.say(252, (2, 5, 2), "Cannot verify, try to send"),
            "EXPN" | "HELP" | "TURN" | "ETRN" | "ATRN" | "BURL" | "SEND" | "SOML" | "SAML"
            | "XCLIENT" | "XFORWARD" => self.error(502, (5, 5, 1), "Command not implemented"),
            _ => self.error(500, (5, 5, 2), "Unknown command"),
        }
    }

    /// Addresses have a reply of their own (RFC 6531 section 3.5).
    fn not_ascii(&mut self, line: &[u8]) {
        if has_address(line) && !self.is_early() && !line.contains(&0) {
            self.refused_recipients += u32::from(line[0].eq_ignore_ascii_case(&b'R')) as usize;
            return self.error(553, (5, 6, 7), "Address is not in UTF-8");
        }
        self.error(500, (5, 5, 2), "Command is not ASCII");
    }

    fn ehlo(&mut self, argument: &str, extended: bool) {
        if argument.trim().is_empty() {
            return self.error(501, (5, 5, 4), "Syntax: EHLO hostname");
        }
        let clean: String = argument
            .chars()
            .take(255)
            .map(|c| {
                if c.is_ascii_alphanumeric() || "-._:[]".contains(c) {
                    c
                } else {
                    '?'
                }
            })
            .collect();
        self.helo = Some(clean);
        self.is_plain_smtp = !extended;
        self.reset();
        let host = self.config.hostname.clone();
        if !extended {
            return self.reply(&Reply::bare(250, host));
        }
        let mut lines = vec![host];
        if self.tls.is_none() {
            lines.push("STARTTLS".into());
        }
        lines.push("PIPELINING".into());
        lines.push(format!("SIZE {}", self.config.max_size));
        lines.push("8BITMIME".into());
        if self.tls.is_some() {
            let more = ["SMTPUTF8", "DSN", "CHUNKING", "BINARYMIME", "REQUIRETLS"];
            lines.extend(more.map(String::from));
            lines.push("DELIVERBY".into());
            lines.push(format!("LIMITS RCPTMAX={}", self.config.max_recipients));
            if self.config.listener.is_submission() {
                lines.push("MT-PRIORITY".into());
            }
            lines.extend(self.future_release.clone());
        }
        if self.tls.is_some() && self.may_authenticate() {
            lines.push(self.offer());
        }
        lines.push("ENHANCEDSTATUSCODES".into());
        self.reply(&Reply::bare(250, lines.join("\n")));
    }

    fn starttls(&mut self, argument: &str) {
        if self.tls.is_some() {
            return self.error(503, (5, 5, 1), "TLS is active already");
        }
        if !argument.is_empty() {
            return self.error(501, (5, 5, 4), "STARTTLS takes no parameter");
        }
        if !self.input.is_empty() && !mutant!(KeepsInputBehindStartTls) {
            // CVE-2011-0411: whatever stands behind STARTTLS in clear is an attack or a broken
            // client.
            self.say(554, (5, 5, 0), "Octets behind STARTTLS, closing");
            return self.close();
        }
        self.say(220, (2, 0, 0), "Ready to start TLS");
        self.push(Action::StartTls);
        self.state = State::Handshake;
    }
}

/// A command as text, if it may be one. The name that a machine gives itself need not be ASCII: it
/// decides nothing, and comes in whatever encoding the machine uses. Addresses may be UTF-8;
/// whether this message may have such is looked at later.
fn command(line: &[u8]) -> Option<Cow<'_, str>> {
    let verb = line.split(|b| matches!(b, b' ' | b'\t')).next()?;
    let greets = verb.eq_ignore_ascii_case(b"EHLO") || verb.eq_ignore_ascii_case(b"HELO");
    let addresses = || has_address(line) && std::str::from_utf8(line).is_ok();
    let good = (greets || line.is_ascii() || addresses()) && !line.contains(&0);
    good.then(|| String::from_utf8_lossy(line))
}

/// What may be said of a command. A client that lost its place in AUTH sends a password as one.
fn for_log(verb: &str, text: &str) -> String {
    match verb {
        "MAIL" | "RCPT" | "EHLO" | "HELO" => sanitize(text.as_bytes(), 400),
        "STARTTLS" | "AUTH" | "DATA" | "BDAT" | "RSET" | "NOOP" | "QUIT" | "VRFY" | "EXPN"
        | "HELP" | "ETRN" | "XCLIENT" | "XFORWARD" => verb.to_owned(),
        _ => String::new(),
    }
}

/// Whether it is MAIL or RCPT.
fn has_address(line: &[u8]) -> bool {
    let verb = line.get(..5).map(<[u8]>::to_ascii_uppercase);
    matches!(verb.as_deref(), Some(b"MAIL " | b"RCPT "))
}

/// How many of `there` octets belong to a chunk with so many `left`.
fn within(left: u64, there: usize) -> usize {
    usize::try_from(left).map_or(there, |left| left.min(there))
}

enum Line {
    Text(Vec<u8>),
    TooLong,
    Bare,
}
