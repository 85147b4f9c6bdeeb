//! Builds CMS EnvelopedData (RFC 5652 section 6) with AES-256 in CBC mode, or AuthEnvelopedData (RFC 5083)
//! with GCM. With CBC, changes are detected only if the content is also signed.
use super::{
    Format, ProtectError,
    agreement::{KEY_AGREE_RECIPIENT, Point},
    format::{object_id, sequence, with_sha256},
    issuer_and_serial, public_key_info,
};
use crate::{ber, oid};
use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, RandomizedNonceKey},
    cipher::{AES_256, AES_256_KEY_LEN, DecryptionContext, PaddedBlockEncryptingKey, UnboundCipherKey},
    rand,
    rsa::{OAEP_SHA256_MGF1SHA256, OaepPublicEncryptingKey, Pkcs1PublicEncryptingKey, PublicEncryptingKey},
};

fn failed<E>(_: E) -> ProtectError {
    ProtectError("it cannot be encrypted".to_owned())
}

/// A recipient's public key, for key transport or key agreement.
enum Key {
    Rsa(PublicEncryptingKey),
    Ec(Point),
}

fn key(certificate: &[u8]) -> Result<Key, ProtectError> {
    if let Some(point) = Point::of(certificate)? {
        return Ok(Key::Ec(point));
    }
    let info = public_key_info(certificate).map_err(failed)?;
    PublicEncryptingKey::from_der(info.whole).map(Key::Rsa).map_err(|_| {
        let why = "mail can be encrypted for RSA keys of 2048 bits or more, P-256, P-384 and P-521 only";
        ProtectError::new(why)
    })
}

/// Whether mail can be encrypted for the owner.
pub(super) fn check(certificate: &[u8]) -> Result<(), ProtectError> {
    key(certificate).map(|_| ())
}

/// Returns the `RecipientInfo` that gives `secret` to the certificate's owner.
fn recipient_info(certificate: &[u8], secret: &[u8], format: Format) -> Result<Vec<u8>, ProtectError> {
    let key = match key(certificate)? {
        Key::Ec(point) => {
            let entry = point.recipient_info(certificate, secret);
            return entry.ok_or_else(|| failed(()));
        }
        Key::Rsa(key) => key,
    };
    let mut buffer = vec![0; key.key_size_bytes()];
    let (algorithm, encrypted_key) = if format.rsa_oaep {
        let key = OaepPublicEncryptingKey::new(key).map_err(failed)?;
        let encrypted = key.encrypt(&OAEP_SHA256_MGF1SHA256, secret, &mut buffer, None);
        (with_sha256(oid::RSA_OAEP, &[]), encrypted)
    } else {
        let key = Pkcs1PublicEncryptingKey::new(key).map_err(failed)?;
        (sequence(&[&object_id(oid::RSA), ber::NULL]), key.encrypt(secret, &mut buffer))
    };
    Ok(sequence(&[
        &ber::encode(ber::INTEGER, &[0]),
        &issuer_and_serial(certificate).map_err(failed)?,
        &algorithm,
        &ber::encode(ber::OCTET_STRING, encrypted_key.map_err(failed)?),
    ]))
}

/// Encrypts `bytes` in place. Returns the `AlgorithmIdentifier`, and the encoded tag if there is one.
fn encipher(bytes: &mut Vec<u8>, secret: &[u8], format: Format) -> Result<(Vec<u8>, Vec<u8>), ProtectError> {
    let octets = |bytes: &[u8]| ber::encode(ber::OCTET_STRING, bytes);
    if format.aes_gcm {
        let key = RandomizedNonceKey::new(&AES_256_GCM, secret).map_err(failed)?;
        let (nonce, tag) = key.seal_in_place_separate_tag(Aad::empty(), bytes).map_err(failed)?;
        // The tag has 16 bytes, and the default is 12 (RFC 5084 section 3.2).
        let parameters = sequence(&[&octets(nonce.as_ref()), &ber::encode(ber::INTEGER, &[16])]);
        return Ok((sequence(&[&object_id(oid::AES_256_GCM), &parameters]), octets(tag.as_ref())));
    }
    let cipher = UnboundCipherKey::new(&AES_256, secret).and_then(PaddedBlockEncryptingKey::cbc_pkcs7);
    let context = cipher.and_then(|cipher| cipher.encrypt(bytes)).map_err(failed)?;
    let DecryptionContext::Iv128(start) = &context else {
        return Err(failed(()));
    };
    Ok((sequence(&[&object_id(oid::AES_256_CBC), &octets(start.as_ref())]), Vec::new()))
}

pub(super) fn encrypt(mut bytes: Vec<u8>, certificates: &[&[u8]], format: Format) -> Result<Vec<u8>, ProtectError> {
    let mut secret = [0; AES_256_KEY_LEN];
    rand::fill(&mut secret).map_err(failed)?;
    let mut recipients =
        certificates.iter().map(|c| recipient_info(c, &secret, format)).collect::<Result<Vec<_>, _>>()?;
    recipients.sort();
    let has_agreement = recipients.iter().any(|r| r.first() == Some(&KEY_AGREE_RECIPIENT));
    // The versions are those of RFC 5083 section 2.1 and RFC 5652 section 6.1.
    let (kind, version) = if format.aes_gcm {
        (oid::AUTH_ENVELOPED_DATA, 0)
    } else {
        (oid::ENVELOPED_DATA, if has_agreement { 2 } else { 0 })
    };
    let (algorithm, tag) = encipher(&mut bytes, &secret, format)?;
    // Each value ends with the next one. The last of them is [0] IMPLICIT OCTET STRING, which the tag follows.
    let content = [object_id(oid::DATA), algorithm, ber::begin(0x80, &[], bytes.len())].concat();
    let data = [
        ber::encode(ber::INTEGER, &[version]),
        ber::encode(ber::SET, &recipients.concat()),
        ber::begin(ber::SEQUENCE, &content, bytes.len()),
    ];
    bytes.extend(tag);
    let long = bytes.len();
    let data = ber::begin(ber::SEQUENCE, &data.concat(), long);
    let info = [object_id(kind), ber::begin(ber::context(0), &data, long)];
    bytes.splice(..0, ber::begin(ber::SEQUENCE, &info.concat(), long));
    Ok(bytes)
}
