//! Operations with one private key.
//!
//! RSA runs in aws-lc-rs, like all other private RSA operations of the relay. rPGP does the rest. Both wipe a key from
//! memory when it is dropped.
use super::key::Key;
use aws_lc_rs::{
    digest::{Digest, SHA256},
    rsa::{KeyPair, Pkcs1PrivateDecryptingKey, PrivateDecryptingKey},
    signature::RSA_PKCS1_SHA256,
};
use pgp::{
    composed::PlainSessionKey,
    crypto::{checksum, ecdh, hash::HashAlgorithm, public_key::PublicKeyAlgorithm, sym::SymmetricKeyAlgorithm},
    errors::Result as PgpResult,
    packet::SecretKey,
    types::{
        EcdsaPublicParams, EskType, Fingerprint, KeyDetails, KeyId, KeyVersion, Mpi, Password, PkeskBytes,
        PlainSecretParams, PublicParams, SecretParams, SignatureBytes, SigningKey, Timestamp,
    },
};
use rsa::{BoxedUint, pkcs8::EncodePrivateKey, traits::PublicKeyParts};
use std::fmt;
use zeroize::Zeroizing;

/// A private key with an accepted algorithm.
pub(super) struct PrivateKey {
    public: Key,
    secret: Secret,
}

enum Secret {
    Rsa(KeyPair, Pkcs1PrivateDecryptingKey),
    Curve(Box<SecretKey>),
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PrivateKey({})", self.public.name())
    }
}

impl PrivateKey {
    /// From the unencrypted secret fields of a key packet, without their checksum. `None`: the
    /// algorithm is not accepted, or the secret does not belong to the public key.
    pub(super) fn new(public: Key, fields: &[u8]) -> Option<Self> {
        public.refused_algorithm().is_none().then_some(())?;
        let secret = match public.public_params() {
            PublicParams::RSA(rsa) => rsa_secret(&rsa.key, fields)?,
            expected => {
                let parameters = curve_parameters(&public, fields)?;
                // The public half of an ECDH key has parameters that do not follow from the secret.
                let is_ecdh = matches!(expected, PublicParams::ECDH(_));
                (is_ecdh || PublicParams::try_from(&parameters).ok()? == *expected).then_some(())?;
                let key = SecretKey::new(public.packet().clone(), SecretParams::Plain(parameters));
                Secret::Curve(Box::new(key.ok()?))
            }
        };
        Some(Self { public, secret })
    }

    pub(super) fn can_sign(&self) -> bool {
        use PublicKeyAlgorithm::{ECDSA, Ed25519, EdDSALegacy, RSA};
        matches!(self.algorithm(), RSA | ECDSA | EdDSALegacy | Ed25519)
    }

    pub(super) fn can_decrypt(&self) -> bool {
        use PublicKeyAlgorithm::{ECDH, RSA, X25519};
        matches!(self.algorithm(), RSA | ECDH | X25519)
    }

    /// Decrypts a session key (RFC 9580 section 5.1).
    pub(super) fn decrypt(&self, values: &PkeskBytes, esk_type: EskType) -> Option<PlainSessionKey> {
        let (key, mpi) = match (&self.secret, values) {
            (Secret::Rsa(_, key), PkeskBytes::Rsa { mpi }) => (key, mpi),
            (Secret::Rsa(..), _) => return None,
            (Secret::Curve(key), _) => {
                // ECDH needs the fingerprint of `self.public`, which may differ from rPGP's.
                let session_key = key.unlock(&Password::empty(), |parameters, secret| {
                    secret.decrypt(parameters, values, esk_type, &self.public)
                });
                return session_key.ok()?.ok();
            }
        };
        let ciphertext = left_padded(mpi.as_ref(), key.key_size_bytes())?;
        let mut buffer = Zeroizing::new(vec![0; key.min_output_size()]);
        let plain = key.decrypt(&ciphertext, &mut buffer).ok()?;
        let (plain, sum) = plain.split_last_chunk()?;
        let (cipher, key) = match esk_type {
            EskType::V3_4 => plain.split_first().map(|(id, key)| (Some(*id), key))?,
            EskType::V6 => (None, plain),
        };
        (checksum::calculate_simple(key) == u16::from_be_bytes(*sum)).then_some(())?;
        let key = key.into();
        Some(match cipher.map(SymmetricKeyAlgorithm::from) {
            Some(sym_alg) => PlainSessionKey::V3_4 { sym_alg, key },
            None => PlainSessionKey::V6 { key },
        })
    }
}

/// Reads the secret fields of RSA (RFC 9580 section 5.5.5.1). rPGP would refuse primes of different sizes.
fn rsa_secret(public: &rsa::PublicKey, mut fields: &[u8]) -> Option<Secret> {
    let mut next_number = || {
        let bits = u16::from_be_bytes(fields.split_off(..2)?.try_into().ok()?);
        fields.split_off(..usize::from(bits).div_ceil(8)).map(BoxedUint::from_be_slice_vartime)
    };
    let d = next_number()?;
    let primes = vec![next_number()?, next_number()?];
    let key =
        rsa::PrivateKey::from_components_with_wide_primes(public.n().clone().get(), public.e().clone(), d, primes);
    let der = key.ok()?.to_pkcs8_der().ok()?;
    let decrypting = PrivateDecryptingKey::from_pkcs8(der.as_bytes()).ok()?;
    Some(Secret::Rsa(KeyPair::from_pkcs8(der.as_bytes()).ok()?, Pkcs1PrivateDecryptingKey::new(decrypting).ok()?))
}

fn curve_parameters(public: &Key, fields: &[u8]) -> Option<PlainSecretParams> {
    if public.is_legacy_curve25519() {
        // rPGP pads a secret with leading zero bytes at the wrong end. Programs that do not clamp
        // the secret write one such key in 256.
        let number = left_padded(Mpi::try_from_reader(fields).ok()?.as_ref(), 32)?;
        let secret = ecdh::Curve25519Legacy::try_from_bytes_rev(&number).ok()?;
        let secret = ecdh::SecretKey::Curve25519Legacy(secret);
        return Some(PlainSecretParams::ECDH(secret));
    }
    let version = public.version();
    let algorithm = public.algorithm();
    PlainSecretParams::try_from_reader_no_checksum(fields, version, algorithm, public.public_params()).ok()
}

fn left_padded(number: &[u8], length: usize) -> Option<Zeroizing<Vec<u8>>> {
    let mut out = Zeroizing::new(vec![0; length]);
    out[length.checked_sub(number.len())?..].copy_from_slice(number);
    Some(out)
}

impl SigningKey for PrivateKey {
    fn sign(&self, _: &Password, hash: HashAlgorithm, digest: &[u8]) -> PgpResult<SignatureBytes> {
        let key = match &self.secret {
            Secret::Curve(key) => return key.sign(&Password::empty(), hash, digest),
            Secret::Rsa(key, _) => key,
        };
        let mut value = vec![0; key.public_modulus_len()];
        Digest::import_less_safe(digest, &SHA256)
            .and_then(|digest| key.sign_digest(&RSA_PKCS1_SHA256, &digest, &mut value))
            .map_err(|error| error.to_string())?;
        Ok(SignatureBytes::Mpis(vec![Mpi::from_slice(&value)]))
    }

    /// The digest that is as strong as the key.
    fn hash_alg(&self) -> HashAlgorithm {
        match self.public_params() {
            PublicParams::ECDSA(EcdsaPublicParams::P384 { .. }) => HashAlgorithm::Sha384,
            PublicParams::ECDSA(EcdsaPublicParams::P521 { .. }) => HashAlgorithm::Sha512,
            _ => HashAlgorithm::Sha256,
        }
    }
}

impl KeyDetails for PrivateKey {
    fn version(&self) -> KeyVersion {
        self.public.version()
    }

    fn legacy_key_id(&self) -> KeyId {
        self.public.legacy_key_id()
    }

    fn fingerprint(&self) -> Fingerprint {
        self.public.fingerprint()
    }

    fn algorithm(&self) -> PublicKeyAlgorithm {
        self.public.algorithm()
    }

    fn created_at(&self) -> Timestamp {
        self.public.created_at()
    }

    fn legacy_v3_expiration_days(&self) -> Option<u16> {
        None
    }

    fn public_params(&self) -> &PublicParams {
        self.public.public_params()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use num_bigint::BigUint;
    use pgp::{ser::Serialize, types::VerifyingKey};

    fn fields(numbers: &[&BigUint]) -> Vec<u8> {
        numbers.iter().flat_map(|number| Mpi::from_slice(&number.to_bytes_be()).to_bytes().unwrap()).collect()
    }

    #[test]
    fn the_primes_of_an_rsa_key_may_differ_in_size_but_must_be_its_own() {
        // Both are Mersenne primes.
        let [p, q] = [1279, 2203].map(|bits| (BigUint::from(1u8) << bits) - 1u8);
        let e = BigUint::from(65537u32);
        let d = e.modinv(&((&p - 1u8) * (&q - 1u8))).unwrap();
        let packet = [vec![4, 0, 0, 0, 1, 1], fields(&[&(&p * &q), &e])].concat();
        let public = Key::read(&mut &packet[..]).unwrap();
        let read = |secret: &[u8]| PrivateKey::new(public.clone(), secret);

        let secret = fields(&[&d, &p, &q, &p.modinv(&q).unwrap()]);
        let signature = read(&secret).unwrap().sign(&Password::empty(), HashAlgorithm::Sha256, &[7; 32]).unwrap();
        public.verify(HashAlgorithm::Sha256, &[7; 32], &signature).unwrap();

        let zero = BigUint::ZERO;
        for wrong in [[&d, &p, &p], [&e, &p, &q], [&zero, &p, &q], [&d, &zero, &zero]] {
            assert!(read(&fields(&wrong)).is_none());
        }
        assert!(read(&secret[..500]).is_none());
    }
}
