//! Signs and verifies requests to renew an identity.
//!
//! The signature makes a request independent of the connection that brings it. The machine with the CA
//! therefore need not trust the cluster, and an identity that is not valid yet can still ask.
use super::{WorkloadId, peer_certificate, provider};
use crate::pem;
use anyhow::{Context, anyhow, ensure};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, UnixTime},
    server::WebPkiClientVerifier,
    sign::CertifiedKey,
};
use sealane_records::v1::{CertificateFacts, RenewalRequest, Validity};
use sealane_types::AccessScope;
use sha2::{Digest, Sha256};
use std::{sync::Arc, time::Duration};
use x509_parser::prelude::{FromDer, X509Certificate, X509CertificationRequest};

/// What precedes the CSR in the signing input. No signing input of TLS begins like this.
const CONTEXT: &[u8] = b"sealane renewal\0";

/// A certificate that the cluster's CA has issued for an identity.
#[derive(Debug, Clone)]
pub struct Issued {
    pub workload: WorkloadId,
    pub scope: AccessScope,
    pub facts: CertificateFacts,
    pub validity: Validity,
}

impl Issued {
    /// Verifies that one of the `cas` has issued `certificate`, whatever the date.
    pub fn verify(certificate: &CertificateDer<'_>, cas: &[CertificateDer<'static>]) -> anyhow::Result<Self> {
        let validity = Validity::of_seconds(pem::validity(certificate)?);
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(cas.iter().cloned());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider()).build()?;
        let start = UnixTime::since_unix_epoch(Duration::from_millis(validity.not_before_ms));
        verifier.verify_client_cert(certificate, &[], start).context("the certificate is not from this CA")?;
        let (workload, scope, facts) = peer_certificate(std::slice::from_ref(certificate))?;
        Ok(Self { workload, scope, facts, validity })
    }
}

/// Signs `csr` with the `present` key of an identity.
pub fn sign(present: &CertifiedKey, csr: &[u8]) -> anyhow::Result<RenewalRequest> {
    let schemes = provider().signature_verification_algorithms.supported_schemes();
    let signer = present.key.choose_scheme(&schemes).context("the key cannot sign")?;
    Ok(RenewalRequest {
        certificate: present.end_entity_cert()?.to_vec().into(),
        csr: csr.to_vec().into(),
        signature: signer.sign(&[CONTEXT, csr].concat())?.into(),
    })
}

/// Returns the present certificate of a request, if it is from one of the `cas`, has not expired, and
/// its key has signed the request.
pub fn verify(request: &RenewalRequest, cas: &[CertificateDer<'static>], now_ms: u64) -> anyhow::Result<Issued> {
    let present = Issued::verify(&CertificateDer::from(request.certificate.as_ref()), cas)?;
    ensure!(now_ms < present.validity.not_after_ms, "the certificate has expired");
    let (_, parsed) = X509Certificate::from_der(&request.certificate).map_err(|e| anyhow!("certificate: {e}"))?;
    let key = &parsed.public_key().subject_public_key.data;
    let signing_input = [CONTEXT, &request.csr].concat();
    let mut algorithms = provider().signature_verification_algorithms.all.iter();
    let is_signed =
        algorithms.any(|algorithm| algorithm.verify_signature(key, &signing_input, &request.signature).is_ok());
    ensure!(is_signed, "the certificate's key has not signed the request");
    Ok(present)
}

/// Returns the name under which a request is stored. Signatures differ in each repetition, so it
/// depends only on the present certificate and the new key.
pub fn name(request: &RenewalRequest) -> anyhow::Result<String> {
    let (_, csr) = X509CertificationRequest::from_der(&request.csr).map_err(|e| anyhow!("csr: {e}"))?;
    let key = csr.certification_request_info.subject_pki.raw;
    Ok(format!("{:x}", Sha256::new_with_prefix(&request.certificate).chain_update(key).finalize()))
}
