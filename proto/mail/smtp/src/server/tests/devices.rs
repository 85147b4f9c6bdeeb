//! Tests of input that violates the RFCs, but that real devices and scripts send.
use super::*;

const LOGIN: &str = "AUTH PLAIN AGRlbW8Ac2VjcmV0\r\n";
const ENVELOPE: &str = "MAIL FROM:<a@b.example>\r\nRCPT TO:<c@d.example>\r\nDATA\r\n";

fn lf(text: &str) -> String {
    text.replace('\r', "")
}

/// Returns a session right after the TLS handshake, before its first command.
fn encrypted(listener: Listener) -> Peer {
    let mut p = Peer::new(listener);
    if listener != Listener::Submissions {
        p.send("EHLO x\r\nSTARTTLS\r\n");
        p.session.handle(Event::TlsEstablished(TlsFacts::default()));
    }
    p
}

#[test]
fn any_ehlo_name_is_accepted_and_sanitized() {
    for (name, safe) in [
        (&b"M\xdcLLER-PC"[..], "M?LLER-PC"),
        ("M\u{dc}LLER-PC".as_bytes(), "M?LLER-PC"),
        ("\u{53d7}\u{4ed8}".as_bytes(), "??"),
        (b"FRONT DESK", "FRONT?DESK"),
        (b"front_desk", "front_desk"),
        (b"a\x1b(b);c", "a??b??c"),
    ] {
        for verb in ["EHLO ", "helo\t"] {
            // The name is accepted before TLS too, and the reply offers STARTTLS.
            let mut p = Peer::new(Listener::Submission);
            let output = p.send([&b"EHLO "[..], name, b"\r\n"].concat());
            assert!(output.contains("250-STARTTLS\r\n"), "{output}");
            let mut p = encrypted(Listener::Submission);
            let output = p.send([verb.as_bytes(), name, b"\r\n"].concat());
            assert!(output.starts_with("250"), "{name:?}: {output}");
            assert_eq!(p.session.helo(), safe);
            assert!(p.send(LOGIN).starts_with("235 "));
        }
    }
    // Only the EHLO argument may be non-ASCII, and even it may not contain a NUL.
    let mut p = encrypted(Listener::Submission);
    for line in [&b"EHLO a\0b\r\n"[..], b"NOOP \xdc\r\n", b"EHLO\xdc a\r\n"] {
        assert!(p.send(line).starts_with("500 5.5.2 "), "{line:?}");
    }
}

#[test]
fn unusual_local_parts_are_passed_on_as_written() {
    let mut p = Peer::authenticated();
    for address in ["taro..yamada.@mobile.example", ".x@mobile.example", "g=a;s=b/c:d@x400.example"] {
        let output = p.send(format!("RSET\r\nMAIL FROM:<{address}>\r\nRCPT TO:<{address}>\r\n"));
        assert!(output.ends_with("250 2.1.5 Recipient ok\r\n"), "{output}");
        let asked = [format!("MAIL {address}"), format!("RCPT {address}")];
        assert!(p.asked.ends_with(&asked), "{:?}", p.asked);
    }
}

#[test]
fn submissions_may_leave_out_the_brackets() {
    let mut p = Peer::authenticated();
    for (sender, recipient) in [
        ("a@b.example", "c@d.example"),
        (" a@b.example SIZE=10 BODY=8BITMIME", " c@d.example"),
        ("\"a > b\"@b.example SIZE=10", "\"c d\"@d.example"),
    ] {
        let output = p.send(format!("RSET\r\nMAIL FROM:{sender}\r\nRCPT TO:{recipient}\r\n"));
        assert!(output.ends_with("250 2.1.5 Recipient ok\r\n"), "{output}");
        let asked = p.asked.last().map(String::as_str);
        assert_eq!(asked, Some(format!("RCPT {}", recipient.trim()).as_str()));
    }
    assert!(p.send("RCPT TO:c@d.example X=1\r\n").starts_with("555 "));
    assert!(p.send("RCPT TO:\r\n").starts_with("501 5.1.3 "));
    assert!(p.send("RSET\r\nMAIL FROM:a@b.example SIZE=1001\r\n").contains("\r\n552 "));
}

#[test]
fn missing_angle_brackets_are_501_on_mx() {
    let mut p = Peer::secure(Listener::Mx);
    let output = p.send("MAIL FROM:a@b.example\r\n");
    assert!(output.starts_with("501 5.1.7 <> is missing"), "{output}");
    let output = p.send("MAIL FROM:<a@b.example>\r\nRCPT TO:c@d.example\r\n");
    assert!(output.contains("\r\n501 5.1.3 <> is missing"), "{output}");
}

#[test]
fn submissions_may_end_all_lines_with_lf() {
    for listener in [Listener::Submission, Listener::Submissions] {
        let mut p = encrypted(listener);
        let output = p.send(lf(&format!("EHLO a\r\n{LOGIN}{ENVELOPE}")));
        assert!(output.ends_with("End data with <CR><LF>.<CR><LF>\r\n"), "{output}");
        let output = p.send("Subject: x\n\n..dot\n.\nNOOP\n");
        assert!(output.starts_with("250 2.0.0 Accepted "), "{output}");
        assert!(output.ends_with("250 2.0.0 Ok\r\n"), "{output}");
        assert_eq!(p.stored, [b"Subject: x\r\n\r\n.dot\r\n".to_vec()]);
        assert!(p.send("NOOP\r\n").starts_with("500 5.5.2 "));
    }
}

#[test]
fn a_bare_lf_ends_no_command_on_mx_or_before_tls() {
    for mut p in [encrypted(Listener::Mx), Peer::new(Listener::Mx), Peer::new(Listener::Submission)] {
        assert!(p.send("EHLO a\n").starts_with("500 5.5.2 "));
        assert!(p.send("EHLO a\r\n").starts_with("250-"));
    }
}

/// A terminator with mixed line endings, which implementations interpret differently, is rejected
/// at once. Nothing after it is executed.
#[test]
fn a_terminator_with_mixed_line_endings_ends_the_session() {
    let smuggled = "MAIL FROM:<e@e.example>\r\nRCPT TO:<e@e.example>\r\nDATA\r\ny\r\n.\r\n";
    for (commands_end_with_lf, content) in [
        (false, "Subject: x\n\ntext\n.\n"),
        (false, "Subject: x\n\ntext\n.\r\n"),
        (false, "Subject: x\r\n\r\ntext\r\n.\n"),
        (true, "Subject: x\r\n\r\ntext\r\n.\r\n"),
        (true, "Subject: x\r\n\r\ntext\n.\n"),
        (true, "Subject: x\n\ntext\n.\r\n"),
    ] {
        for behind in ["".to_owned(), smuggled.to_owned(), lf(smuggled)] {
            let mut p = encrypted(Listener::Submissions);
            let begin = format!("EHLO a\r\n{LOGIN}{ENVELOPE}");
            p.send(if commands_end_with_lf { lf(&begin) } else { begin });
            let output = p.send(format!("{content}{behind}"));
            assert!(output.starts_with("550 5.5.2 ") && output.contains("CRLF"), "{content:?}: {output}");
            assert_eq!(output.lines().count(), 1, "{output}");
            assert!(p.closed && p.stored.is_empty() && p.asked.len() == 2);
        }
    }
}

#[test]
fn a_long_content_line_is_accepted() {
    let mut p =
        Peer::with(Arc::new(ServerConfig { max_size: 1 << 20, ..ServerConfig::clone(&config(Listener::Submissions)) }));
    p.send(format!("EHLO a\r\n{LOGIN}{ENVELOPE}"));
    let output = p.send(format!("{}\r\n.\r\n", "x".repeat(500_000)));
    assert!(output.starts_with("250 "), "{output}");
    assert_eq!(p.stored[0].len(), 500_002);
}

/// If the data times out, the client gets the rejection and not 421, which would make it resend a
/// message that cannot be accepted.
#[test]
fn a_data_timeout_sends_the_pending_rejection_instead_of_421() {
    for (content, reply) in
        [("a\rb\r.\r".to_owned(), "550 5.5.2 "), ("x".repeat(2000), "552 5.3.4 "), ("text".to_owned(), "421 4.4.2 ")]
    {
        let mut p = Peer::authenticated();
        p.send(ENVELOPE);
        assert_eq!(p.send(content), "");
        p.session.handle(Event::Timeout);
        assert!(p.send("").starts_with(reply) && p.closed);
    }
}
