//! The certificate that the service presents to browsers.
use crate::config::CertificateFiles;
use rustls::{ServerConfig, sign::SingleCertAndKey};
use sealane_runtime::{
    identity,
    pem::{self, PemFile},
    reload::{CertificateMetrics, Certified, Live},
};
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// The label of the certificate in metrics and logs.
const NAME: &str = "console";

pub(crate) struct ServerTls {
    pub(super) acceptor: TlsAcceptor,
    /// The expiry of the certificate, in seconds since 1970.
    not_after: i64,
}

impl Certified for ServerTls {
    fn ends(&self) -> Vec<(&'static str, i64)> {
        vec![(NAME, self.not_after)]
    }
}

/// Loads the certificate and its key. The caller runs [`Live::keep`] to pick up renewals.
pub(crate) fn load(
    files: &CertificateFiles,
    metrics: CertificateMetrics,
) -> anyhow::Result<Arc<Live<ServerTls>>> {
    let paths = vec![files.certificate.clone(), files.key.clone()];
    Live::load(NAME, paths, metrics, |files, _| build(files))
}

fn build(files: &[PemFile]) -> anyhow::Result<ServerTls> {
    let [chain, key] = files else {
        anyhow::bail!("a certificate and its key are two files");
    };
    let own = chain.with_key(key)?;
    let (_, not_after) = pem::validity(own.end_entity_cert()?)?;
    let mut config = ServerConfig::builder_with_provider(identity::provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(ServerTls {
        acceptor: TlsAcceptor::from(Arc::new(config)),
        not_after,
    })
}
