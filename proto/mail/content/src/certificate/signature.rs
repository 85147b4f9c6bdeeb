//! The issuer's signature on a certificate or a CRL (RFC 5280 sections 4.1.1 and 5.1.1).
use crate::{
    ber::{self, Malformed, Reader, Value},
    digest::{self, Hash},
    keys::{self, Padding, Pss, PublicKey, Verification},
    oid,
};
use aws_lc_rs::signature::{ML_DSA_44, ML_DSA_65, ML_DSA_87, UnparsedPublicKey};

/// Why a signature is not accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SignatureError {
    /// The key did not make it, or it is damaged.
    Invalid,
    /// Describes an algorithm that is not accepted: "SHA-1, which can be forged".
    Algorithm(String),
    /// Describes an issuer's key that is not accepted: "an RSA key of 1024 bits".
    Key(String),
}

impl From<Malformed> for SignatureError {
    fn from(_: Malformed) -> Self {
        Self::Invalid
    }
}

/// Verifies a certificate or a CRL in DER with its issuer's `SubjectPublicKeyInfo`.
pub(crate) fn verify(der: &[u8], issuer_key: &[u8]) -> Result<(), SignatureError> {
    let mut fields = Reader(der).expect(ber::SEQUENCE)?.inside();
    let signed = fields.expect(ber::SEQUENCE)?;
    let algorithm = fields.expect(ber::SEQUENCE)?;
    let [0, signature @ ..] = fields.expect(ber::BIT_STRING)?.content else {
        return Err(SignatureError::Invalid);
    };
    // The signed copy of the algorithm follows the version, and a certificate's serial number.
    let mut inner = signed.inside();
    inner.optional(ber::context(0))?;
    inner.optional(ber::INTEGER)?;
    if inner.expect(ber::SEQUENCE)?.whole != algorithm.whole {
        return Err(SignatureError::Invalid);
    }
    let id = algorithm.inside().expect(ber::OBJECT_ID)?.content;
    if let Some([level @ 17..=19]) = id.strip_prefix(oid::NIST_SIGNATURES) {
        return verify_ml_dsa(*level, algorithm, issuer_key, signed.whole, signature);
    }
    let key = PublicKey::from_spki(issuer_key)?;
    if let Some(what) = keys::unsupported(issuer_key)? {
        return Err(SignatureError::Key(what));
    }
    let (hash, padding) = scheme(algorithm, &key)?;
    match key.verify(hash, padding, signed.whole, signature) {
        Verification::Valid => Ok(()),
        Verification::Invalid | Verification::Refused(_) => Err(SignatureError::Invalid),
    }
}

/// Returns the digest and padding that an `AlgorithmIdentifier` names, if it fits the key.
fn scheme(algorithm: Value<'_>, key: &PublicKey) -> Result<(Hash, Padding), SignatureError> {
    let mut fields = algorithm.inside();
    let id = fields.expect(ber::OBJECT_ID)?.content;
    let unsupported = |what| SignatureError::Algorithm(format!("{what}, which is not supported"));
    let is_rsa = matches!(key, PublicKey::Rsa(_));
    let is_ec = matches!(key, PublicKey::Ec(..));
    let mut padding = Padding::Pkcs1;
    let (fits, digest_id) = match (id.strip_prefix(oid::PKCS1), id.strip_prefix(oid::ECDSA)) {
        (Some([2]), _) => (is_rsa, oid::MD2),
        (Some([4]), _) => (is_rsa, oid::MD5),
        (Some([5]), _) => (is_rsa, oid::SHA1),
        (Some([11]), _) => (is_rsa, oid::SHA256),
        (Some([12]), _) => (is_rsa, oid::SHA384),
        (Some([13]), _) => (is_rsa, oid::SHA512),
        (Some([14]), _) => (is_rsa, oid::SHA224),
        (_, Some([1])) => (is_ec, oid::SHA1),
        (_, Some([3, 1])) => (is_ec, oid::SHA224),
        (_, Some([3, 2])) => (is_ec, oid::SHA256),
        (_, Some([3, 3])) => (is_ec, oid::SHA384),
        (_, Some([3, 4])) => (is_ec, oid::SHA512),
        _ if id == oid::SHA1_WITH_RSA_OF_OIW => (is_rsa, oid::SHA1),
        _ if id == oid::ED25519 => (matches!(key, PublicKey::Ed25519(_)), oid::SHA512),
        _ if id == oid::RSA_PSS => {
            let (digest_id, pss) = Pss::parse(fields.expect(ber::SEQUENCE)?)?;
            padding = Padding::Pss(pss.map_err(unsupported)?);
            (is_rsa, digest_id)
        }
        _ => return Err(unsupported(format!("the algorithm {}", oid::dotted(id)))),
    };
    match Hash::by_oid(digest_id) {
        _ if !fits => Err(SignatureError::Invalid),
        None => Err(unsupported(digest::name(digest_id))),
        Some(Hash::Refused(name)) => Err(SignatureError::Algorithm(format!("{name}, which can be forged"))),
        Some(hash) => Ok((hash, padding)),
    }
}

/// ML-DSA has one identifier for the key and the signature. `level` is its last byte.
fn verify_ml_dsa(
    level: u8,
    algorithm: Value<'_>,
    issuer_key: &[u8],
    message: &[u8],
    signature: &[u8],
) -> Result<(), SignatureError> {
    let mut fields = Reader(issuer_key).expect(ber::SEQUENCE)?.inside();
    let fits = fields.expect(ber::SEQUENCE)?.whole == algorithm.whole;
    let (true, [0, key @ ..]) = (fits, fields.expect(ber::BIT_STRING)?.content) else {
        return Err(SignatureError::Invalid);
    };
    let algorithm = match level {
        17 => &ML_DSA_44,
        18 => &ML_DSA_65,
        _ => &ML_DSA_87,
    };
    let verified = UnparsedPublicKey::new(algorithm, key).verify(message, signature);
    verified.map_err(|_| SignatureError::Invalid)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use aws_lc_rs::{
        encoding::AsDer,
        signature::{KeyPair, ML_DSA_65_SIGNING, PqdsaKeyPair},
    };

    /// OpenSSL 3.0 has no ML-DSA, so the signed structure is put together here.
    #[test]
    fn an_issuer_may_sign_with_ml_dsa() {
        let key = PqdsaKeyPair::generate(&ML_DSA_65_SIGNING).unwrap();
        let id = ber::encode(ber::OBJECT_ID, &[oid::NIST_SIGNATURES, &[18]].concat());
        let algorithm = ber::encode(ber::SEQUENCE, &id);
        let signed = |serial| {
            let fields = [ber::encode(ber::INTEGER, &[serial]), algorithm.clone()];
            ber::encode(ber::SEQUENCE, &fields.concat())
        };
        let mut bits = vec![0; 1 + ML_DSA_65_SIGNING.signature_len()];
        key.sign(&signed(1), &mut bits[1..]).unwrap();
        let public = key.public_key().as_der().unwrap();
        for (serial, expected) in [(1, Ok(())), (2, Err(SignatureError::Invalid))] {
            let signature = ber::encode(ber::BIT_STRING, &bits);
            let fields = [signed(serial), algorithm.clone(), signature];
            let der = ber::encode(ber::SEQUENCE, &fields.concat());
            assert_eq!(verify(&der, public.as_ref()), expected);
        }
    }
}
