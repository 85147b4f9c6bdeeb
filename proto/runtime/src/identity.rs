//! Workload identity: who a process is, by certificate.
pub(crate) mod limits;
mod person;
pub mod renewal;

pub use person::{PERSON_KEY, Person, PersonError};
pub use sealane_records::access::Role;

use crate::{
    config::ConfigError,
    pem::{self, PemFile},
    reload::{CertificateMetrics, Certified, Live, ReloadOutcome},
    revocations::Revocations,
    world,
};
use anyhow::Context;
use rustls::{
    ClientConfig, RootCertStore, ServerConfig,
    client::Resumption,
    pki_types::{CertificateDer, PrivateKeyDer, UnixTime},
    server::WebPkiClientVerifier,
    sign::SingleCertAndKey,
};
use sealane_records::v1::CertificateFacts;
use sealane_types::AccessScope;
use sha2::{Digest, Sha256};
use std::{fmt, path::Path, str::FromStr, sync::Arc, time::Duration};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

pub use sealane_config::{IdentityConfig, relay::check_instance};

/// The name that every control-plane certificate carries and every gRPC client verifies.
pub const CONTROL_SERVER_NAME: &str = "control.sealane.internal";

/// The gRPC metadata key for a relay's instance name, which distinguishes relays that share a
/// certificate.
pub const INSTANCE_KEY: &str = "sealane-instance";

/// The label of the identity certificate in metrics and logs.
const IDENTITY: &str = "identity";

/// A workload's identity, written as `spiffe://<cluster>/<role>/<name>`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkloadId {
    /// The cluster's name, which is the SPIFFE trust domain.
    pub cluster: String,
    /// The role, which determines its permissions.
    pub role: Role,
    /// The name of the workload within its role.
    pub name: String,
}

impl fmt::Display for WorkloadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "spiffe://{}/{}/{}", self.cluster, self.role.as_str(), self.name)
    }
}

impl FromStr for WorkloadId {
    type Err = String;
    fn from_str(s: &str) -> Result<Self, String> {
        let rest = s.strip_prefix("spiffe://").ok_or("not a spiffe:// URI")?;
        let mut parts = rest.split('/');
        let (Some(cluster), Some(role), Some(name), None) = (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err("not spiffe://<cluster>/<role>/<name>".into());
        };
        if cluster.is_empty() || name.is_empty() {
            return Err("empty cluster or name".into());
        }
        Ok(Self { cluster: cluster.to_owned(), role: role.parse()?, name: name.to_owned() })
    }
}

impl WorkloadId {
    /// Returns "role/name", the form in which revocations name an identity.
    pub fn role_and_name(&self) -> String {
        format!("{}/{}", self.role.as_str(), self.name)
    }

    /// Returns the identity of one of several instances that share a certificate. Its name is
    /// `<name>/<instance>`, which no certificate can contain, or just `<name>` if the two are
    /// equal.
    pub fn of_instance(&self, instance: &str) -> Result<Self, String> {
        check_instance(instance)?;
        let mut known = self.clone();
        if instance != self.name {
            known.name = format!("{}/{instance}", self.name);
        }
        Ok(known)
    }
}

/// Checks that the files of an identity are readable, and that the certificate matches the key.
pub fn check_files(config: &IdentityConfig) -> Result<Identity, ConfigError> {
    for (field, path) in
        [("identity.certificate", &config.certificate), ("identity.key", &config.key), ("identity.ca", &config.ca)]
    {
        std::fs::File::open(path).map_err(|e| ConfigError::field(field, format!("{}: {e}", path.display())))?;
    }
    sealane_config::blame("identity.certificate", Identity::load(config))
}

/// Reads the certificates of a PEM file. Fails if there is none.
pub fn certificates(path: &Path) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    PemFile::read(path)?.certificates()
}

/// The private key of a PEM file.
pub fn private_key(path: &Path) -> anyhow::Result<PrivateKeyDer<'static>> {
    PemFile::read(path)?.private_key()
}

/// Returns the rustls crypto provider that all TLS configurations use.
pub fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

/// The identity and TLS configurations built from one version of the files.
struct Material {
    workload: WorkloadId,
    scope: AccessScope,
    certificate: CertificateFacts,
    ca_digest: [u8; 32],
    cas: Vec<CertificateDer<'static>>,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    /// Expiry times of our certificate and of the earliest-expiring CA, in seconds since 1970.
    ends: [i64; 2],
}

impl Certified for Material {
    fn ends(&self) -> Vec<(&'static str, i64)> {
        vec![(IDENTITY, self.ends[0]), ("ca", self.ends[1])]
    }
}

impl Material {
    /// Validates the certificate, key and CA bundle, given in this order. A replacement for `old`
    /// must name the same workload and verify against its own bundle, so that a bad renewal cannot
    /// cut the node off.
    fn judge(files: &[PemFile], old: Option<&Material>) -> anyhow::Result<Self> {
        let [certificate, key, ca] = files else {
            anyhow::bail!("an identity is of three files");
        };
        let own = Arc::new(certificate.with_key(key)?);
        let (workload, scope, certificate) = peer_certificate(&own.cert)?;
        let mut roots = RootCertStore::empty();
        let mut ca_ends = i64::MAX;
        let cas = ca.certificates()?;
        let ca_digest = Sha256::digest(cas.first().context("there is no CA")?).into();
        for ca in &cas {
            ca_ends = ca_ends.min(pem::validity(ca)?.1);
            roots.add(ca.clone())?;
        }
        let roots = Arc::new(roots);
        let versions = [&rustls::version::TLS13];
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider()).build()?;
        let (end_entity, intermediates) = own.cert.split_first().context("certificate: the chain is empty")?;
        let ends = [pem::validity(end_entity)?.1, ca_ends];
        if let Some(old) = old {
            anyhow::ensure!(
                workload == old.workload,
                "the certificate is of {workload}, but this process is {}: to change that, restart it",
                old.workload
            );
            let now = UnixTime::since_unix_epoch(Duration::from_millis(world::now_ms()));
            verifier
                .verify_client_cert(end_entity, intermediates, now)
                .context("the certificate is not valid by the CA certificates beside it")?;
        }
        let mut server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&versions)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(own.clone())));
        server.alpn_protocols = vec![b"h2".to_vec()];
        let mut client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&versions)?
            .with_root_certificates(roots)
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
        client.alpn_protocols = vec![b"h2".to_vec()];
        // Disable session resumption, so that every connection verifies the certificates again.
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        Ok(Self {
            workload,
            scope,
            certificate,
            server: Arc::new(server),
            client: Arc::new(client),
            ends,
            ca_digest,
            cas,
        })
    }
}

/// A loaded identity. While [`Self::keep`] runs, all clones pick up changes to its files.
/// They also share one list of revoked peers.
#[derive(Clone)]
pub struct Identity {
    workload: WorkloadId,
    live: Arc<Live<Material>>,
    revocations: Arc<Revocations>,
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity({})", self.workload)
    }
}

impl Identity {
    /// Reads and checks the files.
    pub fn load(config: &IdentityConfig) -> anyhow::Result<Self> {
        let files = vec![config.certificate.clone(), config.key.clone(), config.ca.clone()];
        let figures = CertificateMetrics::default();
        Live::load(IDENTITY, files, figures, Material::judge).map(Self::new)
    }

    /// Checks the PEM texts of an identity that is in no file, and is therefore never renewed.
    pub fn from_pem(certificate: &str, key: &str, ca: &str) -> anyhow::Result<Self> {
        let texts = [("certificate", certificate), ("key", key), ("CA", ca)];
        let texts = texts.map(|(name, text)| PemFile::in_memory(name, text));
        let judge = move |_: &[PemFile], old: Option<&Material>| Material::judge(&texts, old);
        Live::load(IDENTITY, Vec::new(), CertificateMetrics::default(), judge).map(Self::new)
    }

    fn new(live: Arc<Live<Material>>) -> Self {
        Self { workload: live.current().workload.clone(), live, revocations: Arc::default() }
    }

    /// Makes this identity enforce a list that outlives it.
    pub fn with_revocations(self, revocations: Arc<Revocations>) -> Self {
        Self { revocations, ..self }
    }

    /// Returns the SHA-256 digest of the first CA certificate, which tells clusters apart.
    pub fn ca_digest(&self) -> [u8; 32] {
        self.live.current().ca_digest
    }

    /// Returns the CA certificates that this identity trusts.
    pub fn cas(&self) -> Vec<CertificateDer<'static>> {
        self.live.current().cas.clone()
    }

    /// Returns this process's identity, which does not change while it runs.
    pub fn workload(&self) -> &WorkloadId {
        &self.workload
    }
    /// Returns the limits in the certificate that new connections present.
    pub fn scope(&self) -> AccessScope {
        self.live.current().scope.clone()
    }
    /// Returns when the certificate or the first of its CAs expires, in Unix milliseconds.
    pub fn expires_ms(&self) -> u64 {
        let [own, ca] = self.live.current().ends;
        u64::try_from(own.min(ca)).unwrap_or(0).saturating_mul(1000)
    }
    /// Returns the facts of the certificate that new connections present.
    pub fn certificate(&self) -> CertificateFacts {
        self.live.current().certificate.clone()
    }
    /// Returns the revocations that apply to all connections with this identity. The list is empty
    /// until the process replaces it.
    pub fn revocations(&self) -> &Revocations {
        &self.revocations
    }
    /// Returns the current server configuration: TLS 1.3, HTTP/2, client certificate required. Call
    /// it for every connection, to pick up renewals.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        self.live.current().server.clone()
    }
    /// Returns the current client configuration: TLS 1.3 and HTTP/2, with our certificate. Call it
    /// for every connection, to pick up renewals.
    pub fn client_config(&self) -> Arc<ClientConfig> {
        self.live.current().client.clone()
    }
    /// Returns the metrics for certificate expiry and reloads.
    pub fn figures(&self) -> &CertificateMetrics {
        self.live.figures()
    }
    /// Reads the files once, and switches to them if they have changed and are valid. Blocks.
    pub fn reload(&self) -> ReloadOutcome {
        self.live.reload()
    }
    /// Polls the files for changes, and never returns.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn keep(self) {
        self.live.keep().await;
    }
}

/// Returns the workload named in the URI SAN of a chain's end-entity certificate, its limits, and
/// the facts that decide whether that certificate is revoked.
pub fn peer_certificate(chain: &[CertificateDer<'_>]) -> anyhow::Result<(WorkloadId, AccessScope, CertificateFacts)> {
    let leaf = chain.first().ok_or_else(|| anyhow::anyhow!("no certificate"))?;
    let (_, cert) = X509Certificate::from_der(leaf).map_err(|e| anyhow::anyhow!("certificate: {e}"))?;
    let san = cert.subject_alternative_name()?.ok_or_else(|| anyhow::anyhow!("certificate without names"))?;
    let (workload, scope) = san
        .value
        .general_names
        .iter()
        .find_map(|n| match n {
            GeneralName::URI(u) => WorkloadId::from_uri(u).ok(),
            _ => None,
        })
        .ok_or_else(|| anyhow::anyhow!("certificate without a spiffe:// workload name"))?;
    let not_before = u64::try_from(cert.validity().not_before.timestamp()).unwrap_or(0);
    let facts = CertificateFacts {
        identity: workload.role_and_name(),
        key: Sha256::digest(cert.public_key().raw).to_vec().into(),
        not_before_ms: not_before.saturating_mul(1000),
    };
    Ok((workload, scope, facts))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
