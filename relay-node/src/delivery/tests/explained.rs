//! Tests of the error messages for failed TLS, and of self-signed server certificates.
use super::{
    BOB,
    bench::{Setup, lease},
};
use crate::queue::lease::OutcomeKind;
use rustls::{
    ServerConfig,
    crypto::{CryptoProvider, aws_lc_rs},
};
use sealane_test_kit::{
    pki::{self, Authority, Issued, ServerCertificate},
    smtp::{FakeServer, Script, StartTls},
};
use sealane_wire::v1::{self, tls_requirement::Level};
use std::sync::Arc;

/// Returns a self-signed server certificate like that of `openssl req -x509`, and its PEM text.
fn own_certificate(provider: CryptoProvider) -> (ServerCertificate, String) {
    let own = Issued::self_signed(&["mail.internal"], pki::mark_as_ca);
    let config = ServerConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.der.clone()], own.key_der())
        .unwrap();
    let shown = ServerCertificate { config: Arc::new(config), pin: own.pin };
    (shown, own.certificate)
}

fn secure(roots_pem: &str) -> v1::TlsRequirement {
    v1::TlsRequirement {
        level: Level::Secure.into(),
        names: vec!["mx.dest.example".into()],
        roots_pem: roots_pem.into(),
        ..v1::TlsRequirement::default()
    }
}

#[tokio::test]
async fn a_host_with_its_own_certificate_gets_mail_if_the_policy_has_it() {
    let (shown, pem) = own_certificate(aws_lc_rs::default_provider());
    let server = FakeServer::start(Script::good(StartTls::Good(shown))).await;
    let roots = Authority::new().roots;
    for (roots_pem, delivered) in [(pem.as_str(), true), ("", false)] {
        let setup = Setup { tls: secure(roots_pem), ..Setup::route_to(server.address, &roots) };
        let o = setup.build().deliver(lease(&[BOB])).await.remove(0);
        assert_eq!(o.kind == OutcomeKind::Delivered, delivered, "{o:?}");
        if !delivered {
            let reason = "certificate not accepted: self-signed certificate";
            assert_eq!(o.reply.text, reason);
        }
    }
}

#[tokio::test]
async fn the_reason_names_what_is_missing() {
    let authority = Authority::new();
    let named = authority.server(&["a.example", "b.example"]);
    let mut old = aws_lc_rs::default_provider();
    // Keep only RSA suites, none of which fits the certificate's key. Like an old Windows with an
    // RSA certificate, the server then has no usable suite.
    old.cipher_suites.retain(|s| format!("{:?}", s.suite()).contains("_ECDHE_RSA_"));
    let (old, _) = own_certificate(old);
    for (starttls, implicit_tls, reason) in [
        (
            StartTls::Good(named),
            false,
            "certificate not accepted: the certificate is for a.example, b.example; wanted: mx.dest.example",
        ),
        (StartTls::Good(old), false, "TLS handshake failed: no common cipher suite, most likely: "),
        (
            StartTls::NotOffered,
            true,
            "TLS handshake failed: the port does not speak TLS from the first byte (implicitTls?)",
        ),
        (
            StartTls::Garbage(b"250-this is no TLS at all\r\n"),
            false,
            "TLS handshake failed: the host's answer after STARTTLS is not TLS",
        ),
    ] {
        let server = FakeServer::start(Script::good(starttls)).await;
        let mut setup = Setup { tls: secure(&authority.pem), ..Setup::route_to(server.address, &authority.roots) };
        setup.route.as_mut().unwrap().implicit_tls = implicit_tls;
        let o = setup.build().deliver(lease(&[BOB])).await.remove(0);
        assert_eq!((o.kind, o.tls_caused), (OutcomeKind::Deferred, true));
        assert!(o.reply.text.starts_with(reason), "{}", o.reply.text);
        assert!(o.reply.text.len() < 400, "{}", o.reply.text);
    }
}
