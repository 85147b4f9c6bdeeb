//! Tests of the `smtpsRelay` listener: implicit TLS 1.3, its own ALPN protocol, and certificates on
//! both sides.
use super::*;
use crate::tls::{CertificateRequirement, TlsConnector as Outbound};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use sealane_runtime::pem;
use sealane_test_kit::pki::Authority;

/// Returns a CA certificate, a certificate that it issued for `name`, and that one's key. Like
/// those of public CAs, the certificate is for `serverAuth` only.
pub(super) fn issued(name: &str) -> (String, CertificateDer<'static>, PrivateKeyDer<'static>) {
    let authority = Authority::new();
    let own = authority.issue_with(&[name], |params| {
        params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    });
    (authority.pem, own.der.clone(), own.key_der())
}

impl Relay {
    /// Like `encrypt`, but on the `smtpsRelay` listener the client also offers the relay ALPN
    /// protocol.
    pub(super) async fn encrypt_at(
        &self,
        listener: Listener,
        tcp: TcpStream,
    ) -> Client<impl AsyncRead + AsyncWrite + Unpin + use<>> {
        let mut config = (**self.client.config()).clone();
        if listener == Listener::SmtpsRelay {
            config.alpn_protocols = vec![crate::tls::SMTPS_RELAY.to_vec()];
        }
        let name = rustls::pki_types::ServerName::try_from("relay.example").unwrap();
        let connector = TlsConnector::from(Arc::new(config));
        Client(BufReader::new(connector.connect(name, tcp).await.unwrap()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_the_required_certificate_is_rejected_inside_tls() {
    let relay = Relay::start(Kind::Durable).await;
    relay.obey(
        "kind: Domain\nname: served.example\n---\nkind: Access\nname: a\nrules:\n  \
         - { name: partners, if: \"certificate == ''\", then: reject }\n",
    );
    let tcp = TcpStream::connect(relay.smtps_relay).await.unwrap();
    let mut client = relay.encrypt_at(Listener::SmtpsRelay, tcp).await;
    assert_eq!(client.reply().await.0, 220);
    assert_eq!(client.say("EHLO client.example").await, 250);
    let (_, text) = client.mail("x@client.example", "bob@served.example", &body(9)).await;
    assert!(text.starts_with("550 5.7.1 "), "{text}");
    assert!(text.contains("a/partners"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partner_presents_its_certificate_and_reaches_served_domains_only() {
    let (authority, own, key) = issued("mx.partner.example");
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("ca.pem");
    std::fs::write(&file, &authority).unwrap();
    let login = LoginConfig { client_ca: Some(file), ..Default::default() };
    let nodes = vec![(Kind::Durable, 1..=8)];
    let relay = Relay::configured(nodes, Listeners::default(), login).await;
    relay.obey(
        "kind: Domain\nname: served.example\n---\nkind: Access\nname: a\nrules:\n  \
         - { name: partner, certificate: mx.partner.example, then: accept }\n  \
         - { name: others, then: reject }\n",
    );

    let mut roots = rustls::RootCertStore::empty();
    let root = CertificateDer::from_pem_slice(authority.as_bytes()).unwrap();
    roots.add(root).unwrap();
    let pair = Arc::new(pem::pair(vec![own], key).unwrap());
    let ordinary = Outbound::with_roots(roots).presenting(Arc::new(move || pair.clone()));
    let wanted = CertificateRequirement::Any;
    let connect = async |outbound: &Outbound| {
        let tcp = TcpStream::connect(relay.smtps_relay).await.unwrap();
        outbound.connect(tcp, "relay.example", &wanted).await
    };
    let (stream, tls, _) = connect(&ordinary.for_relays()).await.unwrap();
    assert_eq!(tls.version, "TLSv1.3");
    let mut partner = Client(BufReader::new(stream));
    assert_eq!(partner.reply().await.0, 220);
    partner.send(b"EHLO mx.partner.example\r\n").await;
    let mut offered = String::new();
    while !offered.contains("250 ") {
        partner.0.read_line(&mut offered).await.unwrap();
    }
    assert!(!offered.contains("STARTTLS") && !offered.contains("AUTH"));
    assert!(offered.contains("REQUIRETLS") && offered.contains("CHUNKING"));
    let body = body(100);
    assert_eq!(partner.say("MAIL FROM:<a@partner.example>").await, 250);
    assert_eq!(partner.say("RCPT TO:<x@elsewhere.example>").await, 550);
    assert_eq!(partner.say("RSET").await, 250);
    let (code, text) = partner.mail("a@partner.example", "bob@served.example", &body).await;
    assert_eq!(code, 250, "{text}");
    let entry = relay.kept.lock().unwrap().pop().unwrap().0.entry.unwrap();
    let tls = entry.tls.unwrap();
    assert_eq!(entry.listener, "smtps-relay");
    assert_eq!(tls.verification, "secure:mx.partner.example");
    assert_eq!(entry.rule, "Domain/served.example");

    // A client that does not offer the ALPN protocol is disconnected without a greeting.
    let (mut stream, ..) = connect(&ordinary).await.unwrap();
    let received = tokio::io::AsyncReadExt::read(&mut stream, &mut [0; 9]).await;
    assert!(!matches!(received, Ok(1..)));
    // Conversely, our connector for relays refuses a port that lacks the protocol.
    let tcp = TcpStream::connect(relay.submissions).await.unwrap();
    let relays = ordinary.for_relays();
    let error = relays.connect(tcp, "relay.example", &wanted).await;
    let response = crate::tls::failed_with_host(&error.err().unwrap(), true);
    assert!(response.contains("no port for relays"), "{response}");
}
