//! Tests of LMTP sessions (RFC 2033).
use super::*;

const LHLO: &str = "250-imap\r\n250-PIPELINING\r\n250-CHUNKING\r\n250 STARTTLS\r\n";

fn on_socket() -> ClientSession {
    let peer = std::os::unix::net::SocketAddr::from_pathname("/run/lmtp").unwrap();
    let mut s = ClientSession::on_unix_socket("us.example".into(), &peer);
    assert_eq!(receive(&mut s, "220 hi\r\n").0, "LHLO us.example\r\n");
    assert_eq!(receive(&mut s, LHLO), (String::new(), vec![Action::Ready]));
    s
}

/// Returns a session that is to send the content for four recipients. The second was rejected.
fn at_content(chunked: bool) -> ClientSession {
    let mut s = on_socket();
    s.begin(Transaction { exact: chunked, ..plain_mail(&["a@x", "gone@x", "b@x", "c@x"]) });
    let envelope = "250 ok\r\n250 ok\r\n550 unknown\r\n250 ok\r\n250 ok\r\n";
    let data = if chunked { "" } else { "354 go\r\n" };
    let (_, actions) = receive(&mut s, &format!("{envelope}{data}"));
    let expected = if chunked { Action::SendChunk("BDAT 0 LAST\r\n".into()) } else { Action::SendBody };
    assert_eq!(actions, [expected]);
    s
}

/// Describes each recipient's outcome by its kind and reply code.
fn results(actions: &[Action]) -> String {
    let Some(Action::Done(outcomes)) = actions.first() else { panic!("{actions:?}") };
    let describe = |outcome: &RecipientOutcome| match outcome {
        RecipientOutcome::Delivered(reply) => format!("delivered {}", reply.code),
        RecipientOutcome::Failed(f) if f.permanent => format!("failed {}", f.reply.code),
        RecipientOutcome::Failed(f) => format!("deferred {}", f.reply.code),
    };
    outcomes.iter().map(describe).collect::<Vec<_>>().join(", ")
}

#[test]
fn lmtp_over_tcp_sends_no_mail_without_tls() {
    let mut s = session_with(PeerKind::Lmtp, None);
    assert_eq!(receive(&mut s, "220 hi\r\n").0, "LHLO us.example\r\n");
    let (output, actions) = receive(&mut s, "250-imap\r\n250 PIPELINING\r\n");
    assert_eq!((output.as_str(), actions), ("QUIT\r\n", vec![]));
    let (_, actions) = receive(&mut s, "221 bye\r\n");
    assert!(matches!(&actions[..], [Action::Close(Some(why))] if why.tls_caused));
}

#[test]
fn each_accepted_recipient_gets_its_own_reply_after_data_and_after_bdat() {
    for (chunked, reset) in [(false, ""), (true, "RSET\r\n")] {
        let mut s = at_content(chunked);
        s.body_sent();
        assert_eq!(receive(&mut s, "552 full\r\n250 saved\r\n").1, []);
        assert_eq!(s.awaits(), Awaited::FinalDot);
        let (output, actions) = receive(&mut s, "451 locked\r\n");
        let expected = "failed 552, failed 550, delivered 250, deferred 451";
        assert_eq!(results(&actions), expected);
        assert_eq!((output.as_str(), s.is_ready()), (reset, !chunked));
    }
}

#[test]
fn replies_that_arrived_before_the_connection_broke_stand() {
    for (last, expected) in [
        ("", "deferred 0, deferred 0"),
        ("250 half a li", "deferred 0, deferred 0"),
        ("garbage\r\n", "deferred 0, deferred 0"),
        ("421 shutting down\r\n", "deferred 421, deferred 0"),
    ] {
        let mut s = at_content(false);
        s.body_sent();
        s.input(format!("250 saved\r\n{last}").as_bytes());
        if !s.is_closed() {
            s.lost("connection closed by the peer");
        }
        let expected = format!("delivered 250, failed 550, {expected}");
        assert_eq!(results(&drain(&mut s).1), expected, "{last}");
    }
}

#[test]
fn a_reply_in_the_middle_of_the_content_delivers_nothing_and_concerns_one_recipient() {
    for (reply, first) in [("250 ok\r\n", "deferred 250"), ("552 no\r\n", "failed 552")] {
        let mut s = at_content(true);
        let expected = format!("{first}, failed 550, deferred 0, deferred 0");
        assert_eq!(results(&receive(&mut s, reply).1), expected);
        assert!(s.is_closed());
    }
}

#[test]
fn an_lmtp_server_need_not_offer_requiretls() {
    let needs = Needs { require_tls: true, ..Needs::default() };
    assert_eq!(needs.obstacle(on_socket().capabilities()), None);
    assert!(needs.obstacle(ready().capabilities()).is_some());
}
