//! The client side of the handshake.
use super::{
    CertificateEvidence, CertificateFault, CertificateRequirement, CertificateVerifiers, PeerCertificate, is_valid_for,
    peer_certificate::UsageWarning, tls_facts,
};
use rustls::{
    ClientConfig, Error, NamedGroup, SignatureScheme, SupportedProtocolVersion,
    client::{ResolvesClientCert, Resumption},
    crypto::CryptoProvider,
    pki_types::{ServerName, UnixTime},
    sign::CertifiedKey,
    version,
};
use sealane_runtime::{
    identity,
    reload::Live,
    server_trust::{Roots, ServerTrust, root_name, server_name},
};
use sealane_types::TlsFacts;
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::client::TlsStream;

/// The ALPN protocol (RFC 7301) of `smtpsRelay` ports: SMTP over implicit TLS 1.3, with
/// certificates on both sides. The "x-" prefix marks it as unregistered.
pub(crate) const SMTPS_RELAY: &[u8] = b"x-smtps-relay/1";

/// Makes TLS connections to mail servers; sessions are resumed where the peer allows it.
#[derive(Clone)]
pub struct TlsConnector {
    config: Arc<ClientConfig>,
    verifiers: CertificateVerifiers,
    roots: Roots,
    /// Our client certificate, for servers that request one.
    own: Option<ClientCertificate>,
    /// The certificate that replaces `own` at the TLS level `peer`.
    for_peers: Option<Arc<Live<PeerCertificate>>>,
    /// All certificates of the listeners, among which a route may choose.
    listed: Option<ListedCertificates>,
    /// The certificate that a route has chosen, which is offered at every TLS level.
    chosen: Option<Arc<CertifiedKey>>,
    usage_warning: Arc<UsageWarning>,
    /// Whether this connector is for `smtpsRelay` ports.
    for_relays: bool,
}

/// A function that returns our current client certificate, which may have been renewed.
pub type ClientCertificate = Arc<dyn Fn() -> Arc<CertifiedKey> + Send + Sync>;

/// A function that returns the current certificates of the listeners.
pub(crate) type ListedCertificates = Arc<dyn Fn() -> Vec<Arc<CertifiedKey>> + Send + Sync>;

impl std::fmt::Debug for TlsConnector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsConnector").finish_non_exhaustive()
    }
}

impl TlsConnector {
    /// Creates a connector that uses `roots` for WebPKI validation.
    pub fn with_roots(roots: impl Into<Roots>) -> Self {
        let roots = roots.into();
        Self {
            config: Arc::new(config(&[&version::TLS13, &version::TLS12])),
            roots: roots.clone(),
            verifiers: CertificateVerifiers::new(identity::provider(), roots),
            own: None,
            for_peers: None,
            listed: None,
            chosen: None,
            usage_warning: Arc::default(),
            for_relays: false,
        }
    }

    /// Returns a connector for `smtpsRelay` ports. It uses TLS 1.3 with our ALPN protocol, and
    /// always offers our client certificate.
    pub fn for_relays(&self) -> Self {
        let mut config = config(&[&version::TLS13]);
        config.alpn_protocols = vec![SMTPS_RELAY.to_vec()];
        Self { config: Arc::new(config), for_relays: true, ..self.clone() }
    }

    /// Sets the client certificate. It is presented on request to `smtpsRelay` ports and to hosts
    /// whose TLS level is `peer`.
    pub fn presenting(mut self, own: ClientCertificate) -> Self {
        self.own = Some(own);
        self
    }

    /// Sets a separate client certificate for hosts whose TLS level is `peer`.
    pub(crate) fn presenting_to_peers(mut self, own: Option<Arc<Live<PeerCertificate>>>) -> Self {
        self.for_peers = own;
        self
    }

    /// Sets the further certificates that [`Self::always_presenting`] can choose.
    pub(crate) fn choosing_from(mut self, listed: ListedCertificates) -> Self {
        self.listed = Some(listed);
        self
    }

    /// Returns a connector that offers the first of our certificates which is valid for `name`, or the usual client
    /// certificate if `name` is empty. Returns `None` if there is no such certificate.
    ///
    /// A tenant's provider trusts only public CAs. So for `is_to_tenant`, a named certificate of the listeners comes
    /// before a private one for peers, which often has the same name.
    pub(crate) fn always_presenting(&self, name: &str, is_to_tenant: bool) -> Option<Self> {
        let for_peers = self.for_peers.as_ref().map(|live| live.current().pair());
        let comes_last =
            |pair: &Arc<CertifiedKey>| is_to_tenant && server_name(name).is_some_and(|name| !is_public(pair, name));
        let (last, first): (Vec<_>, Vec<_>) = for_peers.into_iter().partition(comes_last);
        let usual = first.into_iter().chain(self.own.iter().map(|own| own()));
        let mut all = usual.chain(self.listed.iter().flat_map(|listed| listed())).chain(last);
        let chosen = match name {
            "" => all.next(),
            name => server_name(name).and_then(|name| all.find(|pair| is_valid_for(pair, &name))),
        };
        Some(Self { chosen: Some(chosen?), ..self.clone() })
    }

    /// Returns a connector without post-quantum key exchange, whose ClientHello fits into one segment.
    pub(crate) fn with_small_hello(&self) -> Self {
        let mut provider = CryptoProvider::clone(self.provider());
        let classical = [NamedGroup::X25519, NamedGroup::secp256r1, NamedGroup::secp384r1];
        provider.kx_groups.retain(|group| classical.contains(&group.name()));
        let versions: &[_] = if self.for_relays { &[&version::TLS13] } else { &[&version::TLS13, &version::TLS12] };
        let mut config =
            ServerTrust::CheckedAfterHandshake.builder_with(Arc::new(provider), versions).with_no_client_auth();
        config.alpn_protocols.clone_from(&self.config.alpn_protocols);
        Self { config: Arc::new(config), ..self.clone() }
    }

    /// Returns the roots for WebPKI validation.
    pub(crate) fn roots(&self) -> &Roots {
        &self.roots
    }

    /// Returns the rustls crypto provider.
    pub fn provider(&self) -> &Arc<CryptoProvider> {
        self.config.crypto_provider()
    }

    /// Performs the handshake with `host`, and examines its certificate against `requirement`. The
    /// SNI name is `host`, or the TLSA base domain under DANE; none is sent for an IP address. The
    /// caller applies the timeout and decides whether the evidence suffices.
    ///
    /// # Cancel safety
    /// Cancelling drops the connection.
    pub async fn connect<S>(
        &self,
        stream: S,
        host: &str,
        requirement: &CertificateRequirement,
    ) -> io::Result<(TlsStream<S>, TlsFacts, CertificateEvidence)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = server_name(host).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "not a host name"))?;
        // Under DANE the SNI name is the TLSA base domain, so that the server presents the
        // certificate that the records describe (RFC 7672 section 8.1).
        let sni = match requirement {
            CertificateRequirement::Dane { published, .. } => published.base.as_str(),
            _ => host,
        };
        let called = server_name(sni).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "not a host name"))?;
        let is_mutual = matches!(requirement, CertificateRequirement::Secure { mutual: true, .. });
        let own = self.client_certificate(is_mutual);
        let shown = own.map(PresentedCertificate::new).map(Arc::new);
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
        let mut evidence = self.verifiers.examine(chain, &name, requirement, UnixTime::now());
        if is_mutual && evidence.passed.secure {
            let asked = shown.is_some_and(|s| s.asked.load(Ordering::Relaxed));
            evidence.passed.peer = asked;
            if !asked {
                let why = CertificateFault::Other.because("the host does not ask for our certificate");
                evidence = CertificateEvidence::new(evidence.passed, Err(why));
            }
        }
        let mut facts = tls_facts(session);
        if matches!(called, ServerName::DnsName(_)) {
            facts.server_name = sni.to_owned();
        }
        facts.verification.clone_from(&evidence.verification);
        facts.root = Some(root_name(chain).into());
        Ok((stream, facts, evidence))
    }

    /// Returns the certificate to offer in a handshake. `is_mutual` stands for the level `peer`.
    fn client_certificate(&self, is_mutual: bool) -> Option<Arc<CertifiedKey>> {
        if self.chosen.is_some() {
            return self.chosen.clone();
        }
        let pair = match (&self.for_peers, &self.own) {
            (Some(live), _) if is_mutual => live.current().pair(),
            (_, Some(own)) if is_mutual || self.for_relays => own(),
            _ => return None,
        };
        // An `smtpsRelay` port accepts a server's certificate too.
        if !self.for_relays && self.usage_warning.is_due(&pair) {
            tracing::warn!(
                "our certificate for the TLS level peer lacks the extended key usage clientAuth, \
                 so next hops may refuse it: set clientCertificate to one that has it"
            );
        }
        Some(pair)
    }

    /// Returns a configuration that presents our client certificate. Resumption is disabled,
    /// because a resumed handshake has no certificate request.
    fn showing(&self, shown: &Arc<PresentedCertificate>) -> ClientConfig {
        let mut config = (*self.config).clone();
        config.resumption = Resumption::disabled();
        config.client_auth_cert_resolver = Arc::clone(shown) as _;
        config
    }
}

fn is_public(pair: &CertifiedKey, name: ServerName<'_>) -> bool {
    let roots = Roots::from(sealane_runtime::server_trust::built_in_roots());
    pair.cert.split_first().is_some_and(|(own, issuers)| roots.verify(own, issuers, &[name], UnixTime::now()).is_ok())
}

fn config(versions: &[&'static SupportedProtocolVersion]) -> ClientConfig {
    let builder = ServerTrust::CheckedAfterHandshake.builder(versions);
    builder.with_no_client_auth()
}

/// Our client certificate for one handshake, and whether the server requested it.
#[derive(Debug)]
struct PresentedCertificate {
    pair: Arc<CertifiedKey>,
    asked: AtomicBool,
}

impl PresentedCertificate {
    fn new(pair: Arc<CertifiedKey>) -> Self {
        Self { pair, asked: AtomicBool::new(false) }
    }
}

impl ResolvesClientCert for PresentedCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.asked.store(true, Ordering::Relaxed);
        Some(Arc::clone(&self.pair))
    }
    fn has_certs(&self) -> bool {
        true
    }
}
