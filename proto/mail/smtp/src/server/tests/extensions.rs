//! Tests of the ESMTP parameters of MAIL and RCPT, and of BDAT.
use super::*;

const ENVELOPE: &str = "MAIL FROM:<a@b.example>\r\nRCPT TO:<c@d.example>\r\n";

#[test]
fn the_extensions_by_which_a_client_may_give_up_are_offered_before_tls_too() {
    for listener in [Listener::Mx, Listener::Submission] {
        for mut p in [Peer::new(listener), Peer::secure(listener)] {
            let reply = p.send("EHLO x\r\n");
            for line in ["250-SIZE ", "250-8BITMIME\r\n", "250-SMTPUTF8\r\n"] {
                assert_eq!(reply.matches(line).count(), 1, "{reply}");
            }
        }
    }
}

#[test]
fn other_extensions_are_offered_inside_tls_only() {
    for listener in [Listener::Mx, Listener::Submission] {
        let clear = Peer::new(listener).send("EHLO x\r\n");
        let secure = Peer::secure(listener).send("EHLO x\r\n");
        for keyword in ["DSN", "CHUNKING", "BINARYMIME", "REQUIRETLS"] {
            let line = format!("250-{keyword}\r\n");
            assert!(!clear.contains(keyword) && secure.contains(&line), "{keyword}");
        }
    }
}

/// The DSN parameters are parsed as RFC 3461 section 4 defines them.
#[test]
fn dsn_parameters_are_parsed_and_decoded() {
    let mut p = Peer::authenticated();
    for (mail, envid, returned) in [
        ("", "", None),
        (" RET=FULL ENVID=QQ314159", "QQ314159", Some("FULL")),
        (" ret=hdrs envid=a+2Bb+20c", "a+b c", Some("HDRS")),
    ] {
        let output = p.send(format!("RSET\r\nMAIL FROM:<a@b.example>{mail}\r\n"));
        assert!(output.ends_with("250 2.1.0 Sender ok\r\n"), "{output}");
        assert_eq!(p.mail.envid, envid);
        assert_eq!(p.mail.returned.map(|r| r.as_str()), returned);
    }
    for (rcpt, notify, orcpt) in [
        ("", "", ""),
        (" NOTIFY=NEVER", "NEVER", ""),
        (
            " NOTIFY=SUCCESS,delay ORCPT=rfc822;Bob+2Bx@Elsewhere.example",
            "SUCCESS,DELAY",
            "rfc822;Bob+2Bx@Elsewhere.example",
        ),
        (" ORCPT=x400;/c=us/", "", ""),
        (" ORCPT=x400;/c+3Dus/", "", "x400;/c+3Dus/"),
    ] {
        let output = p.send(format!("RCPT TO:<c@d.example>{rcpt}\r\n"));
        if rcpt.contains("c=us") {
            assert!(output.starts_with("501 5.5.4 "), "{output}");
            continue;
        }
        assert_eq!(output, "250 2.1.5 Recipient ok\r\n", "{rcpt}");
        let got = (p.rcpt.notify.to_string(), p.rcpt.orcpt.clone());
        assert_eq!(got, (notify.to_owned(), orcpt.to_owned()));
    }
}

#[test]
fn parameters_with_invalid_values_are_501() {
    let mut p = Peer::authenticated();
    let long = format!("ENVID={}", "x".repeat(101));
    for parameter in [
        "RET=ALL",
        "RET",
        "ENVID=",
        "ENVID=x+0D+0AEvil:1",
        "ENVID=a+zz",
        &long,
        "SMTPUTF8=1",
        "REQUIRETLS=yes",
        "BODY=BINARY",
        "ENVID=a ENVID=b",
    ] {
        let output = p.send(format!("MAIL FROM:<a@b.example> {parameter}\r\n"));
        assert!(output.starts_with("501 5.5.4 "), "{parameter}: {output}");
    }
    p.send("MAIL FROM:<a@b.example>\r\n");
    let long = format!("ORCPT=rfc822;{}", "x".repeat(500));
    for parameter in [
        "NOTIFY=",
        "NOTIFY=NEVER,FAILURE",
        "NOTIFY=SOMETIMES",
        "ORCPT=bob@d.example",
        "ORCPT=rfc822;",
        "ORCPT=rfc822;x+0AEvil:1",
        "ORCPT=a:b;x",
        &long,
    ] {
        let output = p.send(format!("RCPT TO:<c@d.example> {parameter}\r\n"));
        assert!(output.starts_with("501 5.5.4 "), "{parameter}: {output}");
    }
    assert!(p.send("RCPT TO:<c@d.example> RET=FULL\r\n").starts_with("555 "));
}

#[test]
fn requiretls_is_parsed_as_a_mail_parameter() {
    let mut p = Peer::secure(Listener::Mx);
    for (parameter, asked) in [("", false), (" REQUIRETLS", true), (" requiretls", true)] {
        p.send(format!("RSET\r\nMAIL FROM:<a@b.example>{parameter}\r\n"));
        assert_eq!(p.mail.require_tls, asked);
    }
}

#[test]
fn non_ascii_addresses_need_smtputf8() {
    let mut p = Peer::authenticated();
    for (line, reply) in [
        ("MAIL FROM:<j\u{fc}rgen@b.example>", "553 5.6.7 "),
        ("MAIL FROM:<a@b\u{fc}cher.example>", "553 5.6.7 "),
        ("MAIL FROM:<a@b.example>", "250 "),
        ("RCPT TO:<j\u{fc}rgen@d.example>", "553 5.6.7 "),
        ("RSET", "250 "),
        ("MAIL FROM:<j\u{fc}rgen@b.example> SMTPUTF8", "250 "),
        ("RCPT TO:<\u{7528}\u{6237}@b\u{fc}cher.example>", "250 "),
        ("RCPT TO:<a@d.example> ORCPT=utf-8;j\u{fc}rgen@d.example", "250 "),
        ("RCPT TO:<a\u{202e}b@d.example>", "501 5.1.3 "),
        // SMTPUTF8 applies to one transaction only.
        ("RSET", "250 "),
        ("MAIL FROM:<a@b.example>", "250 "),
        ("RCPT TO:<j\u{fc}rgen@d.example>", "553 5.6.7 "),
    ] {
        let output = p.send(format!("{line}\r\n"));
        assert!(output.starts_with(reply), "{line}: {output}");
    }
    let asked = "RCPT \u{7528}\u{6237}@xn--bcher-kva.example".to_owned();
    assert!(p.asked.contains(&asked), "{:?}", p.asked);
    assert_eq!(p.rcpt.orcpt, r"utf-8;j\x{FC}rgen@d.example");
    let latin = p.send(b"RCPT TO:<j\xfcrgen@d.example>\r\n");
    assert!(latin.starts_with("553 5.6.7 "), "{latin}");
}

#[test]
fn the_received_protocol_shows_smtputf8() {
    let mut p = Peer::authenticated();
    p.send("MAIL FROM:<a@b.example> SMTPUTF8\r\n");
    assert_eq!(p.session.protocol(), "UTF8SMTPSA");
    p.send("RSET\r\n");
    assert_eq!(p.session.protocol(), "ESMTPSA");
}

#[test]
fn a_message_in_chunks_is_stored_as_one_that_came_by_data() {
    let mut p = Peer::secure(Listener::Mx);
    // All commands are pipelined, as in RFC 3030 section 4.2.
    let output =
        p.send(format!("{ENVELOPE}BDAT 12\r\nSubject: x\r\nBDAT 0\r\nBDAT 10 LAST\r\n\r\n.\r\n..\r\nxNOOP\r\n"));
    let replies: Vec<&str> = output.lines().skip(2).collect();
    assert_eq!(replies[..2], ["250 2.0.0 12 bytes received", "250 2.0.0 0 bytes received"]);
    assert!(replies[2].starts_with("250 2.0.0 Accepted "), "{output}");
    assert_eq!(replies[3..], ["250 2.0.0 Ok"]);
    // A CRLF is appended to the unterminated last line.
    assert_eq!(p.stored, [b"Subject: x\r\n\r\n.\r\n..\r\nx\r\n".to_vec()]);
    let output = p.send(format!("{ENVELOPE}BDAT 0 LAST\r\n"));
    assert!(output.contains("250 2.0.0 Accepted "), "{output}");
    assert_eq!(p.stored[1], b"");
}

#[test]
fn nothing_inside_a_chunk_is_a_command() {
    let smuggled = "x\r\n.\r\nMAIL FROM:<e@e.example>\r\nRCPT TO:<e@e.example>\r\nBDAT 1 LAST\r\n";
    let length = smuggled.len();
    // The chunk is accepted in the first case. The others cover the reasons for rejecting it,
    // before or after its data.
    for (before, line, reply) in [
        (ENVELOPE, format!("BDAT {length} LAST"), "250 2.0.0 Accepted "),
        ("", format!("BDAT {length} LAST"), "503 5.5.1 "),
        ("MAIL FROM:<a@b.example>\r\n", format!("BDAT {length}"), "503 5.5.1 "),
        ("MAIL FROM:<a@b.example>\r\nRCPT TO:<bad>\r\n", format!("BDAT {length}"), "554 5.5.1 "),
    ] {
        let mut p = Peer::secure(Listener::Mx);
        p.send(before);
        let asked = p.asked.len();
        let output = p.send(format!("{line}\r\n{smuggled}NOOP\r\n"));
        assert!(output.starts_with(reply), "{before}{line}: {output}");
        assert!(output.ends_with("\r\n250 2.0.0 Ok\r\n") && output.lines().count() == 2, "{output}");
        assert_eq!(p.asked.len(), asked);
        assert_eq!(p.stored.len(), usize::from(reply.starts_with("250")));
    }
    let mut p = Peer::secure(Listener::Submission);
    let output = p.send(format!("BDAT {length}\r\n{smuggled}NOOP\r\n"));
    assert_eq!(output, "530 5.7.0 Authentication required\r\n250 2.0.0 Ok\r\n");
}

#[test]
fn a_malformed_bdat_command_closes_the_connection() {
    for argument in ["", "-1", "x", "18446744073709551616 LAST", "5 MORE"] {
        let mut p = Peer::secure(Listener::Mx);
        let output = p.send(format!("{ENVELOPE}BDAT {argument}\r\nRSET\r\nQUIT\r\n"));
        assert!(output.ends_with("501 5.5.4 Syntax: BDAT length [LAST], closing\r\n"), "{output}");
        assert!(p.closed && p.stored.is_empty());
    }
}

#[test]
fn chunks_after_a_rejected_one_are_rejected_too() {
    for (first, reply) in
        [("BDAT 4\r\na\rb\n".to_owned(), "550 5.5.2 "), (format!("BDAT 1001\r\n{}", "x".repeat(1001)), "552 5.3.4 ")]
    {
        let mut p = Peer::secure(Listener::Mx);
        p.send(format!("{ENVELOPE}BDAT 3\r\nx\r\n"));
        let output = p.send(format!("{first}BDAT 6\r\nRSET\r\nBDAT 3 LAST\r\ny\r\nNOOP\r\n"));
        let replies: Vec<&str> = output.lines().collect();
        assert!(replies[0].starts_with(reply), "{output}");
        assert!(replies[1].starts_with("503 ") && replies[2].starts_with("503 "), "{output}");
        assert_eq!(replies[3..], ["250 2.0.0 Ok"]);
        assert!(p.stored.is_empty() && p.body.is_empty());
    }
}

#[test]
fn the_size_limit_counts_a_bare_lf_as_the_crlf_that_is_stored() {
    for (lines, reply) in [(500, "250 2.0.0 Accepted "), (501, "552 5.3.4 ")] {
        let mut p = Peer::secure(Listener::Mx);
        p.send(ENVELOPE);
        let content = "\n".repeat(lines);
        let replies = p.send(format!("BDAT {lines} LAST\r\n{content}NOOP\r\n"));
        assert!(replies.starts_with(reply), "{replies}");
        assert!(replies.ends_with("\r\n250 2.0.0 Ok\r\n"), "{replies}");
        assert_eq!(p.stored.concat().len(), if lines == 500 { 1000 } else { 0 });
    }
}

#[test]
fn mail_rcpt_and_data_between_chunks_are_503() {
    let mut p = Peer::secure(Listener::Mx);
    p.send(format!("{ENVELOPE}BDAT 3\r\nx\r\n"));
    for line in ["DATA", "RCPT TO:<e@d.example>", "MAIL FROM:<a@b.example>"] {
        assert!(p.send(format!("{line}\r\n")).starts_with("503 5.5.1 "), "{line}");
    }
    assert!(p.send("RSET\r\n").starts_with("250 "));
    let output = p.send(format!("{ENVELOPE}BDAT 3 LAST\r\ny\r\n"));
    assert!(output.contains("Accepted"), "{output}");
    assert_eq!(p.stored, [b"y\r\n".to_vec()]);
}

/// With BODY=BINARYMIME, the content must be sent by BDAT (RFC 3030 section 3).
#[test]
fn rfc3030_3_binary_content_comes_by_bdat_only() {
    let mut p = Peer::secure(Listener::Mx);
    let envelope = ENVELOPE.replacen('>', "> BODY=BINARYMIME", 1);
    p.send(&envelope);
    assert!(p.send("DATA\r\n").starts_with("503 5.5.1 "));
    let content = b"A: b\r\n\r\n\0\n.\n\r.\r\n\xff";
    let mut sent = format!("BDAT {} LAST\r\n", content.len()).into_bytes();
    sent.extend(content);
    assert!(p.send(&sent).contains("Accepted"));
    assert_eq!(p.stored, [content.to_vec()]);
    // BINARYMIME applies to one transaction only.
    p.send(ENVELOPE);
    assert!(p.send(&sent).starts_with("550 5.5.2 "));
    // Even with BINARYMIME, the header must be text.
    p.send(&envelope);
    assert!(p.send("BDAT 4 LAST\r\na\rb\n").starts_with("550 5.5.2 "));
}

/// FUTURERELEASE and MT-PRIORITY are offered only to submitters (RFC 4865 section 3, RFC 6710
/// section 3). LIMITS advertises the limit that is really enforced (RFC 9422 section 3).
#[test]
fn only_parameters_that_ehlo_offers_are_accepted() {
    let hold = || Event::FutureRelease(3600, "2026-12-24T18:00:00Z".into());
    for (listener, offered) in [(Listener::Mx, false), (Listener::Submission, true)] {
        let mut p = Peer::secure(listener);
        p.session.handle(hold());
        if offered {
            p.send("AUTH PLAIN AGRlbW8Ac2VjcmV0\r\n");
        }
        let output = p.send("EHLO x\r\n");
        for line in ["DELIVERBY", "LIMITS RCPTMAX=100"] {
            assert!(output.contains(&format!("250-{line}\r\n")), "{output}");
        }
        for line in ["MT-PRIORITY", "FUTURERELEASE 3600 2026-12-24T18:00:00Z"] {
            let there = output.contains(&format!("250-{line}\r\n"));
            assert_eq!(there, offered, "{output}");
        }
        for parameter in ["MT-PRIORITY=1", "HOLDFOR=60", "BY=60;R"] {
            let output = p.send(format!("RSET\r\nMAIL FROM:<a@b.example> {parameter}\r\n"));
            let taken = output.ends_with("250 2.1.0 Sender ok\r\n");
            assert_eq!(taken, offered || parameter.starts_with("BY"), "{output}");
            assert!(taken || output.contains("\r\n555 5.5.4 "), "{output}");
        }
    }
    // A TLS handshake resets the FUTURERELEASE offer.
    let mut p = Peer::new(Listener::Submission);
    p.session.handle(hold());
    p.send("EHLO x\r\nSTARTTLS\r\n");
    p.session.handle(Event::TlsEstablished(TlsFacts::default()));
    assert!(!p.send("EHLO x\r\n").contains("FUTURERELEASE"));
}

/// BY, HOLDFOR, HOLDUNTIL and MT-PRIORITY are parsed as specified (RFC 2852 section 4, RFC 4865
/// section 4.2, RFC 6710 section 4.1).
#[test]
fn by_hold_and_priority_parameters_are_parsed_strictly() {
    let mut p = Peer::authenticated();
    p.session.handle(Event::FutureRelease(3600, String::new()));
    for (parameter, expected) in [
        ("BY=120;R", Some("120;R None None")),
        ("by=-5;nt", Some("-5;NT None None")),
        ("HOLDFOR=60", Some("- Some(For(60)) None")),
        ("HOLDUNTIL=1970-01-01T00:00:01Z", Some("- Some(Until(1000)) None")),
        ("MT-PRIORITY=-9", Some("- None Some(-9)")),
        ("MT-PRIORITY=0", Some("- None Some(0)")),
        ("BY=0;R", None),
        ("BY", None),
        ("HOLDFOR=0", None),
        ("HOLDFOR", None),
        ("HOLDUNTIL=soon", None),
        ("HOLDFOR=60 HOLDUNTIL=2026-12-24T18:00:00Z", None),
        ("HOLDFOR=60 HOLDFOR=60", None),
        ("MT-PRIORITY=10", None),
        ("MT-PRIORITY=+1", None),
        ("MT-PRIORITY=-0", None),
        ("MT-PRIORITY=", None),
        ("MT-PRIORITY=1 MT-PRIORITY=1", None),
    ] {
        let output = p.send(format!("RSET\r\nMAIL FROM:<a@b.example> {parameter}\r\n"));
        match expected {
            Some(expected) => {
                assert!(output.ends_with("250 2.1.0 Sender ok\r\n"), "{parameter}: {output}");
                let by = p.mail.by.map_or("-".to_owned(), |by| by.to_string());
                let read = format!("{by} {:?} {:?}", p.mail.hold, p.mail.priority);
                assert_eq!(read, expected);
            }
            None => assert!(output.contains("\r\n501 5.5.4 "), "{parameter}: {output}"),
        }
    }
}

proptest! {
    /// The content is stored unchanged, however it is split into chunks and those into packets.
    #[test]
    fn content_in_chunks_arrives_byte_for_byte(
        lines in prop::collection::vec("[.a\u{fc} ]{0,6}", 0..20),
        chunks in prop::collection::vec(0usize..20, 1..10),
        cut in 1usize..30,
    ) {
        let content: Vec<u8> = lines.iter().flat_map(|l| [l.as_bytes(), b"\r\n"].concat()).collect();
        let mut sent = ENVELOPE.as_bytes().to_vec();
        let mut rest = &content[..];
        for chunk in chunks {
            let (piece, tail) = rest.split_at(chunk.min(rest.len()));
            sent.extend(format!("BDAT {}\r\n", piece.len()).into_bytes());
            sent.extend(piece);
            rest = tail;
        }
        sent.extend(format!("BDAT {} LAST\r\n", rest.len()).into_bytes());
        sent.extend(rest);
        let mut p = Peer::secure(Listener::Mx);
        for packet in sent.chunks(cut) {
            p.send(packet);
        }
        prop_assert_eq!(&p.stored, &[content]);
    }
}
