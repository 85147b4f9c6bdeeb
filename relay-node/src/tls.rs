//! TLS of mail connections to other servers.
//!
//! One client configuration serves every destination: it takes any certificate, but insists on
//! TLS 1.2 or better and on the peer's signature over the handshake. What the certificate is worth
//! is found out afterwards, before the first MAIL command, by [`CertificateEvidence`] — the same
//! way for a full and for a resumed handshake — and judged by `sealane_tls_policy`.

mod connector;
mod dane;
mod evidence;
mod facts;
mod failure;
mod reason;
mod requirement;

pub(crate) use connector::SMTPS_RELAY;
pub use connector::{ClientCertificate, TlsConnector, server_name};
pub use dane::Published;
pub use evidence::{CertificateEvidence, CertificateVerifiers};
pub use facts::tls_facts;
pub use failure::{failed_with_client, failed_with_host};
pub use requirement::{CertificateRequirement, RequirementError, Roots};
