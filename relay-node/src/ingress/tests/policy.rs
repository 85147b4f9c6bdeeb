//! Tests of policy documents: accepted recipients, and clients that submit from a trusted network
//! without AUTH.
use super::{
    proxy::{behind, trusting},
    *,
};

impl Relay {
    pub(super) fn follow(&self, documents: impl IntoIterator<Item = Document>) {
        let documents = documents.into_iter().map(|kind| v1::Document { kind: Some(kind) });
        let set = v1::PolicySet { revision: 2, documents: documents.collect() };
        let policy = PolicySnapshot::from_wire(&set).unwrap();
        self.policy.send_replace(Some(Arc::new(policy)));
    }

    /// Installs a policy in which the submitter `printers` has this trusted network, `balancer` has
    /// the network of the tests' load balancers, and `alice` has a password.
    fn printers_are_in(&self, network: &str) {
        let submitter = |name: &str, networks: &[&str], password_verifier| {
            Document::Submitter(v1::SubmitterDocument {
                name: name.into(),
                password_verifier,
                senders: vec![format!("{name}@own.example")],
                networks: networks.iter().map(ToString::to_string).collect(),
                ..Default::default()
            })
        };
        self.follow([
            submitter("printers", &[network], String::new()),
            submitter("balancer", &["127.0.0.0/8"], String::new()),
            submitter("alice", &[], hash_password("secret", &[1; 16]).unwrap()),
        ]);
    }
}

/// Returns a client of a submission listener that has completed TLS and EHLO.
async fn submitting(
    relay: &Relay,
    at: SocketAddr,
    header: &[u8],
) -> Client<impl AsyncRead + AsyncWrite + Unpin + use<>> {
    let mut plain = behind(at, header).await;
    if at == relay.submission {
        assert_eq!(plain.reply().await.0, 220);
        assert_eq!(plain.say("EHLO printer").await, 250);
        assert_eq!(plain.say("MAIL FROM:<printers@own.example>").await, 530);
        assert_eq!(plain.say("STARTTLS").await, 220);
    }
    let mut client = relay.encrypt(plain.0.into_inner()).await;
    if at == relay.submissions {
        assert_eq!(client.reply().await.0, 220);
    }
    assert_eq!(client.say("EHLO printer").await, 250);
    client
}

const PRINTER: &[u8] = b"PROXY TCP4 10.0.8.7 198.51.100.2 40000 587\r\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_client_is_the_submitter_of_its_network_without_a_password() {
    let relay = trusting(&["127.0.0.0/8"]).await;
    relay.printers_are_in("10.0.8.0/24");
    for at in [relay.submission, relay.submissions] {
        let mut client = submitting(&relay, at, PRINTER).await;
        assert_eq!(client.say("MAIL FROM:<alice@own.example>").await, 550);
        let mut sent = Vec::new();
        for name in ["printers", "alice"] {
            let from = format!("{name}@own.example");
            let (code, text) = client.mail(&from, "x@elsewhere.example", &body(9)).await;
            assert_eq!(code, 250, "{text}");
            let (enqueue, stored) = relay.kept.lock().unwrap().pop().unwrap();
            let entry = enqueue.entry.unwrap();
            let text = String::from_utf8(stored).unwrap();
            let with = text.split_once(" with ").unwrap().1.split_once("\r\n");
            sent.push((entry.submitter, entry.rule, with.unwrap().0.to_owned()));
            let login = data_encoding::BASE64.encode(b"\0alice\0secret");
            let again = client.say(&format!("AUTH PLAIN {login}")).await;
            assert_eq!(again, if name == "alice" { 503 } else { 235 });
        }
        let expected =
            [("printers", "Submitter/printers by network", "ESMTPS"), ("alice", "Submitter/alice", "ESMTPSA")];
        let expected = expected.map(|(a, b, c)| (a.to_owned(), b.to_owned(), c.to_owned()));
        assert_eq!(sent, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_is_in_no_network_or_hidden_by_a_load_balancer_has_to_log_in() {
    let relay = trusting(&["127.0.0.0/8"]).await;
    relay.printers_are_in("10.0.8.0/24");
    for header in [
        &b"PROXY TCP4 10.0.9.7 198.51.100.2 40000 587\r\n"[..],
        b"PROXY UNKNOWN\r\n",
        b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0",
    ] {
        let mut client = submitting(&relay, relay.submission, header).await;
        let response = client.say("MAIL FROM:<balancer@own.example>").await;
        assert_eq!(response, 530, "{header:?}");
    }
    // If that network is not configured as a load balancer's, it is trusted like any other.
    let relay = trusting(&[]).await;
    relay.printers_are_in("10.0.8.0/24");
    let mut client = submitting(&relay, relay.submissions, b"").await;
    let response = client.say("MAIL FROM:<balancer@own.example>").await;
    assert_eq!(response, 250);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_network_that_is_taken_away_ends_it_at_the_next_message() {
    let relay = trusting(&["127.0.0.0/8"]).await;
    relay.printers_are_in("10.0.8.0/24");
    let mut client = submitting(&relay, relay.submissions, PRINTER).await;
    assert_eq!(client.say("MAIL FROM:<printers@own.example>").await, 250);
    assert_eq!(client.say("RSET").await, 250);
    relay.printers_are_in("10.0.9.0/24");
    assert_eq!(client.say("MAIL FROM:<printers@own.example>").await, 550);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_queue_gets_the_mailboxes_behind_an_alias() {
    let relay = Relay::start(Kind::Durable).await;
    let domain = v1::DomainDocument {
        name: "served.example".into(),
        recipients: vec!["bob".into()],
        aliases: vec![v1::Alias {
            local_part: "sales".into(),
            mailboxes: vec!["ann@Served.example".into(), "bob@Partner.example".into()],
        }],
        ..Default::default()
    };
    relay.follow([Document::Domain(domain)]);
    let mut client = relay.mx().await;
    let (code, text) = client.mail("", "Sales@served.example", &body(9)).await;
    assert_eq!(code, 250, "{text}");
    let (enqueue, stored) = relay.kept.lock().unwrap().pop().unwrap();
    let original = "rfc822;Sales@served.example";
    let recipient = |mailbox: &str| v1::Recipient {
        mailbox: mailbox.into(),
        orcpt: original.into(),
        notify: sealane_types::Notify::UNSPECIFIED.bits(),
    };
    assert_eq!(enqueue.envelope.unwrap().recipients, ["ann@Served.example", "bob@Partner.example"].map(recipient));
    assert_eq!(enqueue.entry.unwrap().rule, "Domain/served.example");
    let header = String::from_utf8(stored).unwrap();
    assert!(header.contains("\r\n\tfor <Sales@served.example>\r\n"), "{header}");
}
