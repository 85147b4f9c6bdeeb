//! Open relay tests: every way to address an outside mailbox, on every listener, from every kind of
//! client (RFC 2505 section 2.1). They check the recipients that reach the queue, not only the
//! replies.
use super::{
    proxy::{behind, trusting},
    *,
};

/// Domains that a client could put into an address to slip past relay control: served domains, and
/// the relay's own names.
const OURS: [&str; 5] = ["served.example", "SERVED.Example.", "strict.example", "relay.example", "[127.0.0.1]"];
/// Reverse-paths to test, some of which appear to be local.
const SENDERS: [&str; 6] =
    ["", "x@elsewhere.example", "alice@own.example", "bob@served.example", "bob@relay.example", "root@[127.0.0.1]"];
const LISTENERS: [Listener; 4] = [Listener::Mx, Listener::Submission, Listener::Submissions, Listener::SmtpsRelay];
/// The number of recipients per transaction. More rejections would hit the error limit and end the
/// session.
const BATCH: usize = 15;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Who {
    Stranger,
    /// A client in the trusted network of the submitter `printers`.
    ByNetwork,
    /// A client that is logged in as `alice`.
    LoggedIn,
}

/// Returns RCPT arguments, each of which leads to an outside host under some interpretation of the
/// address.
fn foreign() -> Vec<String> {
    let alone = [
        "<user@elsewhere.example>",
        "<USER@ELSEWHERE.EXAMPLE>",
        "<user@elsewhere.example.>",
        "<user@served.example.elsewhere.example>",
        "<user@sub.served.example>",
        "<user@xserved.example>",
        // The first letter of this domain is a Cyrillic look-alike.
        "<user@\u{455}erved.example>",
        "<user@[192.0.2.9]>",
        "<user@[IPv6:2001:db8::9]>",
        "<user@localhost>",
        "<user>",
        "<>",
        "",
        "<\"\"@elsewhere.example>",
        "user@elsewhere.example",
        "<user@elsewhere.example> ORCPT=rfc822;bob@served.example",
        "<bob@served.example>,<user@elsewhere.example>",
        "<bob@served.example,user@elsewhere.example>",
        "<<user@elsewhere.example>>",
        "<user@elsewhere.example,bob@served.example>",
        // An address extension is passed on to the alias's target or the mailbox, so it could hide
        // a route too.
        "<away+user%elsewhere.example@strict.example>",
        "<bob+\"user@elsewhere.example\"@strict.example>",
    ];
    let past = |host: &str| {
        [
            format!("<user%elsewhere.example@{host}>"),
            format!("<user%elsewhere.example%third.example@{host}>"),
            format!("<\"user%elsewhere.example\"@{host}>"),
            format!("<\"user@elsewhere.example\"@{host}>"),
            format!("<\"user\\@elsewhere.example\"@{host}>"),
            format!("<user@elsewhere.example@{host}>"),
            format!("<elsewhere.example!user@{host}>"),
            format!("<elsewhere.example!third.example!user@{host}>"),
            format!("<\"elsewhere.example!user\"@{host}>"),
            format!("<@{host}:user@elsewhere.example>"),
            format!("<@{host},@third.example:user@elsewhere.example>"),
            format!("<\"@elsewhere.example:user\"@{host}>"),
            format!("<IMCEASMTP-user+40elsewhere+2Eexample@{host}>"),
        ]
    };
    let past = OURS.into_iter().flat_map(past);
    alone.into_iter().map(str::to_owned).chain(past).collect()
}

fn rules(relay: &Relay) {
    let alias = v1::Alias { local_part: "away".into(), mailboxes: vec!["ann@partner.example".into()] };
    let submitter = |name: &str, networks: &[&str], password_verifier| {
        Document::Submitter(v1::SubmitterDocument {
            name: name.into(),
            password_verifier,
            senders: vec!["*".into()],
            networks: networks.iter().map(ToString::to_string).collect(),
            ..Default::default()
        })
    };
    relay.follow([
        Document::Domain(v1::DomainDocument { name: "served.example".into(), ..Default::default() }),
        Document::Domain(v1::DomainDocument {
            name: "strict.example".into(),
            recipients: vec!["bob".into()],
            recipient_delimiter: "+".into(),
            aliases: vec![alias],
            ..Default::default()
        }),
        submitter("printers", &["10.0.8.0/24"], String::new()),
        submitter("alice", &[], hash_password("secret", &[1; 16]).unwrap()),
    ]);
}

/// Returns a client that has completed TLS and EHLO, and has logged in if `who` and the listener
/// allow it. Each `nth` gives a different client address.
async fn client(
    relay: &Relay,
    listener: Listener,
    who: Who,
    nth: usize,
) -> Client<impl AsyncRead + AsyncWrite + Unpin + use<>> {
    let network = if who == Who::ByNetwork { "10.0.8" } else { "192.0.2" };
    let header = format!("PROXY TCP4 {network}.{} 198.51.100.2 40000 25\r\n", nth % 250);
    let at = match listener {
        Listener::Mx => relay.mx,
        Listener::Submission => relay.submission,
        Listener::Submissions => relay.submissions,
        Listener::SmtpsRelay => relay.smtps_relay,
        Listener::Https => unreachable!("it speaks no SMTP"),
    };
    let mut plain = behind(at, header.as_bytes()).await;
    if !listener.is_implicit_tls() {
        assert_eq!(plain.reply().await.0, 220);
        assert_eq!(plain.say("EHLO client.example").await, 250);
        assert_eq!(plain.say("STARTTLS").await, 220);
    }
    let mut client = relay.encrypt_at(listener, plain.0.into_inner()).await;
    if listener.is_implicit_tls() {
        assert_eq!(client.reply().await.0, 220);
    }
    assert_eq!(client.say("EHLO client.example").await, 250);
    if who == Who::LoggedIn {
        let login = data_encoding::BASE64.encode(b"\0alice\0secret");
        let expected = if listener.is_submission() { 235 } else { 502 };
        assert_eq!(client.say(&format!("AUTH PLAIN {login}")).await, expected);
    }
    client
}

/// Sends one message to all `recipients`. Returns the RCPT reply codes, and the recipients that
/// reached the queue.
async fn offered(
    relay: &Relay,
    client: &mut Client<impl AsyncRead + AsyncWrite + Unpin>,
    from: &str,
    recipients: &[&str],
) -> (Vec<u16>, Vec<String>) {
    let to: String = recipients.iter().map(|r| format!("RCPT TO:{r}\r\n")).collect();
    // Use SMTPUTF8, so that no address is rejected merely for being non-ASCII.
    let envelope = format!("MAIL FROM:<{from}> SMTPUTF8\r\n{to}DATA\r\n");
    client.send(envelope.as_bytes()).await;
    client.reply().await;
    let mut codes = Vec::new();
    for _ in recipients {
        codes.push(client.reply().await.0);
    }
    if client.reply().await.0 == 354 {
        client.send(b"Subject: x\r\n\r\nx\r\n.\r\n").await;
        assert_eq!(client.reply().await.0, 250);
    }
    let kept = std::mem::take(&mut *relay.kept.lock().unwrap());
    let envelopes = kept.into_iter().filter_map(|(enqueue, _)| enqueue.envelope);
    let got = envelopes.flat_map(|e| e.recipients).map(|r| r.mailbox);
    (codes, got.collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn unauthenticated_clients_reach_no_foreign_mailbox_however_it_is_written() {
    let relay = trusting(&["127.0.0.0/8"]).await;
    rules(&relay);
    let foreign = foreign();
    let mut nth = 0;
    for listener in LISTENERS {
        for who in [Who::Stranger, Who::ByNetwork, Who::LoggedIn] {
            if listener.is_submission() && who != Who::Stranger {
                continue;
            }
            for from in SENDERS {
                for batch in foreign.chunks(BATCH) {
                    nth += 1;
                    let mut client = client(&relay, listener, who, nth).await;
                    // Add one valid recipient, so that the message is accepted and its queued
                    // recipients can be checked.
                    let good = ["<bob@served.example>"];
                    let all: Vec<&str> = batch.iter().map(String::as_str).chain(good).collect();
                    let (codes, got) = offered(&relay, &mut client, from, &all).await;
                    let case = format!("{listener:?} {who:?} <{from}> {batch:?} {codes:?}");
                    let (last, others) = codes.split_last().unwrap();
                    assert!(others.iter().all(|code| (500..560).contains(code)), "{case}");
                    if !listener.is_submission() {
                        assert_eq!((*last, got), (250, vec!["bob@served.example".into()]), "{case}");
                    } else {
                        assert_eq!((*last, got), (530, Vec::new()), "{case}");
                    }
                }
            }
        }
    }
}

/// A control for the tests above: their policy does accept legitimate mail.
#[tokio::test(flavor = "multi_thread")]
async fn submitters_reach_whom_they_name_and_aliases_whom_the_policy_names() {
    let relay = trusting(&["127.0.0.0/8"]).await;
    rules(&relay);
    let named = [
        ("<user@Elsewhere.example>", "user@Elsewhere.example"),
        // The percent sign is an ordinary part of the local part, and is not interpreted as a
        // route.
        ("<user%third.example@elsewhere.example>", "user%third.example@elsewhere.example"),
        // A source route is accepted and ignored (RFC 5321 appendix C).
        ("<@third.example:a@elsewhere.example>", "a@elsewhere.example"),
    ];
    let served = [
        ("<@elsewhere.example:ann@served.example>", "ann@served.example"),
        ("<away@strict.example>", "ann@partner.example"),
        ("<bob+news@STRICT.example>", "bob+news@STRICT.example"),
        ("<Postmaster>", "postmaster@served.example"),
    ];
    for listener in LISTENERS {
        for who in [Who::Stranger, Who::ByNetwork, Who::LoggedIn] {
            let expected = match (listener, who) {
                (Listener::Mx | Listener::SmtpsRelay, _) => served.to_vec(),
                (_, Who::Stranger) => continue,
                _ => [&named[..], &served].concat(),
            };
            let mut client = client(&relay, listener, who, 1).await;
            let (to, reached): (Vec<&str>, Vec<&str>) = expected.into_iter().unzip();
            let (codes, got) = offered(&relay, &mut client, "alice@own.example", &to).await;
            assert!(codes.iter().all(|code| *code == 250), "{listener:?} {who:?} {codes:?}");
            assert_eq!(got, reached, "{listener:?} {who:?}");
        }
    }
}
