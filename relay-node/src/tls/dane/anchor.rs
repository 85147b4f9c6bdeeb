//! The trust anchors that DANE-TA(2) records establish for a chain.
use super::{
    certificate::{Algorithms, Certificate, contents},
    matches,
};
use crate::resolve::TlsaRecord;
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, TrustAnchor},
};

/// The maximum number of records with a full certificate or key that are tried as the anchor of a
/// chain that omits it. Each costs up to one signature check per certificate.
const MAX_FULL_RECORDS: usize = 16;

pub(super) enum Anchor<'a> {
    /// A CA certificate, from the chain or from a `2 0 0` record.
    Certificate(Box<Certificate<'a>>),
    /// The bare key of a `2 1 0` record, as a DER SubjectPublicKeyInfo. It has no name of its own,
    /// so `name` is the issuer of a certificate that it signed.
    Key { spki: &'a [u8], name: &'a [u8] },
}

/// Returns the trust anchors for `chain`: the presented `issuers` that a record matches, and each
/// other record that holds a full certificate or key and signed a certificate of the chain (RFC
/// 7672 section 3.1.2, RFC 7671 section 5.2.3).
pub(super) fn anchors<'a>(
    records: &[&'a TlsaRecord],
    issuers: &'a [CertificateDer<'a>],
    chain: &'a [Certificate<'a>],
    algorithms: Algorithms<'_>,
) -> Vec<Anchor<'a>> {
    let presented = issuers
        .iter()
        .filter(|issuer| records.iter().any(|record| matches(record, issuer)))
        .filter_map(|issuer| Certificate::parse(issuer))
        .map(|issuer| Anchor::Certificate(Box::new(issuer)));
    let published = records
        .iter()
        .filter(|record| record.matching == 0)
        .take(MAX_FULL_RECORDS)
        .filter(|record| !issuers.iter().any(|issuer| matches(record, issuer)))
        .filter_map(|record| Anchor::from_record(record, chain, algorithms));
    presented.chain(published).collect()
}

impl<'a> Anchor<'a> {
    fn from_record(record: &'a TlsaRecord, chain: &'a [Certificate<'a>], algorithms: Algorithms<'_>) -> Option<Self> {
        if record.selector == 0 {
            let ca = Certificate::parse(&record.data)?;
            let is_issuer = chain.iter().any(|c| c.is_issued_by(&ca, algorithms));
            return is_issuer.then(|| Self::Certificate(Box::new(ca)));
        }
        let spki = record.data.as_slice();
        let signed = chain.iter().find(|c| c.is_signed_by(spki, algorithms))?;
        let name = signed.x509.issuer().as_raw();
        Some(Self::Key { spki, name })
    }

    pub(super) fn issued(&self, certificate: &Certificate<'_>, algorithms: Algorithms<'_>) -> bool {
        match self {
            Self::Certificate(ca) => certificate.is_issued_by(ca, algorithms),
            Self::Key { spki, .. } => certificate.is_signed_by(spki, algorithms),
        }
    }

    /// Adds the anchor to `store`. A malformed one is skipped, because another anchor may still
    /// work.
    pub(super) fn add_to(&self, store: &mut RootCertStore) {
        match self {
            Self::Certificate(ca) => {
                store.add_parsable_certificates([CertificateDer::from(ca.der)]);
            }
            Self::Key { spki, name } => {
                if let (Some(spki), Some(name)) = (contents(spki), contents(name)) {
                    store.roots.push(TrustAnchor {
                        subject: name.to_vec().into(),
                        subject_public_key_info: spki.to_vec().into(),
                        name_constraints: None,
                    });
                }
            }
        }
    }
}
