//! Builds CMS EnvelopedData (RFC 5652 section 6) with AES-256 in CBC mode, which every mail program
//! reads. Changes are detected only if the content is also signed.
use super::{
    ProtectError,
    agreement::{KEY_AGREE_RECIPIENT, Point},
    issuer_and_serial, public_key_info,
};
use crate::{ber, oid};
use aws_lc_rs::{
    cipher::{
        AES_256, AES_256_KEY_LEN, DecryptionContext, PaddedBlockEncryptingKey, UnboundCipherKey,
    },
    rand,
    rsa::{Pkcs1PublicEncryptingKey, PublicEncryptingKey},
};

fn failed<E>(_: E) -> ProtectError {
    ProtectError("it cannot be encrypted".to_owned())
}

/// A recipient's public key, for key transport or key agreement.
enum Key {
    Rsa(Pkcs1PublicEncryptingKey),
    Ec(Point),
}

fn key(certificate: &[u8]) -> Result<Key, ProtectError> {
    if let Some(point) = Point::of(certificate)? {
        return Ok(Key::Ec(point));
    }
    let info = public_key_info(certificate).map_err(failed)?;
    PublicEncryptingKey::from_der(info.whole)
        .ok()
        .and_then(|key| Pkcs1PublicEncryptingKey::new(key).ok())
        .map(Key::Rsa)
        .ok_or_else(|| {
            let why = "mail can be encrypted for RSA keys of 2048 bits or more, P-256, P-384 and P-521 only";
            ProtectError::new(why)
        })
}

/// Whether mail can be encrypted for the owner.
pub(super) fn check(certificate: &[u8]) -> Result<(), ProtectError> {
    key(certificate).map(|_| ())
}

/// Returns the `RecipientInfo` that gives `secret` to the certificate's owner.
fn recipient_info(certificate: &[u8], secret: &[u8]) -> Result<Vec<u8>, ProtectError> {
    let key = match key(certificate)? {
        Key::Ec(point) => {
            let entry = point.recipient_info(certificate, secret);
            return entry.ok_or_else(|| failed(()));
        }
        Key::Rsa(key) => key,
    };
    let mut buffer = vec![0; key.ciphertext_size()];
    let encrypted_key = key.encrypt(secret, &mut buffer).map_err(failed)?;
    let algorithm = [&ber::encode(ber::OBJECT_ID, oid::RSA)[..], &[5, 0]].concat();
    let parts = [
        ber::encode(ber::INTEGER, &[0]),
        issuer_and_serial(certificate).map_err(failed)?,
        ber::encode(ber::SEQUENCE, &algorithm),
        ber::encode(ber::OCTET_STRING, encrypted_key),
    ];
    Ok(ber::encode(ber::SEQUENCE, &parts.concat()))
}

pub(super) fn encrypt(content: Vec<u8>, certificates: &[&[u8]]) -> Result<Vec<u8>, ProtectError> {
    let id = |bytes| ber::encode(ber::OBJECT_ID, bytes);
    let sequence = |parts: &[&[u8]]| ber::encode(ber::SEQUENCE, &parts.concat());
    let mut secret = [0; AES_256_KEY_LEN];
    rand::fill(&mut secret).map_err(failed)?;
    let recipients = certificates.iter().map(|c| recipient_info(c, &secret));
    let mut recipients = recipients.collect::<Result<Vec<_>, _>>()?;
    // RFC 5652 section 6.1.
    let version = if recipients
        .iter()
        .any(|r| r.first() == Some(&KEY_AGREE_RECIPIENT))
    {
        2
    } else {
        0
    };
    recipients.sort();
    let cipher =
        UnboundCipherKey::new(&AES_256, &secret).and_then(PaddedBlockEncryptingKey::cbc_pkcs7);
    let mut bytes = content;
    let context = cipher
        .and_then(|cipher| cipher.encrypt(&mut bytes))
        .map_err(failed)?;
    let DecryptionContext::Iv128(start) = &context else {
        return Err(failed(()));
    };
    let algorithm = sequence(&[
        &id(oid::AES_256_CBC),
        &ber::encode(ber::OCTET_STRING, start.as_ref()),
    ]);
    // Each value ends with the next one. The last of them is [0] IMPLICIT OCTET STRING.
    let long = bytes.len();
    let content = [id(oid::DATA), algorithm, ber::begin(0x80, &[], long)].concat();
    let data = [
        ber::encode(ber::INTEGER, &[version]),
        ber::encode(ber::SET, &recipients.concat()),
        ber::begin(ber::SEQUENCE, &content, long),
    ];
    let data = ber::begin(ber::SEQUENCE, &data.concat(), long);
    let info = [
        id(oid::ENVELOPED_DATA),
        ber::begin(ber::context(0), &data, long),
    ];
    bytes.splice(..0, ber::begin(ber::SEQUENCE, &info.concat(), long));
    Ok(bytes)
}
