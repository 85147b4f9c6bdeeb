//! Decryption. A bad session key and bad data give the same result after the same work: a difference
//! would be an oracle for the padding of RSA (RFC 9580 section 13.5).
use super::{
    OpenpgpKey, is_aes,
    large_chunks::LargeChunks,
    packets::{Packets, RawPacket},
    plaintext::Plaintext,
    rng,
};
use crate::{MAX_MESSAGE_BYTES, NotDecrypted};
use pgp::{
    composed::{PlainSessionKey, RawSessionKey},
    crypto::sym::SymmetricKeyAlgorithm,
    packet::{
        GnupgAeadDataConfig, PublicKeyEncryptedSessionKey, StreamDecryptor,
        SymEncryptedProtectedDataConfig as SeipdConfig,
    },
    types::{EskType, PkeskVersion, Seipdv1ReadMode, Tag},
};
use std::io::Read;

/// Private key operations for one message. A packet that hides its recipient costs one, too.
const MAX_ATTEMPTS: usize = 8;

/// The header of an encrypted data packet.
enum Format {
    /// RFC 9580 section 5.13.
    Seipd(SeipdConfig),
    /// The OCB packet of GnuPG 2.3 and later.
    Gnupg(GnupgAeadDataConfig),
    /// The same with chunks that are too large for rPGP's reader.
    LargeChunks(LargeChunks),
}

impl Format {
    /// Takes the header from the body of a data packet. `None`: it is not supported.
    fn read(tag: Tag, body: &mut &[u8]) -> Option<Self> {
        let format = match tag {
            Tag::GnupgAeadData => match LargeChunks::read_header(body) {
                Some(header) => Self::LargeChunks(header),
                None => Self::Gnupg(GnupgAeadDataConfig::try_from_reader(body).ok()?),
            },
            _ => Self::Seipd(SeipdConfig::try_from_reader(body).ok()?),
        };
        format.cipher().is_none_or(is_aes).then_some(format)
    }

    /// The cipher, if the header names it. Version 1 encrypts the name with the session key.
    fn cipher(&self) -> Option<SymmetricKeyAlgorithm> {
        match self {
            Self::Seipd(SeipdConfig::V1) => None,
            Self::Seipd(SeipdConfig::V2 { sym_alg, .. }) => Some(*sym_alg),
            Self::Gnupg(config) | Self::LargeChunks(LargeChunks { config, .. }) => Some(config.sym_alg),
        }
    }
}

/// Decrypts a binary message. Once a key has been used, every failure gives the same reason.
pub(crate) fn open(message: &[u8], keys: &OpenpgpKey) -> Result<Plaintext, NotDecrypted> {
    use NotDecrypted::{NoIntegrityProtection, NoKeyOrDamaged, OpenpgpParameters};
    let mut packets = Packets::of_message(message);
    let mut session_packets = Vec::new();
    let data = loop {
        let packet = packets.next().ok_or(NoKeyOrDamaged)?;
        match packet.tag() {
            Tag::PublicKeyEncryptedSessionKey => session_packets.push(packet),
            Tag::SymEncryptedProtectedData | Tag::GnupgAeadData => break packet,
            Tag::SymEncryptedData => return Err(NoIntegrityProtection),
            _ => {}
        }
    };
    if !packets.is_finished() {
        return Err(NoKeyOrDamaged);
    }
    let mut ciphertext = &*data.body;
    let format = Format::read(data.tag(), &mut ciphertext).ok_or(OpenpgpParameters)?;
    let decrypted = session_key(&session_packets, &format, keys)
        .and_then(|(cipher, key)| decrypt(&format, cipher, key.as_ref(), ciphertext));
    drop(data);
    decrypted.and_then(|packets| Plaintext::of_decrypted(&packets)).ok_or(NoKeyOrDamaged)
}

/// The cipher and the session key. If a packet for one of `keys` holds no usable session key, a
/// random one stands in, so that the data is decrypted in any case.
fn session_key(
    packets: &[RawPacket<'_>],
    format: &Format,
    keys: &OpenpgpKey,
) -> Option<(SymmetricKeyAlgorithm, RawSessionKey)> {
    // Section 10.3.2.1 pairs the versions of the two packets.
    let (version, esk_type) = match format {
        Format::Seipd(SeipdConfig::V2 { .. }) => (PkeskVersion::V6, EskType::V6),
        _ => (PkeskVersion::V3, EskType::V3_4),
    };
    let data_cipher = format.cipher();
    let default_cipher = data_cipher.unwrap_or(SymmetricKeyAlgorithm::AES256);
    let mut session = (default_cipher, default_cipher.new_session_key(&mut rng()));
    let parsed = packets
        .iter()
        .filter_map(|packet| PublicKeyEncryptedSessionKey::try_from_reader(packet.header, packet.bounded_body()?).ok());
    let mut attempts = 0;
    for packet in parsed.filter(|packet| packet.version() == version) {
        for private in keys.decrypting(&packet).take(MAX_ATTEMPTS - attempts) {
            attempts += 1;
            let (cipher, key) = match &private.decrypt(packet.values().ok()?, esk_type) {
                Some(PlainSessionKey::V3_4 { sym_alg, key }) => (*sym_alg, key.clone()),
                Some(PlainSessionKey::V6 { key }) => (default_cipher, key.clone()),
                _ => continue,
            };
            let fits_data = data_cipher.is_none_or(|named| named == cipher);
            if is_aes(cipher) && fits_data && key.len() == cipher.key_size() {
                session = (cipher, key);
            }
        }
    }
    (attempts > 0).then_some(session)
}

/// Returns the plaintext only after all of it has been authenticated.
fn decrypt(format: &Format, cipher: SymmetricKeyAlgorithm, key: &[u8], ciphertext: &[u8]) -> Option<Vec<u8>> {
    let decryptor = match format {
        Format::Seipd(SeipdConfig::V1) => {
            let mode = Seipdv1ReadMode::CheckFirst { max_message_size: MAX_MESSAGE_BYTES };
            StreamDecryptor::v1(cipher, mode, key, ciphertext)
        }
        Format::Seipd(SeipdConfig::V2 { aead, chunk_size, salt, .. }) => {
            StreamDecryptor::v2(cipher, *aead, *chunk_size, salt, key, ciphertext)
        }
        Format::Gnupg(GnupgAeadDataConfig { aead, chunk_size, iv, .. }) => {
            StreamDecryptor::gnupg_aead(cipher, *aead, *chunk_size, key, iv, ciphertext)
        }
        Format::LargeChunks(header) => return header.decrypt(key, ciphertext),
    };
    let mut out = Vec::new();
    decryptor.ok()?.read_to_end(&mut out).ok()?;
    Some(out)
}
