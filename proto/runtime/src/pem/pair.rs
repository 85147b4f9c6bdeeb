//! Checks that a private key matches a certificate chain, and explains a mismatch.
use crate::identity;
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer},
    sign::CertifiedKey,
};
use x509_parser::prelude::{FromDer, X509Certificate};

/// Why a certificate chain and a key cannot be used together.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum PairError {
    /// The key is too short, or of a type that TLS cannot sign with.
    #[error("the key cannot be used ({0}): RSA from 2048 bits, ECDSA with P-256, P-384 or P-521, and Ed25519 can")]
    Key(rustls::Error),
    /// The key matches the certificate at this position (from 1), which is not the first.
    #[error("the key is that of certificate number {0}: the host's own certificate has to be the first one")]
    Order(usize),
    /// The key matches none of the certificates.
    #[error("the key is that of another certificate: was only one of the two renewed?")]
    Other,
}

/// Combines a chain with a private key, which must belong to the first certificate.
pub fn pair(chain: Vec<CertificateDer<'static>>, key: PrivateKeyDer<'static>) -> Result<CertifiedKey, PairError> {
    let provider = identity::provider();
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(PairError::Key)?;
    let position = match key.public_key() {
        Some(public) => chain
            .iter()
            .position(|c| X509Certificate::from_der(c).is_ok_and(|(_, c)| c.public_key().raw == public.as_ref())),
        None => Some(0),
    };
    match position {
        Some(0) => Ok(CertifiedKey::new(chain, key)),
        Some(n) => Err(PairError::Order(n + 1)),
        None => Err(PairError::Other),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair};

    #[test]
    fn a_key_that_is_not_the_first_certificates_is_told_from_a_foreign_one() {
        let made = || {
            let key = KeyPair::generate().unwrap();
            let certificate = CertificateParams::default().self_signed(&key).unwrap();
            (certificate.der().clone(), key.serialize_der())
        };
        let [(a, a_key), (b, b_key), (_, other)] = [(); 3].map(|()| made());
        let with = |key: &[u8]| {
            let key = PrivateKeyDer::Pkcs8(key.to_vec().into());
            pair(vec![a.clone(), b.clone()], key).map(|pair| pair.cert)
        };
        assert_eq!(with(&a_key), Ok(vec![a.clone(), b.clone()]));
        assert_eq!(with(&b_key), Err(PairError::Order(2)));
        assert_eq!(with(&other), Err(PairError::Other));
        assert!(matches!(with(b"no key"), Err(PairError::Key(_))));
    }
}
