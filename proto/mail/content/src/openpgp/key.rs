//! Public keys (RFC 9580 section 5.5.2), and the algorithms that we accept for them.
use crate::oid;
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use data_encoding::HEXUPPER;
use getrandom::rand_core::CryptoRng;
use pgp::{
    crypto::{ecc_curve::ECCCurve, ecdh, hash::HashAlgorithm, public_key::PublicKeyAlgorithm},
    errors::Result as PgpResult,
    packet::{PacketHeader, PublicKey},
    ser::Serialize,
    types::{
        EcdhPublicParamsCurve, EcdsaPublicParams, EddsaLegacyPublicParams, EncryptionKey, EskType, Fingerprint,
        KeyDetails, KeyId, KeyVersion, PkeskBytes, PublicParams, SignatureBytes, Tag, Timestamp, VerifyingKey,
    },
};
use rsa::traits::PublicKeyParts;
use std::{io::Write, sync::Arc};

const MIN_RSA_BITS: u32 = 2048;

/// A primary key or a subkey of version 4 or 6.
#[derive(Debug, Clone)]
pub(super) struct Key {
    packet: Arc<PublicKey>,
    /// The public fields as the owner wrote them, which the fingerprint and signatures cover. rPGP
    /// would hash its own encoding, which differs if a number has a wrong bit count.
    encoded: Arc<[u8]>,
    fingerprint: Fingerprint,
    id: KeyId,
}

impl Key {
    /// Reads the public fields of any key packet, and leaves the secret fields in `body`.
    pub(super) fn read(body: &mut &[u8]) -> Option<Self> {
        // Fingerprints and signatures do not depend on the packet type (section 5.2.4).
        let header = PacketHeader::new_fixed(Tag::PublicKey, u32::try_from(body.len()).ok()?);
        let whole = *body;
        let packet = PublicKey::try_from_reader(header, &mut *body).ok()?;
        let encoded = whole.get(..whole.len() - body.len())?;
        let (fingerprint, id) = identify(packet.version(), encoded)?;
        Some(Self {
            packet: Arc::new(with_legacy_ed25519_oid(&packet).unwrap_or(packet)),
            encoded: encoded.into(),
            fingerprint,
            id,
        })
    }

    pub(super) fn packet(&self) -> &PublicKey {
        &self.packet
    }

    /// The creation time, in seconds since 1970.
    pub(super) fn created(&self) -> u64 {
        self.created_at().as_secs().into()
    }

    /// The two values by which a signature can name this key: fingerprint and key ID.
    pub(super) fn identifiers(&self) -> [&[u8]; 2] {
        [self.fingerprint.as_bytes(), self.id.as_ref()]
    }

    /// The fingerprint in hexadecimal.
    pub(super) fn name(&self) -> String {
        HEXUPPER.encode(self.fingerprint.as_bytes())
    }

    /// The cost of verifying a signature, in verifications with RSA of 2048 bits.
    pub(super) fn cost(&self) -> usize {
        match self.public_params() {
            PublicParams::RSA(rsa) => rsa.key.size().div_ceil(MIN_RSA_BITS as usize / 8).pow(2),
            _ => 1,
        }
    }

    /// Whether this is an ECDH key on Curve25519 in the format of version 4 (section 5.5.5.6.1).
    pub(super) fn is_legacy_curve25519(&self) -> bool {
        let PublicParams::ECDH(key) = self.public_params() else { return false };
        matches!(key.curve_params, EcdhPublicParamsCurve::Curve25519Legacy { .. })
    }

    /// Why the algorithm or size of this key is not accepted, as in "RSA with 1024 bits".
    pub(super) fn refused_algorithm(&self) -> Option<String> {
        let curve = match self.public_params() {
            PublicParams::RSA(rsa) => {
                let bits = rsa.key.n().bit_width();
                return (bits < MIN_RSA_BITS).then(|| format!("RSA with {bits} bits"));
            }
            PublicParams::Ed25519(_)
            | PublicParams::X25519(_)
            | PublicParams::EdDSALegacy(EddsaLegacyPublicParams::Ed25519 { .. }) => return None,
            PublicParams::ECDH(_) if self.is_legacy_curve25519() => return None,
            PublicParams::ECDSA(key) => key.curve(),
            PublicParams::ECDH(key) => key.curve_params.curve(),
            PublicParams::EdDSALegacy(_) | PublicParams::Ed448(_) | PublicParams::X448(_) => {
                return Some("Curve448".to_owned());
            }
            PublicParams::DSA(_) => return Some("DSA".to_owned()),
            PublicParams::Elgamal(_) => return Some("Elgamal".to_owned()),
            PublicParams::Unknown { .. } => {
                return Some(format!("algorithm {}", u8::from(self.algorithm())));
            }
        };
        match curve {
            ECCCurve::P256 | ECCCurve::P384 | ECCCurve::P521 => None,
            curve => Some(format!("the curve {}", curve.name())),
        }
    }
}

/// Computes the fingerprint and the key ID of a key of version 4 or 6 (section 5.5.4).
fn identify(version: KeyVersion, encoded: &[u8]) -> Option<(Fingerprint, KeyId)> {
    let (fingerprint, id) = match version {
        KeyVersion::V4 => {
            let length = u16::try_from(encoded.len()).ok()?.to_be_bytes();
            let hashed = [&[0x99][..], &length, encoded].concat();
            let fingerprint = digest(&SHA1_FOR_LEGACY_USE_ONLY, &hashed);
            (fingerprint, *fingerprint.as_ref().last_chunk::<8>()?)
        }
        KeyVersion::V6 => {
            let length = u32::try_from(encoded.len()).ok()?.to_be_bytes();
            let fingerprint = digest(&SHA256, &[&[0x9b][..], &length, encoded].concat());
            (fingerprint, *fingerprint.as_ref().first_chunk::<8>()?)
        }
        _ => return None,
    };
    let fingerprint = Fingerprint::new(version, fingerprint.as_ref()).ok()?;
    Some((fingerprint, id.into()))
}

/// Converts an EdDSA key that names Ed25519 by the OID of X.509, 1.3.101.112, to the same key under
/// the OID that rPGP knows. Returns `None` for any other key.
fn with_legacy_ed25519_oid(key: &PublicKey) -> Option<PublicKey> {
    let PublicParams::EdDSALegacy(EddsaLegacyPublicParams::Unsupported { curve, opaque }) = key.public_params() else {
        return None;
    };
    (curve.oid() == oid::ED25519).then_some(())?;
    let relabelled = EddsaLegacyPublicParams::Unsupported { curve: ECCCurve::Ed25519Legacy, opaque: opaque.clone() };
    let fields = relabelled.to_bytes().ok()?;
    let parameters = PublicParams::try_from_reader(key.algorithm(), None, &*fields).ok()?;
    PublicKey::new(key.version(), key.algorithm(), key.created_at(), None, parameters).ok()
}

impl KeyDetails for Key {
    fn version(&self) -> KeyVersion {
        self.packet.version()
    }

    fn legacy_key_id(&self) -> KeyId {
        self.id
    }

    fn fingerprint(&self) -> Fingerprint {
        self.fingerprint.clone()
    }

    fn algorithm(&self) -> PublicKeyAlgorithm {
        self.packet.algorithm()
    }

    fn created_at(&self) -> Timestamp {
        self.packet.created_at()
    }

    fn legacy_v3_expiration_days(&self) -> Option<u16> {
        None
    }

    fn public_params(&self) -> &PublicParams {
        self.packet.public_params()
    }
}

impl Serialize for Key {
    fn to_writer<W: Write>(&self, writer: &mut W) -> PgpResult<()> {
        Ok(writer.write_all(&self.encoded)?)
    }

    fn write_len(&self) -> usize {
        self.encoded.len()
    }
}

impl EncryptionKey for Key {
    fn encrypt<R: CryptoRng + ?Sized>(&self, rng: &mut R, plain: &[u8], esk_type: EskType) -> PgpResult<PkeskBytes> {
        match self.public_params() {
            // The key derivation of ECDH takes the fingerprint (section 11.5).
            PublicParams::ECDH(parameters) if self.fingerprint != self.packet.fingerprint() => {
                ecdh::encrypt(rng, parameters, self.fingerprint.as_bytes(), plain)
            }
            _ => self.packet.encrypt(rng, plain, esk_type),
        }
    }
}

/// rPGP refuses a digest that is short for the curve, such as SHA-1 with Ed25519 or SHA-256 with
/// P-521. The callers decide which digests count, and a revocation counts with any.
impl VerifyingKey for Key {
    fn verify(&self, hash: HashAlgorithm, digest: &[u8], value: &SignatureBytes) -> PgpResult<()> {
        let min_bytes: usize = match self.public_params() {
            PublicParams::ECDSA(EcdsaPublicParams::P521 { .. }) => 64,
            PublicParams::ECDSA(EcdsaPublicParams::P384 { .. }) => 48,
            PublicParams::ECDSA(_) => 32,
            PublicParams::Ed25519(_) | PublicParams::EdDSALegacy(_) => 0,
            _ => return self.packet.verify(hash, digest, value),
        };
        // ECDSA reads the digest as a number, which leading zeros do not change. Unlike RSA,
        // neither ECDSA nor EdDSA puts the name of the digest into the signature value.
        let mut padded = vec![0; min_bytes.saturating_sub(digest.len())];
        padded.extend_from_slice(digest);
        self.packet.verify(HashAlgorithm::Sha512, &padded, value)
    }
}
