//! Tests of AUTH, and of the replies to unauthenticated clients.
use super::*;

#[test]
fn auth_is_offered_only_inside_tls_and_only_on_submission() {
    assert!(!Peer::new(Listener::Submission).send("EHLO x\r\n").contains("AUTH"));
    let mut mx = Peer::secure(Listener::Mx);
    assert!(!mx.send("EHLO x\r\n").contains("AUTH"));
    let mut s = Peer::secure(Listener::Submission);
    let ehlo = s.send("EHLO x\r\n");
    assert!(ehlo.contains("250-AUTH PLAIN LOGIN\r\n") && !ehlo.contains("STARTTLS"), "{ehlo}");
}

#[test]
fn submission_without_auth_is_530() {
    for listener in [Listener::Submission, Listener::Submissions] {
        let mut p = Peer::secure(listener);
        assert_eq!(p.send("MAIL FROM:<a@b.example>\r\n"), "530 5.7.0 Authentication required\r\n");
        assert_eq!(p.send("VRFY a\r\n"), "530 5.7.0 Authentication required\r\n");
    }
}

#[test]
fn rfc4954_auth_errors_and_cancellation_have_their_replies() {
    let mut p = Peer::secure(Listener::Submission);
    assert_eq!(p.send("AUTH FOO\r\n"), "504 5.5.4 Mechanism not supported\r\n");
    assert_eq!(p.send("AUTH PLAIN ====\r\n"), "501 5.5.2 Invalid base64\r\n");
    assert_eq!(p.send("AUTH PLAIN\r\n"), "334 \r\n");
    assert_eq!(p.send("*\r\n"), "501 5.7.0 Authentication cancelled\r\n");
    assert_eq!(p.send("AUTH PLAIN\r\n"), "334 \r\n");
    assert_eq!(p.send("AGRlbW8Ac2VjcmV0\r\n"), "235 2.7.0 Authentication successful\r\n");
    assert_eq!(p.send("AUTH PLAIN AGRlbW8Ac2VjcmV0\r\n"), "503 5.5.1 AUTH is not possible now\r\n");
}

#[test]
fn login_asks_for_the_name_and_then_for_the_password() {
    const NAME: &str = "334 VXNlcm5hbWU6\r\n";
    const PASSWORD: &str = "334 UGFzc3dvcmQ6\r\n";
    let mut p = Peer::secure(Listener::Submission);
    // The client may cancel at either LOGIN prompt, and the cancelled exchange leaves no state.
    assert_eq!(p.send("AUTH LOGIN\r\n"), NAME);
    assert_eq!(p.send("*\r\n"), "501 5.7.0 Authentication cancelled\r\n");
    assert_eq!(p.send("AUTH login ZGVtbw==\r\n"), PASSWORD);
    assert_eq!(p.send("*\r\n"), "501 5.7.0 Authentication cancelled\r\n");
    assert_eq!(p.send("c2VjcmV0\r\n"), "530 5.7.0 Authentication required\r\n");
    for (name, password) in [("=", None), ("ZGVtbw==", Some("=")), ("ZGVtbw==", Some("AA=="))] {
        assert_eq!(p.send("AUTH LOGIN\r\n"), NAME);
        let mut output = p.send(format!("{name}\r\n"));
        if let Some(password) = password {
            assert_eq!(output, PASSWORD);
            output = p.send(format!("{password}\r\n"));
        }
        assert_eq!(output, "501 5.5.2 Malformed LOGIN response\r\n");
    }
    assert_eq!(p.send("AUTH LOGIN\r\n"), NAME);
    assert_eq!(p.send("ZGVtbw==\r\n"), PASSWORD);
    assert_eq!(p.send("c2VjcmV0\r\n"), "235 2.7.0 Authentication successful\r\n");
}

#[test]
fn three_authentication_failures_are_421() {
    for wrong in ["AUTH PLAIN AGRlbW8Ad3Jvbmc=\r\n", "AUTH LOGIN ZGVtbw==\r\nd3Jvbmc=\r\n"] {
        let mut p = Peer::secure(Listener::Submission);
        for n in 0..3 {
            let output = p.send(wrong);
            assert!(output.contains("535 5.7.8"), "{output}");
            assert_eq!(p.closed, n == 2);
        }
    }
}

#[test]
fn before_auth_all_but_seven_verbs_are_530() {
    let mut p = Peer::secure(Listener::Submission);
    for verb in ["MAIL FROM:<a@b.example>", "RCPT TO:<a@b.example>", "DATA", "VRFY a", "EXPN a", "BDAT 0", "FOO"] {
        assert_eq!(p.send(format!("{verb}\r\n")), "530 5.7.0 Authentication required\r\n", "{verb}");
    }
    assert!(p.send("NOOP\r\nRSET\r\n").starts_with("250 "));
}

#[test]
fn an_invalid_line_ends_the_auth_exchange() {
    let mut p = Peer::secure(Listener::Submission);
    for (line, reply) in [("x".repeat(13_000), "500 5.5.6 "), ("a\rb".into(), "500 5.5.2 ")] {
        assert_eq!(p.send("AUTH PLAIN\r\n"), "334 \r\n");
        assert!(p.send(format!("{line}\r\n")).starts_with(reply));
        assert_eq!(p.send("NOOP\r\n"), "250 2.0.0 Ok\r\n");
    }
    // An initial response on the AUTH line may also exceed the normal command length.
    let output = p.send(format!("AUTH PLAIN {}\r\n", "A".repeat(8000)));
    assert!(output.starts_with("501 5.5.2 "), "{output}");
}

#[test]
fn a_client_in_a_trusted_network_needs_no_auth_but_may_authenticate() {
    for listener in [Listener::Submission, Listener::Submissions] {
        let mut p = Peer::secure(listener);
        p.session.handle(Event::TrustedNetwork("printers".into()));
        assert!(!p.session.is_early());
        // A new EHLO does not reset the identity from the trusted network.
        assert!(p.send("EHLO x\r\n").contains("250-AUTH PLAIN LOGIN\r\n"));
        let output = p.send("MAIL FROM:<a@b.example>\r\nRCPT TO:<c@d.example>\r\nDATA\r\n.\r\n");
        assert!(output.contains("250 2.0.0 Accepted"), "{output}");
        let known = |s: &ServerSession| {
            let name = s.submitter().unwrap_or_default().to_owned();
            (name, s.is_by_network(), s.protocol())
        };
        assert_eq!(known(&p.session), ("printers".into(), true, "ESMTPS"));
        assert!(p.send("AUTH PLAIN AGRlbW8Ad3Jvbmc=\r\n").starts_with("535 "));
        assert_eq!(known(&p.session), ("printers".into(), true, "ESMTPS"));
        assert!(p.send("AUTH PLAIN AGRlbW8Ac2VjcmV0\r\n").starts_with("235 "));
        assert_eq!(known(&p.session), ("demo".into(), false, "ESMTPSA"));
        assert!(!p.send("EHLO x\r\n").contains("AUTH"));
    }
}

#[test]
fn a_trusted_network_does_not_count_before_tls_or_on_mx() {
    let known = || Event::TrustedNetwork("printers".into());
    let mut p = Peer::new(Listener::Submission);
    p.session.handle(known());
    assert!(p.send("EHLO x\r\nMAIL FROM:<>\r\n").contains("530 5.7.0 "));
    p.send("STARTTLS\r\n");
    p.session.handle(Event::TlsEstablished(TlsFacts::default()));
    assert!(p.send("EHLO x\r\nMAIL FROM:<>\r\n").contains("530 5.7.0 "));
    // A TLS handshake resets the identity from the trusted network.
    p.session.handle(known());
    p.session.handle(Event::TlsEstablished(TlsFacts::default()));
    assert!(p.send("EHLO x\r\nMAIL FROM:<>\r\n").contains("530 5.7.0 "));
    let mut mx = Peer::secure(Listener::Mx);
    mx.session.handle(known());
    assert_eq!(mx.session.submitter(), None);
}

/// Returns a submission session inside TLS that offers every mechanism.
fn offered() -> Peer {
    let mut p = Peer::secure(Listener::Submission);
    let all = Mechanism::ALL.to_vec();
    p.session.handle(Event::Mechanisms(all));
    p
}

#[test]
fn before_tls_auth_is_neither_offered_nor_verified() {
    let mut p = Peer::new(Listener::Submission);
    p.session.handle(Event::Mechanisms(Mechanism::ALL.to_vec()));
    assert!(!p.send("EHLO x\r\n").contains("AUTH"));
    for line in ["AUTH PLAIN AGRlbW8Ac2VjcmV0", "AUTH SCRAM-SHA-256 Z29vZA=="] {
        let output = p.send(format!("{line}\r\n"));
        assert_eq!(output, "530 5.7.0 Must issue a STARTTLS command first\r\n");
    }
    assert_eq!(p.session.submitter(), None);
}

#[test]
fn a_second_auth_or_one_inside_a_transaction_is_503() {
    let mut p = offered();
    assert!(p.send("AUTH EXTERNAL Z29vZA==\r\n").starts_with("235 "));
    assert!(p.send("AUTH EXTERNAL Z29vZA==\r\n").starts_with("503 "));
    let mut p = offered();
    p.session.handle(Event::TrustedNetwork("printers".into()));
    assert!(p.send("MAIL FROM:<a@b.example>\r\n").starts_with("250 "));
    assert!(p.send("AUTH EXTERNAL Z29vZA==\r\n").starts_with("503 "));
}

#[test]
fn a_mechanism_that_is_not_offered_is_504() {
    let mut p = Peer::secure(Listener::Submission);
    for mechanism in ["SCRAM-SHA-256", "EXTERNAL", "CRAM-MD5"] {
        let output = p.send(format!("AUTH {mechanism}\r\n"));
        assert_eq!(output, "504 5.5.4 Mechanism not supported\r\n");
    }
}

#[test]
fn sasl_messages_are_strict_base64_and_may_be_empty() {
    let mut p = offered();
    for bad in ["Z29v ZA==", "Zg=v", "Z29vZA", "Z29vZB=="] {
        assert_eq!(p.send("AUTH SCRAM-SHA-256\r\n"), "334 \r\n");
        let output = p.send(format!("{bad}\r\n"));
        assert_eq!(output, "501 5.5.2 Invalid base64\r\n", "{bad}");
    }
    assert_eq!(p.send("AUTH EXTERNAL =\r\n"), "501 5.5.2 Nothing\r\n");
    assert_eq!(p.send("AUTH EXTERNAL\r\n\r\n"), "334 \r\n501 5.5.2 Nothing\r\n");
    assert_eq!(p.send("AUTH EXTERNAL\r\n*\r\n"), "334 \r\n501 5.7.0 Authentication cancelled\r\n");
}

#[test]
fn every_auth_outcome_has_its_reply() {
    for (outcome, reply) in [
        (AuthOutcome::Accepted("a".into()), "235 2.7.0 "),
        (AuthOutcome::Rejected, "535 5.7.8 "),
        (AuthOutcome::Unavailable, "454 4.7.0 "),
        (AuthOutcome::Malformed("x"), "501 5.5.2 x"),
        (AuthOutcome::Challenge(b"x".to_vec()), "334 eA=="),
    ] {
        let mut session = offered().session;
        session.input(b"AUTH XOAUTH2 eA==\r\n");
        assert!(matches!(session.poll_action(), Some(Action::Respond { .. })));
        session.handle(Event::Auth(outcome));
        let Some(Action::Send(output)) = session.poll_action() else {
            panic!("{reply}: no reply was sent");
        };
        assert!(output.starts_with(reply.as_bytes()), "{output:?}");
    }
}

#[test]
fn every_offered_mechanism_works_with_several_challenges() {
    let mut p = offered();
    let line = "250-AUTH PLAIN LOGIN SCRAM-SHA-256 SCRAM-SHA-256-PLUS EXTERNAL OAUTHBEARER XOAUTH2\r\n";
    assert!(p.send("EHLO x\r\n").contains(line));
    for mechanism in Mechanism::ALL {
        let mut p = offered();
        let name = mechanism.name().to_lowercase();
        assert_eq!(p.send(format!("AUTH {name} bW9yZQ==\r\n")), "334 d2hhdD8=\r\n");
        assert_eq!(p.send("bW9yZQ==\r\n"), "334 d2hhdD8=\r\n");
        assert!(p.send("Z29vZA==\r\n").starts_with("235 2.7.0 "));
        assert_eq!(p.session.protocol(), "ESMTPSA");
    }
}

#[test]
fn commands_pipelined_after_auth_wait_for_its_outcome() {
    let mut p = offered();
    let output = p.send("AUTH EXTERNAL Z29vZA==\r\nMAIL FROM:<a@b.example>\r\n");
    assert!(output.starts_with("235 ") && output.contains("\r\n250 "), "{output}");
    let mut p = offered();
    let output = p.send("AUTH EXTERNAL YmFk\r\nMAIL FROM:<a@b.example>\r\n");
    assert!(output.starts_with("535 ") && output.contains("\r\n530 "), "{output}");
}

#[test]
fn the_auth_parameter_of_mail_is_validated_but_not_trusted() {
    let mut p = Peer::authenticated();
    let output = p.send("MAIL FROM:<e=mc2@b.example> AUTH=e+3Dmc2@b.example\r\n");
    assert!(output.starts_with("250 "), "{output}");
    p.send("RSET\r\n");
    let output = p.send("MAIL FROM:<a@b.example> AUTH=e+3\r\n");
    assert!(output.starts_with("501 "), "{output}");
}

#[test]
fn the_received_protocol_shows_whether_the_client_authenticated() {
    let mut p = offered();
    assert_eq!(p.session.protocol(), "ESMTPS");
    p.send("AUTH XOAUTH2 YmFk\r\n");
    assert_eq!(p.session.protocol(), "ESMTPS");
    p.send("AUTH XOAUTH2 Z29vZA==\r\n");
    assert_eq!(p.session.protocol(), "ESMTPSA");
}
