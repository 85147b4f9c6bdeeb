//! Tests of delivery by LMTP, against Debian's Dovecot.

use super::{
    BOB,
    bench::{Bench, Setup, lease, pieces},
    status,
};
use crate::{
    delivery::DeliveryMetrics,
    queue::{
        callout::CalloutResult,
        lease::OutcomeKind::{Deferred, Delivered, Failed},
    },
};
use prometheus_client::{encoding::text::encode, registry::Registry};
use sealane_test_kit::{dovecot::Dovecot, pki::Authority};
use sealane_types::Mailbox;
use sealane_wire::v1;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::UnixListener,
};

fn bench(authority: &Authority, destination: &str) -> Bench {
    let unused = "127.0.0.1:1".parse().unwrap();
    let setup = Setup::route_to(unused, &authority.roots);
    setup.with_destination(destination).build()
}

fn over_tcp(port: u16, fields: &str) -> String {
    format!("route: {{ host: 127.0.0.1, port: {port}, lmtp: true, {fields} }}")
}

fn socket_route(dovecot: &Dovecot) -> String {
    format!("route: {{ socket: {} }}", dovecot.socket("lmtp"))
}

#[tokio::test]
async fn dovecot_answers_for_each_recipient_by_socket_and_by_tls() {
    let authority = Authority::new();
    let (dovecot, ports) = Dovecot::lmtp(&authority);
    let routes = [
        (socket_route(&dovecot), false),
        (over_tcp(ports.starttls, ""), true),
        (over_tcp(ports.implicit_tls, "implicitTls: true"), true),
    ];
    for (route, has_tls) in &routes {
        let bench = bench(&authority, &format!("{route}\ntls: {{ level: secure }}"));
        // Content that may be re-encoded has no exact size, and is sent with DATA instead of BDAT.
        for long_lines in [false, true] {
            let mut message = lease(&["full@dest.example", "gone@dest.example", BOB]);
            message.content.long_lines = long_lines;
            message.envelope.parameters.require_tls = true;
            let outcomes = bench.deliver(message).await;
            let results: Vec<_> = outcomes.iter().map(|o| (o.kind, status(o))).collect();
            let expected = [(Failed, "5.2.2"), (Failed, "5.1.1"), (Delivered, "2.0.0")];
            assert_eq!(results, expected.map(|(k, s)| (k, s.to_owned())), "{outcomes:?}");
            assert_eq!(outcomes[2].tls.is_some(), *has_tls);
        }
        for (local, is_known) in [("bob", true), ("gone", false)] {
            let mailbox = Mailbox::parse(&format!("{local}@dest.example")).unwrap();
            match bench.engine.call_out(mailbox).await {
                CalloutResult::Accepted => assert!(is_known),
                CalloutResult::Rejected(reply) => assert!(!is_known, "{reply}"),
                other => panic!("{other:?}"),
            }
        }
    }
    let stored = dovecot.mailbox("bob");
    assert_eq!(stored.len(), 2 * routes.len());
    assert!(stored.iter().all(|m| m.ends_with("Subject: x\n\nhello\n")), "{stored:?}");
}

#[tokio::test]
async fn dovecot_gets_a_utf8_header_unchanged_if_the_destination_allows_it() {
    const CONTENT: &str = "Subject: Gr\u{fc}\u{df}e\r\n\r\nhello\r\n";
    let authority = Authority::new();
    let (dovecot, _) = Dovecot::lmtp(&authority);
    for (setting, expected) in [("", "5.6.7"), ("utf8Header: send", "2.0.0")] {
        let setup = Setup {
            body: pieces(vec![CONTENT.as_bytes()]),
            ..Setup::route_to("127.0.0.1:1".parse().unwrap(), &authority.roots)
        };
        let destination = format!("{}\n{setting}", socket_route(&dovecot));
        let bench = setup.with_destination(&destination).build();
        let mut message = lease(&[BOB]);
        message.envelope.parameters.smtputf8 = true;
        message.content.eight_bit = true;
        message.content.size = CONTENT.len() as u64;
        let outcomes = bench.deliver(message).await;
        assert_eq!(status(&outcomes[0]), expected, "{outcomes:?}");
    }
    let stored = dovecot.mailbox("bob");
    assert_eq!(stored.len(), 1);
    assert!(stored[0].ends_with(&CONTENT.replace('\r', "")), "{stored:?}");
}

#[tokio::test]
async fn a_socket_is_recorded_as_such_and_tls_over_tcp_must_prove_what_is_required() {
    let (dovecot, ports) = Dovecot::lmtp(&Authority::new());
    let distrustful = Authority::new();
    // The source address does not exist, and does not matter to a socket.
    let route = format!("{}\negress: {{ address: 192.0.2.77 }}", socket_route(&dovecot));
    let mut local = bench(&distrustful, &route);
    let mut registry = Registry::default();
    local.engine.metrics = DeliveryMetrics::register(&mut registry);
    let report = v1::RecipientReport::from(local.deliver(lease(&[BOB])).await.remove(0));
    assert_eq!((report.outcome(), &report.tls), (v1::Outcome::Delivered, &None));
    let reply = report.reply.unwrap();
    assert!(reply.is_from_unix_socket() && reply.tls_row.is_empty(), "{reply:?}");
    let mut metrics = String::new();
    encode(&mut metrics, &registry).unwrap();
    assert!(metrics.contains("unix_socket_sessions_total 1\n"), "{metrics}");
    assert!(!metrics.contains("tls_sessions_total"), "{metrics}");

    let remote = bench(&distrustful, &over_tcp(ports.starttls, ""));
    let mut demanding = lease(&[BOB]);
    demanding.envelope.parameters.require_tls = true;
    let outcome = remote.deliver(demanding).await.remove(0);
    assert!(outcome.reply.text.starts_with("certificate not accepted"), "{outcome:?}");
    assert_eq!(dovecot.mailbox("bob").len(), 1);
}

#[tokio::test]
async fn after_a_break_between_the_replies_only_a_deferred_recipient_goes_to_the_next_entry() {
    let authority = Authority::new();
    let (dovecot, _) = Dovecot::lmtp(&authority);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("lmtp");
    let listener = UnixListener::bind(&path).unwrap();
    let server = async {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        let mut reply = "220 hello\r\n";
        loop {
            stream.write_all(reply.as_bytes()).await.unwrap();
            let mut line = String::new();
            assert_ne!(stream.read_line(&mut line).await.unwrap(), 0);
            reply = match line.split([' ', '\r']).next().unwrap() {
                "LHLO" | "MAIL" | "RCPT" => "250 ok\r\n",
                "DATA" => "354 go\r\n",
                "." => break,
                _ => "",
            };
        }
        let replies = b"250 2.0.0 saved\r\n451 4.2.0 locked\r\n";
        stream.write_all(replies).await.unwrap();
    };
    let first = path.display();
    let second = dovecot.socket("lmtp");
    let route = format!("route: [{{ socket: {first} }}, {{ socket: {second} }}]");
    let bench = bench(&authority, &route);
    let message = lease(&["ann@dest.example", BOB, "eve@dest.example"]);
    let (mut outcomes, ()) = tokio::join!(bench.deliver(message), server);
    outcomes.sort_by_key(|outcome| outcome.number);
    let kinds: Vec<_> = outcomes.iter().map(|outcome| outcome.kind).collect();
    assert_eq!(kinds, [Delivered, Delivered, Deferred], "{outcomes:?}");
    assert!(outcomes[2].reply.text.ends_with("outcome unknown"));
    assert_eq!(dovecot.mailbox("bob").len(), 1);
}

#[tokio::test]
async fn a_missing_socket_defers_mail_and_is_named() {
    let bench = bench(&Authority::new(), "route: { socket: /no/such/lmtp }");
    let outcome = bench.deliver(lease(&[BOB])).await.remove(0);
    assert_eq!((outcome.kind, outcome.remote.as_str()), (Deferred, "unix:/no/such/lmtp"));
    assert_eq!(outcome.reply.text, "the relay node finds no such socket");
}
