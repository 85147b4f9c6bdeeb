//! Validates a server's certificate chain after the handshake.
use super::{CertificateRequirement, reason::reason};
use rustls::{
    RootCertStore,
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
}

impl CertificateVerifiers {
    /// Creates the verifiers, with `roots` as the trust anchors for WebPKI validation.
    pub fn new(provider: Arc<CryptoProvider>, roots: RootCertStore) -> Self {
        let webpki = roots.into();
        Self { provider, webpki }
    }

    fn webpki(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), String> {
        let names = std::slice::from_ref(name);
        let verified = self.webpki.verify(own, intermediates, names, now);
        verified
            .map(drop)
            .map_err(|error| reason(&error, own, names))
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
            return CertificateEvidence::failed("no certificate");
        };
        match requirement {
            CertificateRequirement::Any => {
                match self.webpki(own, intermediates, server_name, now) {
                    Ok(()) => CertificateEvidence {
                        passed: Checks {
                            webpki: true,
                            ..Checks::default()
                        },
                        verification: "webpki".to_owned(),
                    },
                    Err(why) => CertificateEvidence::failed(&why),
                }
            }
            CertificateRequirement::Dane { published, webpki } => {
                let dane = super::dane::check(chain, published, &self.provider, now);
                let valid = self.webpki(own, intermediates, server_name, now);
                let passed = Checks {
                    dane: dane.is_ok(),
                    webpki: valid.is_ok(),
                    ..Checks::default()
                };
                let verification = match (dane, valid) {
                    (Ok(()), Ok(())) => "dane+webpki".to_owned(),
                    (Ok(()), Err(why)) if *webpki => format!("failed:{why}"),
                    (Ok(()), Err(_)) => "dane".to_owned(),
                    (Err(why), _) => format!("failed:{why}"),
                };
                CertificateEvidence {
                    passed,
                    verification,
                }
            }
            CertificateRequirement::Secure { names, roots, .. } => {
                let roots = roots.as_deref().unwrap_or(&self.webpki);
                match roots.verify(own, intermediates, names, now) {
                    Ok(name) => CertificateEvidence::secure(name),
                    Err(error) => CertificateEvidence::failed(&reason(&error, own, names)),
                }
            }
            CertificateRequirement::Fingerprint { pins } => match is_pinned(own, pins) {
                Some(true) => CertificateEvidence {
                    passed: Checks {
                        fingerprint: true,
                        ..Checks::default()
                    },
                    verification: "pinned".to_owned(),
                },
                Some(false) => CertificateEvidence::failed("public key is not pinned"),
                None => CertificateEvidence::failed("malformed certificate"),
            },
        }
    }
}

impl CertificateEvidence {
    fn secure(name: &ServerName<'_>) -> Self {
        Self {
            passed: Checks {
                secure: true,
                ..Checks::default()
            },
            verification: format!("secure:{}", name.to_str()),
        }
    }

    fn failed(why: &str) -> Self {
        Self {
            passed: Checks::default(),
            verification: format!("failed:{why}"),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
