//! Tests of submitters on port 25, default domains, and what is queued for forwarded mail.
use super::{proxy::trusting, smtps_relay::issued, *};
use rustls::pki_types::ServerName;

const POLICY: &str = "\
kind: Domain
name: served.example
srs: true
aliases: { team: [ann@served.example, bob@far.example] }
---
kind: Submitter
name: exchange
networks: [10.0.0.0/24]
certificates: [exchange.served.example]
listener: [mx, submission]
forwards: true
senders: ['@served.example']
---
kind: Submitter
name: printers
networks: [10.0.8.0/24]
senders: ['@served.example']
---
kind: Submitter
name: cron
password: secret
senders: ['@served.example']
defaultDomain: served.example
from: strict
---
kind: Access
name: a
rules:
  - { name: inbound, from: spam@served.example, then: reject }
  - { name: outbound, listener: submission, to: '@banned.example', then: reject }
";

const ANN: &str = "ann@served.example";
const BOB: &str = "bob@far.example";
const EVE: &str = "eve@origin.example";

async fn start() -> Relay {
    let relay = trusting(&["127.0.0.0/8"]).await;
    relay.obey(POLICY);
    relay
}

fn last(relay: &Relay) -> (v1::Envelope, v1::EntryRecord, String) {
    let (enqueue, stored) = relay.kept.lock().unwrap().pop().unwrap();
    let content = String::from_utf8(stored).unwrap();
    (enqueue.envelope.unwrap(), enqueue.entry.unwrap(), content)
}

fn forwarded(recipient: u32) -> [v1::SrsForward; 1] {
    [v1::SrsForward { domain: "served.example".into(), recipients: vec![recipient] }]
}

#[tokio::test(flavor = "multi_thread")]
async fn on_port_25_only_the_network_with_mx_relays_and_under_the_rules_for_submissions() {
    let relay = start().await;
    for (address, from, to, reply) in [
        ("10.0.8.7", ANN, BOB, "550 5.7.1 Relaying denied"),
        ("192.0.2.1", ANN, BOB, "550 5.7.1 Relaying denied"),
        ("10.0.0.7", ANN, "x@banned.example", "550 5.7.1 Refused by"),
        ("10.0.0.7", "root", BOB, "501 5.1.7 no domain"),
        ("10.0.0.7", "spam@served.example", BOB, "250"),
    ] {
        let mut client = relay.unauthenticated_client(address).await;
        let (_, text) = client.mail(from, to, &body(9)).await;
        assert!(text.starts_with(reply), "{address} {to}: {text}");
    }
    let (envelope, entry, _) = last(&relay);
    assert!(envelope.srs.is_empty());
    let recorded = [&entry.listener, &entry.submitter, &entry.rule];
    assert_eq!(recorded, ["mx", "exchange", "Submitter/exchange by network"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_connection_stops_relaying_when_the_policy_withdraws_mx() {
    let relay = start().await;
    let mut client = relay.unauthenticated_client("10.0.0.7").await;
    assert_eq!(client.mail(ANN, BOB, &body(9)).await.0, 250);
    relay.obey(&POLICY.replace("listener: [mx, submission]\n", ""));
    assert_eq!(client.mail(ANN, BOB, &body(9)).await.0, 550);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_certificate_relays_on_port_25_only_if_the_client_ca_issued_it() {
    let (authority, own, key) = issued("exchange.served.example");
    let (_, foreign, foreign_key) = issued("exchange.served.example");
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("ca.pem");
    std::fs::write(&file, authority).unwrap();
    let login = LoginConfig { client_ca: Some(file), ..Default::default() };
    let relay = Relay::configured(vec![(Kind::Durable, 1..=8)], Listeners::default(), login).await;
    relay.obey(POLICY);
    for (certificate, key, code) in [(foreign, foreign_key, 550), (own, key, 250)] {
        let pair = sealane_runtime::pem::pair(vec![certificate], key).unwrap();
        let mut config = (**relay.client.config()).clone();
        config.client_auth_cert_resolver = Arc::new(rustls::sign::SingleCertAndKey::from(pair));
        let mut plain = Client(BufReader::new(TcpStream::connect(relay.mx).await.unwrap()));
        assert_eq!(plain.reply().await.0, 220);
        assert_eq!(plain.say("EHLO exchange.served.example").await, 250);
        assert_eq!(plain.say("STARTTLS").await, 220);
        let name = ServerName::try_from("relay.example").unwrap();
        let tls = TlsConnector::from(Arc::new(config)).connect(name, plain.0.into_inner());
        let mut client = Client(BufReader::new(tls.await.unwrap()));
        assert_eq!(client.say("EHLO exchange.served.example").await, 250);
        assert_eq!(client.mail(ANN, BOB, &body(9)).await.0, code);
    }
    assert_eq!(last(&relay).1.rule, "Submitter/exchange");
    assert_eq!(relay.mx().await.mail(ANN, BOB, &body(9)).await.0, 550);
}

#[tokio::test(flavor = "multi_thread")]
async fn forwarded_mail_is_queued_with_its_original_sender_and_cannot_waive_tls() {
    let relay = start().await;
    let content = b"TLS-Required: No\r\n\r\nx\r\n";
    for (address, to, recipient) in [("192.0.2.1", "team@served.example", 1), ("10.0.0.7", BOB, 0)] {
        let mut client = relay.unauthenticated_client(address).await;
        assert_eq!(client.mail(EVE, to, content).await.0, 250);
        let (envelope, ..) = last(&relay);
        assert_eq!(envelope.reverse_path, EVE);
        assert_eq!(envelope.srs, forwarded(recipient));
        assert!(!envelope.tls_optional);
    }
    let mut client = relay.unauthenticated_client("10.0.0.7").await;
    assert_eq!(client.mail(ANN, BOB, content).await.0, 250);
    assert!(last(&relay).0.tls_optional);
    assert_eq!(client.mail("", BOB, content).await.0, 250);
    assert!(!last(&relay).0.tls_optional, "it may be forwarded");
}

#[tokio::test(flavor = "multi_thread")]
async fn cron_mail_gets_the_default_domain_in_its_envelope_and_in_from() {
    let relay = Relay::start(Kind::Durable).await;
    relay.obey(POLICY);
    let tcp = TcpStream::connect(relay.submissions).await.unwrap();
    let mut client = relay.encrypt(tcp).await;
    assert_eq!(client.reply().await.0, 220);
    assert_eq!(client.say("EHLO host").await, 250);
    assert_eq!(client.say("AUTH PLAIN AGNyb24Ac2VjcmV0").await, 235);
    let content = b"From: root (Cron Daemon)\r\nTo: root\r\n\r\nx\r\n";
    assert_eq!(client.mail("root", "root", content).await.0, 250);
    let (envelope, _, content) = last(&relay);
    assert_eq!(envelope.reverse_path, "root@served.example");
    assert_eq!(envelope.recipients[0].mailbox, "root@served.example");
    let expected = "From: root@served.example (Cron Daemon)\r\nTo: root\r\n\r\nx\r\n";
    assert!(content.ends_with(expected), "{content}");

    assert_eq!(client.mail("root@shop_1", "root", b"From: Shop <root@shop_1>\r\n\r\nx\r\n").await.0, 250);
    let (envelope, _, content) = last(&relay);
    assert_eq!(envelope.reverse_path, "root@served.example");
    assert!(content.ends_with("From: Shop <root@served.example>\r\n\r\nx\r\n"), "{content}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outsider_gets_no_srs_address_for_an_author_of_ours() {
    let relay = start().await;
    for (header, is_rewritten) in [
        ("From: Eve <eve@origin.example>", true),
        ("From: ceo@SERVED.example", false),
        ("From: ceo@board.served.example", false),
        ("From: eve@origin.example\r\nFrom: ceo@served.example", false),
        ("From: ceo", false),
    ] {
        let mut client = relay.unauthenticated_client("10.0.0.7").await;
        let content = format!("{header}\r\n\r\nx\r\n");
        assert_eq!(client.mail(EVE, BOB, content.as_bytes()).await.0, 250);
        assert_eq!(last(&relay).0.srs.is_empty(), !is_rewritten, "{header}");
    }
}
