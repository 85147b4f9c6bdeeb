//! Targets that run whole SMTP sessions. They answer the session's requests, sometimes with a
//! rejection, and assert the rules of each side.
use crate::parsers::clean;
use bytes::BytesMut;
use sealane_smtp::{
    Durable,
    client::{self, ClientConfig, ClientSession, DotStuffer, Needs, PeerKind, RecipientOutcome},
    server::{Action, AuthOutcome, BodyOutcome, Event, Listener, Mechanism, ServerConfig, ServerSession, Verdict},
};
use sealane_types::{MessageId, Reply, ShardId, TlsFacts};
use std::sync::Arc;

/// The maximum input length for a message. It stays within the server's size limit even if every
/// byte becomes a CRLF.
const MAX_CONTENT_BYTES: usize = 45_000;

/// A server that keeps its mail in memory.
struct Server {
    session: ServerSession,
    listener: Listener,
    /// Whether TLS is established.
    secure: bool,
    /// Whether the client has logged in.
    authenticated: bool,
    closed: bool,
    /// The outcomes of the next policy checks, one bit each. A 0 bit rejects.
    decisions: u32,
    body: Vec<u8>,
    stored: Vec<Vec<u8>>,
}

impl Server {
    fn new(listener: Listener, decisions: u32) -> Self {
        let config = ServerConfig {
            hostname: "mx.example".into(),
            listener,
            max_size: 100_000,
            max_recipients: 100,
            max_line: 4096,
            max_errors: 20,
            max_auth_failures: 3,
            refuses_early_talkers: false,
        };
        let secure = listener == Listener::Submissions;
        let mut session = ServerSession::new(Arc::new(config));
        session.handle(Event::Connected(secure.then(TlsFacts::default)));
        Self {
            session,
            listener,
            secure,
            authenticated: false,
            closed: false,
            decisions,
            body: Vec::new(),
            stored: Vec::new(),
        }
    }

    fn next_decision(&mut self) -> bool {
        self.decisions = self.decisions.rotate_right(1);
        self.decisions & 1 == 1
    }

    fn verdict(&mut self) {
        let verdict =
            if self.next_decision() { Verdict::Accept } else { Verdict::Reply(Reply::new(550, (5, 7, 1), "no")) };
        self.session.handle(Event::Verdict(verdict));
    }

    /// Asserts that a mail transaction begins only after TLS, and after AUTH where that is
    /// required.
    fn assert_admitted(&self) {
        assert!(self.secure && (self.authenticated || self.listener == Listener::Mx));
    }

    /// Performs all pending actions, and returns the server's replies.
    fn run(&mut self) -> Vec<u8> {
        let mut wire_bytes = Vec::new();
        while let Some(action) = self.session.poll_action() {
            assert!(!self.closed, "{action:?} after the end");
            match action {
                Action::Send(bytes) => wire_bytes.extend_from_slice(&bytes),
                Action::StartTls => {
                    assert!(!self.secure);
                    self.secure = true;
                    self.session.handle(Event::TlsEstablished(TlsFacts::default()));
                    self.session.handle(Event::Mechanisms(Mechanism::ALL.to_vec()));
                }
                Action::Authenticate { .. } | Action::Respond { .. } => {
                    assert!(self.secure && !self.authenticated);
                    self.authenticated = self.next_decision();
                    let outcome =
                        if self.authenticated { AuthOutcome::Accepted("ann".into()) } else { AuthOutcome::Rejected };
                    self.session.handle(Event::Auth(outcome));
                }
                Action::CheckMail { .. } | Action::CheckRcpt { .. } | Action::BeginData => {
                    self.assert_admitted();
                    self.verdict();
                }
                Action::BodyData(bytes) => self.body.extend_from_slice(&bytes),
                Action::ConvertedBodyData { converted, .. } => self.body.extend(converted),
                Action::BodyEnd => {
                    self.assert_admitted();
                    let body = std::mem::take(&mut self.body);
                    // Every line must end in CRLF, with no bare CR or LF, so that no later server
                    // can mistake content for the end of the data.
                    assert!(body == clean(&body) && (body.is_empty() || body.ends_with(b"\n")));
                    self.stored.push(body);
                    let id = MessageId::new(ShardId::new(1).unwrap(), 0, [0; 9]);
                    let outcome = BodyOutcome::Durable(Durable::acknowledged(id));
                    self.session.handle(Event::Body(outcome));
                }
                Action::BodyAborted | Action::Reset => self.body.clear(),
                Action::Close => self.closed = true,
            }
        }
        for line in wire_bytes.split_inclusive(|b| *b == b'\n') {
            // RFC 5321 section 4.5.3.1.5.
            assert!(line.len() <= 512 && line.ends_with(b"\r\n"), "{line:?}");
            let code = line[..3].iter().all(u8::is_ascii_digit);
            assert!(code && b" -".contains(&line[3]), "{line:?}");
        }
        wire_bytes
    }

    fn receive(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.session.input(bytes);
        self.run()
    }
}

/// Feeds the input to a server session. The first byte selects the listener (0 to 2, or 3 to 5 to
/// begin with STARTTLS), and the second sets the size of each read.
pub(crate) fn server(bytes: &[u8]) {
    let [mode, cut, wire_bytes @ ..] = bytes else {
        return;
    };
    let listener = [Listener::Mx, Listener::Submission, Listener::Submissions][usize::from(mode % 3)];
    let mut server = Server::new(listener, !0 ^ (u32::from(mode / 6) << 3));
    server.run();
    if mode % 6 > 2 && listener != Listener::Submissions {
        server.receive(b"EHLO a.example\r\nSTARTTLS\r\n");
    }
    for piece in wire_bytes.chunks(usize::from(*cut) + 1) {
        server.receive(piece);
    }
    if !server.closed {
        server.session.handle(Event::Timeout);
        server.run();
    }
}

/// A client with a message for three mailboxes, which it offers at most three times.
struct Client {
    session: ClientSession,
    secure: bool,
    closed: bool,
    begun: usize,
    done: Vec<Vec<RecipientOutcome>>,
    content: Vec<u8>,
}

const RECIPIENTS: [&str; 3] = ["bob@b.example", "\"eve x\"@b.example", "ann@b.example"];

impl Client {
    fn new(logs_in: bool, content: Vec<u8>) -> Self {
        let login = client::Login { username: "app".into(), secret: client::Secret::Password("correct horse".into()) };
        let config = ClientConfig {
            hostname: "us.example".into(),
            implicit_tls: false,
            peer: PeerKind::Smarthost,
            login: logs_in.then(|| Arc::new(login)),
        };
        Self { session: ClientSession::new(config), secure: false, closed: false, begun: 0, done: Vec::new(), content }
    }

    fn begin(&mut self) {
        if self.begun == 3 {
            return self.session.quit();
        }
        self.begun += 1;
        let to = |address: &str| client::Recipient { address: address.into(), ..Default::default() };
        self.session.begin(client::Transaction {
            reverse_path: "ann@us.example".into(),
            recipients: RECIPIENTS.map(to).into(),
            needs: Needs { size: self.content.len() as u64, ..Default::default() },
            ..Default::default()
        });
    }

    /// Performs all pending actions, and returns the bytes that the client sends.
    fn run(&mut self) -> Vec<u8> {
        let mut wire_bytes = BytesMut::new();
        while let Some(action) = self.session.poll_action() {
            assert!(!self.closed, "{action:?} after the end");
            match action {
                client::Action::Send(bytes) => {
                    let text = String::from_utf8_lossy(&bytes);
                    let in_clear = |line: &str| ["EHLO us.example", "STARTTLS", "QUIT"].contains(&line);
                    // INV-1: only EHLO, STARTTLS and QUIT may be sent without TLS.
                    assert!(self.secure || text.lines().all(in_clear), "{text}");
                    wire_bytes.extend_from_slice(&bytes);
                }
                client::Action::StartTls => {
                    self.secure = true;
                    self.session.tls_established();
                }
                client::Action::Ready => self.begin(),
                client::Action::SendBody => {
                    let mut stuffer = DotStuffer::default();
                    for piece in self.content.chunks(7) {
                        stuffer.stuff(piece, &mut wire_bytes);
                    }
                    stuffer.finish(&mut wire_bytes);
                    self.session.body_sent();
                }
                client::Action::SendChunk(command) => {
                    assert!(self.secure, "{command:?}");
                    wire_bytes.extend_from_slice(&command);
                    wire_bytes.extend_from_slice(&self.content);
                    self.session.body_sent();
                }
                client::Action::Done(outcomes) => {
                    assert_eq!(outcomes.len(), RECIPIENTS.len());
                    self.done.push(outcomes);
                }
                client::Action::Close(_) => self.closed = true,
            }
        }
        wire_bytes.to_vec()
    }
}

/// Feeds the input to a client session. The client authenticates if the first byte is odd, and the
/// second byte sets the size of each read.
pub(crate) fn client(bytes: &[u8]) {
    let [mode, cut, wire_bytes @ ..] = bytes else {
        return;
    };
    let mut client = Client::new(mode % 2 == 1, b".x\r\n".to_vec());
    for piece in wire_bytes.chunks(usize::from(*cut) + 1) {
        client.session.input(piece);
        client.run();
    }
    if !client.closed {
        client.session.lost("gone");
        client.run();
    }
    assert!(client.closed && client.done.len() == client.begun);
}

/// Sends the input from our client to our server with DATA, and checks that it arrives unchanged.
pub(crate) fn delivery(bytes: &[u8]) {
    let mut content = clean(&bytes[..bytes.len().min(MAX_CONTENT_BYTES)]);
    let cut = bytes.len() % 50 + 1;
    let mut client = Client::new(false, content.clone());
    let mut server = Server::new(Listener::Mx, !0);
    let mut replies = server.run();
    while !replies.is_empty() {
        client.session.input(&replies);
        let wire_bytes = client.run();
        replies = wire_bytes.chunks(cut).flat_map(|piece| server.receive(piece)).collect();
    }
    if !content.is_empty() && !content.ends_with(b"\n") {
        content.extend_from_slice(b"\r\n");
    }
    assert_eq!((client.done.len(), server.stored.len()), (3, 3));
    assert!(server.stored.iter().all(|stored| *stored == content));
}

/// Sends the input to our server in BDAT chunks, and checks that it arrives unchanged.
pub(crate) fn chunks(bytes: &[u8]) {
    let mut content = clean(&bytes[..bytes.len().min(MAX_CONTENT_BYTES)]);
    let mut server = Server::new(Listener::Mx, !0);
    server.run();
    server.receive(b"EHLO a.example\r\nSTARTTLS\r\n");
    let mut wire_bytes = b"EHLO a.example\r\nMAIL FROM:<>\r\nRCPT TO:<bob@b.example>\r\n".to_vec();
    let length = bytes.first().map_or(1, |b| usize::from(*b) * 10 + 1);
    for chunk in content.chunks(length) {
        wire_bytes.extend(format!("BDAT {}\r\n", chunk.len()).bytes());
        wire_bytes.extend_from_slice(chunk);
    }
    wire_bytes.extend_from_slice(b"BDAT 0 LAST\r\n");
    for piece in wire_bytes.chunks(bytes.len() % 90 + 1) {
        server.receive(piece);
    }
    if !content.is_empty() && !content.ends_with(b"\n") {
        content.extend_from_slice(b"\r\n");
    }
    assert!(server.stored == [content]);
}
