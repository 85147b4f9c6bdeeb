//! The parsed requirements that the policy or DANE sets for a server's certificate.
use super::Published;
use rustls::pki_types::ServerName;
use sealane_runtime::{pem, server_trust::Roots};
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// The check that a server's certificate must pass.
#[derive(Debug, Clone)]
pub enum CertificateRequirement {
    /// Any certificate is accepted. Its WebPKI result is still recorded.
    Any,
    /// The certificate must chain to one of the roots, and be valid for one of the names.
    Secure {
        /// The acceptable names. There is at least one.
        names: Vec<ServerName<'static>>,
        /// The trust anchors, or `None` for the WebPKI roots.
        roots: Option<Arc<Roots>>,
        /// Whether the server must also request our client certificate.
        mutual: bool,
    },
    /// The certificate's public key must be one of the pinned keys.
    Fingerprint {
        /// SHA-256 hashes of acceptable SubjectPublicKeyInfo values. There is at least one.
        pins: Vec<[u8; 32]>,
    },
    /// The certificate must match the host's TLSA records (RFC 7672).
    Dane {
        /// The TLSA records and the acceptable names.
        published: Arc<Published>,
        /// Whether the certificate must also be valid under WebPKI for the host's name, as MTA-STS
        /// requires.
        webpki: bool,
    },
}

/// An invalid TLS setting in the policy. The message names the field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequirementError {
    /// A name is neither a host name nor an address.
    #[error("tls.names: not a host name: {0}")]
    Name(String),
    /// `rootsPem` cannot be parsed as certificates.
    #[error("tls.rootsPem: {0}")]
    Roots(String),
    /// There is no pin, or a pin is not 32 bytes long.
    #[error("tls.pins: needs SHA-256 values of 32 bytes")]
    Pins,
}

impl CertificateRequirement {
    /// Creates the requirement for the TLS level `secure`. Empty `names` default to `host`, and an
    /// empty `roots_pem` to the WebPKI roots.
    pub fn secure(names: &[String], roots_pem: &str, host: &str) -> Result<Self, RequirementError> {
        let default = [host.to_owned()];
        let names = if names.is_empty() { &default } else { names };
        let names = names
            .iter()
            .map(|n| super::server_name(n).ok_or_else(|| RequirementError::Name(n.clone())))
            .collect::<Result<_, _>>()?;
        let roots = if roots_pem.trim().is_empty() { None } else { Some(Arc::new(read_roots(roots_pem)?)) };
        Ok(Self::Secure { names, roots, mutual: false })
    }

    /// Turns a [`Self::secure`] requirement into that for the level `peer`, where the server must
    /// also request our certificate.
    pub fn mutual(self) -> Self {
        match self {
            Self::Secure { names, roots, .. } => Self::Secure { names, roots, mutual: true },
            other => other,
        }
    }

    /// Creates the requirement for the TLS level `fingerprint`.
    pub fn fingerprint<P: AsRef<[u8]>>(pins: &[P]) -> Result<Self, RequirementError> {
        let pins: Vec<[u8; 32]> =
            pins.iter().map(|p| p.as_ref().try_into().map_err(|_| RequirementError::Pins)).collect::<Result<_, _>>()?;
        if pins.is_empty() { Err(RequirementError::Pins) } else { Ok(Self::Fingerprint { pins }) }
    }

    /// Returns a hash that identifies the requirement. A pooled connection is reused only under the
    /// same one.
    pub fn key(&self) -> [u8; 32] {
        let mut hash = Sha256::new();
        match self {
            Self::Any => hash.update(b"any"),
            Self::Secure { names, roots, mutual } => {
                hash.update(if *mutual { b"mutual" } else { b"secure" });
                for name in names {
                    hash.update(name.to_str().as_bytes());
                    hash.update([0]);
                }
                for root in roots.iter().flat_map(|roots| roots.listed()) {
                    hash.update(root);
                }
            }
            Self::Fingerprint { pins } => {
                hash.update(b"fingerprint");
                pins.iter().for_each(|p| hash.update(p));
            }
            Self::Dane { published, webpki } => {
                hash.update(if *webpki { b"dane and webpki" } else { &b"dane"[..] });
                for name in &published.names {
                    hash.update(name.to_str().as_bytes());
                    hash.update([0]);
                }
                for record in &published.records {
                    hash.update([record.usage, record.selector, record.matching]);
                    hash.update(&record.data);
                }
            }
        }
        hash.finalize().into()
    }
}

fn read_roots(text: &str) -> Result<Roots, RequirementError> {
    let certificates = pem::certificates(text.as_bytes()).map_err(|e| RequirementError::Roots(e.to_string()))?;
    let roots = Roots::default().with(certificates);
    roots.map_err(|e| RequirementError::Roots(format!("{e:#}")))
}
