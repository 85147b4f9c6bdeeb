//! Tests of messages that need SMTP extensions, against servers with and without them.
use super::*;
use crate::DeliverBy;

/// Returns a session that is ready inside TLS, with a server that offers these EHLO lines.
fn at_host(offers: &str) -> ClientSession {
    after_starttls(session(), &format!("250-mx\r\n{offers}250 8BITMIME\r\n")).0
}

fn in_a_chunk(recipients: &[&str]) -> Transaction {
    Transaction { exact: true, ..mail(recipients) }
}

const TWO: [&str; 2] = ["a@x.example", "b@x.example"];
const CHUNK: &str = "BDAT 10 LAST\r\n";

#[test]
fn rfc3030_2_content_is_sent_in_one_chunk_once_a_recipient_is_accepted() {
    for pipelining in [true, false] {
        let offers = ["250-CHUNKING\r\n", "250-CHUNKING\r\n250-PIPELINING\r\n"];
        let mut s = at_host(offers[usize::from(pipelining)]);
        s.begin(in_a_chunk(&TWO));
        let (mut output, _) = drain(&mut s);
        let mut actions = Vec::new();
        for reply in ["250 ok\r\n", "550 5.1.1 no\r\n", "250 ok\r\n"] {
            let (more, next) = receive(&mut s, reply);
            output.push_str(&more);
            actions.extend(next);
        }
        assert_eq!(
            output,
            "MAIL FROM:<a@us.example> BODY=8BITMIME\r\nRCPT TO:<a@x.example>\r\nRCPT TO:<b@x.example>\r\n"
        );
        assert_eq!(actions, [Action::SendChunk(CHUNK.into())]);
        s.body_sent();
        assert_eq!(s.awaits(), Awaited::FinalDot);
        let (_, actions) = receive(&mut s, "250 2.0.0 queued\r\n");
        assert_eq!(classes(&actions), ["failed", "delivered"]);
        assert!(s.is_ready());
    }
}

#[test]
fn rfc3030_2_rset_follows_rejected_recipients_or_a_rejected_chunk() {
    let offers = "250-CHUNKING\r\n250-PIPELINING\r\n";
    let mut s = at_host(offers);
    s.begin(in_a_chunk(&TWO));
    drain(&mut s);
    let (output, actions) = receive(&mut s, "250 ok\r\n550 no\r\n451 later\r\n");
    assert_eq!((output.as_str(), classes(&actions)), ("RSET\r\n", vec!["failed", "deferred"]));
    receive(&mut s, "250 ok\r\n");
    s.begin(in_a_chunk(&TWO));
    drain(&mut s);
    receive(&mut s, "250 ok\r\n250 ok\r\n250 ok\r\n");
    s.body_sent();
    let (output, actions) = receive(&mut s, "554 5.6.0 no\r\n");
    assert_eq!((output.as_str(), classes(&actions)), ("RSET\r\n", vec!["failed", "failed"]));
    receive(&mut s, "250 ok\r\n");
    assert!(s.is_ready());
}

#[test]
fn rfc3030_2_data_is_for_hosts_without_chunks_and_for_content_of_unknown_length() {
    for (offers, message) in
        [("250-PIPELINING\r\n", in_a_chunk(&TWO)), ("250-PIPELINING\r\n250-CHUNKING\r\n", mail(&TWO))]
    {
        let mut s = at_host(offers);
        s.begin(message);
        assert!(drain(&mut s).0.ends_with("\r\nDATA\r\n"), "{offers}");
    }
}

#[test]
fn rfc3030_3_binary_content_is_for_hosts_that_offer_it() {
    let binary =
        || Transaction { needs: Needs { binary: true, eight_bit: true, ..Default::default() }, ..in_a_chunk(&TWO) };
    for offers in ["", "250-CHUNKING\r\n", "250-BINARYMIME\r\n"] {
        let (output, status) = envelope_commands(offers, binary());
        assert_eq!((output.as_str(), status.as_deref()), ("", Some("5.6.3")));
    }
    let (output, _) = envelope_commands("250-CHUNKING\r\n250-BINARYMIME\r\n", binary());
    assert!(output.starts_with("MAIL FROM:<a@us.example> BODY=BINARYMIME\r\n"), "{output}");
}

/// BY and MT-PRIORITY are sent only to servers that offer them (RFC 2852 section 4.1.4, RFC 6710
/// section 4.2).
#[test]
fn by_and_mt_priority_are_sent_only_where_offered() {
    let message = |seconds, notify| Transaction {
        needs: Needs { by: Some(DeliverBy { seconds, notify, trace: true }), ..Default::default() },
        priority: 3,
        ..mail(&TWO)
    };
    for (offers, message, expected) in [
        ("250-DELIVERBY 30,X\r\n250-MT-PRIORITY MIXER\r\n", message(98, false), Ok(" BY=98;RT MT-PRIORITY=3\r\n")),
        ("250-DELIVERBY\r\n", message(-2, true), Ok(" BY=-2;NT\r\n")),
        ("250-DELIVERBY 240\r\n", message(98, false), Err("5.4.7")),
        ("250-DELIVERBY soon\r\n", message(98, false), Err("5.4.7")),
        ("", message(98, false), Err("5.4.7")),
        ("", message(98, true), Ok("\r\n")),
    ] {
        let (output, status) = envelope_commands(offers, message);
        match expected {
            Ok(parameters) => {
                let line = format!("MAIL FROM:<a@us.example>{parameters}");
                assert!(output.starts_with(&line), "{offers}: {output}");
            }
            Err(expected) => assert_eq!((output.as_str(), status.as_deref()), ("", Some(expected))),
        }
    }
}

#[test]
fn rfc9422_4_2_a_message_has_no_more_recipients_than_the_host_takes() {
    let mut s = at_host("250-LIMITS RCPTMAX=2\r\n250-PIPELINING\r\n");
    s.begin(mail(&["a@x.example", "b@x.example", "c@x.example"]));
    assert_eq!(drain(&mut s).0.matches("RCPT TO:").count(), 2);
    receive(&mut s, "250 ok\r\n250 ok\r\n550 5.1.1 no\r\n354 go\r\n");
    s.body_sent();
    let (_, actions) = receive(&mut s, "250 2.0.0 queued\r\n");
    assert_eq!(classes(&actions), ["delivered", "failed", "deferred"]);
    // The next transaction inherits no outcomes from the previous one.
    s.begin(mail(&["c@x.example"]));
    drain(&mut s);
    let (_, actions) = receive(&mut s, "550 5.7.1 no\r\n503 order\r\n503 order\r\n");
    assert_eq!(classes(&actions), ["failed"]);
}

#[test]
fn a_callout_ends_before_the_content() {
    let question = Transaction { is_callout: true, exact: true, ..plain_mail(&["bob@d.example", "gone@d.example"]) };
    for (offers, group) in [("250-mx\r\n250-CHUNKING\r\n250 PIPELINING\r\n", true), ("250 mx\r\n", false)] {
        let (mut s, ..) = after_starttls(session(), offers);
        s.begin(question.clone());
        let mut output = drain(&mut s).0;
        let mut actions = Vec::new();
        for reply in ["250 ok\r\n", "250 ok\r\n", "550 5.1.1 unknown\r\n"] {
            let (more, done) = receive(&mut s, reply);
            output.push_str(&more);
            actions.extend(done);
        }
        assert_eq!(classes(&actions), ["delivered", "failed"], "{group}");
        let commands: Vec<&str> = output.lines().filter_map(|l| l.split(' ').next()).collect();
        assert_eq!(commands, ["MAIL", "RCPT", "RCPT", "RSET"], "{group}");
        assert_eq!(receive(&mut s, "250 ok\r\n").1, [Action::Ready]);

        // A rejected MAIL does not show that the mailboxes do not exist.
        s.begin(question.clone());
        drain(&mut s);
        let mut actions = receive(&mut s, "550 5.7.1 not you\r\n").1;
        if group {
            actions.extend(receive(&mut s, "503 no\r\n503 no\r\n").1);
        }
        assert_eq!(classes(&actions), ["deferred", "deferred"], "{group}");
    }
}
