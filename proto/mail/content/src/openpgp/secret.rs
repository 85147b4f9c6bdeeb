//! Files of private keys, as `gpg --export-secret-keys` writes them (RFC 9580 section 5.5.3).
use super::{
    certificate::BoundKey,
    key::Key,
    key_file::KeyReader,
    packets::{Packets, RawPacket},
    private_key::PrivateKey,
    self_signature::Origin,
    signature::micalg,
};
use crate::{
    armor::{self, PRIVATE_KEY, PUBLIC_KEY, SIGNATURE},
    protect::ProtectError,
    saved,
};
use pgp::{
    errors::Result as PgpResult,
    packet::{
        Packet, PublicKeyEncryptedSessionKey, Signature, SignatureConfig, SignatureType, Subpacket, SubpacketData,
    },
    types::{KeyDetails, KeyVersion, Password, SigningKey, Tag, Timestamp},
};
use std::{borrow::Cow, cmp::Reverse, collections::HashMap, fmt};
use zeroize::Zeroize;

/// The S2K usage of secret fields that are not encrypted (section 3.7.2.1).
const UNPROTECTED: u8 = 0;
/// The S2K type by which GnuPG marks a secret that it left out, or that is on a smart card.
const GNU_STUB: u8 = 101;

const NO_KEY: &str = "there is no private OpenPGP key: it needs what gpg --export-secret-keys --armor writes";
const DAMAGED: &str = "the OpenPGP key is damaged or cut off";
const UNKNOWN: &str = "the OpenPGP key is cut off, or of a kind that is not known here";

/// A domain's private keys, with their subkeys.
pub struct OpenpgpKey {
    /// The newest key comes first.
    keys: Vec<(BoundKey, PrivateKey)>,
}

impl fmt::Debug for OpenpgpKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OpenpgpKey(..)")
    }
}

impl OpenpgpKey {
    /// Reads a file, armored or not. No error repeats anything of it.
    pub fn read(file: &[u8]) -> Result<Self, ProtectError> {
        let mut text = saved::text(file);
        let keys = Self::read_text(&text);
        if let Cow::Owned(copy) = &mut text {
            copy.zeroize();
        }
        keys.map_err(ProtectError::new)
    }

    fn read_text(file: &[u8]) -> Result<Self, &'static str> {
        let mut certificates = Vec::new();
        let mut secrets = HashMap::new();
        let mut reader = KeyReader::new(&mut certificates, Origin::Operator);
        for block in armor::key_blocks(file, PRIVATE_KEY) {
            if !block.is_intact {
                return Err(DAMAGED);
            }
            let mut packets = Packets::of_key_file(&block.bytes);
            for packet in packets.by_ref() {
                reader.read(&packet).map_err(|_| DAMAGED)?;
                if matches!(packet.tag(), Tag::SecretKey | Tag::SecretSubkey)
                    && let Some((public, fields)) = secret_fields(&packet)?
                {
                    secrets.insert(public.name(), PrivateKey::new(public, fields));
                }
            }
            if !packets.is_finished() {
                return Err(DAMAGED);
            }
        }
        if secrets.is_empty() {
            return Err(NO_KEY);
        }
        if !armor::is_binary(file) {
            // A revocation certificate has one of these labels.
            for block in [PUBLIC_KEY, SIGNATURE].iter().flat_map(|label| armor::key_blocks(file, label)) {
                reader.read_public(&block).map_err(|_| DAMAGED)?;
            }
        }
        reader.finish().map_err(|_| DAMAGED)?;
        let bound = certificates.iter().flat_map(|known| known.keys());
        let mut keys: Vec<_> =
            bound.filter_map(|bound| secrets.remove(&bound.key.name())?.map(|key| (bound, key))).collect();
        keys.sort_by_key(|(bound, _)| Reverse(bound.key.created()));
        Ok(Self { keys })
    }

    fn signer(&self, now: u64) -> Result<(&BoundKey, &PrivateKey), ProtectError> {
        let mut why = "the OpenPGP key is not one for signing here: RSA, Ed25519 and P-256 are";
        for (bound, private) in self.keys.iter().filter(|(_, key)| key.can_sign()) {
            match bound.may_sign(now, now) {
                Ok(()) => return Ok((bound, private)),
                Err(reason) => why = reason,
            }
        }
        Err(ProtectError::new(why))
    }

    /// Checks that one of the keys can sign at `now`, in seconds since 1970.
    pub fn check_signing(&self, now: u64) -> Result<(), ProtectError> {
        self.signer(now).map(|_| ())
    }

    /// Returns the fingerprint of the primary key on whose behalf it signs at `now`.
    pub fn signing_fingerprint(&self, now: u64) -> Result<Vec<u8>, ProtectError> {
        Ok(self.signer(now)?.0.primary.as_bytes().to_vec())
    }

    /// Whether one of the keys can decrypt.
    pub fn can_decrypt(&self) -> bool {
        self.decryption_keys().next().is_some()
    }

    /// Expired and revoked keys decrypt too: senders may still have an old copy.
    fn decryption_keys(&self) -> impl Iterator<Item = &PrivateKey> {
        self.keys.iter().filter(|(bound, key)| bound.is_for_encryption && key.can_decrypt()).map(|(_, key)| key)
    }

    /// The keys that a session key packet may be for.
    pub(super) fn decrypting(&self, packet: &PublicKeyEncryptedSessionKey) -> impl Iterator<Item = &PrivateKey> {
        self.decryption_keys()
            .filter(|key| packet.match_identity(key) && packet.algorithm().ok() == Some(key.algorithm()))
    }

    /// A detached signature over `content`, and the `micalg` parameter for it.
    pub(crate) fn sign(&self, content: &[u8], now: u64) -> Result<(Packet, String), ProtectError> {
        let (_, key) = self.signer(now)?;
        let signature = sign(key, content, now).map_err(|_| ProtectError::new("the OpenPGP key does not sign"))?;
        Ok((signature.into(), micalg(key.hash_alg())))
    }
}

fn sign(key: &PrivateKey, content: &[u8], now: u64) -> PgpResult<Signature> {
    let mut config = SignatureConfig::v4(SignatureType::Binary, key.algorithm(), key.hash_alg());
    let created = Timestamp::from_secs(now.try_into()?);
    config.hashed_subpackets = vec![
        Subpacket::regular(SubpacketData::SignatureCreationTime(created))?,
        Subpacket::regular(SubpacketData::IssuerFingerprint(key.fingerprint()))?,
    ];
    let issuer = SubpacketData::IssuerKeyId(key.legacy_key_id());
    config.unhashed_subpackets = vec![Subpacket::regular(issuer)?];
    config.sign(key, &Password::empty(), content)
}

/// The public key of a secret key packet, and its secret fields. `None`: they were left out,
/// or belong to a subkey that is of no use here.
fn secret_fields<'a>(packet: &'a RawPacket<'_>) -> Result<Option<(Key, &'a [u8])>, &'static str> {
    let mut rest = packet.bounded_body().ok_or(DAMAGED)?;
    // rPGP cannot parse ECDH (algorithm 18) on some curves, such as secp256k1.
    let is_ecdh_subkey = packet.tag() == Tag::SecretSubkey && matches!(rest, [4, _, _, _, _, 18, ..]);
    let Some(public) = Key::read(&mut rest) else {
        return if is_ecdh_subkey { Ok(None) } else { Err(UNKNOWN) };
    };
    if public.version() != KeyVersion::V4 {
        return Err("the OpenPGP key has not version 4, which all programs read");
    }
    match rest {
        [UNPROTECTED, fields @ .., _, _] => Ok(Some((public, fields))),
        [254 | 255, _, GNU_STUB, ..] => Ok(None),
        [] | [UNPROTECTED, ..] => Err(UNKNOWN),
        _ => Err("the OpenPGP key has a passphrase: take it away with gpg --edit-key and passwd before the export"),
    }
}
