//! The client certificate for next hops whose TLS level is `peer`.
use super::OwnCertificate;
use rustls::sign::CertifiedKey;
use sealane_config::PublicCertificate;
use sealane_runtime::{
    pem::PemFile,
    reload::{CertificateMetrics, Certified, Live},
};
use std::sync::{Arc, Mutex, PoisonError};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The label of this certificate in metrics and in the log.
const CLIENT: &str = "client";

/// The certificate that `clientCertificate` names.
#[derive(Debug)]
pub(crate) struct PeerCertificate(OwnCertificate);

impl PeerCertificate {
    /// Loads the certificate and its key. The caller runs [`Live::keep`] to pick up renewals.
    pub(crate) fn load(files: &PublicCertificate, metrics: CertificateMetrics) -> anyhow::Result<Arc<Live<Self>>> {
        let paths = vec![files.certificate.clone(), files.key.clone()];
        Live::load(CLIENT, paths, metrics, Self::read)
    }

    fn read(files: &[PemFile], old: Option<&Self>) -> anyhow::Result<Self> {
        let [certificate, key] = files else {
            anyhow::bail!("a certificate and its key are two files");
        };
        OwnCertificate::read(certificate, key, old.map(|old| &old.0)).map(Self)
    }

    pub(super) fn pair(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.0.pair)
    }
}

impl Certified for PeerCertificate {
    fn ends(&self) -> Vec<(&'static str, i64)> {
        vec![(CLIENT, self.0.ends)]
    }
}

/// The last certificate whose usage was checked, so that each causes at most one warning.
#[derive(Debug, Default)]
pub(super) struct UsageWarning(Mutex<Option<Arc<CertifiedKey>>>);

impl UsageWarning {
    /// Returns whether `pair` is not for clients, and differs from that of the previous call.
    pub(super) fn is_due(&self, pair: &Arc<CertifiedKey>) -> bool {
        let mut checked = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let previous = checked.replace(Arc::clone(pair));
        previous.is_none_or(|previous| previous.cert != pair.cert) && lists_client_auth(pair) == Some(false)
    }
}

/// Returns whether the extended key usage has `clientAuth`, or `None` if the certificate has no
/// such extension, and so suits every purpose (RFC 5280 section 4.2.1.12).
fn lists_client_auth(pair: &CertifiedKey) -> Option<bool> {
    let (_, certificate) = X509Certificate::from_der(pair.cert.first()?).ok()?;
    let usage = certificate.extended_key_usage().ok()??;
    Some(usage.value.client_auth)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
