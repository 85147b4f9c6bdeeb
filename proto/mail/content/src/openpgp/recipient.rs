//! Encryption for the keys of recipients (RFC 9580 sections 5.1 and 5.13).
use super::{Certificate, is_aes, key::Key, rng};
use pgp::{
    crypto::{
        aead::{AeadAlgorithm, ChunkSize},
        hash::HashAlgorithm,
        public_key::PublicKeyAlgorithm,
        sym::SymmetricKeyAlgorithm,
    },
    errors::Result as PgpResult,
    packet::{LiteralData, Packet, PublicKeyEncryptedSessionKey, SymEncryptedProtectedData},
    ser::Serialize,
    types::{Fingerprint, KeyDetails, PublicParams},
};

const CIPHER: SymmetricKeyAlgorithm = SymmetricKeyAlgorithm::AES256;

/// The encryption key of one recipient.
#[derive(Debug, Clone)]
pub struct RecipientKey {
    key: Key,
    primary: Fingerprint,
    reads_seipd_v2: bool,
}

impl RecipientKey {
    /// The newest encryption key of a certificate with an accepted algorithm. With `now`, the key
    /// also has to be valid at that time.
    pub(crate) fn of(certificate: &Certificate, now: Option<u64>) -> Option<Self> {
        let newest = certificate
            .keys()
            .into_iter()
            .filter(|bound| now.map_or(bound.is_for_encryption, |now| bound.may_encrypt(now)))
            .filter(|bound| can_encrypt(&bound.key))
            .max_by_key(|bound| bound.key.created())?;
        Some(Self { key: newest.key, primary: newest.primary, reads_seipd_v2: certificate.reads_seipd_v2() })
    }

    /// Returns the fingerprint of the primary key.
    pub fn fingerprint(&self) -> &[u8] {
        self.primary.as_bytes()
    }
}

fn can_encrypt(key: &Key) -> bool {
    use HashAlgorithm::{Sha256, Sha384, Sha512};
    key.refused_algorithm().is_none()
        && match key.public_params() {
            PublicParams::RSA(_) => key.algorithm() != PublicKeyAlgorithm::RSASign,
            PublicParams::X25519(_) => true,
            PublicParams::ECDH(ecdh) => matches!(ecdh.hash, Sha256 | Sha384 | Sha512) && is_aes(ecdh.alg_sym),
            _ => false,
        }
}

/// Encrypts `content` with AES-256, and returns the packets of the message. The data packet has
/// version 2 with OCB if all recipients read that, and otherwise version 1, which every program
/// reads.
pub(crate) fn encrypt(content: Vec<u8>, keys: &[RecipientKey]) -> PgpResult<Vec<Packet>> {
    let session_key = CIPHER.new_session_key(&mut rng());
    let use_v2 = keys.iter().all(|key| key.reads_seipd_v2);
    let mut packets = Vec::with_capacity(keys.len() + 1);
    for recipient in keys {
        let key = &recipient.key;
        packets.push(Packet::from(if use_v2 {
            PublicKeyEncryptedSessionKey::from_session_key_v6(&mut rng(), &session_key, key, false)?
        } else {
            PublicKeyEncryptedSessionKey::from_session_key_v3(&mut rng(), &session_key, CIPHER, key, false)?
        }));
    }
    let literal = Packet::from(LiteralData::from_bytes("", content.into())?).to_bytes()?;
    let key = session_key.as_ref();
    packets.push(Packet::from(if use_v2 {
        let mode = AeadAlgorithm::Ocb;
        let chunk = ChunkSize::C256KiB;
        SymEncryptedProtectedData::encrypt_seipdv2(&mut rng(), CIPHER, mode, chunk, key, &literal)?
    } else {
        SymEncryptedProtectedData::encrypt_seipdv1(&mut rng(), CIPHER, key, &literal)?
    }));
    Ok(packets)
}
