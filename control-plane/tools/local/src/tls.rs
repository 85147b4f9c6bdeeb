//! TLS for the harness: self-signed certificates for sinks, and a client that does not verify
//! certificates.

use std::sync::Arc;

use anyhow::{Context, Result};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, ServerConfig, SignatureScheme};

/// Generates a self-signed certificate for `names`, and returns it and its key as PEM.
///
/// # Errors
/// When a name is not a valid SAN.
pub fn self_signed_pem(names: &[String]) -> Result<(String, String)> {
    let made = rcgen::generate_simple_self_signed(names.to_vec()).context("self-signed certificate")?;
    Ok((made.cert.pem(), made.signing_key.serialize_pem()))
}

/// A server with a fresh self-signed certificate.
///
/// # Errors
/// When the certificate cannot be made.
pub fn self_signed_server(name: &str) -> Result<Arc<ServerConfig>> {
    Ok(self_signed_server_with_pem(name)?.0)
}

/// Like [`self_signed_server`], and also returns the certificate as PEM, for clients to trust.
///
/// # Errors
/// When the certificate cannot be made.
pub fn self_signed_server_with_pem(name: &str) -> Result<(Arc<ServerConfig>, String)> {
    let made = rcgen::generate_simple_self_signed(vec![name.to_owned()]).context("self-signed certificate")?;
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key.into())?;
    Ok((Arc::new(config), made.cert.pem()))
}

/// Returns a client configuration that accepts any certificate, for tests that do not check the
/// server's identity.
///
/// # Errors
/// When the crypto provider supports no protocol version.
pub fn unverified_client() -> Result<Arc<ClientConfig>> {
    let provider = provider();
    let verifier = Arc::new(AnyCertificate(Arc::clone(&provider)));
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    Ok(Arc::new(config))
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, cert, dss, &self.0.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, cert, dss, &self.0.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
