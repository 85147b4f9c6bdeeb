//! Certificate authorities, and the certificates that they issue.
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PublicKeyData, SanType};
use rustls::{
    RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::{NoClientAuth, danger::ClientCertVerifier},
};
use sha2::{Digest, Sha256};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

/// A certificate authority.
#[derive(Debug)]
pub struct Authority {
    /// Its certificate.
    pub pem: String,
    pub der: CertificateDer<'static>,
    /// A root store that trusts only this authority.
    pub roots: RootCertStore,
    /// For what [`Self::issue_with`] cannot make, such as a CRL or a certificate for a given key.
    pub issuer: Issuer<'static, KeyPair>,
}

/// A certificate and its key.
#[derive(Debug, Clone)]
pub struct Issued {
    /// The certificate, as PEM.
    pub certificate: String,
    /// The key, as PEM.
    pub key: String,
    pub der: CertificateDer<'static>,
    /// The SHA-256 hash of the public key.
    pub pin: [u8; 32],
}

/// The TLS configuration of a server.
#[derive(Debug, Clone)]
pub struct ServerCertificate {
    pub config: Arc<ServerConfig>,
    /// The SHA-256 hash of the certificate's public key.
    pub pin: [u8; 32],
}

/// Returns the parameters of a certificate for these host names or addresses, after `change`.
fn parameters(names: &[&str], change: impl FnOnce(&mut CertificateParams)) -> CertificateParams {
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    let mut params = CertificateParams::new(names).unwrap();
    change(&mut params);
    params
}

/// Sets the flag that marks a CA. `openssl req -x509` also sets it in a server's own certificate.
pub fn mark_as_ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

/// Sets the subject's common name.
pub fn set_common_name(params: &mut CertificateParams, name: &str) {
    params.distinguished_name.push(DnType::CommonName, name);
}

/// Adds the `spiffe://` URI of a workload to the names.
pub fn add_workload(params: &mut CertificateParams, uri: &str) {
    let name = SanType::URI(uri.try_into().unwrap());
    params.subject_alt_names.push(name);
}

impl Default for Authority {
    fn default() -> Self {
        Self::new()
    }
}

impl Authority {
    /// Creates a root with a name that no other one has.
    pub fn new() -> Self {
        Self::with(|_| {})
    }

    /// Like [`Self::new`], and applies `change` to its certificate.
    pub fn with(change: impl FnOnce(&mut CertificateParams)) -> Self {
        Self::below(None, change)
    }

    /// Creates an intermediate authority, and applies `change` to its certificate.
    pub fn intermediate(&self, change: impl FnOnce(&mut CertificateParams)) -> Self {
        Self::below(Some(self), change)
    }

    fn below(parent: Option<&Self>, change: impl FnOnce(&mut CertificateParams)) -> Self {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let params = parameters(&[], |params| {
            let number = COUNT.fetch_add(1, Ordering::Relaxed);
            set_common_name(params, &format!("test authority {number}"));
            mark_as_ca(params);
            change(params);
        });
        let key = KeyPair::generate().unwrap();
        let own = Issued::sign(&params, &key, parent);
        let mut roots = RootCertStore::empty();
        roots.add(own.der.clone()).unwrap();
        Self { pem: own.certificate, der: own.der, roots, issuer: Issuer::new(params, key) }
    }

    /// Issues a certificate for these host names or addresses.
    pub fn issue(&self, names: &[&str]) -> Issued {
        self.issue_with(names, |_| {})
    }

    /// Like [`Self::issue`], and applies `change` to the certificate.
    pub fn issue_with(&self, names: &[&str], change: impl FnOnce(&mut CertificateParams)) -> Issued {
        let key = KeyPair::generate().unwrap();
        Issued::sign(&parameters(names, change), &key, Some(self))
    }

    /// Issues a certificate for a server that requests none from its clients.
    pub fn server(&self, names: &[&str]) -> ServerCertificate {
        self.issue(names).server(Arc::new(NoClientAuth))
    }
}

impl Issued {
    /// Like [`Authority::issue_with`], but the certificate is signed with its own key.
    pub fn self_signed(names: &[&str], change: impl FnOnce(&mut CertificateParams)) -> Self {
        let key = KeyPair::generate().unwrap();
        Self::sign(&parameters(names, change), &key, None)
    }

    fn sign(params: &CertificateParams, key: &KeyPair, authority: Option<&Authority>) -> Self {
        let signed = match authority {
            Some(authority) => params.signed_by(key, &authority.issuer),
            None => params.self_signed(key),
        };
        let signed = signed.unwrap();
        Self {
            certificate: signed.pem(),
            key: key.serialize_pem(),
            der: signed.der().clone(),
            pin: Sha256::digest(key.subject_public_key_info()).into(),
        }
    }

    /// Returns the key as rustls takes it.
    pub fn key_der(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::from_pem_slice(self.key.as_bytes()).unwrap()
    }

    /// Configures a server that presents this certificate, and checks those of clients with
    /// `clients`.
    pub fn server(&self, clients: Arc<dyn ClientCertVerifier>) -> ServerCertificate {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(clients)
            .with_single_cert(vec![self.der.clone()], self.key_der())
            .unwrap();
        ServerCertificate { config: Arc::new(config), pin: self.pin }
    }
}
