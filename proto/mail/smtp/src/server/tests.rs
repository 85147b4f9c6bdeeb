//! Tests of the server session. Each plays an SMTP conversation that shows one rule.
mod auth;
mod default_domain;
mod devices;
mod early;
mod extensions;
mod smuggling;

use super::*;
use bytes::Bytes;
use proptest::prelude::*;
use sealane_types::{MessageId, ShardId, TlsFacts};
use std::sync::Arc;

fn config(listener: Listener) -> Arc<ServerConfig> {
    Arc::new(ServerConfig {
        hostname: "mx.example".into(),
        listener,
        max_size: 1000,
        max_recipients: 100,
        max_line: 4096,
        max_errors: 20,
        max_auth_failures: 3,
        refuses_early_talkers: false,
    })
}

#[test]
fn rejected_commands_are_recorded_without_secrets() {
    let mut p = Peer::new(Listener::Submission);
    p.send("EHLO a.example\r\nMAIL FROM:<a@b.example>\r\nAUTH PLAIN AGRlbW8Ac2VjcmV0\r\n");
    let take_refusals = |p: &mut Peer| {
        let refused = p.session.take_refused().into_iter().map(|r| (r.command, r.reply.code, r.in_clear));
        refused.collect::<Vec<_>>()
    };
    let in_clear = |command: &str| (command.to_owned(), 530, true);
    assert_eq!(take_refusals(&mut p), [in_clear("MAIL FROM:<a@b.example>"), in_clear("AUTH")]);
    let mut p = Peer::authenticated();
    p.send("RCPT TO:<a@b.example>\r\nc2VjcmV0\r\nNOOP\r\nRCPT\r\nbare\n\r\n");
    let inside: Vec<_> = take_refusals(&mut p).into_iter().map(|r| (r.0, r.2)).collect();
    let expected = ["RCPT TO:<a@b.example>", "", "RCPT", "", ""];
    assert_eq!(inside, expected.map(|c| (c.to_owned(), false)));
    assert!(take_refusals(&mut p).is_empty());
}

/// A test driver that accepts every request of the session, and records its replies and the stored
/// messages.
struct Peer {
    session: ServerSession,
    output: String,
    stored: Vec<Vec<u8>>,
    body: Vec<u8>,
    asked: Vec<String>,
    /// The parameters of the latest MAIL command. `rcpt` has those of the latest RCPT.
    mail: crate::MailParameters,
    rcpt: crate::RcptParameters,
    closed: bool,
    start_tls: bool,
}

impl Peer {
    fn new(listener: Listener) -> Self {
        Self::with(config(listener))
    }

    fn with(config: Arc<ServerConfig>) -> Self {
        let listener = config.listener;
        let mut session = ServerSession::new(config);
        session.handle(Event::Connected(listener.is_implicit_tls().then(TlsFacts::default)));
        let mut peer = Self {
            session,
            output: String::new(),
            stored: Vec::new(),
            body: Vec::new(),
            asked: Vec::new(),
            mail: Default::default(),
            rcpt: Default::default(),
            closed: false,
            start_tls: false,
        };
        peer.run();
        peer
    }

    fn secure(listener: Listener) -> Self {
        let mut p = Self::new(listener);
        if !listener.is_implicit_tls() {
            p.send("EHLO a.example\r\nSTARTTLS\r\n");
            assert!(p.start_tls);
            p.session.handle(Event::TlsEstablished(TlsFacts::default()));
        }
        p.send("EHLO a.example\r\n");
        p
    }

    fn authenticated() -> Self {
        let mut p = Self::secure(Listener::Submission);
        assert_eq!(p.send("AUTH PLAIN AGRlbW8Ac2VjcmV0\r\n"), "235 2.7.0 Authentication successful\r\n");
        p
    }

    fn run(&mut self) {
        while let Some(action) = self.session.poll_action() {
            match action {
                Action::Send(b) => self.output.push_str(std::str::from_utf8(&b).unwrap()),
                Action::StartTls => self.start_tls = true,
                Action::Authenticate { name, password } => {
                    let good = name == "demo" && password.0 == b"secret";
                    let outcome = if good { AuthOutcome::Accepted(name) } else { AuthOutcome::Rejected };
                    self.session.handle(Event::Auth(outcome));
                }
                // A fake mechanism: the message "good" authenticates as demo, and "more" gets
                // another challenge.
                Action::Respond { begins, message, .. } => {
                    let outcome = match (&message.0[..], begins) {
                        (b"good", _) => AuthOutcome::Accepted("demo".into()),
                        (b"more", _) => AuthOutcome::Challenge(b"what?".to_vec()),
                        (b"", true) => AuthOutcome::Malformed("Nothing"),
                        _ => AuthOutcome::Rejected,
                    };
                    self.session.handle(Event::Auth(outcome));
                }
                Action::CheckMail { reverse_path, parameters } => {
                    self.asked.push(format!("MAIL {reverse_path}"));
                    self.mail = parameters;
                    self.session.handle(Event::Verdict(Verdict::Accept));
                }
                Action::CheckRcpt { mailbox, parameters } => {
                    self.asked.push(format!("RCPT {mailbox}"));
                    self.rcpt = parameters;
                    self.session.handle(Event::Verdict(Verdict::Accept));
                }
                Action::BeginData => self.session.handle(Event::Verdict(Verdict::Accept)),
                Action::BodyData(b) | Action::ConvertedBodyData { converted: b, .. } => self.body.extend_from_slice(&b),
                Action::BodyEnd => {
                    self.stored.push(std::mem::take(&mut self.body));
                    let id = MessageId::new(ShardId::new(1).unwrap(), 0, [0; 9]);
                    self.session.handle(Event::Body(BodyOutcome::Durable(crate::Durable::acknowledged(id))));
                }
                Action::BodyAborted | Action::Reset => self.body.clear(),
                Action::Close => self.closed = true,
            }
        }
    }

    /// Sends `text` to the session, and returns its replies.
    fn send(&mut self, text: impl AsRef<[u8]>) -> String {
        self.output.clear();
        self.session.input(text.as_ref());
        self.run();
        self.output.clone()
    }
}

#[test]
fn everything_but_ehlo_noop_starttls_quit_is_530_before_tls() {
    for listener in [Listener::Mx, Listener::Submission] {
        let mut p = Peer::new(listener);
        p.send("EHLO x\r\n");
        for verb in [
            "HELO x",
            "MAIL FROM:<a@b.example>",
            "RCPT TO:<a@b.example>",
            "DATA",
            "RSET",
            "VRFY a",
            "EXPN a",
            "HELP",
            "ETRN a",
            "AUTH PLAIN AGRlbW8Ac2VjcmV0",
            "BDAT 1 LAST",
        ] {
            let output = p.send(format!("{verb}\r\n"));
            assert_eq!(output, "530 5.7.0 Must issue a STARTTLS command first\r\n", "{verb}");
        }
        assert!(p.asked.is_empty());
        assert_eq!(p.send("NOOP\r\n"), "250 2.0.0 Ok\r\n");
    }
}

#[test]
fn starttls_with_a_parameter_is_501_and_tls_stays_required() {
    for listener in [Listener::Mx, Listener::Submission] {
        let mut p = Peer::new(listener);
        p.send("EHLO x\r\n");
        assert_eq!(p.send("STARTTLS now\r\n"), "501 5.5.4 STARTTLS takes no parameter\r\n");
        assert!(p.send("MAIL FROM:<a@b.example>\r\n").starts_with("530 "));
        assert!(!p.start_tls);
        assert!(p.send("STARTTLS\r\n").starts_with("220 2.0.0 "));
        assert!(p.start_tls);
    }
}

#[test]
fn plaintext_after_starttls_closes_the_connection_and_is_not_executed() {
    let mut p = Peer::new(Listener::Mx);
    let output = p.send("EHLO x\r\nSTARTTLS\r\nMAIL FROM:<a@b.example>\r\n");
    assert!(output.ends_with("554 5.5.0 Bytes after STARTTLS, closing\r\n"), "{output}");
    assert!(p.closed && !p.start_tls && p.asked.is_empty());
}

#[test]
fn the_tls_handshake_resets_the_session() {
    let mut p = Peer::new(Listener::Mx);
    p.send("EHLO x\r\nSTARTTLS\r\n");
    p.session.handle(Event::TlsEstablished(TlsFacts::default()));
    assert_eq!(p.send("MAIL FROM:<a@b.example>\r\n"), "503 5.5.1 Send EHLO first\r\n");
    assert_eq!(p.send("STARTTLS\r\n"), "503 5.5.1 TLS is active already\r\n");
}

#[test]
fn a_pipelined_transaction_is_answered_in_order() {
    let mut p = Peer::authenticated();
    let output = p.send(
        "MAIL FROM:<a@b.example> SIZE=10 BODY=8BITMIME\r\nRCPT TO:<c@d.example>\r\nRCPT TO:<\"x y\"@d.example>\r\n\
         DATA\r\n",
    );
    assert_eq!(
        output,
        "250 2.1.0 Sender ok\r\n250 2.1.5 Recipient ok\r\n250 2.1.5 Recipient ok\r\n\
         354 End data with <CR><LF>.<CR><LF>\r\n"
    );
    let output = p.send("Subject: x\r\n\r\n..dot\r\n.\r\nQUIT\r\n");
    assert!(output.starts_with("250 2.0.0 Accepted ") && output.ends_with("221 2.0.0 Bye\r\n"), "{output}");
    assert_eq!(p.stored, [b"Subject: x\r\n\r\n.dot\r\n".to_vec()]);
    assert!(p.closed);
}

#[test]
fn smuggled_messages_are_refused_whole() {
    for fake in ["\n.\n", "\n.\r\n", "\r\n.\n", "\r.\r", "\r\n\0.\r\n"] {
        let mut p = Peer::authenticated();
        p.send("MAIL FROM:<a@b.example>\r\nRCPT TO:<c@d.example>\r\nDATA\r\n");
        let output = p.send(format!("x{fake}MAIL FROM:<e@e.example>\r\nRCPT TO:<e@e.example>\r\nDATA\r\ny\r\n.\r\n"));
        assert!(output.starts_with("550 5.5.2 ") && output.lines().count() == 1, "{fake:?}: {output}");
        assert!(p.stored.is_empty());
        assert_eq!(p.asked.len(), 2);
        let after = if p.closed { "" } else { "250 2.0.0 Ok\r\n" };
        assert_eq!(p.send("NOOP\r\n"), after);
    }
}

#[test]
fn too_large_is_552_declared_or_not() {
    let mut p = Peer::authenticated();
    assert!(p.send("MAIL FROM:<a@b.example> SIZE=1001\r\n").starts_with("552 5.3.4"));
    assert!(p.send("MAIL FROM:<a@b.example> SIZE=999999999999999999999\r\n").starts_with("501"));
    p.send("MAIL FROM:<a@b.example>\r\nRCPT TO:<c@d.example>\r\nDATA\r\n");
    let output = p.send(format!("{}\r\n.\r\nNOOP\r\n", "x".repeat(2000)));
    assert_eq!(output, "552 5.3.4 Message size exceeds the limit\r\n250 2.0.0 Ok\r\n");
    assert!(p.stored.is_empty());
}

#[test]
fn sequence_and_syntax_errors_have_their_reply_codes() {
    let mut p = Peer::authenticated();
    for (line, code) in [
        ("RCPT TO:<a@b.example>", "503 5.5.1"),
        ("DATA", "503 5.5.1"),
        ("MAIL FROM:", "501 5.1.7"),
        ("MAIL FROM:<a@b.example", "501 5.1.7"),
        ("MAIL FROM:<a@b.example>SIZE=1", "501 5.1.7"),
        ("MAIL FROM:<a@b..example>", "501 5.1.7"),
        ("MAIL FROM:<@a.example:>", "501 5.1.7"),
        ("MAIL FROM:<a@sales>", "554 5.1.8"),
        ("MAIL FROM:<a@b.example> FOO=1", "555 5.5.4"),
        ("MAIL FROM:<a@b.example> SIZE=1 SIZE=1", "501 5.5.4"),
        ("MAIL FROM:<e=mc2@x.example> AUTH=e+3Dmc2@x.example", "250"),
        ("MAIL FROM:<a@b.example>", "503 5.5.1"),
        ("RCPT TO:<@:a@b.example>", "501 5.1.3"),
        ("RCPT TO:<@a.example:>", "501 5.1.3"),
        ("RCPT TO:<a b@b.example>", "501 5.1.3"),
        ("RCPT TO:<b@x>", "554 5.1.3"),
        ("DATA", "554 5.5.1"),
        ("RCPT TO:<@x.example,@[192.0.2.1]:a@b.example>", "250"),
        ("FOO", "500 5.5.2"),
        ("EXPN a", "502 5.5.1"),
        ("VRFY a", "252 2.5.2"),
    ] {
        let output = p.send(format!("{line}\r\n"));
        assert!(output.starts_with(code), "{line}: {output}");
    }
    assert_eq!(
        p.send("NOOP\nNOOP\r\n"),
        "500 5.5.2 Bare CR or LF in command: end every line with CRLF\r\n250 2.0.0 Ok\r\n"
    );
}

#[test]
fn vrfy_reveals_nothing_and_expn_and_etrn_are_502() {
    for listener in [Listener::Mx, Listener::Submissions] {
        let mut p = Peer::secure(listener);
        if listener == Listener::Submissions {
            p.send("AUTH PLAIN AGRlbW8Ac2VjcmV0\r\n");
        }
        assert!(!p.send("EHLO a.example\r\n").contains("ETRN"));
        for (command, code) in [("VRFY ann", "252"), ("EXPN all", "502"), ("ETRN a", "502")] {
            let output = p.send(format!("{command}\r\n"));
            assert!(output.starts_with(code), "{command}: {output}");
        }
    }
}

#[test]
fn only_rcpt_may_be_a_bare_postmaster() {
    let mut p = Peer::secure(Listener::Mx);
    assert!(p.send("MAIL FROM:<postmaster>\r\n").starts_with("501 5.1.7 "));
    assert!(p.send("MAIL FROM:<>\r\nRCPT TO:<postmaster>\r\n").ends_with("250 2.1.5 Recipient ok\r\n"));
}

#[test]
fn white_space_around_arguments_is_tolerated() {
    let mut p = Peer::secure(Listener::Submission);
    assert!(p.send("EHLO  client.example \t\r\n").starts_with("250-mx.example\r\n"));
    assert_eq!(p.session.helo(), "client.example");
    assert_eq!(p.send("AUTH PLAIN \r\n"), "334 \r\n");
    assert!(p.send("AGRlbW8Ac2VjcmV0 \r\n").starts_with("235 "));
    assert!(p.send("MAIL  FROM: <a@b.example> \r\n").starts_with("250 "));
    assert!(p.send("RCPT\tTO:<a@b.example>\r\n").starts_with("250 "));
    assert!(p.send("DATA  \r\n").starts_with("354 "));
}

#[test]
fn commands_without_mail_and_errors_without_success_are_bounded() {
    let mut p = Peer::secure(Listener::Mx);
    let output = p.send("NOOP\r\n".repeat(200));
    assert!(output.ends_with("421 4.7.0 Too many commands without mail, closing\r\n") && p.closed);
    let mut p = Peer::secure(Listener::Submission);
    let output = p.send("AUTH PLAIN !\r\n".repeat(30));
    assert!(output.ends_with("421 4.7.0 Too many errors, closing\r\n") && p.closed);
    // An accepted message resets the error count.
    let mut p = Peer::secure(Listener::Mx);
    for _ in 0..5 {
        p.send("FOO\r\n".repeat(15));
        let output = p.send("MAIL FROM:<>\r\nRCPT TO:<a@b.example>\r\nDATA\r\n.\r\n");
        assert!(output.contains("250 2.0.0 Accepted"), "{output}");
    }
}

#[test]
fn unsent_replies_pause_pipelined_commands() {
    let mut p = Peer::secure(Listener::Mx);
    p.session.input(&b"EHLO a.example\r\nVRFY a\r\n".repeat(49));
    let mut count = 0;
    while let Some(action) = p.session.poll_action() {
        let Action::Send(bytes) = action else { panic!("{action:?}") };
        assert!(bytes.len() < 32 << 10);
        count += String::from_utf8_lossy(&bytes).matches("252 ").count();
    }
    assert_eq!(count, 49);
}

#[test]
fn an_endless_command_line_is_not_buffered() {
    let mut p = Peer::secure(Listener::Mx);
    for _ in 0..1000 {
        assert_eq!(p.send(vec![b'a'; 10_000]), "");
    }
    assert_eq!(p.send("\r\nNOOP\r\n"), "500 5.5.2 Line too long\r\n250 2.0.0 Ok\r\n");
}

#[test]
fn an_http_request_closes_the_connection() {
    let mut p = Peer::new(Listener::Mx);
    assert!(p.send("GET / HTTP/1.1\r\nHost: x\r\n").starts_with("554"));
    assert!(p.closed);
}

#[test]
fn an_unknown_outcome_closes_without_a_reply() {
    let mut s = ServerSession::new(config(Listener::Submissions));
    s.handle(Event::Connected(Some(TlsFacts::default())));
    s.input(b"EHLO x\r\nAUTH PLAIN AGRlbW8Ac2VjcmV0\r\n");
    s.handle(Event::Auth(AuthOutcome::Accepted("demo".into())));
    for (line, event) in [
        ("MAIL FROM:<>\r\n", Event::Verdict(Verdict::Accept)),
        ("RCPT TO:<a@b.example>\r\n", Event::Verdict(Verdict::Accept)),
        ("DATA\r\n", Event::Verdict(Verdict::Accept)),
    ] {
        s.input(line.as_bytes());
        s.handle(event);
    }
    while s.poll_action().is_some() {}
    s.input(b"x\r\n.\r\n");
    s.handle(Event::Body(BodyOutcome::Unknown));
    let actions: Vec<Action> = std::iter::from_fn(|| s.poll_action()).collect();
    assert_eq!(actions, [Action::BodyData(Bytes::from_static(b"x\r\n")), Action::BodyEnd, Action::Close]);
}

proptest! {
    /// However the input is split, the replies and the stored messages are the same, and nothing
    /// panics.
    #[test]
    fn splits_do_not_change_a_conversation(
        lines in prop::collection::vec(prop::sample::select(vec![
            "MAIL FROM:<a@b.example>\r\n", "RCPT TO:<c@d.example>\r\n", "DATA\r\n", "text\r\n", ".\r\n", "..\r\n", "RSET\r\n",
            "BDAT 6\r\ntext\r\n", "BDAT 6 LAST\r\ntext\r\n", "BDAT 0 LAST\r\n", "BDAT 3\r\n",
            "NOOP\r\n", "FOO\r\n", "x\n", "\r", "EHLO y\r\n", "AUTH PLAIN\r\n", "*\r\n",
        ]), 0..25),
        cuts in prop::collection::vec(1usize..12, 1..40),
    ) {
        let text = lines.concat();
        let mut whole = Peer::authenticated();
        let output = whole.send(&text);
        let mut split = Peer::authenticated();
        let mut rest = text.as_bytes();
        let mut split_output = String::new();
        for cut in cuts.iter().cycle().take(text.len() + 1) {
            let (piece, tail) = rest.split_at((*cut).min(rest.len()));
            split_output.push_str(&split.send(piece));
            rest = tail;
        }
        prop_assert_eq!(output, split_output);
        prop_assert_eq!(whole.stored, split.stored);
    }

    #[test]
    fn arbitrary_bytes_never_panic(pieces in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..200), 0..20)) {
        let mut p = Peer::secure(Listener::Mx);
        for piece in pieces {
            p.session.input(&piece);
            while p.session.poll_action().is_some() {}
        }
    }
}
