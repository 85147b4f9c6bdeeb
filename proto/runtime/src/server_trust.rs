//! The check of a server's certificate, for every peer that an operator configures: next hops,
//! directories, webhooks, hooks, collectors and identity providers.
//!
//! A certificate is accepted in one of three ways:
//!
//! - It chains to one of the [`Roots`], and is valid for one of the expected names.
//! - It is itself listed among the roots. Only its validity period is then checked (RFC 6125
//!   sections 1.8 and 6.6.2), so it needs no subjectAltName. This grants nothing extra: as a root,
//!   its key could sign a certificate for any name.
//! - Its public key is pinned.
mod limited;
mod system;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub use limited::LimitedRoots;
pub use system::use_system_roots;

use crate::{identity, pem};
use anyhow::Context;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    SupportedProtocolVersion,
    client::{
        WantsClientCert,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{
        WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature, verify_tls13_signature_with_raw_key,
    },
    pki_types::{CertificateDer, DnsName, ServerName, SubjectPublicKeyInfoDer, UnixTime},
    server::ParsedCertificate,
};
use sealane_records::v1;
use sha2::{Digest, Sha256};
use std::{
    net::IpAddr,
    path::Path,
    sync::{Arc, LazyLock},
    time::Duration,
};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate, X509Version};

/// The SNI name with which a client on a relay's own machine asks for the relay's identity, in place of its public
/// certificate.
pub const OWN_RELAY_NAME: &str = "relay.sealane.internal";

/// Maximum length of a name that is quoted from a certificate, in bytes.
const MAX_NAME_BYTES: usize = 100;

static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
    LazyLock::new(|| identity::provider().signature_verification_algorithms);

/// Trust anchors. The default trusts nobody.
#[derive(Debug, Clone)]
pub struct Roots {
    store: Arc<RootCertStore>,
    /// The anchors that were configured for this peer, which may be its own certificates.
    listed: Vec<CertificateDer<'static>>,
    /// Whether the system's CAs count too, in a process that [uses them](use_system_roots).
    is_public: bool,
    limited: Vec<LimitedRoots>,
}

impl Default for Roots {
    fn default() -> Self {
        RootCertStore::empty().into()
    }
}

impl From<RootCertStore> for Roots {
    fn from(store: RootCertStore) -> Self {
        Self { store: Arc::new(store), listed: Vec::new(), is_public: false, limited: Vec::new() }
    }
}

/// Returns Mozilla's roots as they were when this program was built.
pub fn built_in_roots() -> RootCertStore {
    RootCertStore::from_iter(webpki_roots::TLS_SERVER_ROOTS.iter().cloned())
}

impl Roots {
    /// Returns Mozilla's roots, and the system's if this process [uses them](use_system_roots).
    pub fn public() -> Self {
        Self::with_system(built_in_roots())
    }

    /// Like [`Self::public`], with `store` in place of Mozilla's roots.
    pub fn with_system(store: RootCertStore) -> Self {
        Self { is_public: true, ..store.into() }
    }

    /// Adds CAs, or a server's own certificates.
    pub fn with(mut self, certificates: Vec<CertificateDer<'static>>) -> anyhow::Result<Self> {
        for (n, certificate) in (1..).zip(certificates) {
            let added = Arc::make_mut(&mut self.store).add(certificate.clone());
            added.with_context(|| format!("certificate number {n}"))?;
            self.listed.push(certificate);
        }
        Ok(self)
    }

    /// Adds CAs that count only for some hosts.
    pub fn with_limited(mut self, limited: impl IntoIterator<Item = LimitedRoots>) -> Self {
        self.limited.extend(limited);
        self
    }

    /// Adds the certificates of a file.
    pub fn with_file(self, path: &Path) -> anyhow::Result<Self> {
        let added = self.with(identity::certificates(path)?);
        added.with_context(|| path.display().to_string())
    }

    /// Returns the certificates that were added.
    pub fn listed(&self) -> &[CertificateDer<'static>] {
        &self.listed
    }

    /// Returns the first of `names` for which the server's `own` certificate is accepted.
    pub fn verify<'a, 'n>(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        names: &'a [ServerName<'n>],
        now: UnixTime,
    ) -> Result<&'a ServerName<'n>, Error> {
        let no_name = || Error::from(CertificateError::NotValidForName);
        if self.listed.contains(own) {
            let (from, until) = pem::validity(own).map_err(|_| CertificateError::BadEncoding)?;
            return match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
                now if now < from => Err(CertificateError::NotValidYet.into()),
                now if now > until => Err(CertificateError::Expired.into()),
                _ => names.first().ok_or_else(no_name),
            };
        }
        let own = ParsedCertificate::try_from(own)?;
        let verify_chain = |store: &RootCertStore| {
            verify_server_cert_signed_by_trust_anchor(&own, store, intermediates, now, ALGORITHMS.all)
        };
        let or_by = |verified: Result<(), Error>, store: &RootCertStore| {
            verified.or_else(|first| verify_chain(store).map_err(|second| more_exact(first, second)))
        };
        let for_any_name =
            verify_chain(&self.store).or_else(|error| match self.is_public.then(system::roots).flatten() {
                Some(system) => or_by(Err(error), &system),
                None => Err(error),
            });
        let mut error = no_name();
        for name in names {
            let limited = self.limited.iter().filter(|limited| limited.covers(&name.to_str()));
            let chain = limited.fold(for_any_name.clone(), |verified, limited| or_by(verified, limited.store()));
            match chain.and_then(|()| verify_server_name(&own, name)) {
                Ok(()) => return Ok(name),
                Err(refusal) => error = refusal,
            }
        }
        Err(error)
    }
}

/// Returns the error of the store that knows the issuer, if one does.
fn more_exact(first: Error, second: Error) -> Error {
    if first == CertificateError::UnknownIssuer.into() { second } else { first }
}

/// Returns the name of the issuer at which a peer's `chain` ends, for people. Nothing is verified.
pub fn root_name(chain: &[CertificateDer<'_>]) -> String {
    let Some((_, last)) = chain.last().and_then(|last| X509Certificate::from_der(last).ok()) else {
        return String::new();
    };
    let common_name = last.issuer().iter_common_name().find_map(|name| name.as_str().ok());
    let name = common_name.map_or_else(|| last.issuer().to_string(), str::to_owned);
    sealane_types::sanitize(name.as_bytes(), MAX_NAME_BYTES)
}

/// Returns whether the public key of a certificate has one of the SHA-256 digests in `pins`, or `None`
/// if the certificate is malformed.
pub fn is_pinned(own: &CertificateDer<'_>, pins: &[impl AsRef<[u8]>]) -> Option<bool> {
    let digest = pin_of(own)?;
    Some(pins.iter().any(|pin| *pin.as_ref() == digest))
}

/// Returns the SHA-256 of a certificate's public key, unless the certificate is malformed.
pub fn pin_of(certificate: &CertificateDer<'_>) -> Option<[u8; 32]> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(Sha256::digest(parsed.tbs_certificate.subject_pki.raw).into())
}

/// What a TLS client requires of its server's certificate during the handshake.
#[derive(Debug, Clone)]
pub enum ServerTrust {
    /// The roots accept it for one of the names or, without names, for the host that is called.
    Roots(Roots, Vec<ServerName<'static>>),
    /// Its key is pinned.
    Pins(Vec<Vec<u8>>),
    /// These CAs of a cluster have issued it to a relay, at any time. Neither its dates nor revocations are checked,
    /// so this is only for a server on a loopback address.
    OwnRelay(Roots),
    /// Only that its key has signed the handshake. The caller checks it before it sends anything.
    CheckedAfterHandshake,
}

impl From<Roots> for ServerTrust {
    fn from(roots: Roots) -> Self {
        Self::Roots(roots, Vec::new())
    }
}

impl ServerTrust {
    /// Combines validated options. If there are `pins`, they alone decide.
    pub fn new(roots: Roots, names: &[String], pins: &[impl AsRef<[u8]>]) -> Self {
        if !pins.is_empty() {
            return Self::Pins(pins.iter().map(|pin| pin.as_ref().to_vec()).collect());
        }
        match names.iter().map(|name| server_name(name)).collect() {
            Some(names) => Self::Roots(roots, names),
            None => Roots::default().into(),
        }
    }

    /// Combines the `tls` options of a policy document. `usual` applies if it lists no roots.
    pub fn of_document(roots_pem: &str, identity: Option<&v1::ServerIdentity>, usual: &Roots) -> Self {
        let mut roots = usual.clone();
        if !roots_pem.trim().is_empty() {
            // They were checked when the document was applied. Without any, no server is trusted.
            let (listed, _) = pem::readable_certificates(roots_pem.as_bytes());
            let mut store = RootCertStore::empty();
            store.add_parsable_certificates(listed.iter().cloned());
            roots = Roots { listed, ..store.into() };
        }
        let identity = identity.cloned().unwrap_or_default();
        Self::new(roots, &identity.names, &identity.pins)
    }

    /// Begins the configuration of a client.
    pub fn builder(
        self,
        versions: &[&'static SupportedProtocolVersion],
    ) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        self.builder_with(identity::provider(), versions)
    }

    /// Like [`Self::builder`], with a provider that has fewer algorithms.
    pub fn builder_with(
        self,
        provider: Arc<rustls::crypto::CryptoProvider>,
        versions: &[&'static SupportedProtocolVersion],
    ) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(versions)
            .expect("the provider supports TLS 1.2 and 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self))
    }

    /// Returns the configuration of a client that has no certificate of its own.
    pub fn client_config(self) -> Arc<ClientConfig> {
        Arc::new(self.builder(rustls::DEFAULT_VERSIONS).with_no_client_auth())
    }
}

/// Converts a host name or IP address to a rustls `ServerName`. Returns `None` if it is neither.
pub fn server_name(host: &str) -> Option<ServerName<'static>> {
    match host.parse::<IpAddr>() {
        Ok(ip) => Some(ServerName::IpAddress(ip.into())),
        Err(_) => DnsName::try_from(host.trim_end_matches('.').to_owned()).ok().map(ServerName::DnsName),
    }
}

impl ServerCertVerifier for ServerTrust {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self {
            Self::Roots(roots, names) if names.is_empty() => {
                let verified = roots.verify(own, intermediates, std::slice::from_ref(host), now);
                verified.map_err(|error| explained(error, own))?;
            }
            Self::Roots(roots, names) => {
                let verified = roots.verify(own, intermediates, names, now);
                verified.map_err(|error| explained(error, own))?;
            }
            Self::OwnRelay(roots) => {
                let identity = identity::peer_certificate(std::slice::from_ref(own)).ok();
                let identity = identity.filter(|(workload, ..)| workload.role == identity::Role::Relay);
                let (.., facts) = identity.ok_or_else(|| refusal("it is not the identity of a relay node"))?;
                let issued = UnixTime::since_unix_epoch(Duration::from_millis(facts.not_before_ms));
                let own = ParsedCertificate::try_from(own)?;
                verify_server_cert_signed_by_trust_anchor(&own, &roots.store, intermediates, issued, ALGORITHMS.all)?;
            }
            Self::Pins(pins) if is_pinned(own, pins) != Some(true) => {
                return Err(refusal("its public key is not in tls.pins"));
            }
            Self::Pins(_) | Self::CheckedAfterHandshake => {}
        }
        Ok(ServerCertVerified::assertion())
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &ALGORITHMS).or_else(|error| {
            let Some(key) = old_key(cert) else {
                return Err(error);
            };
            let key = &key.subject_public_key.data;
            let signature = dss.signature();
            let mut fitting = ALGORITHMS
                .mapping
                .iter()
                .filter(|(scheme, _)| *scheme == dss.scheme)
                .flat_map(|(_, algorithms)| *algorithms);
            if fitting.any(|a| a.verify_signature(key, message, signature).is_ok()) {
                Ok(HandshakeSignatureValid::assertion())
            } else {
                Err(error)
            }
        })
    }
    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &ALGORITHMS).or_else(|error| {
            let key = old_key(cert).ok_or(error)?;
            let key = SubjectPublicKeyInfoDer::from(key.raw);
            verify_tls13_signature_with_raw_key(message, &key, dss, &ALGORITHMS)
        })
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

/// Names the cause if a certificate is self-signed. The verifier would only complain of its CA flag,
/// which `openssl req -x509` sets, or of its version.
fn explained(error: Error, own: &CertificateDer<'_>) -> Error {
    let is_self_signed =
        X509Certificate::from_der(own).is_ok_and(|(_, parsed)| parsed.issuer().as_raw() == parsed.subject().as_raw());
    match error {
        Error::InvalidCertificate(CertificateError::Other(_)) if is_self_signed => {
            refusal("it is self-signed. To trust it, list it as a root")
        }
        other => other,
    }
}

fn refusal(why: &str) -> Error {
    let text = format!("invalid peer certificate: {why}");
    Error::Other(rustls::OtherError(Arc::new(std::io::Error::other(text))))
}

/// Returns the public key of an X.509 version 1 or 2 certificate, which rustls cannot parse but
/// some servers still use. Such a certificate has no valid chain, but it can be pinned or listed.
fn old_key<'a>(certificate: &'a CertificateDer<'_>) -> Option<SubjectPublicKeyInfo<'a>> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    (parsed.version() != X509Version::V3).then_some(parsed.tbs_certificate.subject_pki)
}
