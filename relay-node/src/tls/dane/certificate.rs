//! A parsed certificate, and the check of its signature.
use rustls::pki_types::SignatureVerificationAlgorithm;
use x509_parser::{
    asn1_rs::Any,
    prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate},
};

/// The signature algorithms of the crypto provider.
pub(super) type Algorithms<'a> = &'a [&'a dyn SignatureVerificationAlgorithm];

/// A certificate of any X.509 version.
pub(super) struct Certificate<'a> {
    pub(super) der: &'a [u8],
    pub(super) x509: X509Certificate<'a>,
}

impl<'a> Certificate<'a> {
    pub(super) fn parse(der: &'a [u8]) -> Option<Self> {
        let (_, x509) = X509Certificate::from_der(der).ok()?;
        Some(Self { der, x509 })
    }

    pub(super) fn is_issued_by(&self, issuer: &Certificate<'_>, algorithms: Algorithms<'_>) -> bool {
        self.x509.issuer().as_raw() == issuer.x509.subject().as_raw()
            && self.is_signed_by(issuer.x509.public_key().raw, algorithms)
    }

    /// Whether the key in this DER SubjectPublicKeyInfo made the signature.
    pub(super) fn is_signed_by(&self, spki: &[u8], algorithms: Algorithms<'_>) -> bool {
        let (Ok((_, key)), Some(key_algorithm), Some(signature_algorithm)) =
            (SubjectPublicKeyInfo::from_der(spki), field(spki, 0), field(self.der, 1))
        else {
            return false;
        };
        let key = &key.subject_public_key.data;
        let signed: &[u8] = self.x509.tbs_certificate.as_ref();
        let signature = &self.x509.signature_value.data;
        algorithms.iter().any(|algorithm| {
            *algorithm.public_key_alg_id() == *key_algorithm
                && *algorithm.signature_alg_id() == *signature_algorithm
                && algorithm.verify_signature(key, signed, signature).is_ok()
        })
    }
}

/// A DER value without its tag and length.
pub(super) fn contents(der: &[u8]) -> Option<&[u8]> {
    Some(Any::from_der(der).ok()?.1.data)
}

/// The contents of the field at `index` in a DER sequence.
fn field(sequence: &[u8], index: usize) -> Option<&[u8]> {
    let mut rest = contents(sequence)?;
    for _ in 0..index {
        rest = Any::from_der(rest).ok()?.0;
    }
    contents(rest)
}
