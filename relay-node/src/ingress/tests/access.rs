//! Tests of Access rules, with a fake name server.
use super::{
    proxy::{behind, trusting_with},
    *,
};
use crate::resolve::{
    Resolver, ResolverOptions,
    testing::{dns_server, ip, mx},
};
use hickory_resolver::proto::{
    op::ResponseCode,
    rr::{Name, RData, RecordType, rdata::PTR},
};

const REFUSED: &str = "sealane_relay_refused_total{listener=\"mx\",reason=\"access\"}";

const RULES: &str = "\
kind: Domain
name: served.example
---
kind: Access
name: a
rules:
  - { name: friend, clientName: .friend.example, then: accept }
  - { name: listed, lists: [bl.example], then: reject, text: Ask bl.example why }
  - { name: later, from: '@later.example', then: tempfail }
  - { name: users, listener: submission, to: '@blocked.example', then: reject }
";

fn zone(name: &str, kind: RecordType) -> Result<Vec<RData>, ResponseCode> {
    Ok(match (name, kind) {
        ("1.2.0.192.in-addr.arpa", RecordType::PTR) => {
            vec![RData::PTR(PTR(Name::from_ascii("mx.friend.example.").unwrap()))]
        }
        ("mx.friend.example", RecordType::A) => vec![ip("192.0.2.1")],
        ("2.2.0.192.bl.example" | "1.2.0.192.bl.example", RecordType::A) => vec![ip("127.0.0.2")],
        ("client.example" | "later.example", RecordType::MX) => vec![mx(1, "a.example.")],
        ("null.example", RecordType::MX) => vec![mx(0, ".")],
        ("broken.example", _) => return Err(ResponseCode::ServFail),
        _ => return Err(ResponseCode::NXDomain),
    })
}

async fn relay() -> Relay {
    let options = ResolverOptions { nameservers: vec![dns_server(zone).await], ..ResolverOptions::default() };
    let resolver = Arc::new(Resolver::new(options).unwrap());
    let relay = trusting_with(&["127.0.0.0/8"], |services, config| {
        services.resolver = resolver;
        config.sessions.sender_domains = true;
    })
    .await;
    relay.obey(RULES);
    relay
}

impl Relay {
    pub(super) fn obey(&self, policy: &str) {
        let read = sealane_policy::parse_yaml(policy, "t", &mut || [3; 16]).unwrap();
        self.follow(read.iter().filter_map(|d| d.wire().kind.clone()));
    }

    /// Returns an unauthenticated client from this address that has established TLS.
    pub(super) async fn unauthenticated_client(
        &self,
        address: &str,
    ) -> Client<impl AsyncRead + AsyncWrite + Unpin + use<>> {
        let header = format!("PROXY TCP4 {address} 198.51.100.2 40000 25\r\n");
        let mut plain = behind(self.mx, header.as_bytes()).await;
        assert_eq!(plain.reply().await.0, 220);
        assert_eq!(plain.say("EHLO client.example").await, 250);
        assert_eq!(plain.say("STARTTLS").await, 220);
        let mut client = self.encrypt(plain.0.into_inner()).await;
        assert_eq!(client.say("EHLO client.example").await, 250);
        client
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_deciding_rule_is_in_the_reply_the_metrics_and_the_entry_record() {
    let relay = relay().await;
    for (client, from, response) in [
        // The rule for this client's host name takes precedence over its block list entry.
        ("192.0.2.1", "x@gone.example", "250"),
        ("192.0.2.2", "x@client.example", "550 5.7.1 Ask bl.example why (rule a/listed)"),
        ("192.0.2.3", "x@later.example", "450 4.7.1 Not now, try again later (rule a/later)"),
        ("192.0.2.4", "x@client.example", "250"),
        ("192.0.2.5", "", "250"),
        ("192.0.2.6", "x@gone.example", "450 4.1.8 "),
        ("192.0.2.7", "x@null.example", "550 5.7.27 "),
        ("192.0.2.8", "x@broken.example", "451 4.4.3 "),
        ("192.0.2.9", "x@served.example", "250"),
    ] {
        let mut client = relay.unauthenticated_client(client).await;
        let (_, text) = client.mail(from, "bob@served.example", &body(9)).await;
        assert!(text.starts_with(response), "{from}: {text}");
    }
    assert_eq!(relay.figure(REFUSED), 5);
    let kept = relay.kept.lock().unwrap();
    let rules = kept.iter().map(|(enqueue, _)| enqueue.entry.clone().unwrap().access_rules);
    assert_eq!(rules.collect::<Vec<_>>().concat(), ["a/friend"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn inv3_an_accept_opens_nothing_and_a_postmaster_is_reached() {
    let relay = relay().await;
    let mut client = relay.unauthenticated_client("192.0.2.1").await;
    assert_eq!(client.say("MAIL FROM:<x@client.example>").await, 250);
    assert_eq!(client.say("RCPT TO:<bob@elsewhere.example>").await, 550);
    let mut client = relay.unauthenticated_client("192.0.2.2").await;
    assert_eq!(client.say("MAIL FROM:<x@gone.example>").await, 250);
    assert_eq!(client.say("RCPT TO:<bob@served.example>").await, 550);
    assert_eq!(client.say("RCPT TO:<postmaster@served.example>").await, 250);
    assert_eq!(client.say("RCPT TO:<Postmaster>").await, 250);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slowed_client_gets_the_same_reply_later() {
    let relay = relay().await;
    relay.obey(
        "kind: Domain\nname: served.example\n---\nkind: Access\nname: a\nrules:\n  \
         - { name: drip, client: 192.0.2.0/24, then: slow, delay: 60s }\n",
    );
    let mut client = relay.unauthenticated_client("192.0.2.9").await;
    client.send(b"MAIL FROM:<x@client.example>\r\nRCPT TO:<bob@served.example>\r\n").await;
    assert_eq!(client.reply().await.0, 250, "MAIL is answered at once");
    // Draining ends the rule's delay at once.
    relay.stop.cancel();
    assert_eq!(client.reply().await.0, 250);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_early_talker_is_rejected() {
    let pause = |_: &mut Services, config: &mut RelayNodeConfig| {
        config.sessions.greeting_pause = sealane_runtime::config::ConfigSpan(TIMEOUT);
    };
    let relay = trusting_with(&[], pause).await;
    let mut client = behind(relay.mx, b"EHLO client.example\r\n").await;
    let (code, text) = client.reply().await;
    assert!(code == 554 && text.contains("before it was your turn"), "{text}");
    assert_eq!(client.reply().await.0, 0);
}
