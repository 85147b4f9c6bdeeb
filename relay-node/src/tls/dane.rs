//! DANE: verifies a server's certificate against its TLSA records (RFC 7672 section 3).
mod anchor;
mod certificate;
mod legacy;

use super::{
    CertificateFault::{NoTlsaMatch, Other},
    Rejection, server_name,
};
use crate::resolve::{DANE_EE, DANE_TA, TlsaRecord};
use anchor::{Anchor, anchors};
use certificate::Certificate;
use rustls::{
    RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier},
    crypto::CryptoProvider,
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use sha2::{Digest, Sha256, Sha512};
use std::sync::Arc;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The maximum number of certificates in a chain whose signatures this module checks itself. The
/// server chooses how many it sends, and the cost is quadratic.
const MAX_CHAIN: usize = 10;

/// The TLSA records of a host, and the names that its certificate may have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// The usable TLSA records. There is at least one.
    pub records: Vec<TlsaRecord>,
    /// The TLSA base domain, which is sent as the SNI name.
    pub base: String,
    /// The reference identifiers, with the base domain first. Under a DANE-TA record, the
    /// certificate must match one of them.
    pub names: Vec<ServerName<'static>>,
}

impl Published {
    /// Collects the records and names of a host. `others` are the host name and the destination
    /// domain, which are accepted as well as the `base` domain (RFC 7672 section 3.2.2).
    pub fn new(records: Vec<TlsaRecord>, base: &str, others: &[&str]) -> Self {
        let all = std::iter::once(base).chain(others.iter().copied());
        let mut names: Vec<_> = all.filter_map(server_name).collect();
        names.dedup();
        Self { records, base: base.to_owned(), names }
    }
}

/// Checks that `chain` satisfies at least one TLSA record. The error says why it does not.
pub(super) fn check(
    chain: &[CertificateDer<'_>],
    published: &Published,
    provider: &Arc<CryptoProvider>,
    now: UnixTime,
) -> Result<(), Rejection> {
    let Some((own, issuers)) = chain.split_first() else {
        return Err(Other.because("no certificate"));
    };
    let of = |usage| published.records.iter().filter(move |r| r.usage == usage);
    // Under DANE-EE, the certificate's names and validity period are not checked (RFC 7672 section
    // 3.1.1).
    if of(DANE_EE).any(|r| matches(r, own)) {
        return Ok(());
    }
    let algorithms = provider.signature_verification_algorithms.all;
    let parsed: Vec<_> = chain.iter().take(MAX_CHAIN).filter_map(|c| Certificate::parse(c)).collect();
    let records: Vec<_> = of(DANE_TA).collect();
    let anchors = anchors(&records, issuers, &parsed, algorithms);
    if anchors.is_empty() {
        return Err(NoTlsaMatch.because("no TLSA record matches the certificate"));
    }
    let verdict = match parsed.split_first() {
        Some((leaf, issuers)) if leaf.der == own.as_ref() && legacy::applies_to(leaf) => {
            legacy::verify(leaf, issuers, &anchors, &published.names, algorithms, now)
        }
        _ => leads_to(own, issuers, &anchors, &published.names, provider, now),
    };
    verdict.map_err(|Rejection { fault, text }| fault.because(format!("a TLSA record matches its CA, but {text}")))
}

/// Validates the server's certificate with webpki: a path to one of the `anchors`, the validity
/// periods, and one of the `names`.
fn leads_to(
    own: &CertificateDer<'_>,
    issuers: &[CertificateDer<'_>],
    anchors: &[Anchor<'_>],
    names: &[ServerName<'_>],
    provider: &Arc<CryptoProvider>,
    now: UnixTime,
) -> Result<(), Rejection> {
    let mut roots = RootCertStore::empty();
    anchors.iter().for_each(|anchor| anchor.add_to(&mut roots));
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider))
        .build()
        .map_err(|_| Other.because("that is malformed"))?;
    let mut why = Other.because("there is no name to compare");
    for name in names {
        match verifier.verify_server_cert(own, issuers, name, &[], now) {
            Ok(_) => return Ok(()),
            Err(error) => why = super::reason::reason(&error, own, names),
        }
    }
    Err(why)
}

fn matches(record: &TlsaRecord, certificate: &CertificateDer<'_>) -> bool {
    let parsed;
    let selected = if record.selector == 0 {
        certificate.as_ref()
    } else {
        match X509Certificate::from_der(certificate) {
            Ok((_, certificate)) => parsed = certificate,
            Err(_) => return false,
        }
        parsed.tbs_certificate.subject_pki.raw
    };
    match record.matching {
        0 => selected == record.data,
        1 => Sha256::digest(selected).as_slice() == record.data,
        2 => Sha512::digest(selected).as_slice() == record.data,
        _ => false,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
