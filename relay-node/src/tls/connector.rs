//! The client side of the handshake.
use super::{CertificateEvidence, CertificateRequirement, CertificateVerifiers, tls_facts};
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    SupportedProtocolVersion,
    client::{
        ResolvesClientCert, Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{
        CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature,
        verify_tls13_signature, verify_tls13_signature_with_raw_key,
    },
    pki_types::{CertificateDer, DnsName, ServerName, SubjectPublicKeyInfoDer, UnixTime},
    sign::CertifiedKey,
    version,
};
use sealane_types::TlsFacts;
use std::{
    io,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::client::TlsStream;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate, X509Version};

/// What both sides name in the handshake (ALPN, RFC 7301) on ports for relays: SMTP behind TLS 1.3,
/// with certificates on both sides. Names that begin with "x-" are registered nowhere.
pub(crate) const SMTPS_RELAY: &[u8] = b"x-smtps-relay/1";

/// Makes TLS connections to mail servers; sessions are resumed where the peer allows it.
#[derive(Clone)]
pub struct TlsConnector {
    config: Arc<ClientConfig>,
    verifiers: CertificateVerifiers,
    /// What peers see that ask for it.
    own: Option<ClientCertificate>,
    /// It speaks to ports for relays.
    for_relays: bool,
}

/// Gives our certificate as it is now.
pub type ClientCertificate = Arc<dyn Fn() -> Arc<CertifiedKey> + Send + Sync>;

impl std::fmt::Debug for TlsConnector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsConnector").finish_non_exhaustive()
    }
}

impl TlsConnector {
    /// With these roots for WebPKI; at least one.
    pub fn with_roots(roots: RootCertStore) -> Self {
        let provider = Arc::new(aws_lc_rs::default_provider());
        Self {
            config: Arc::new(config(&provider, &[&version::TLS13, &version::TLS12])),
            verifiers: CertificateVerifiers::new(provider, roots),
            own: None,
            for_relays: false,
        }
    }

    /// The same for ports for relays. They see our certificate, whatever is required of theirs.
    pub fn for_relays(&self) -> Self {
        let mut config = config(self.provider(), &[&version::TLS13]);
        config.alpn_protocols = vec![SMTPS_RELAY.to_vec()];
        Self {
            config: Arc::new(config),
            for_relays: true,
            ..self.clone()
        }
    }

    /// Shows this certificate to hosts that the policy calls peers, if they ask for it.
    pub fn presenting(mut self, own: ClientCertificate) -> Self {
        self.own = Some(own);
        self
    }

    /// The provider in use.
    pub fn provider(&self) -> &Arc<CryptoProvider> {
        self.config.crypto_provider()
    }

    /// Handshake with `host` (SNI unless it is an address or has another name in DNS), then the
    /// examination of its certificate. The caller sets the deadline and judges the evidence.
    ///
    /// # Cancel safety
    /// The connection is lost.
    pub async fn connect<S>(
        &self,
        stream: S,
        host: &str,
        requirement: &CertificateRequirement,
    ) -> io::Result<(TlsStream<S>, TlsFacts, CertificateEvidence)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = server_name(host)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "not a host name"))?;
        // A host with TLSA records is to show the certificate that these are about (RFC 7672
        // section 8.1).
        let sni = match requirement {
            CertificateRequirement::Dane { published, .. } => published.base.as_str(),
            _ => host,
        };
        let called = server_name(sni)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "not a host name"))?;
        let is_mutual = matches!(
            requirement,
            CertificateRequirement::Secure { mutual: true, .. }
        );
        let own = (self.own.as_ref()).filter(|_| is_mutual || self.for_relays);
        let shown = own.map(Shown::new).map(Arc::new);
        let config = match &shown {
            Some(shown) => Arc::new(self.showing(shown)),
            None => Arc::clone(&self.config),
        };
        let connector = tokio_rustls::TlsConnector::from(config);
        let stream = connector.connect(called.clone(), stream).await?;
        let (_, session) = stream.get_ref();
        if self.for_relays && session.alpn_protocol() != Some(SMTPS_RELAY) {
            let why = Error::NoApplicationProtocol;
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        let chain = session.peer_certificates().unwrap_or_default();
        let mut evidence = self
            .verifiers
            .examine(chain, &name, requirement, UnixTime::now());
        if is_mutual && evidence.passed.secure {
            let asked = shown.is_some_and(|s| s.asked.load(Ordering::Relaxed));
            evidence.passed.peer = asked;
            if !asked {
                evidence.verification = "failed:the host does not ask for our certificate".into();
            }
        }
        let mut facts = tls_facts(session);
        if matches!(called, ServerName::DnsName(_)) {
            facts.server_name = sni.to_owned();
        }
        facts.verification.clone_from(&evidence.verification);
        Ok((stream, facts, evidence))
    }

    /// Without sessions of before: in a resumed one nobody asks for a certificate.
    fn showing(&self, shown: &Arc<Shown>) -> ClientConfig {
        let mut config = (*self.config).clone();
        config.resumption = Resumption::disabled();
        config.client_auth_cert_resolver = Arc::clone(shown) as _;
        config
    }
}

fn config(
    provider: &Arc<CryptoProvider>,
    versions: &[&'static SupportedProtocolVersion],
) -> ClientConfig {
    let verifier = SignatureOnly {
        algorithms: provider.signature_verification_algorithms,
    };
    ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(versions)
        .expect("the provider supports TLS 1.2 and 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth()
}

/// Our certificate in one handshake.
#[derive(Debug)]
struct Shown {
    pair: Arc<CertifiedKey>,
    asked: AtomicBool,
}

impl Shown {
    fn new(own: &ClientCertificate) -> Self {
        Self {
            pair: own(),
            asked: AtomicBool::new(false),
        }
    }
}

impl ResolvesClientCert for Shown {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.asked.store(true, Ordering::Relaxed);
        Some(Arc::clone(&self.pair))
    }
    fn has_certs(&self) -> bool {
        true
    }
}

/// A host name or address as rustls wants it. Names that are no DNS names give `None`.
pub fn server_name(host: &str) -> Option<ServerName<'static>> {
    match host.parse::<IpAddr>() {
        Ok(ip) => Some(ServerName::IpAddress(ip.into())),
        Err(_) => DnsName::try_from(host.trim_end_matches('.').to_owned())
            .ok()
            .map(ServerName::DnsName),
    }
}

/// Takes any certificate whose key signed this handshake. Its worth is examined afterwards.
#[derive(Debug)]
struct SignatureOnly {
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for SignatureOnly {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.algorithms).or_else(|error| {
            let Some(key) = old_key(cert) else {
                return Err(error);
            };
            let (key, signature) = (&key.subject_public_key.data, dss.signature());
            let all = self.algorithms.mapping.iter();
            let mut fitting = all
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
        verify_tls13_signature(message, cert, dss, &self.algorithms).or_else(|error| {
            let key = old_key(cert).ok_or(error)?;
            let key = SubjectPublicKeyInfoDer::from(key.raw);
            verify_tls13_signature_with_raw_key(message, &key, dss, &self.algorithms)
        })
    }
    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The key of a certificate of version 1 or 2. rustls reads version 3 only; mail servers show what
/// they have, and where that matters the examination refuses it.
fn old_key<'a>(certificate: &'a CertificateDer<'_>) -> Option<SubjectPublicKeyInfo<'a>> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    (parsed.version() != X509Version::V3).then_some(parsed.tbs_certificate.subject_pki)
}
