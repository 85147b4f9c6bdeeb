//! Tests of sender authentication (SPF, DKIM, DMARC) and hooks in SMTP sessions.
use super::*;
use crate::config::{HookConfig, HookProtocol, HookSend, OnFailure};
use hickory_resolver::proto::rr::RecordType;
use sealane_next_hop::testing::{dns_server, txt};
use sealane_runtime::config::ConfigSpan;
use sealane_wire::v1::domain_document::Dmarc;
use tokio::io::AsyncReadExt;

/// Starts a relay with these hooks. In its DNS, bank.example demands authentication and authorizes
/// no sender.
async fn relay(hooks: Vec<HookConfig>) -> Relay {
    let server = dns_server(|name, kind| {
        let text = match (name, kind) {
            ("bank.example", RecordType::TXT) => "v=spf1 -all",
            ("_dmarc.bank.example", RecordType::TXT) => "v=DMARC1; p=reject",
            _ => return Ok(vec![]),
        };
        Ok(vec![txt(text)])
    });
    let checks = ChecksConfig { hooks, ..ChecksConfig::default() };
    let relay = Relay::checking(
        vec![(Kind::Durable, 1..=8)],
        Listeners::default(),
        LoginConfig::default(),
        Some((checks, server.await)),
    );
    let relay = relay.await;
    let domain = |name: &str, dmarc: Dmarc| {
        Document::Domain(v1::DomainDocument { name: name.into(), dmarc: dmarc.into(), ..Default::default() })
    };
    relay.follow([domain("served.example", Dmarc::Follow), domain("lenient.example", Dmarc::Observe)]);
    relay
}

fn message(from: &str, bytes: usize) -> Vec<u8> {
    let forged = "Authentication-Results: relay.example; dmarc=pass\r\n";
    let header = format!("{forged}From: {from}\r\n");
    [header.into_bytes(), body(bytes)].concat()
}

const FAILED: &str = "sealane_relay_checks_total{check=\"dmarc\",result=\"fail\"}";
const IN_USE: &str = "sealane_relay_body_bytes ";

#[tokio::test(flavor = "multi_thread")]
async fn forged_mail_is_refused_whatever_its_length_unless_its_recipient_only_observes() {
    let relay = relay(Vec::new()).await;
    let mut client = relay.mx().await;
    let from = "ann@bank.example";
    for bytes in [100, 200_000, 3 << 20] {
        let forged = message(from, bytes);
        let (code, text) = client.mail(from, "bob@served.example", &forged).await;
        assert!(code == 550 && text.contains("5.7.26"), "{bytes}: {text}");
        let (code, text) = client.mail(from, "bob@lenient.example", &forged).await;
        assert_eq!(code, 250, "{bytes}: {text}");
        let (enqueue, stored) = relay.kept.lock().unwrap().pop().unwrap();
        let checks = enqueue.entry.unwrap().checks;
        let checks = checks.iter().map(|c| (c.method.as_str(), c.result.as_str()));
        let expected = [("spf", "fail"), ("dkim", "none"), ("dmarc", "fail")];
        assert!(checks.eq(expected), "{bytes}");
        let rest = &forged[forged.iter().position(|b| *b == b'\n').unwrap() + 1..];
        assert!(stored.ends_with(rest), "{bytes}");
        let front = String::from_utf8_lossy(&stored[..stored.len() - rest.len()]).into_owned();
        // A message that is too long to be staged is accepted without an Authentication-Results
        // field.
        let field = "\r\nAuthentication-Results: relay.example;\r\n\tspf=fail\r\n";
        assert_eq!(front.contains(field), bytes < 1 << 20, "{front}");
        assert_eq!(front.matches("Authentication-Results").count(), usize::from(bytes < 1 << 20));
    }
    assert_eq!(relay.figure(FAILED), 6);
    assert_eq!(relay.figure(IN_USE), 0, "all memory is given back");
    assert_eq!(client.say(&format!("MAIL FROM:<{from}>")).await, 250);
    assert_eq!(client.say("RCPT TO:<bob@served.example>").await, 250);
    assert_eq!(client.say("RCPT TO:<bob@lenient.example>").await, 452);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_port_for_relays_is_no_way_around_the_checks() {
    let relay = relay(Vec::new()).await;
    let tcp = TcpStream::connect(relay.smtps_relay).await.unwrap();
    let mut client = relay.encrypt_at(Listener::SmtpsRelay, tcp).await;
    assert_eq!(client.reply().await.0, 220);
    assert_eq!(client.say("EHLO client.example").await, 250);
    let from = "ann@bank.example";
    let forged = message(from, 100);
    let (_, text) = client.mail(from, "bob@served.example", &forged).await;
    assert!(text.starts_with("550 5.7.26 "), "{text}");
}

const RULES: &str = "\
kind: Domain
name: served.example
---
kind: Access
name: a
rules:
  - { name: desk, to: abuse@served.example, then: accept }
  - { name: forged, if: \"spf == 'fail' && dkim != 'pass'\", then: reject, text: Sign it }
";

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_about_spf_decides_after_the_final_dot_unless_an_earlier_one_accepts() {
    let relay = relay(Vec::new()).await;
    relay.obey(RULES);
    let mut client = relay.mx().await;
    let bank = "ann@bank.example";
    let other = "x@client.example";
    let refused = "550 5.7.1 Sign it (rule a/forged)";
    for (from, to, bytes, response) in [
        (bank, "bob@served.example", 100, refused),
        (bank, "bob@served.example", 3 << 20, refused),
        (other, "bob@served.example", 100, "250"),
        (bank, "abuse@served.example", 100, "250"),
        (bank, "postmaster@served.example", 100, "250"),
    ] {
        // This author passes DMARC, so only the Access rule decides.
        let (_, text) = client.mail(from, to, &message(other, bytes)).await;
        assert!(text.starts_with(response), "{from} {to}: {text}");
    }
    assert_eq!(relay.kept.lock().unwrap().len(), 3);
    let counted = "sealane_relay_refused_total{listener=\"mx\",reason=\"access\"}";
    assert_eq!(relay.figure(counted), 2);
    // A recipient that is exempt from a rule cannot share a transaction with one that is not.
    for [first, second] in [["abuse", "bob"], ["bob", "abuse"]] {
        assert_eq!(client.say(&format!("MAIL FROM:<{bank}>")).await, 250);
        for (to, code) in [(first, 250), (second, 452), (first, 250)] {
            let rcpt = format!("RCPT TO:<{to}@served.example>");
            assert_eq!(client.say(&rcpt).await, code, "{to}");
        }
        assert_eq!(client.say("RSET").await, 250);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn where_nothing_is_checked_a_rule_about_spf_does_not_count() {
    let relay = Relay::start(Kind::Durable).await;
    relay.obey(RULES);
    let mut client = relay.mx().await;
    assert_eq!(client.say("MAIL FROM:<ann@bank.example>").await, 250);
    assert_eq!(client.say("RCPT TO:<bob@served.example>").await, 250);
    assert_eq!(client.say("RCPT TO:<abuse@served.example>").await, 250);
}

/// Starts a fake hook that rejects messages containing "buy".
async fn filter() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut asked = Vec::new();
            while !asked.ends_with(b"end\r\n") {
                asked.push(stream.read_u8().await.unwrap());
            }
            let is_spam = String::from_utf8_lossy(&asked).contains("buy");
            let action = if is_spam { "reject" } else { "add header" };
            let answer = format!("{{\"action\":\"{action}\"}}");
            let length = answer.len();
            let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n{answer}");
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hook_decides_before_the_250_and_sees_submissions_only_if_configured() {
    let hook = HookConfig {
        tls: crate::config::HookTls::default(),
        name: "rspamd".into(),
        url: format!("http://{}/checkv2", filter().await),
        protocol: HookProtocol::Rspamd,
        send: HookSend::default(),
        timeout: Some(ConfigSpan(TIMEOUT)),
        on_failure: Some(OnFailure::Tempfail),
        submissions: false,
        mx: true,
        edit: None,
        trusted_clients: None,
        via: None,
        trust_is_login: None,
        daemon_name: None,
        after_flow: false,
        at_rcpt: false,
        replace_body: false,
    };
    let relay = relay(vec![hook]).await;
    let mut client = relay.mx().await;
    for (text, expected) in [("buy", 550), ("hello", 250)] {
        let message = format!("From: x@client.example\r\n\r\n{text} end\r\n");
        let (code, reply) = client.mail("x@client.example", "bob@served.example", message.as_bytes()).await;
        assert_eq!(code, expected, "{reply}");
    }
    let (_, stored) = relay.kept.lock().unwrap().pop().unwrap();
    let stored = String::from_utf8(stored).unwrap();
    let tag = ";\r\n\tx-rspamd=fail reason=\"add header\"\r\nFrom: ";
    assert!(stored.contains(tag), "{stored}");
}
