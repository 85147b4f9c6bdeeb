//! Tests of the client session against well-behaved and misbehaving servers.
mod extensions;
mod lmtp;
mod stages;

use super::*;
use proptest::prelude::*;
use std::sync::Arc;

fn session() -> ClientSession {
    session_with(PeerKind::Exchange, None)
}

fn session_with(peer: PeerKind, login: Option<Login>) -> ClientSession {
    ClientSession::new(ClientConfig {
        hostname: "us.example".into(),
        implicit_tls: false,
        peer,
        login: login.map(Arc::new),
    })
}

fn login() -> Login {
    Login { username: "app".into(), secret: Secret::Password("correct horse".into()) }
}

/// Takes a session through STARTTLS, and answers its EHLO inside TLS with `ehlo`.
fn after_starttls(mut s: ClientSession, ehlo: &str) -> (ClientSession, String, Vec<Action>) {
    receive(&mut s, "220 hi\r\n");
    receive(&mut s, "250-mx\r\n250 STARTTLS\r\n");
    receive(&mut s, "220 go\r\n");
    s.tls_established();
    drain(&mut s);
    let (output, actions) = receive(&mut s, ehlo);
    (s, output, actions)
}

fn drain(s: &mut ClientSession) -> (String, Vec<Action>) {
    let mut output = String::new();
    let mut rest = Vec::new();
    while let Some(a) = s.poll_action() {
        match a {
            Action::Send(b) => output.push_str(std::str::from_utf8(&b).unwrap()),
            other => rest.push(other),
        }
    }
    (output, rest)
}

fn receive(s: &mut ClientSession, text: &str) -> (String, Vec<Action>) {
    s.input(text.as_bytes());
    drain(s)
}

fn ready() -> ClientSession {
    let mut s = session();
    receive(&mut s, "220 hi\r\n");
    receive(&mut s, "250-mx\r\n250 STARTTLS\r\n");
    assert_eq!(receive(&mut s, "220 go\r\n").1, [Action::StartTls]);
    s.tls_established();
    drain(&mut s);
    assert_eq!(receive(&mut s, "250-mx\r\n250-PIPELINING\r\n250-8BITMIME\r\n250 SIZE 1000\r\n").1, [Action::Ready]);
    s
}

fn mail(recipients: &[&str]) -> Transaction {
    Transaction {
        reverse_path: "a@us.example".into(),
        recipients: recipients.iter().map(|r| to(r)).collect(),
        needs: Needs { size: 10, eight_bit: true, ..Default::default() },
        ..Default::default()
    }
}

/// Returns a transaction for a 7-bit message to `recipients`.
fn plain_mail(recipients: &[&str]) -> Transaction {
    Transaction { needs: Needs::default(), ..mail(recipients) }
}

fn to(address: &str) -> Recipient {
    Recipient { address: address.to_owned(), ..Default::default() }
}

fn classes(actions: &[Action]) -> Vec<&'static str> {
    let done = actions.iter().find_map(|a| if let Action::Done(o) = a { Some(o) } else { None });
    done.into_iter()
        .flatten()
        .map(|o| match o {
            RecipientOutcome::Delivered(_) => "delivered",
            RecipientOutcome::Failed(f) if f.permanent => "failed",
            RecipientOutcome::Failed(_) => "deferred",
        })
        .collect()
}

#[test]
fn without_starttls_only_ehlo_and_quit_are_sent() {
    for ehlo in ["250-mx\r\n250-AUTH PLAIN\r\n250 PIPELINING\r\n", "250-mx\r\n250 XXXXXXXA\r\n"] {
        let mut s = session();
        assert_eq!(receive(&mut s, "220 hi\r\n").0, "EHLO us.example\r\n");
        assert_eq!(receive(&mut s, ehlo).0, "QUIT\r\n");
        let (output, actions) = receive(&mut s, "221 bye\r\n");
        let [Action::Close(Some(f))] = actions.as_slice() else { panic!("{actions:?}") };
        assert!(output.is_empty() && f.tls_caused && !f.permanent);
        assert_eq!(f.reply.enhanced.unwrap().to_string(), "4.7.4");
    }
}

#[test]
fn refused_starttls_never_falls_back_to_plaintext() {
    let mut s = session();
    receive(&mut s, "220 hi\r\n");
    receive(&mut s, "250-mx\r\n250 STARTTLS\r\n");
    assert_eq!(receive(&mut s, "502 no\r\n").0, "QUIT\r\n");
}

#[test]
fn plaintext_after_the_220_to_starttls_aborts_the_session() {
    let mut s = session();
    receive(&mut s, "220 hi\r\n");
    receive(&mut s, "250-mx\r\n250 STARTTLS\r\n");
    let (output, actions) = receive(&mut s, "220 go\r\n250-FAKE\r\n");
    assert!(output.is_empty());
    assert!(matches!(actions.as_slice(), [Action::Close(Some(f))] if f.tls_caused), "{actions:?}");
}

#[test]
fn capabilities_from_before_tls_are_discarded() {
    let mut s = session();
    receive(&mut s, "220 hi\r\n");
    receive(&mut s, "250-mx\r\n250-PIPELINING\r\n250-SIZE 5\r\n250 STARTTLS\r\n");
    receive(&mut s, "220 go\r\n");
    s.tls_established();
    drain(&mut s);
    receive(&mut s, "250 mx\r\n");
    s.begin(plain_mail(&["b@x.example"]));
    assert_eq!(drain(&mut s).0, "MAIL FROM:<a@us.example>\r\n");
}

#[test]
fn recipients_have_their_own_outcomes() {
    let mut s = ready();
    s.begin(mail(&["a@x.example", "b@x.example", "c@x.example"]));
    let (output, _) = drain(&mut s);
    assert_eq!(
        output,
        "MAIL FROM:<a@us.example> SIZE=10 BODY=8BITMIME\r\nRCPT TO:<a@x.example>\r\n\
         RCPT TO:<b@x.example>\r\nRCPT TO:<c@x.example>\r\nDATA\r\n"
    );
    let (output, _) = receive(&mut s, "250 ok\r\n250 ok\r\n550 5.1.1 no\r\n451 4.2.0 later\r\n");
    assert_eq!(output, "");
    assert_eq!(receive(&mut s, "354 go\r\n").1, [Action::SendBody]);
    s.body_sent();
    let (_, actions) = receive(&mut s, "250 2.0.0 queued\r\n");
    assert_eq!(classes(&actions), ["delivered", "failed", "deferred"]);
    assert!(s.is_ready());
}

#[test]
fn a_552_to_rcpt_defers_unless_it_names_another_reason() {
    for (reply, class) in [
        ("552 too many recipients\r\n", "deferred"),
        ("552 5.5.3 too many recipients\r\n", "deferred"),
        ("552 5.2.2 mailbox full\r\n", "failed"),
        ("550 5.5.3 too many recipients\r\n", "failed"),
    ] {
        let mut s = ready();
        s.begin(mail(&["a@x.example", "b@x.example"]));
        drain(&mut s);
        receive(&mut s, "250 ok\r\n250 ok\r\n");
        receive(&mut s, reply);
        receive(&mut s, "354 go\r\n");
        s.body_sent();
        let (_, actions) = receive(&mut s, "250 2.0.0 queued\r\n");
        assert_eq!(classes(&actions), ["delivered", class], "{reply}");
    }
}

#[test]
fn the_peer_name_comes_from_the_ehlo_reply_inside_tls() {
    let mut s = session();
    receive(&mut s, "220 hi\r\n");
    receive(&mut s, "250-us.example\r\n250 STARTTLS\r\n");
    receive(&mut s, "220 go\r\n");
    s.tls_established();
    drain(&mut s);
    receive(&mut s, "250-mx.example greets you\r\n250 SIZE\r\n");
    assert_eq!(s.peer(), "mx.example");
}

#[test]
fn a_rejected_mail_command_fails_all_recipients_and_keeps_the_session() {
    let mut s = ready();
    s.begin(mail(&["a@x.example"]));
    drain(&mut s);
    let (output, actions) = receive(&mut s, "550 5.7.1 no\r\n503 5.5.1 order\r\n");
    assert_eq!((output.as_str(), classes(&actions)), ("", vec![]));
    let (output, actions) = receive(&mut s, "503 5.5.1 order\r\n");
    assert_eq!((output.as_str(), classes(&actions)), ("RSET\r\n", vec!["failed"]));
    receive(&mut s, "250 ok\r\n");
    assert!(s.is_ready());
}

#[test]
fn a_rejected_mail_command_fails_all_recipients_even_if_the_peer_disconnects() {
    let replies = ["503 5.5.1 order\r\n"; 3];
    for count in 0..=replies.len() {
        let mut s = ready();
        s.begin(mail(&["a@x.example", "b@x.example"]));
        drain(&mut s);
        let output = format!("550 5.7.1 no\r\n{}", replies[..count].concat());
        let (_, mut actions) = receive(&mut s, &output);
        s.lost("connection closed");
        actions.extend(drain(&mut s).1);
        assert_eq!(classes(&actions), ["failed"; 2], "{count} more replies");
        assert!(!format!("{actions:?}").contains("order"), "{actions:?}");
    }
}

#[test]
fn without_accepted_recipients_a_354_gets_only_the_final_dot() {
    for (replies, class) in
        [("550 5.7.1 no\r\n503 5.5.1 order\r\n", "failed"), ("250 ok\r\n451 4.2.0 later\r\n", "deferred")]
    {
        for last in ["554 5.5.1 nobody\r\n", "250 2.0.0 well\r\n"] {
            let mut s = ready();
            s.begin(mail(&["a@x.example"]));
            drain(&mut s);
            receive(&mut s, replies);
            assert_eq!(s.awaits(), Awaited::Data);
            assert_eq!(receive(&mut s, "354 go\r\n"), (".\r\n".into(), vec![]));
            let (output, actions) = receive(&mut s, last);
            assert_eq!((output.as_str(), classes(&actions)), ("RSET\r\n", vec![class]));
            receive(&mut s, "250 ok\r\n");
            assert!(s.is_ready());
        }
    }
}

#[test]
fn without_pipelining_each_command_waits_for_its_reply() {
    let mut s = session();
    receive(&mut s, "220 hi\r\n");
    receive(&mut s, "250-mx\r\n250 STARTTLS\r\n");
    receive(&mut s, "220 go\r\n");
    s.tls_established();
    drain(&mut s);
    receive(&mut s, "250-mx\r\n250 8BITMIME\r\n");
    s.begin(mail(&["a@x.example", "b@x.example"]));
    assert_eq!(drain(&mut s).0, "MAIL FROM:<a@us.example> BODY=8BITMIME\r\n");
    assert_eq!(receive(&mut s, "250 ok\r\n").0, "RCPT TO:<a@x.example>\r\n");
    assert_eq!(receive(&mut s, "550 no\r\n").0, "RCPT TO:<b@x.example>\r\n");
    assert_eq!(receive(&mut s, "250 ok\r\n").0, "DATA\r\n");
    assert_eq!(receive(&mut s, "354 go\r\n").1, [Action::SendBody]);
}

#[test]
fn a_connection_lost_after_the_dot_is_an_unknown_outcome() {
    let mut s = ready();
    s.begin(mail(&["a@x.example"]));
    receive(&mut s, "250 ok\r\n250 ok\r\n");
    receive(&mut s, "354 go\r\n");
    s.body_sent();
    s.lost("connection closed");
    let (_, actions) = drain(&mut s);
    assert_eq!(classes(&actions), ["deferred"]);
    assert!(format!("{actions:?}").contains("outcome unknown"));
}

#[test]
fn malformed_replies_are_temporary_failures() {
    for garbage in ["999 x\r\n", "25\r\n", "abc def\r\n", &"250-x\r\n".repeat(200), &"2".repeat(9000)] {
        let mut s = ready();
        s.begin(mail(&["a@x.example"]));
        drain(&mut s);
        let (_, actions) = receive(&mut s, garbage);
        assert_eq!(classes(&actions), ["deferred"], "{garbage:.20}");
        assert!(s.is_closed());
    }
}

#[test]
fn a_multiline_reply_has_the_last_code_and_the_text_of_all_lines() {
    for (reply, code, enhanced, words) in [
        ("220-wait\r\n521 no mail here\r\n", 521, None, "wait\nno mail here"),
        ("550-5.1.1 nobody\r\n554 5.7.1 and never\r\n", 554, Some("5.7.1"), "5.1.1 nobody\nand never"),
        ("250-2.0.0 well\r\n451 4.3.0 or not\r\n", 451, Some("4.3.0"), "2.0.0 well\nor not"),
    ] {
        let mut s = session();
        assert_eq!(receive(&mut s, reply).0, "QUIT\r\n", "{reply}");
        let (_, actions) = receive(&mut s, "221 bye\r\n");
        let [Action::Close(Some(f))] = actions.as_slice() else { panic!("{actions:?}") };
        let status = f.reply.enhanced.map(|e| e.to_string());
        assert_eq!((f.reply.code, status.as_deref()), (code, enhanced));
        assert_eq!(f.reply.text, words);
    }
    let mut s = session();
    assert_eq!(receive(&mut s, "554-no\r\n220 yes\r\n").0, "EHLO us.example\r\n");
}

#[test]
fn before_mail_only_a_5yz_greeting_is_permanent() {
    let why = |mut s: ClientSession, refusal: &str| {
        receive(&mut s, refusal);
        let (_, actions) = receive(&mut s, "221 bye\r\n");
        match actions.as_slice() {
            [Action::Close(Some(f))] => (f.reply.code, f.permanent),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(why(session(), "521 never\r\n"), (521, true));
    assert_eq!(why(session(), "450 later\r\n"), (450, false));
    let mut greeted = session();
    receive(&mut greeted, "220 hi\r\n");
    assert_eq!(why(greeted, "550 who?\r\n"), (550, false));
}

#[test]
fn auth_runs_inside_tls_with_an_offered_mechanism() {
    let smarthost = || session_with(PeerKind::Smarthost, Some(login()));
    let ehlo = "250-mx\r\n250 AUTH CRAM-MD5 PLAIN LOGIN\r\n";
    let (mut s, output, _) = after_starttls(smarthost(), ehlo);
    assert_eq!(output, "AUTH PLAIN AGFwcABjb3JyZWN0IGhvcnNl\r\n");
    assert!(!s.is_ready());
    assert_eq!(receive(&mut s, "235 2.7.0 welcome\r\n").1, [Action::Ready]);

    let (mut s, output, _) = after_starttls(smarthost(), "250-mx\r\n250 AUTH LOGIN\r\n");
    assert_eq!(output, "AUTH LOGIN\r\n");
    assert_eq!(receive(&mut s, "334 VXNlcm5hbWU6\r\n").0, "YXBw\r\n");
    assert_eq!(receive(&mut s, "334 UGFzc3dvcmQ6\r\n").0, "Y29ycmVjdCBob3JzZQ==\r\n");
    assert_eq!(receive(&mut s, "235 2.7.0 welcome\r\n").1, [Action::Ready]);
}

#[test]
fn auth_is_recognised_in_every_spelling_that_servers_use() {
    for (lines, mechanism) in [
        ("250 AUTH=PLAIN LOGIN", "PLAIN"),
        ("250 AUTH=LOGIN", "LOGIN"),
        ("250 auth=login plain ", "PLAIN"),
        ("250 AUTH= LOGIN", "LOGIN"),
        ("250 AUTH=LOGIN,PLAIN", "PLAIN"),
        ("250  AUTH\tNTLM\tLOGIN", "LOGIN"),
        ("250-AUTH GSSAPI NTLM\r\n250 AUTH=LOGIN", "LOGIN"),
        ("250-AUTH PLAIN\r\n250 AUTH=CRAM-MD5", "PLAIN"),
        ("250-AUTH LOGIN\r\n250-AUTH\r\n250 ", "LOGIN"),
    ] {
        let smarthost = session_with(PeerKind::Smarthost, Some(login()));
        let (_, sent, _) = after_starttls(smarthost, &format!("250-mx\r\n{lines}\r\n"));
        assert!(sent.starts_with(&format!("AUTH {mechanism}")), "{lines}");
    }
    for line in ["X-EXPS LOGIN", "AUTHOR=PLAIN", "AUTH=PLAIN-CLIENTTOKEN"] {
        let smarthost = session_with(PeerKind::Smarthost, Some(login()));
        let (_, sent, _) = after_starttls(smarthost, &format!("250-mx\r\n250 {line}\r\n"));
        assert_eq!(sent, "QUIT\r\n", "{line}");
    }
}

#[test]
fn an_equals_sign_may_follow_any_ehlo_keyword() {
    let offers = Capabilities::read("mx\nSIZE=1000\nLIMITS RCPTMAX=5");
    assert_eq!((offers.size, offers.limits.recipients), (Some(1000), Some(5)));
}

#[test]
fn failed_authentication_is_never_permanent() {
    for (ehlo, reply, code, login_caused) in [
        ("250 AUTH PLAIN", "535 5.7.8 who?\r\n", 535, true),
        ("250 AUTH PLAIN", "504 5.5.4 not so\r\n", 504, true),
        ("250 AUTH PLAIN", "334 more\r\n", 334, true),
        ("250 AUTH PLAIN", "454 4.7.0 not now\r\n", 454, false),
        ("250 AUTH CRAM-MD5", "", 0, true),
        ("250 PIPELINING", "", 0, true),
    ] {
        let smarthost = session_with(PeerKind::Smarthost, Some(login()));
        let (mut s, output, _) = after_starttls(smarthost, &format!("250-mx\r\n{ehlo}\r\n"));
        let quit = match reply {
            "" => output,
            _ => receive(&mut s, reply).0,
        };
        assert_eq!(quit, "QUIT\r\n", "{ehlo} {reply}");
        let (_, actions) = receive(&mut s, "221 bye\r\n");
        let [Action::Close(Some(f))] = actions.as_slice() else { panic!("{actions:?}") };
        let got = (f.reply.code, f.permanent, f.login_caused);
        assert_eq!(got, (code, false, login_caused), "{ehlo} {reply}");
    }
}

#[test]
fn a_smart_host_that_demands_authentication_defers_the_message() {
    use PeerKind::{Exchange, Smarthost, Submission};
    let wanted = "530 5.7.0 Authentication required\r\n";
    for (peer, reply, class) in [
        (Exchange, wanted, "failed"),
        (Smarthost, wanted, "deferred"),
        (Submission, wanted, "deferred"),
        (Submission, "554 5.7.1 Client host rejected: Access denied\r\n", "deferred"),
        (Submission, "503 5.5.1 AUTH first\r\n", "deferred"),
        (Submission, "550 relay not permitted\r\n", "deferred"),
        (Submission, "550 5.1.1 no such author\r\n", "failed"),
        (Submission, "550 no such user\r\n", "failed"),
        (Smarthost, "554 5.7.1 Relay access denied\r\n", "failed"),
    ] {
        // The rejection answers MAIL in the first round, and RCPT in the second.
        for before in ["", "250 ok\r\n"] {
            let ehlo = "250-mx\r\n250-8BITMIME\r\n250 AUTH PLAIN\r\n";
            let (mut s, _, _) = after_starttls(session_with(peer, None), ehlo);
            s.begin(mail(&["a@x.example"]));
            drain(&mut s);
            receive(&mut s, before);
            let (_, actions) = receive(&mut s, reply);
            assert_eq!(classes(&actions), [class], "{peer:?} {before}{reply}");
        }
    }
}

/// Returns the MAIL and RCPT commands sent to a server with these extensions, and the status code
/// if the message bounces instead.
fn envelope_commands(offers: &str, message: Transaction) -> (String, Option<String>) {
    let ehlo = format!("250-mx\r\n250-PIPELINING\r\n{offers}250 8BITMIME\r\n");
    let (mut s, _, _) = after_starttls(session(), &ehlo);
    s.begin(message);
    let (output, actions) = drain(&mut s);
    let status = actions.iter().find_map(|a| match a {
        Action::Done(outcomes) => match &outcomes[0] {
            RecipientOutcome::Failed(f) => Some(f.reply.enhanced?.to_string()),
            RecipientOutcome::Delivered(_) => None,
        },
        _ => None,
    });
    (output, status)
}

#[test]
fn dsn_parameters_are_sent_only_to_servers_that_offer_dsn() {
    use sealane_types::{Notify, Returned};
    let message = Transaction {
        envid: "a b".into(),
        returned: Some(Returned::Headers),
        recipients: vec![
            Recipient {
                notify: Notify::parse("SUCCESS,DELAY").unwrap(),
                orcpt: "rfc822;Ann+2Bx@Alias.example".into(),
                ..to("ann@x.example")
            },
            Recipient { notify: Notify::UNSPECIFIED, ..to("bob@x.example") },
        ],
        ..plain_mail(&[])
    };
    let (output, _) = envelope_commands("250-DSN\r\n", message.clone());
    assert_eq!(
        output,
        "MAIL FROM:<a@us.example> RET=HDRS ENVID=a+20b\r\n\
         RCPT TO:<ann@x.example> NOTIFY=SUCCESS,DELAY ORCPT=rfc822;Ann+2Bx@Alias.example\r\n\
         RCPT TO:<bob@x.example>\r\nDATA\r\n"
    );
    let (output, _) = envelope_commands("", message);
    assert!(output.starts_with("MAIL FROM:<a@us.example>\r\nRCPT TO:<ann@x.example>\r\n"), "{output}");
}

#[test]
fn a_requiretls_message_bounces_at_a_host_without_it_unless_it_is_a_dsn() {
    let message = |reverse_path: &str| Transaction {
        reverse_path: reverse_path.into(),
        needs: Needs { require_tls: true, report: reverse_path.is_empty(), ..Default::default() },
        ..mail(&["b@x.example"])
    };
    let (output, status) = envelope_commands("", message("a@us.example"));
    assert_eq!((output.as_str(), status.as_deref()), ("", Some("5.7.30")));
    let (output, _) = envelope_commands("250-REQUIRETLS\r\n", message("a@us.example"));
    assert!(output.starts_with("MAIL FROM:<a@us.example> REQUIRETLS\r\n"), "{output}");
    let (output, _) = envelope_commands("", message(""));
    assert!(output.starts_with("MAIL FROM:<>\r\n"), "{output}");
}

#[test]
fn a_message_that_needs_smtputf8_bounces_where_it_is_not_offered() {
    let message = Transaction {
        needs: Needs { smtputf8: true, eight_bit: true, ..Default::default() },
        ..mail(&["j\u{fc}rgen@x.example"])
    };
    let (output, status) = envelope_commands("", message.clone());
    assert_eq!((output.as_str(), status.as_deref()), ("", Some("5.6.7")));
    let (output, _) = envelope_commands("250-SMTPUTF8\r\n", message);
    assert!(
        output.starts_with("MAIL FROM:<a@us.example> BODY=8BITMIME SMTPUTF8\r\nRCPT TO:<j\u{fc}rgen@x.example>\r\n"),
        "{output}"
    );
}

proptest! {
    #[test]
    fn no_server_replies_make_the_client_send_mail_in_plaintext(pieces in prop::collection::vec(prop::sample::select(vec![
        "220 x\r\n", "250 ok\r\n", "250-a\r\n250 STARTTLS\r\n", "250-a\r\n250 AUTH PLAIN\r\n", "235 ok\r\n", "354 go\r\n",
        "421 bye\r\n", "502 no\r\n", "\r\n", "x",
    ]), 0..30)) {
        let mut s = session_with(PeerKind::Smarthost, Some(login()));
        let mut tls = false;
        for p in pieces {
            s.input(p.as_bytes());
            while let Some(a) = s.poll_action() {
                match a {
                    Action::Send(b) if !tls => {
                        let line = String::from_utf8(b.to_vec()).unwrap();
                        prop_assert!(
                            ["EHLO us.example\r\n", "STARTTLS\r\n", "QUIT\r\n"].contains(&line.as_str()),
                            "{line}"
                        );
                    }
                    Action::StartTls => { tls = true; s.tls_established(); }
                    Action::Ready => s.begin(mail(&["a@x.example"])),
                    Action::SendBody => s.body_sent(),
                    _ => {}
                }
            }
        }
    }
}
