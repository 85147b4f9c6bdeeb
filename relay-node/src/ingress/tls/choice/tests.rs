//! Tests of certificate selection, with in-memory handshakes.
use super::*;
use crate::tls::failed_with_client;
use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_RSA_SHA256};
use rustls::{
    CipherSuite, ClientConfig, ClientConnection, Error, PeerIncompatible, RootCertStore, ServerConfig,
    ServerConnection, SupportedProtocolVersion,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName},
    server::Acceptor,
    version::{TLS12, TLS13},
};
use sealane_runtime::{identity, pem};
use std::io;

fn made(algorithm: &'static rcgen::SignatureAlgorithm) -> Arc<CertifiedKey> {
    made_for(&["mx.example"], algorithm)
}

fn made_for(names: &[&str], algorithm: &'static rcgen::SignatureAlgorithm) -> Arc<CertifiedKey> {
    let key = KeyPair::generate_for(algorithm).unwrap();
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    let params = CertificateParams::new(names).unwrap();
    let chain = vec![params.self_signed(&key).unwrap().der().clone()];
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    Arc::new(pem::pair(chain, key).unwrap())
}

/// Returns which of these certificates a client is presented, or the error of the handshake.
fn shown(
    certificates: &[&Arc<CertifiedKey>],
    client: CryptoProvider,
    version: &'static SupportedProtocolVersion,
) -> Result<CertificateDer<'static>, Error> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots.add(certificate.cert[0].clone()).unwrap();
    }
    let choice = Choice(certificates.iter().copied().cloned().collect());
    let server = ServerConfig::builder_with_provider(identity::provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(choice));
    let client = ClientConfig::builder_with_provider(Arc::new(client))
        .with_protocol_versions(&[version])?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let name = ServerName::try_from("mx.example").unwrap();
    let mut client = ClientConnection::new(Arc::new(client), name)?;
    let mut server = ServerConnection::new(Arc::new(server))?;
    while client.is_handshaking() || server.is_handshaking() {
        let mut wire = Vec::new();
        client.write_tls(&mut wire).unwrap();
        let mut rest = wire.as_slice();
        while !rest.is_empty() {
            server.read_tls(&mut rest).unwrap();
            server.process_new_packets()?;
        }
        wire.clear();
        server.write_tls(&mut wire).unwrap();
        let mut rest = wire.as_slice();
        while !rest.is_empty() {
            client.read_tls(&mut rest).unwrap();
            client.process_new_packets()?;
        }
    }
    Ok(client.peer_certificates().unwrap()[0].clone())
}

fn everything() -> CryptoProvider {
    CryptoProvider::clone(&identity::provider())
}

/// Returns a client provider with only the TLS 1.2 cipher suites for one key type.
fn suites_for(kind: &str) -> CryptoProvider {
    let mut provider = everything();
    let name = |suite: CipherSuite| format!("{suite:?}");
    provider.cipher_suites.retain(|s| name(s.suite()).contains(&format!("_ECDHE_{kind}_")));
    assert!(!provider.cipher_suites.is_empty());
    provider
}

/// Returns a client provider that supports signatures of only one key type.
fn signatures_of(kind: &str) -> CryptoProvider {
    let mut provider = everything();
    let known: Vec<_> = provider
        .signature_verification_algorithms
        .mapping
        .iter()
        .filter(|(scheme, _)| format!("{scheme:?}").starts_with(kind))
        .copied()
        .collect();
    assert!(!known.is_empty());
    provider.signature_verification_algorithms.mapping = known.leak();
    provider
}

#[test]
fn each_client_is_shown_the_first_certificate_that_it_can_use() {
    let rsa = made(&PKCS_RSA_SHA256);
    let ecdsa = made(&PKCS_ECDSA_P256_SHA256);
    for list in [[&rsa, &ecdsa], [&ecdsa, &rsa]] {
        let first = Ok(list[0].cert[0].clone());
        let rsa = Ok(rsa.cert[0].clone());
        let ecdsa = Ok(ecdsa.cert[0].clone());
        assert_eq!(shown(&list, suites_for("RSA"), &TLS12), rsa);
        assert_eq!(shown(&list, suites_for("ECDSA"), &TLS12), ecdsa);
        assert_eq!(shown(&list, signatures_of("ECDSA_"), &TLS13), ecdsa);
        assert_eq!(shown(&list, everything(), &TLS12), first);
        assert_eq!(shown(&list, everything(), &TLS13), first);
    }
}

#[test]
fn a_client_that_can_use_none_is_refused_for_its_cipher_suites() {
    let rsa = made(&PKCS_RSA_SHA256);
    let refused = shown(&[&rsa], suites_for("ECDSA"), &TLS12).unwrap_err();
    let why = PeerIncompatible::NoCipherSuitesInCommon;
    assert_eq!(refused, Error::PeerIncompatible(why));
    let reason = failed_with_client(&io::Error::new(io::ErrorKind::InvalidData, refused));
    assert!(reason.contains("no common cipher suite"), "{reason}");
}

/// Returns the index of the certificate that a client gets for the SNI `name`. For an IP address,
/// no SNI is sent.
fn chosen(list: &[Arc<CertifiedKey>], client: CryptoProvider, name: &str) -> usize {
    let client = ClientConfig::builder_with_provider(Arc::new(client))
        .with_protocol_versions(&[&TLS13])
        .unwrap()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let name = ServerName::try_from(name.to_owned()).unwrap();
    let mut client = ClientConnection::new(Arc::new(client), name).unwrap();
    let mut wire = Vec::new();
    let mut server = Acceptor::default();
    while client.wants_write() {
        client.write_tls(&mut wire).unwrap();
    }
    let mut rest = wire.as_slice();
    let accepted = loop {
        server.read_tls(&mut rest).unwrap();
        match server.accept() {
            Ok(Some(accepted)) => break accepted,
            Ok(None) => {}
            Err((error, _)) => panic!("{error}"),
        }
    };
    let shown = Choice(list.to_vec()).resolve(accepted.client_hello());
    let shown = shown.unwrap();
    list.iter().position(|c| Arc::ptr_eq(c, &shown)).unwrap()
}

#[test]
fn the_name_that_a_client_asks_for_decides_and_the_first_one_serves_everybody_else() {
    let list = [
        made_for(&["mx.example"], &PKCS_ECDSA_P256_SHA256),
        made_for(&["mail.a.example", "smtp.a.example"], &PKCS_RSA_SHA256),
        made_for(&["mail.a.example"], &PKCS_ECDSA_P256_SHA256),
        made_for(&["*.b.example"], &PKCS_ECDSA_P256_SHA256),
    ];
    for (name, expected) in [
        ("mx.example", 0),
        ("mail.a.example", 1),
        ("SMTP.A.example", 1),
        ("mail.b.example", 3),
        ("very.mail.b.example", 0),
        ("b.example", 0),
        ("elsewhere.example", 0),
        ("192.0.2.1", 0),
    ] {
        assert_eq!(chosen(&list, everything(), name), expected, "{name}");
    }
    // Of two certificates for one name, the client gets the one that it supports. If it supports
    // none for its name, a wrong name is better than no TLS.
    let old = || signatures_of("ECDSA_");
    assert_eq!(chosen(&list, old(), "mail.a.example"), 2);
    assert_eq!(chosen(&list, old(), "smtp.a.example"), 0);
}
