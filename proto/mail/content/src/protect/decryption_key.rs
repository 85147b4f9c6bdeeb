//! Decrypts CMS objects for a domain (RFC 5652 section 6, RFC 5083). Every failure gives the same
//! result after the same work, so that a sender gets no oracle (RFC 3218 section 2.3).
use super::{
    NotDecrypted, ProtectError,
    agreement::{self, AgreementKey},
    error, public_key_info,
};
use crate::{
    ber::{self, Malformed, Reader, Value},
    cms::Signer,
    keys::{self, PublicKey},
    oid, saved,
};
use aws_lc_rs::{
    aead::{self, Aad, LessSafeKey, Nonce, UnboundKey},
    cipher::{AES_128, AES_192, AES_256, Algorithm, DecryptionContext, PaddedBlockDecryptingKey, UnboundCipherKey},
    encoding::AsDer,
    iv::FixedLength,
    rand,
    rsa::{
        OAEP_SHA1_MGF1SHA1, OAEP_SHA256_MGF1SHA256, OAEP_SHA384_MGF1SHA384, OAEP_SHA512_MGF1SHA512, OaepAlgorithm,
        OaepPrivateDecryptingKey, Pkcs1PrivateDecryptingKey, PrivateDecryptingKey,
    },
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use std::fmt;

/// The maximum number of recipient entries that are searched for our key.
pub(super) const MAX_RECIPIENTS: usize = 1000;

/// A private key for decryption, with the certificate by which senders identify it.
pub struct DecryptionKey {
    certificate: Vec<u8>,
    key: Key,
}

enum Key {
    Rsa(PrivateDecryptingKey),
    Ec(AgreementKey),
}

impl fmt::Debug for DecryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DecryptionKey(..)")
    }
}

impl DecryptionKey {
    /// Reads a private key and its certificate from PEM. Other certificates, such as those of the
    /// issuers, may stand before or after it. No error repeats anything of the key.
    pub fn from_pem(certificates: &[u8], key: &[u8]) -> Result<Self, ProtectError> {
        let certificates = saved::pem(certificates);
        let certificates = CertificateDer::pem_slice_iter(&certificates);
        let certificates: Vec<_> = certificates.map_while(Result::ok).collect();
        if certificates.is_empty() {
            return error("the certificate is missing or not in PEM");
        }
        let Ok(private) = PrivateKeyDer::from_pem_slice(&saved::text(key)) else {
            return error("the key is missing or not in PEM");
        };
        let rsa = rsa_key(&private);
        let mut refusal = None;
        for certificate in certificates {
            let info = public_key_info(&certificate);
            let Ok(public) = info.and_then(|info| PublicKey::from_spki(info.whole)) else {
                continue;
            };
            let key = match &rsa {
                Some((key, own)) => (*own == public).then(|| Key::Rsa(key.clone())),
                None => AgreementKey::read(&public, &private).map(Key::Ec),
            };
            match (key, agreement::Point::of(&certificate)) {
                (None, _) => {}
                (Some(_), Err(why)) => refusal = Some(why),
                (Some(key), Ok(_)) => {
                    let certificate = certificate.to_vec();
                    return Ok(Self { certificate, key });
                }
            }
        }
        Err(refusal.unwrap_or_else(|| {
            ProtectError::new(
                "the key is not that of any of the certificates, or cannot decrypt: \
                 S/MIME needs RSA of 2048 bits or more, P-256, P-384 or P-521",
            )
        }))
    }

    /// Returns the content-encryption key from a `RecipientInfo`, or an empty key if decryption
    /// fails. `None` means that the entry is for another recipient.
    fn content_key(&self, recipient: Value<'_>) -> Result<Option<Vec<u8>>, Malformed> {
        match (&self.key, recipient.tag) {
            (Key::Rsa(key), ber::SEQUENCE) => {
                let mut recipient = recipient.inside();
                recipient.expect(ber::INTEGER)?;
                if !Signer::names(&recipient.next()?, &self.certificate)? {
                    return Ok(None);
                }
                let algorithm = recipient.expect(ber::SEQUENCE)?;
                let encrypted_key = recipient.expect(ber::OCTET_STRING)?.octet_string()?;
                Ok(Some(decrypt_key(key, algorithm, &encrypted_key).unwrap_or_default()))
            }
            (Key::Ec(key), agreement::KEY_AGREE_RECIPIENT) => key.open(recipient, &self.certificate),
            // The entry is for another type of key.
            _ => Ok(None),
        }
    }
}

/// Returns an RSA key with its public half, or `None` for any other key.
fn rsa_key(private: &PrivateKeyDer<'_>) -> Option<(PrivateDecryptingKey, PublicKey)> {
    let key = match private {
        PrivateKeyDer::Pkcs1(key) => {
            let key = aws_lc_rs::rsa::KeyPair::from_der(key.secret_pkcs1_der()).ok()?;
            PrivateDecryptingKey::from_pkcs8(key.as_der().ok()?.as_ref()).ok()?
        }
        key => PrivateDecryptingKey::from_pkcs8(key.secret_der()).ok()?,
    };
    let public = PublicKey::from_spki(key.public_key().as_der().ok()?.as_ref()).ok()?;
    Some((key, public))
}

/// Decrypts the content-encryption key of a `KeyTransRecipientInfo`.
fn decrypt_key(private: &PrivateDecryptingKey, algorithm: Value<'_>, encrypted_key: &[u8]) -> Option<Vec<u8>> {
    let mut out = vec![0; private.key_size_bytes()];
    let mut algorithm = algorithm.inside();
    Some(match algorithm.expect(ber::OBJECT_ID).ok()?.content {
        oid::RSA => {
            let key = Pkcs1PrivateDecryptingKey::new(private.clone()).ok()?;
            key.decrypt(encrypted_key, &mut out).ok()?.to_vec()
        }
        oid::RSA_OAEP => {
            let key = OaepPrivateDecryptingKey::new(private.clone()).ok()?;
            let (with, label) = oaep_parameters(algorithm)?;
            key.decrypt(with, encrypted_key, &mut out, label).ok()?.to_vec()
        }
        _ => return None,
    })
}

/// Returns the digest and the label of OAEP (RFC 4055 section 4.1). aws-lc-rs has four digests, each
/// with the same one in MGF1. No other code may compute with the private key, so the rest is refused.
fn oaep_parameters(mut algorithm: Reader<'_>) -> Option<(&'static OaepAlgorithm, Option<&[u8]>)> {
    let mut fields = algorithm.expect(ber::SEQUENCE).ok()?.inside();
    let with = match keys::digests(&mut fields).ok()? {
        (oid::SHA1, oid::SHA1) => &OAEP_SHA1_MGF1SHA1,
        (oid::SHA256, oid::SHA256) => &OAEP_SHA256_MGF1SHA256,
        (oid::SHA384, oid::SHA384) => &OAEP_SHA384_MGF1SHA384,
        (oid::SHA512, oid::SHA512) => &OAEP_SHA512_MGF1SHA512,
        _ => return None,
    };
    let Some(source) = fields.optional(ber::context(2)).ok()? else {
        return Some((with, None));
    };
    let mut source = source.inside().expect(ber::SEQUENCE).ok()?.inside();
    source.expect(ber::OBJECT_ID).ok()?;
    Some((with, Some(source.expect(ber::OCTET_STRING).ok()?.content)))
}

enum Cipher {
    Cbc(&'static Algorithm),
    Gcm(&'static aead::Algorithm),
}

impl Cipher {
    /// Returns the mode of AES (RFC 3565, RFC 5084), with the length of its key.
    fn by_oid(id: &[u8]) -> Option<(Self, usize)> {
        Some(match id.strip_prefix(oid::AES)? {
            [2] => (Self::Cbc(&AES_128), 16),
            [22] => (Self::Cbc(&AES_192), 24),
            [42] => (Self::Cbc(&AES_256), 32),
            [6] => (Self::Gcm(&aead::AES_128_GCM), 16),
            [26] => (Self::Gcm(&aead::AES_192_GCM), 24),
            [46] => (Self::Gcm(&aead::AES_256_GCM), 32),
            _ => return None,
        })
    }
}

/// Returns the plaintext of a CMS object, or `None` if it is damaged or not for this key.
pub(super) fn open(object: &[u8], key: &DecryptionKey) -> Option<Vec<u8>> {
    parse(object, key).ok().flatten()
}

/// Returns why an object was not decrypted, from its unencrypted parameters alone. No key is used.
pub(super) fn public_reason(object: &[u8]) -> NotDecrypted {
    let reason = || {
        let Some(mut enveloped) = EnvelopedData::parse(object).ok()? else {
            return Some(NotDecrypted::NotMimeEncrypted);
        };
        let cipher = enveloped.algorithm.expect(ber::OBJECT_ID).ok()?.content;
        if Cipher::by_oid(cipher).is_none() {
            return Some(NotDecrypted::SmimeCipher(unsupported_cipher_name(cipher)));
        }
        let mut recipients = (0..MAX_RECIPIENTS).map_while(|_| enveloped.recipients.next().ok());
        let has_oaep = recipients.any(|entry| has_unsupported_oaep(entry).unwrap_or(false));
        has_oaep.then_some(NotDecrypted::OaepDigests)
    };
    reason().unwrap_or(NotDecrypted::NoKeyOrDamaged)
}

fn unsupported_cipher_name(id: &[u8]) -> &'static str {
    match (id, id.strip_prefix(oid::AES)) {
        (oid::DES_EDE3_CBC, _) => "3DES",
        (oid::RC2_CBC, _) => "RC2",
        (oid::CHACHA20_POLY1305, _) => "ChaCha20-Poly1305",
        (_, Some([1 | 21 | 41])) => "AES in ECB mode",
        (_, Some([3 | 23 | 43])) => "AES in OFB mode",
        (_, Some([4 | 24 | 44])) => "AES in CFB mode",
        _ => "a cipher that is not supported",
    }
}

/// Whether a `RecipientInfo` has RSA-OAEP with parameters that [`oaep_parameters`] refuses.
fn has_unsupported_oaep(recipient: Value<'_>) -> Result<bool, Malformed> {
    let mut fields = recipient.inside();
    fields.expect(ber::INTEGER)?;
    fields.next()?;
    let mut algorithm = fields.expect(ber::SEQUENCE)?.inside();
    let is_oaep = algorithm.expect(ber::OBJECT_ID)?.content == oid::RSA_OAEP;
    Ok(is_oaep && oaep_parameters(algorithm).is_none())
}

/// The unread fields of `EnvelopedData` or `AuthEnvelopedData`.
pub(super) struct EnvelopedData<'a> {
    pub(super) recipients: Reader<'a>,
    /// The identifier of the content cipher, and its parameters.
    algorithm: Reader<'a>,
    /// The encrypted content.
    content: Reader<'a>,
    /// The attributes and the authentication tag that follow the content.
    trailer: Reader<'a>,
}

impl<'a> EnvelopedData<'a> {
    /// Returns `None` for another type of CMS object.
    pub(super) fn parse(object: &'a [u8]) -> Result<Option<Self>, Malformed> {
        let mut info = Reader(object).expect(ber::SEQUENCE)?.inside();
        let content_type = info.expect(ber::OBJECT_ID)?.content;
        if !matches!(content_type, oid::ENVELOPED_DATA | oid::AUTH_ENVELOPED_DATA) {
            return Ok(None);
        }
        let mut explicit = info.expect(ber::context(0))?.inside();
        let mut fields = explicit.expect(ber::SEQUENCE)?.inside();
        fields.expect(ber::INTEGER)?;
        fields.optional(ber::context(0))?;
        let recipients = fields.expect(ber::SET)?.inside();
        let mut content = fields.expect(ber::SEQUENCE)?.inside();
        content.expect(ber::OBJECT_ID)?;
        let algorithm = content.expect(ber::SEQUENCE)?.inside();
        Ok(Some(Self { recipients, algorithm, content, trailer: fields }))
    }
}

fn parse(object: &[u8], ours: &DecryptionKey) -> Result<Option<Vec<u8>>, Malformed> {
    let Some(EnvelopedData { mut recipients, mut algorithm, mut content, mut trailer }) = EnvelopedData::parse(object)?
    else {
        return Ok(None);
    };
    let cipher = Cipher::by_oid(algorithm.expect(ber::OBJECT_ID)?.content);
    let Some((cipher, length)) = cipher else {
        return Ok(None);
    };
    // [0] IMPLICIT OCTET STRING, whole or in pieces.
    let mut buffer = content.next()?.octet_string()?.into_owned();

    let mut session = None;
    for _ in 0..MAX_RECIPIENTS {
        if recipients.is_empty() {
            break;
        }
        if let Some(found) = ours.content_key(recipients.next()?)? {
            // A random key replaces one that does not decrypt, so the work below is always done.
            let mut random = vec![0; length];
            rand::fill(&mut random).map_err(|_| Malformed)?;
            session = Some(Some(found).filter(|key| key.len() == length).unwrap_or(random));
            break;
        }
    }
    let Some(session) = session else {
        return Ok(None);
    };
    match cipher {
        Cipher::Cbc(aes) => {
            let start: [u8; 16] = algorithm.expect(ber::OCTET_STRING)?.content.try_into().map_err(|_| Malformed)?;
            let key = UnboundCipherKey::new(aes, &session);
            let key = key.and_then(PaddedBlockDecryptingKey::cbc_pkcs7);
            let start = DecryptionContext::Iv128(FixedLength::from(start));
            let open = key.and_then(|key| key.decrypt(&mut buffer, start).map(|open| open.to_vec()));
            Ok(open.ok())
        }
        Cipher::Gcm(aes) => {
            let mut parameters = algorithm.expect(ber::SEQUENCE)?.inside();
            let nonce = parameters.expect(ber::OCTET_STRING)?.content;
            // The associated data is the authenticated attributes, tagged as a SET (RFC 5083 section 2.2).
            let associated = trailer.optional(ber::context(1))?;
            let associated = associated.map(|set| set.retagged(ber::SET)).transpose()?;
            buffer.extend_from_slice(trailer.expect(ber::OCTET_STRING)?.content);
            let key = UnboundKey::new(aes, &session).map(LessSafeKey::new);
            let nonce = Nonce::try_assume_unique_for_key(nonce);
            let (Ok(key), Ok(nonce)) = (key, nonce) else {
                return Ok(None);
            };
            let associated = Aad::from(associated.unwrap_or_default());
            let open = key.open_in_place(nonce, associated, &mut buffer);
            Ok(open.ok().map(|open| open.to_vec()))
        }
    }
}
