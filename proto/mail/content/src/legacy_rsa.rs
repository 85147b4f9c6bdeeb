//! The original PEM signatures: RSA of any length over MD2 or MD5 (RFC 1423 section 4.1.1). They
//! are verified to detect changes, but never pass, because they can be forged.
use crate::{ber, keys::PublicKey, oid};
use md5::{Digest, Md5};
use num_bigint::BigUint;

/// The maximum length of a modulus and of an exponent, in bytes.
const MAX_KEY_BYTES: (usize, usize) = (1024, 16);
/// The maximum length of a text for MD2, in bytes. MD2 is about a hundred times slower than
/// SHA-256.
const MAX_MD2_BYTES: usize = 1 << 20;

/// Verifies `signature` over `message`. Returns `None` if it cannot be checked.
pub(crate) fn verify(key: &PublicKey, digest: &[u8], message: &[u8], signature: &[u8]) -> Option<bool> {
    let value = match digest {
        oid::MD5 => Md5::digest(message).to_vec(),
        oid::MD2 if message.len() <= MAX_MD2_BYTES => md2::Md2::digest(message).to_vec(),
        _ => return None,
    };
    let (modulus, exponent) = key.rsa_numbers()?;
    if modulus.len() > MAX_KEY_BYTES.0 || exponent.len() > MAX_KEY_BYTES.1 {
        return None;
    }
    let modulus = BigUint::from_bytes_be(modulus);
    let length = usize::try_from(modulus.bits().div_ceil(8)).ok()?;
    // The DigestInfo is padded to the length of the modulus (RFC 8017 section 9.2).
    let algorithm = [ber::encode(ber::OBJECT_ID, digest), vec![5, 0]].concat();
    let info = [ber::encode(ber::SEQUENCE, &algorithm), ber::encode(ber::OCTET_STRING, &value)];
    let info = ber::encode(ber::SEQUENCE, &info.concat());
    let padding = length.checked_sub(info.len() + 3).filter(|n| *n >= 8)?;
    let mut expected = vec![1];
    expected.resize(padding + 1, 0xff);
    expected.push(0);
    expected.extend(info);
    let signature = BigUint::from_bytes_be(signature);
    if signature >= modulus {
        return Some(false);
    }
    let exponent = BigUint::from_bytes_be(exponent);
    Some(signature.modpow(&exponent, &modulus) == BigUint::from_bytes_be(&expected))
}
