//! Validates a server's certificate chain after the handshake.
use super::{CertificateFault::Other, CertificateRequirement, Rejection, reason::reason};
use rustls::{
    crypto::CryptoProvider,
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use sealane_runtime::server_trust::{Roots, is_pinned};
use sealane_tls_policy::Checks;
use std::sync::Arc;

/// Checks certificate chains after the handshake.
#[derive(Debug, Clone)]
pub struct CertificateVerifiers {
    provider: Arc<CryptoProvider>,
    webpki: Roots,
}

/// The result of validating the certificate of one session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateEvidence {
    /// The checks that the certificate passed.
    pub passed: Checks,
    /// The result as text, for `TlsFacts.verification`: `webpki`, `secure:<name>`, `pinned`,
    /// `dane`, `dane+webpki` or `failed:<why>`.
    pub verification: String,
    /// The `<why>`, if it has failed.
    pub rejection: Option<Rejection>,
}

impl CertificateVerifiers {
    /// Creates the verifiers, with `roots` as the trust anchors for WebPKI validation.
    pub fn new(provider: Arc<CryptoProvider>, roots: impl Into<Roots>) -> Self {
        let webpki = roots.into();
        Self { provider, webpki }
    }

    fn webpki(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Rejection> {
        let names = std::slice::from_ref(name);
        let verified = self.webpki.verify(own, intermediates, names, now);
        verified.map(drop).map_err(|error| reason(&error, own, names))
    }

    /// Validates a server's `chain`, end-entity certificate first, against `requirement`.
    pub fn examine(
        &self,
        chain: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        requirement: &CertificateRequirement,
        now: UnixTime,
    ) -> CertificateEvidence {
        let Some((own, intermediates)) = chain.split_first() else {
            return CertificateEvidence::failed(Other.because("no certificate"));
        };
        match requirement {
            CertificateRequirement::Any => match self.webpki(own, intermediates, server_name, now) {
                Ok(()) => CertificateEvidence::new(Checks { webpki: true, ..Checks::default() }, Ok("webpki")),
                Err(why) => CertificateEvidence::failed(why),
            },
            CertificateRequirement::Dane { published, webpki } => {
                let dane = super::dane::check(chain, published, &self.provider, now);
                let valid = self.webpki(own, intermediates, server_name, now);
                let passed = Checks { dane: dane.is_ok(), webpki: valid.is_ok(), ..Checks::default() };
                match (dane, valid) {
                    (Ok(()), Ok(())) => CertificateEvidence::new(passed, Ok("dane+webpki")),
                    (Ok(()), Err(why)) if *webpki => CertificateEvidence::new(passed, Err(why)),
                    (Ok(()), Err(_)) => CertificateEvidence::new(passed, Ok("dane")),
                    (Err(why), _) => CertificateEvidence::new(passed, Err(why)),
                }
            }
            CertificateRequirement::Secure { names, roots, .. } => {
                let roots = roots.as_deref().unwrap_or(&self.webpki);
                match roots.verify(own, intermediates, names, now) {
                    Ok(name) => CertificateEvidence::secure(name),
                    Err(error) => CertificateEvidence::failed(reason(&error, own, names)),
                }
            }
            CertificateRequirement::Fingerprint { pins } => match is_pinned(own, pins) {
                Some(true) => CertificateEvidence::new(Checks { fingerprint: true, ..Checks::default() }, Ok("pinned")),
                Some(false) => CertificateEvidence::failed(Other.because("public key is not pinned")),
                None => CertificateEvidence::failed(Other.because("malformed certificate")),
            },
        }
    }
}

impl CertificateEvidence {
    pub(super) fn new(passed: Checks, result: Result<&str, Rejection>) -> Self {
        Self {
            passed,
            verification: match &result {
                Ok(how) => (*how).to_owned(),
                Err(why) => format!("failed:{}", why.text),
            },
            rejection: result.err(),
        }
    }

    fn secure(name: &ServerName<'_>) -> Self {
        let passed = Checks { secure: true, ..Checks::default() };
        Self::new(passed, Ok(&format!("secure:{}", name.to_str())))
    }

    fn failed(why: Rejection) -> Self {
        Self::new(Checks::default(), Err(why))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
