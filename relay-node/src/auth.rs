//! Authentication of clients: passwords, SASL exchanges, bearer tokens, client certificates and API
//! keys, and the throttling of failed logins.
//!
//! All transports share one [`authenticator::Authenticator`]. What an authenticated client may send
//! is decided in [`crate::accept`].

pub(crate) mod api;
pub(crate) mod authenticator;
pub(crate) mod client_certificates;
mod directory;
pub(crate) mod login;
pub(crate) mod provider_cas;
pub(crate) mod throttle;
pub(crate) mod tokens;

/// Checks that `issuers` can serve as trust anchors for client certificates.
pub(crate) fn check_client_ca(issuers: &[rustls::pki_types::CertificateDer<'static>]) -> anyhow::Result<()> {
    client_certificates::ClientCaVerifier::new(issuers).map(drop)
}
