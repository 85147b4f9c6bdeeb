//! Public keys and the verification of signatures.
mod pss;

pub(crate) use pss::{Pss, digests};

use crate::{
    ber::{self, Malformed, Reader},
    digest::Hash,
    oid,
};
use aws_lc_rs::signature::{
    self, ECDSA_P256_SHA256_ASN1, ECDSA_P256_SHA384_ASN1, ECDSA_P256_SHA512_ASN1, ECDSA_P384_SHA256_ASN1,
    ECDSA_P384_SHA384_ASN1, ECDSA_P384_SHA512_ASN1, ECDSA_P521_SHA256_ASN1, ECDSA_P521_SHA384_ASN1,
    ECDSA_P521_SHA512_ASN1, ED25519, RSA_PKCS1_2048_8192_SHA256, RSA_PKCS1_2048_8192_SHA384,
    RSA_PKCS1_2048_8192_SHA512, RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512,
    UnparsedPublicKey, VerificationAlgorithm,
};

/// Bits of the shortest RSA key that is accepted (RFC 8551 section 4.3).
const MIN_RSA_BITS: usize = 2048;
/// Bits of the longest RSA key that aws-lc-rs verifies with.
const MAX_RSA_BITS: usize = 8192;

/// The keys that are accepted, as a reason lists them.
pub(crate) const SUPPORTED_KEYS: &str = "RSA (2048 to 8192 bits), P-256, P-384, P-521 or Ed25519";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PublicKey {
    /// `RSAPublicKey` of RFC 8017 in DER.
    Rsa(Vec<u8>),
    Ec(Curve, Vec<u8>),
    Ed25519(Vec<u8>),
    /// A key of an algorithm or curve that is not supported.
    Other,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Padding {
    Pkcs1,
    Pss(Pss),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verification {
    Valid,
    Invalid,
    /// The signature was not verified, for this reason.
    Refused(String),
}

impl Curve {
    pub(crate) fn by_oid(id: &[u8]) -> Option<Self> {
        match id {
            oid::P256 => Some(Curve::P256),
            oid::P384 => Some(Curve::P384),
            oid::P521 => Some(Curve::P521),
            _ => None,
        }
    }
}

impl PublicKey {
    /// Reads `SubjectPublicKeyInfo` of RFC 5280.
    pub(crate) fn from_spki(der: &[u8]) -> Result<Self, Malformed> {
        let mut info = Reader(der).expect(ber::SEQUENCE)?.inside();
        let mut algorithm = info.expect(ber::SEQUENCE)?.inside();
        // The first byte of a BIT STRING counts the unused bits in the last.
        let [0, key @ ..] = info.expect(ber::BIT_STRING)?.content else {
            return Err(Malformed);
        };
        Ok(match algorithm.expect(ber::OBJECT_ID)?.content {
            oid::RSA | oid::RSA_PSS | oid::RSA_OF_X509 => PublicKey::Rsa(key.to_vec()),
            oid::ED25519 => PublicKey::Ed25519(key.to_vec()),
            oid::EC => match Curve::by_oid(algorithm.next()?.content) {
                Some(curve) => PublicKey::Ec(curve, key.to_vec()),
                None => PublicKey::Other,
            },
            _ => PublicKey::Other,
        })
    }

    /// Returns the modulus and the exponent of an RSA key.
    pub(crate) fn rsa_numbers(&self) -> Option<(&[u8], &[u8])> {
        let PublicKey::Rsa(der) = self else {
            return None;
        };
        let mut numbers = Reader(der).expect(ber::SEQUENCE).ok()?.inside();
        let modulus = numbers.expect(ber::INTEGER).ok()?.content;
        let exponent = numbers.expect(ber::INTEGER).ok()?.content;
        Some((modulus, exponent))
    }

    /// Verifies `signature` over `message` with this key.
    pub(crate) fn verify(&self, hash: Hash, padding: Padding, message: &[u8], signature: &[u8]) -> Verification {
        match self.algorithm(hash, padding) {
            Err(why) => Verification::Refused(why),
            Ok((algorithm, key)) => {
                if let (Padding::Pss(pss), Ok(hash)) = (padding, hash.algorithm())
                    && let Some((modulus, exponent)) = self.rsa_numbers()
                    && !pss.is_usual_for(hash)
                {
                    let verified = pss.verify(modulus, exponent, hash, message, signature);
                    return verified.map_or(Verification::Invalid, |()| Verification::Valid);
                }
                verification(UnparsedPublicKey::new(algorithm, key).verify(message, signature))
            }
        }
    }

    fn algorithm(&self, hash: Hash, padding: Padding) -> Result<(&'static dyn VerificationAlgorithm, &[u8]), String> {
        hash.algorithm().map_err(|name| format!("it is made over {name}, which can be forged"))?;
        let unknown = || "its algorithm is not accepted".to_owned();
        Ok(match self {
            PublicKey::Other => return Err(unknown()),
            PublicKey::Ed25519(key) => (&ED25519, key),
            PublicKey::Rsa(key) => {
                let (modulus, _) = self.rsa_numbers().ok_or_else(unknown)?;
                let bits = bits(modulus);
                if bits < MIN_RSA_BITS {
                    return Err(format!("its RSA key has {bits} bits: {MIN_RSA_BITS} are needed"));
                }
                if bits > MAX_RSA_BITS {
                    return Err(format!("its RSA key has {bits} bits: at most {MAX_RSA_BITS} are supported"));
                }
                let algorithm: &signature::RsaParameters = match (padding, hash) {
                    (Padding::Pkcs1, Hash::Sha256) => &RSA_PKCS1_2048_8192_SHA256,
                    (Padding::Pkcs1, Hash::Sha384) => &RSA_PKCS1_2048_8192_SHA384,
                    (Padding::Pkcs1, _) => &RSA_PKCS1_2048_8192_SHA512,
                    (Padding::Pss(_), Hash::Sha256) => &RSA_PSS_2048_8192_SHA256,
                    (Padding::Pss(_), Hash::Sha384) => &RSA_PSS_2048_8192_SHA384,
                    (Padding::Pss(_), _) => &RSA_PSS_2048_8192_SHA512,
                };
                (algorithm, key)
            }
            PublicKey::Ec(curve, point) => {
                let algorithm = match (curve, hash) {
                    (Curve::P256, Hash::Sha256) => &ECDSA_P256_SHA256_ASN1,
                    (Curve::P256, Hash::Sha384) => &ECDSA_P256_SHA384_ASN1,
                    (Curve::P256, _) => &ECDSA_P256_SHA512_ASN1,
                    (Curve::P384, Hash::Sha256) => &ECDSA_P384_SHA256_ASN1,
                    (Curve::P384, Hash::Sha384) => &ECDSA_P384_SHA384_ASN1,
                    (Curve::P384, _) => &ECDSA_P384_SHA512_ASN1,
                    (Curve::P521, Hash::Sha256) => &ECDSA_P521_SHA256_ASN1,
                    (Curve::P521, Hash::Sha384) => &ECDSA_P521_SHA384_ASN1,
                    (Curve::P521, _) => &ECDSA_P521_SHA512_ASN1,
                };
                (algorithm, point)
            }
        })
    }
}

fn verification(verified: Result<(), aws_lc_rs::error::Unspecified>) -> Verification {
    verified.map_or(Verification::Invalid, |()| Verification::Valid)
}

/// Describes the key in a `SubjectPublicKeyInfo` if signatures by it are not accepted.
pub(crate) fn unsupported(spki: &[u8]) -> Result<Option<String>, Malformed> {
    let key = PublicKey::from_spki(spki)?;
    if let Some((modulus, _)) = key.rsa_numbers() {
        let bits = bits(modulus);
        let is_supported = (MIN_RSA_BITS..=MAX_RSA_BITS).contains(&bits);
        return Ok((!is_supported).then(|| format!("an RSA key of {bits} bits")));
    }
    if key != PublicKey::Other {
        return Ok(None);
    }
    let mut info = Reader(spki).expect(ber::SEQUENCE)?.inside();
    let mut algorithm = info.expect(ber::SEQUENCE)?.inside();
    Ok(Some(match algorithm.expect(ber::OBJECT_ID)?.content {
        oid::DSA => "a DSA key".to_owned(),
        oid::ED448 => "an Ed448 key".to_owned(),
        oid::EC => match algorithm.optional(ber::OBJECT_ID)?.map(|id| id.content) {
            Some(id) if id.starts_with(oid::BRAINPOOL) => "a key on a brainpool curve".to_owned(),
            Some(id) => format!("a key on the curve {}", oid::dotted(id)),
            None => "a key with explicit curve parameters".to_owned(),
        },
        id => format!("a key of the algorithm {}", oid::dotted(id)),
    }))
}

/// Returns the bit length of a big-endian number.
fn bits(number: &[u8]) -> usize {
    let zeros = number.iter().take_while(|b| **b == 0).count();
    number.get(zeros).map_or(0, |first| (number.len() - zeros) * 8 - first.leading_zeros() as usize)
}
