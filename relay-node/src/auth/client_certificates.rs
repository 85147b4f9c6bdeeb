//! TLS client certificates. The handshake proves only that the client has the private key. The
//! certificate is validated afterwards, when it is needed, so a client with an untrusted
//! certificate can still log in with a password.
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, RootCertStore, ServerConnection, SignatureScheme,
    client::{danger::HandshakeSignatureValid, verify_server_cert_signed_by_trust_anchor},
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, UnixTime},
    server::{
        ParsedCertificate, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use sealane_policy::PresentedCertificate;
use sealane_runtime::{identity, world};
use sealane_smtp::server::Listener;
use sha2::{Digest, Sha256};
use std::{ops::RangeInclusive, sync::Arc, time::Duration};
use x509_parser::{
    prelude::{FromDer, GeneralName, X509Certificate},
    public_key::PublicKey,
};

/// The sizes of the RSA keys whose signatures we can verify, in bits.
const RSA_BITS: RangeInclusive<usize> = 2048..=8192;

/// Whether we can verify a signature of this certificate's key. X.509 version 1, for one, cannot be parsed.
fn is_verifiable(certificate: &CertificateDer<'_>) -> bool {
    let has_usable_key = |parsed: &X509Certificate<'_>| match parsed.public_key().parsed() {
        Ok(PublicKey::RSA(key)) => RSA_BITS.contains(&key.key_size()),
        _ => true,
    };
    ParsedCertificate::try_from(certificate).is_ok()
        && X509Certificate::from_der(certificate).is_ok_and(|(_, parsed)| has_usable_key(&parsed))
}

/// Returns the client's certificates, unless it has not proved that it has the key. Nothing may read them otherwise.
pub(crate) fn proved_chain(tls: &ServerConnection) -> Option<&[CertificateDer<'static>]> {
    tls.peer_certificates().filter(|chain| chain.first().is_some_and(is_verifiable))
}

/// A handshake verifier that requests an optional client certificate, and accepts any whose key
/// signed the handshake. It lets a client pass whose signature it cannot verify: see [`proved_chain`].
#[derive(Debug)]
pub(crate) struct OptionalClientAuth(WebPkiSupportedAlgorithms);

impl OptionalClientAuth {
    pub(crate) fn new() -> Self {
        Self(identity::provider().signature_verification_algorithms)
    }
}

impl ClientCertVerifier for OptionalClientAuth {
    fn client_auth_mandatory(&self) -> bool {
        false
    }
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }
    fn verify_client_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if is_verifiable(cert) {
            verify_tls12_signature(message, cert, dss, &self.0)
        } else {
            Ok(HandshakeSignatureValid::assertion())
        }
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if is_verifiable(cert) {
            verify_tls13_signature(message, cert, dss, &self.0)
        } else {
            Ok(HandshakeSignatureValid::assertion())
        }
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

/// The role of a client, which decides the extended key usage that its certificate needs (RFC 5280
/// section 4.2.1.12). A certificate without that extension suits both roles.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// Needs `clientAuth`: the certificate of some web server must not become a login.
    Submitter,
    /// Needs `clientAuth` or `serverAuth`. A mail server presents its server certificate, which
    /// public CAs issue without `clientAuth`.
    MailServer,
}

impl Role {
    /// Returns the role of the clients of a listener.
    pub(crate) fn at(listener: Listener) -> Self {
        if listener.is_submission() { Self::Submitter } else { Self::MailServer }
    }
}

/// Returns the host names, mail addresses and URIs in a certificate's subjectAltName.
pub(super) fn alternative_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let texts = extension.iter().flat_map(|extension| &extension.value.general_names).filter_map(|name| match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) | GeneralName::URI(text) => Some((*text).to_owned()),
        _ => None,
    });
    texts.collect()
}

/// The verifier of client certificates against the configured client CAs.
#[derive(Debug)]
pub(crate) struct ClientCaVerifier {
    roots: Arc<RootCertStore>,
    clients: Arc<dyn ClientCertVerifier>,
}

impl ClientCaVerifier {
    pub(crate) fn new(issuers: &[CertificateDer<'static>]) -> anyhow::Result<Self> {
        let mut roots = RootCertStore::empty();
        for issuer in issuers {
            roots.add(issuer.clone())?;
        }
        Self::with_roots(roots)
    }

    pub(crate) fn with_roots(roots: RootCertStore) -> anyhow::Result<Self> {
        let roots = Arc::new(roots);
        let builder = WebPkiClientVerifier::builder_with_provider(roots.clone(), identity::provider());
        let clients = builder.build()?;
        Ok(Self { roots, clients })
    }

    /// Returns whether the chain leads to one of the issuers and is valid for `serverAuth`.
    fn is_server_certificate(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> bool {
        let roots = &self.roots;
        let algorithms = identity::provider().signature_verification_algorithms.all;
        ParsedCertificate::try_from(own).is_ok_and(|own| {
            verify_server_cert_signed_by_trust_anchor(&own, roots, intermediates, now, algorithms).is_ok()
        })
    }

    /// Returns the hash of the certificate's key and, if the chain leads to a configured CA, its
    /// alternative names. Returns `None` if the certificate cannot be parsed or is outside its
    /// validity period.
    pub(crate) fn examine(&self, chain: &[CertificateDer<'_>], role: Role) -> Option<PresentedCertificate> {
        let (own, intermediates) = chain.split_first()?;
        let (_, parsed) = X509Certificate::from_der(own).ok()?;
        let now = Duration::from_millis(world::now_ms());
        let seconds = i64::try_from(now.as_secs()).ok()?;
        let validity = parsed.validity();
        let days = validity.not_before.timestamp()..=validity.not_after.timestamp();
        if !days.contains(&seconds) {
            return None;
        }
        let now = UnixTime::since_unix_epoch(now);
        let is_trusted = self.clients.verify_client_cert(own, intermediates, now).is_ok()
            || role == Role::MailServer && self.is_server_certificate(own, intermediates, now);
        let names = if is_trusted { alternative_names(&parsed) } else { Vec::new() };
        let key = Sha256::digest(parsed.tbs_certificate.subject_pki.raw);
        Some(PresentedCertificate { key: data_encoding::HEXLOWER.encode(&key), names })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair};
    use sealane_test_kit::pki::{self, Authority};

    #[test]
    fn names_need_a_trusted_issuer_but_the_key_does_not() {
        let trusted = Authority::new();
        let other = Authority::new();
        let client_ca = ClientCaVerifier::new(std::slice::from_ref(&trusted.der)).unwrap();
        let key = KeyPair::generate().unwrap();
        let show = |ca: &Authority, until: i32| {
            let mut params = CertificateParams::new(vec!["app.example".to_owned()]).unwrap();
            params.not_after = rcgen::date_time_ymd(until, 1, 1);
            let certificate = params.signed_by(&key, &ca.issuer).unwrap();
            client_ca.examine(&[certificate.der().clone()], Role::Submitter)
        };
        let good = show(&trusted, 2080).unwrap();
        assert_eq!(good.names, ["app.example"]);
        let untrusted = show(&other, 2080).unwrap();
        assert!(untrusted.names.is_empty());
        assert_eq!(untrusted.key, good.key);
        assert_eq!(show(&trusted, 2001), None);
    }

    #[test]
    fn a_server_certificate_names_a_mail_server_but_never_a_submitter() {
        use ExtendedKeyUsagePurpose::{Any, ClientAuth, CodeSigning, EmailProtection, ServerAuth};
        let [root, namesake] = [(); 2].map(|()| Authority::with(|p| pki::set_common_name(p, "root")));
        let trusting = |ca: &Authority| ClientCaVerifier::new(std::slice::from_ref(&ca.der)).unwrap();
        let client_ca = trusting(&root);
        let unrelated = trusting(&namesake);
        // Each case has the extended key usages of the intermediate and the leaf, and whether the
        // name is accepted for a mail server and for a submitter.
        for (of_issuer, of_leaf, expected) in [
            (vec![], vec![], [true, true]),
            (vec![], vec![ClientAuth], [true, true]),
            (vec![], vec![ServerAuth, ClientAuth], [true, true]),
            (vec![], vec![ServerAuth], [true, false]),
            (vec![ServerAuth], vec![ServerAuth], [true, false]),
            (vec![ServerAuth], vec![ServerAuth, ClientAuth], [true, false]),
            (vec![EmailProtection], vec![ServerAuth], [false, false]),
            (vec![], vec![EmailProtection, CodeSigning], [false, false]),
            (vec![], vec![Any], [false, false]),
        ] {
            let intermediate = root.intermediate(|p| p.extended_key_usages.clone_from(&of_issuer));
            let leaf = intermediate.issue_with(&["mx.partner.example"], |p| {
                p.extended_key_usages.clone_from(&of_leaf);
            });
            let chain = [leaf.der, intermediate.der];
            let named = |client_ca: &ClientCaVerifier| {
                [Listener::Mx, Listener::Submission].map(|listener| {
                    let shown = client_ca.examine(&chain, Role::at(listener)).unwrap();
                    shown.names == ["mx.partner.example"]
                })
            };
            assert_eq!(named(&client_ca), expected, "{of_issuer:?} {of_leaf:?}");
            assert_eq!(named(&unrelated), [false, false]);
        }
    }
}
