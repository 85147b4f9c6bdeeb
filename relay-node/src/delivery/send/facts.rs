//! Derives the requirements on a server's certificate from the policy and from DNS.
use crate::{
    queue::lease::Envelope,
    resolve::{Hop, Resolved},
    tls::{CertificateRequirement, Published, RequirementError},
};
use sealane_tls_policy::Checks;
use sealane_wire::v1::{TlsRequirement, tls_requirement::Level};
use std::sync::Arc;

/// Returns the certificate requirement that the policy sets. `name` is the expected name if the
/// policy lists none.
pub(crate) fn certificate_requirement(
    tls: &TlsRequirement,
    name: &str,
) -> Result<CertificateRequirement, RequirementError> {
    let secure = || CertificateRequirement::secure(&tls.names, &tls.roots_pem, name);
    match Level::try_from(tls.level) {
        Ok(Level::Secure) => secure(),
        Ok(Level::Peer) => Ok(secure()?.mutual()),
        Ok(Level::Fingerprint) => CertificateRequirement::fingerprint(&tls.pins),
        _ => Ok(CertificateRequirement::Any),
    }
}

/// Returns the certificate requirement from the host's TLSA records, or `None` if the TLS decision
/// does not call for DANE.
pub(crate) fn published(
    checks: Checks,
    envelope: &Envelope,
    resolved: &Resolved,
    hop: &Hop,
) -> Option<CertificateRequirement> {
    let evidence = resolved.evidence(&hop.evidence_key());
    let others = [hop.host.as_str(), envelope.destination.as_str()];
    checks.dane.then(|| CertificateRequirement::Dane {
        published: Arc::new(Published::new(evidence.records.clone(), &evidence.base, &others)),
        webpki: checks.webpki,
    })
}
