//! A certificate that this relay presents, and the rule for replacing it.
use jiff::Timestamp;
use rustls::{client::verify_server_name, pki_types::ServerName, server::ParsedCertificate, sign::CertifiedKey};
use sealane_runtime::{
    pem::{self, PemFile},
    world,
};
use std::sync::Arc;

/// A certificate chain with its private key.
#[derive(Debug, Clone)]
pub(crate) struct OwnCertificate {
    pub(crate) pair: Arc<CertifiedKey>,
    /// The certificate's expiry, in seconds since the Unix epoch.
    pub(crate) ends: i64,
}

impl OwnCertificate {
    /// Reads a certificate and its key. If it replaces a different certificate, `before`, it must be
    /// valid now.
    pub(crate) fn read(certificate: &PemFile, key: &PemFile, before: Option<&Self>) -> anyhow::Result<Self> {
        let pair = certificate.with_key(key)?;
        let (from, ends) = pem::validity(pair.end_entity_cert()?)?;
        if before.is_some_and(|before| before.pair.cert != pair.cert) {
            let now = i64::try_from(world::now_ms() / 1000).unwrap_or(i64::MAX);
            anyhow::ensure!(
                (from..=ends).contains(&now),
                "{}: the certificate is valid from {} to {} only",
                certificate.path().display(),
                day(from),
                day(ends)
            );
        }
        Ok(Self { pair: Arc::new(pair), ends })
    }
}

/// Returns whether the certificate's subject alternative names match `name`. A wildcard matches one
/// label (RFC 9525 section 6.3).
pub(crate) fn is_valid_for(shown: &CertifiedKey, name: &ServerName<'_>) -> bool {
    let own = shown.end_entity_cert().map(ParsedCertificate::try_from);
    matches!(own, Ok(Ok(own)) if verify_server_name(&own, name).is_ok())
}

fn day(seconds: i64) -> String {
    Timestamp::from_second(seconds).map_or_else(|_| seconds.to_string(), |t| t.to_string())
}
