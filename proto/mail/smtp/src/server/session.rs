//! The state machine of one inbound connection: line parsing, replies and command sequencing.
mod auth;
mod chunks;
mod transaction;

use super::{
    Action, Event, Mechanism, Phase, Refused, ServerConfig,
    chunk::{Chunk, ChunkScanner},
    data::{CrRepair, DataScanner},
    line_end::LineEnd,
};
use auth::ExpectedResponse;
use bytes::{Buf, BytesMut};
use sealane_mutants::mutant;
use sealane_types::{DomainName, Reply, ReversePath, TlsFacts, sanitize};
use std::{borrow::Cow, collections::VecDeque, fmt::Write as _, sync::Arc};

#[derive(Debug)]
enum State {
    Command,
    AuthResponse(ExpectedResponse),
    /// Waiting for the driver to answer this request.
    Waiting(DriverRequest),
    Handshake,
    Data(DataScanner),
    /// Receiving the content of a BDAT chunk.
    Chunk(Chunk),
    /// Discarding this many remaining bytes of a rejected BDAT chunk.
    Skip(u64),
    Closed,
}

/// A request to the driver that has not been answered yet.
#[derive(Debug)]
enum DriverRequest {
    /// An AUTH step, with its mechanism, or `None` for PLAIN and LOGIN.
    Auth(Option<Mechanism>),
    /// A MAIL command: the reverse-path, and whether SMTPUTF8 was given.
    Mail(ReversePath, bool),
    Rcpt,
    Data,
    /// The first BDAT chunk of a message.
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
    /// Whether the client is a program on this machine.
    is_local: bool,
    /// The session's line ending, or `None` if the next command line decides it.
    line_end: Option<LineEnd>,
    helo: Option<String>,
    /// Whether the client greeted with HELO, and so may use no extension, not even PIPELINING.
    is_plain_smtp: bool,
    submitter: Option<String>,
    /// The submitter name that the client has without AUTH, because it is in a trusted network.
    network_submitter: Option<String>,
    /// Whether addresses must be fully qualified (RFC 6409 section 4.2).
    needs_qualified_addresses: bool,
    /// The domain that completes an address without one.
    default_domain: Option<DomainName>,
    replaces_bare_host: bool,
    sender: Option<ReversePath>,
    /// Whether the current transaction uses SMTPUTF8, which allows non-ASCII addresses.
    utf8: bool,
    /// Whether the current transaction declared BODY=BINARYMIME.
    binary: bool,
    /// What [`Event::OwnMail`] or [`Event::PossiblyOwnMail`] has allowed for this message.
    cr_repair: CrRepair,
    has_repaired_cr: bool,
    /// The scanner for the current message, once its first BDAT chunk has been accepted.
    chunks: Option<ChunkScanner>,
    recipients: usize,
    refused_recipients: usize,
    size: u64,
    too_big: bool,
    /// The reply for the content that was last aborted, until the driver takes it.
    content_refusal: Option<Reply>,
    skipping_line: bool,
    errors: u32,
    auth_failures: u32,
    /// The AUTH mechanisms offered in addition to PLAIN and LOGIN.
    mechanisms: Vec<Mechanism>,
    /// The FUTURERELEASE line of the EHLO reply, if the extension is offered.
    future_release: Option<String>,
    /// The number of EHLO, HELO, NOOP, RSET and VRFY commands since the last accepted message.
    idle_commands: u32,
    lines: u64,
    draining: bool,
    /// The current command, in the form that [`Refused`] logs.
    command: String,
    refused: Vec<Refused>,
}

/// The maximum number of EHLO, HELO, NOOP, RSET and VRFY commands between two accepted messages, as
/// in Postfix.
const MAX_IDLE_COMMANDS: u32 = 100;
/// The bytes of unsent replies beyond which the session stops processing pipelined commands.
const MAX_UNSENT_REPLY_BYTES: usize = 16 << 10;
const STARTTLS_REQUIRED: (u16, (u8, u16, u16), &str) = (530, (5, 7, 0), "Must issue a STARTTLS command first");

impl ServerSession {
    /// Creates a session. It sends its greeting on [`Event::Connected`].
    pub fn new(config: Arc<ServerConfig>) -> Self {
        Self {
            needs_qualified_addresses: config.listener.needs_auth(),
            default_domain: None,
            replaces_bare_host: false,
            config,
            state: State::Command,
            input: BytesMut::new(),
            actions: VecDeque::new(),
            out: BytesMut::new(),
            tls: None,
            is_local: false,
            line_end: Some(LineEnd::CrLf),
            helo: None,
            is_plain_smtp: false,
            submitter: None,
            network_submitter: None,
            sender: None,
            utf8: false,
            binary: false,
            cr_repair: CrRepair::Nowhere,
            has_repaired_cr: false,
            chunks: None,
            recipients: 0,
            refused_recipients: 0,
            size: 0,
            too_big: false,
            content_refusal: None,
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

    /// Returns the commands that were rejected since the previous call.
    pub fn take_refused(&mut self) -> Vec<Refused> {
        std::mem::take(&mut self.refused)
    }

    /// Returns the reply that the client gets for the content that [`Action::BodyAborted`] has just
    /// ended.
    pub fn take_content_refusal(&mut self) -> Option<Reply> {
        self.content_refusal.take()
    }

    fn abort_content(&mut self, refusal: Option<Reply>) {
        self.content_refusal = refusal;
        self.push(Action::BodyAborted);
    }

    /// The EHLO argument, sanitised; for the Received header.
    pub fn helo(&self) -> &str {
        self.helo.as_deref().unwrap_or("unknown")
    }
    /// Returns the parameters of the TLS session, once it is established.
    pub fn tls(&self) -> Option<&TlsFacts> {
        self.tls.as_ref()
    }
    /// Returns the authenticated user, or else the submitter name of the client's trusted network.
    pub fn submitter(&self) -> Option<&str> {
        self.submitter.as_deref().or(self.network_submitter.as_deref())
    }
    /// Returns whether the submitter is identified only by its trusted network, without AUTH.
    pub fn is_by_network(&self) -> bool {
        self.submitter.is_none() && self.network_submitter.is_some()
    }
    /// Returns the protocol name for the "with" clause of the Received field (RFC 3848, RFC 6531
    /// section 4.3).
    pub fn protocol(&self) -> &'static str {
        match (self.utf8, self.submitter.is_some()) {
            (false, false) => "ESMTPS",
            (false, true) => "ESMTPSA",
            (true, false) => "UTF8SMTPS",
            (true, true) => "UTF8SMTPSA",
        }
    }

    /// Returns whether the current message exceeds the size limit.
    pub fn is_too_big(&self) -> bool {
        self.too_big
    }
    /// Returns whether the current message has binary content, which DATA could not carry.
    pub fn is_binary(&self) -> bool {
        self.chunks.as_ref().is_some_and(|c| c.binary)
    }
    /// Returns the number of complete command lines received. The driver measures progress by it,
    /// so that a trickle of bytes does not keep a session alive.
    pub fn lines(&self) -> u64 {
        self.lines
    }
    /// Returns whether the client has yet to start TLS, or to authenticate where that is required.
    pub fn is_early(&self) -> bool {
        self.needs_tls() || self.unauthenticated()
    }

    fn needs_tls(&self) -> bool {
        self.tls.is_none() && !self.is_local
    }

    /// Returns what the session is waiting for.
    pub fn phase(&self) -> Phase {
        match self.state {
            State::Command | State::AuthResponse(_) | State::Skip(_) => Phase::Command,
            State::Waiting(_) => Phase::Verdict,
            State::Handshake => Phase::Handshake,
            State::Data(_) | State::Chunk(_) => Phase::Data,
            State::Closed => Phase::Closed,
        }
    }

    /// Processes bytes received from the client. They are only buffered while the session waits for
    /// the driver, so the driver should not read more during that time.
    pub fn input(&mut self, mut bytes: &[u8]) {
        // Scan DATA content in place. Only the bytes after its end are copied into the input
        // buffer.
        if let State::Data(scanner) = &mut self.state
            && self.input.is_empty()
        {
            let scanned = scanner.scan(bytes);
            bytes = &bytes[scanned.consumed..];
            self.data(scanned);
        }
        if !matches!(self.state, State::Closed) {
            self.input.extend_from_slice(bytes);
            self.advance();
        }
    }

    /// Returns the next action for the driver, or `None` until there is more input or an event.
    pub fn poll_action(&mut self) -> Option<Action> {
        if self.actions.is_empty() && self.out.is_empty() {
            // Resume pipelined commands that were paused because too many replies were unsent.
            self.advance();
        }
        if self.actions.is_empty() && !self.out.is_empty() {
            self.actions.push_back(Action::Send(self.out.split().freeze()));
        }
        self.actions.pop_front()
    }

    /// Processes an event from the driver.
    pub fn handle(&mut self, event: Event) {
        match event {
            Event::Connected(tls) => {
                if let Some(facts) = tls {
                    self.secured(facts);
                }
                let greeting = format!("220 {} ESMTP Sealane\r\n", self.config.hostname);
                self.out.extend_from_slice(greeting.as_bytes());
            }
            Event::ConnectedLocally => {
                self.is_local = true;
                self.line_end = None;
                self.needs_qualified_addresses = false;
                self.default_domain = DomainName::parse("localhost").ok();
                self.handle(Event::Connected(None));
            }
            Event::EarlyTalker => self.reject_early_talker(),
            Event::TlsEstablished(facts) => {
                // Discard everything that was learnt before TLS (RFC 3207 section 4.2).
                self.secured(facts);
                self.helo = None;
                self.is_plain_smtp = false;
                self.submitter = None;
                self.network_submitter = None;
                self.mechanisms.clear();
                self.future_release = None;
                self.state = State::Command;
                self.reset();
            }
            Event::TrustedNetwork(name) => {
                if self.tls.is_some() && self.config.listener.needs_auth() {
                    self.network_submitter = Some(name);
                }
            }
            Event::Submitter { default_domain, replaces_bare_host } => {
                if self.tls.is_some() {
                    self.needs_qualified_addresses = true;
                    self.default_domain = default_domain;
                    self.replaces_bare_host = replaces_bare_host;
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
            Event::OwnMail => self.cr_repair = CrRepair::Everywhere,
            Event::PossiblyOwnMail => self.cr_repair = CrRepair::InBody,
            Event::Auth(outcome) => self.auth_done(outcome),
            Event::Verdict(verdict) => self.verdict(verdict),
            Event::Body(outcome) => self.body_done(outcome),
            Event::SubmittedLocally(text) => {
                if self.is_local && matches!(self.state, State::Waiting(DriverRequest::Body)) {
                    self.accept_message(&text);
                }
            }
            Event::Timeout => {
                let text = format!("{} timeout, closing", self.config.hostname);
                let mut reply = Reply::new(421, (4, 4, 2), text);
                let fault = match &self.state {
                    State::Data(scanner) => Some(scanner.fault),
                    State::Chunk(_) => Some(self.chunks.as_ref().and_then(|c| c.fault)),
                    _ => None,
                };
                if let Some(fault) = fault {
                    // After 421 the client would send the same message again. If it is going to be
                    // rejected anyway, send that rejection instead.
                    reply = self.refusal(fault).unwrap_or(reply);
                    self.abort_content(Some(reply.clone()));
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
        // Mail servers must use CRLF. A submission client chooses the line ending with its first
        // command over TLS.
        self.line_end = (!self.config.listener.is_submission()).then_some(LineEnd::CrLf);
    }

    // ---- output

    fn push(&mut self, action: Action) {
        if !self.out.is_empty() {
            self.actions.push_back(Action::Send(self.out.split().freeze()));
        }
        self.actions.push_back(action);
    }

    fn reply(&mut self, r: &Reply) {
        let mut lines = r.text.split('\n').peekable();
        while let Some(line) = lines.next() {
            let dash = if lines.peek().is_some() { '-' } else { ' ' };
            let code = r.code;
            let text = sanitize(line.as_bytes(), 400);
            // Writing to a memory buffer cannot fail.
            let _ = match r.enhanced {
                Some(enhanced) => write!(self.out, "{code}{dash}{enhanced} {text}\r\n"),
                None => write!(self.out, "{code}{dash}{text}\r\n"),
            };
        }
    }

    fn send_reply(&mut self, code: u16, enhanced: (u8, u16, u16), text: &str) {
        self.reply(&Reply::new(code, enhanced, text));
    }

    fn error(&mut self, code: u16, enhanced: (u8, u16, u16), text: &str) {
        self.refuse(&Reply::new(code, enhanced, text));
    }

    /// Sends and records a rejection. Only a 5xx reply counts towards the client's error limit.
    fn refuse(&mut self, r: &Reply) {
        self.reply(r);
        self.refused.push(Refused {
            reply: r.clone(),
            command: self.command.clone(),
            in_clear: self.tls.is_none() && r.code == STARTTLS_REQUIRED.0,
        });
        self.errors += u32::from(r.code >= 500);
        if self.errors >= self.config.max_errors {
            self.send_reply(421, (4, 7, 0), "Too many errors, closing");
            self.close();
        }
    }

    /// Rejects and disconnects a client that sent data without waiting for our greeting or reply.
    fn reject_early_talker(&mut self) {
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
                    if self.draining && matches!(self.state, State::Command) && self.sender.is_none() {
                        self.send_reply(421, (4, 3, 2), "Service shutting down, closing");
                        self.close();
                        return;
                    }
                    if self.out.len() > MAX_UNSENT_REPLY_BYTES {
                        return;
                    }
                    let Some(line) = self.next_line() else { return };
                    self.lines += 1;
                    // Any line, even an invalid one, ends the wait for an AUTH response.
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
                        (Line::Text(text), State::AuthResponse(expected)) => {
                            self.auth_response(expected, &text);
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
                    let bytes = self.input.split_to(chunk_bytes(chunk.left, self.input.len()));
                    chunk.left -= bytes.len() as u64;
                    let chunk = *chunk;
                    self.chunk_data(chunk, bytes.freeze());
                }
                State::Skip(left) => {
                    if *left > 0 && self.input.is_empty() {
                        return;
                    }
                    let bytes = chunk_bytes(*left, self.input.len());
                    self.input.advance(bytes);
                    *left -= bytes as u64;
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
            || self.input.get(..5).is_some_and(|verb| verb.eq_ignore_ascii_case(b"AUTH "));
        let limit = if exchange { auth::MAX_LINE_BYTES + 2 } else { self.config.max_line };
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
        // An HTTP request here suggests a cross-protocol attack through a browser, such as ALPACA.
        if ["GET", "POST", "PUT", "HEAD", "CONNECT", "OPTIONS", "PRI"].contains(&verb.as_str()) {
            self.send_reply(554, (5, 5, 0), "This is not HTTP, closing");
            return self.close();
        }
        if self.needs_tls() && !["EHLO", "NOOP", "STARTTLS", "QUIT"].contains(&verb.as_str()) {
            let (code, enhanced, text) = STARTTLS_REQUIRED;
            return self.error(code, enhanced, text);
        }
        if verb == "BDAT" {
            // Handle BDAT before the checks below: even a rejected chunk must be skipped, so that
            // its bytes are not parsed as commands.
            return self.begin_chunk(argument);
        }
        // A client must wait for the reply to EHLO before it pipelines, and may not pipeline at all
        // after HELO (RFC 2920 section 3.1).
        let waits = self.is_plain_smtp || ["EHLO", "HELO"].contains(&verb.as_str());
        if waits && self.config.refuses_early_talkers && !self.input.is_empty() {
            return self.reject_early_talker();
        }
        // The commands that are allowed before authentication (RFC 4954 section 6).
        let before_auth = ["AUTH", "EHLO", "HELO", "NOOP", "RSET", "QUIT", "STARTTLS"];
        if self.tls.is_some() && self.unauthenticated() && !before_auth.contains(&verb.as_str()) {
            return self.error(530, (5, 7, 0), "Authentication required");
        }
        if ["EHLO", "HELO", "NOOP", "RSET", "VRFY"].contains(&verb.as_str()) {
            self.idle_commands += 1;
            if self.idle_commands > MAX_IDLE_COMMANDS {
                self.send_reply(421, (4, 7, 0), "Too many commands without mail, closing");
                return self.close();
            }
        }
        match verb.as_str() {
            "EHLO" => self.ehlo(argument, true),
            "HELO" => self.ehlo(argument, false),
            "STARTTLS" | "AUTH" if self.is_local => self.error(502, (5, 5, 1), "Not needed on this machine"),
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
                self.send_reply(250, (2, 0, 0), "Ok");
            }
            "NOOP" => self.send_reply(250, (2, 0, 0), "Ok"),
            "QUIT" => {
                self.send_reply(221, (2, 0, 0), "Bye");
                self.close();
            }
            "VRFY" if argument.is_empty() => self.error(501, (5, 5, 4), "Syntax: VRFY address"),
            "VRFY" => self.send_reply(252, (2, 5, 2), "Cannot verify, try to send"),
            "EXPN" | "HELP" | "TURN" | "ETRN" | "ATRN" | "BURL" | "SEND" | "SOML" | "SAML" | "XCLIENT" | "XFORWARD" => {
                self.error(502, (5, 5, 1), "Command not implemented")
            }
            _ => self.error(500, (5, 5, 2), "Unknown command"),
        }
    }

    /// Rejects a command line with invalid characters. An invalid address in MAIL or RCPT has its
    /// own reply code (RFC 6531 section 3.5).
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
            .map(|c| if c.is_ascii_alphanumeric() || "-._:[]".contains(c) { c } else { '?' })
            .collect();
        self.helo = Some(clean);
        self.is_plain_smtp = !extended;
        self.reset();
        let host = self.config.hostname.clone();
        if !extended {
            return self.reply(&Reply::bare(250, host));
        }
        let mut lines = vec![host];
        if self.needs_tls() {
            lines.push("STARTTLS".into());
        }
        lines.push("PIPELINING".into());
        lines.push(format!("SIZE {}", self.config.max_size));
        lines.push("8BITMIME".into());
        // Postfix bounces mail that needs SMTPUTF8 without trying STARTTLS, unless the first reply
        // offers it.
        lines.push("SMTPUTF8".into());
        if self.tls.is_some() {
            let more = ["DSN", "CHUNKING", "BINARYMIME", "REQUIRETLS"];
            lines.extend(more.map(String::from));
            lines.push("DELIVERBY".into());
            lines.push(format!("LIMITS RCPTMAX={}", self.config.max_recipients));
            if self.config.listener.is_submission() {
                lines.push("MT-PRIORITY".into());
            }
            lines.extend(self.future_release.clone());
        }
        if self.tls.is_some() && self.may_authenticate() {
            lines.push(self.auth_line());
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
            // Plaintext that is pipelined after STARTTLS is a command injection (CVE-2011-0411), or
            // comes from a broken client.
            self.send_reply(554, (5, 5, 0), "Bytes after STARTTLS, closing");
            return self.close();
        }
        self.send_reply(220, (2, 0, 0), "Ready to start TLS");
        self.push(Action::StartTls);
        self.state = State::Handshake;
    }
}

/// Decodes a command line, or returns `None` if it has characters that are not allowed.
///
/// The argument of EHLO and HELO may be in any encoding, because clients send their machine's name
/// as it is and nothing depends on it. MAIL and RCPT may be UTF-8; whether the transaction uses
/// SMTPUTF8 is checked later. All other commands must be ASCII.
fn command(line: &[u8]) -> Option<Cow<'_, str>> {
    let verb = line.split(|b| matches!(b, b' ' | b'\t')).next()?;
    let greets = verb.eq_ignore_ascii_case(b"EHLO") || verb.eq_ignore_ascii_case(b"HELO");
    let addresses = || has_address(line) && std::str::from_utf8(line).is_ok();
    let good = (greets || line.is_ascii() || addresses()) && !line.contains(&0);
    good.then(|| String::from_utf8_lossy(line))
}

/// Returns the part of a command that is safe to log. An unknown command is omitted, because a
/// client that is out of step in an AUTH exchange sends its password as a command.
fn for_log(verb: &str, text: &str) -> String {
    match verb {
        "MAIL" | "RCPT" | "EHLO" | "HELO" => sanitize(text.as_bytes(), 400),
        "STARTTLS" | "AUTH" | "DATA" | "BDAT" | "RSET" | "NOOP" | "QUIT" | "VRFY" | "EXPN" | "HELP" | "ETRN"
        | "XCLIENT" | "XFORWARD" => verb.to_owned(),
        _ => String::new(),
    }
}

/// Returns whether the line is a MAIL or RCPT command.
fn has_address(line: &[u8]) -> bool {
    let verb = line.get(..5).map(<[u8]>::to_ascii_uppercase);
    matches!(verb.as_deref(), Some(b"MAIL " | b"RCPT "))
}

/// Returns how many of the `available` bytes belong to a chunk that has `left` bytes
/// remaining.
fn chunk_bytes(left: u64, available: usize) -> usize {
    usize::try_from(left).map_or(available, |left| left.min(available))
}

enum Line {
    Text(Vec<u8>),
    TooLong,
    Bare,
}
