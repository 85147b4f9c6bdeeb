//! Tests of servers with X.509 version 1 certificates, which rustls cannot parse.
use super::{
    BOB,
    bench::{Setup, lease},
    status,
};
use crate::queue::lease::OutcomeKind;
use rustls::{
    ServerConfig, SupportedProtocolVersion,
    pki_types::{CertificateDer, PrivateKeyDer},
    sign::{CertifiedKey, SingleCertAndKey},
    version::{TLS12, TLS13},
};
use sealane_test_kit::{
    pki::{Authority, ServerCertificate},
    smtp::{FakeServer, Script, StartTls},
};
use sealane_wire::v1::{self, tls_requirement::Level};
use std::sync::Arc;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Wraps `content` in a DER SEQUENCE.
fn sequence(content: &[u8]) -> Vec<u8> {
    let mut out = vec![0x30];
    match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, n] if n < 128 => out.push(n),
        [0, n] => out.extend([0x81, n]),
        [high, low] => out.extend([0x82, high, low]),
    }
    out.extend(content);
    out
}

/// Returns the offset in `whole` just after the first occurrence of `part`.
fn end_of(part: &[u8], whole: &[u8]) -> usize {
    let begin = whole.windows(part.len()).position(|w| w == part);
    begin.unwrap() + part.len()
}

/// Converts a certificate to version 1, by removing the version field and everything after the
/// public key. This invalidates the issuer's signature.
fn version_one(certificate: &[u8]) -> CertificateDer<'static> {
    let (_, parsed) = X509Certificate::from_der(certificate).unwrap();
    let signed: &[u8] = parsed.tbs_certificate.as_ref();
    let begin = end_of(&[0xa0, 3, 2, 1, 2], signed);
    let end = end_of(parsed.tbs_certificate.subject_pki.raw, signed);
    let signature = &certificate[end_of(signed, certificate)..];
    let fields = sequence(&signed[begin..end]);
    sequence(&[fields.as_slice(), signature].concat()).into()
}

fn server_certificate(version: &'static SupportedProtocolVersion) -> ServerCertificate {
    let key = rcgen::KeyPair::generate().unwrap();
    let params = rcgen::CertificateParams::new(vec!["mx.example".to_owned()]).unwrap();
    let certificate = version_one(params.self_signed(&key).unwrap().der());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let signer = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let signer = provider.key_provider.load_private_key(signer).unwrap();
    let shown = CertifiedKey::new(vec![certificate], signer);
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(shown)));
    ServerCertificate { config: Arc::new(config), pin: [0; 32] }
}

#[tokio::test]
async fn encrypt_takes_a_certificate_of_version_1_and_secure_does_not() {
    let roots = Authority::new().roots;
    for version in [&TLS12, &TLS13] {
        let script = Script::good(StartTls::Good(server_certificate(version)));
        let server = FakeServer::start(script).await;
        let bench = Setup::route_to(server.address, &roots).build();
        let outcomes = bench.deliver(lease(&[BOB])).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
        let tls = outcomes[0].tls.as_ref().unwrap();
        assert!(tls.verification.starts_with("failed:"), "{tls:?}");

        let tls = v1::TlsRequirement {
            level: Level::Secure.into(),
            names: vec!["mx.example".into()],
            ..v1::TlsRequirement::default()
        };
        let secure = Setup { tls, ..Setup::route_to(server.address, &roots) };
        let outcomes = secure.build().deliver(lease(&[BOB])).await;
        assert_eq!(status(&outcomes[0]), "4.7.5", "{outcomes:?}");
    }
}
