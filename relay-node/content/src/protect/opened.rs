//! Decrypts CMS objects for a domain (RFC 5652 section 6, RFC 5083). As in OpenPGP, whatever is
//! wrong has the same answer after the same work (RFC 3218 section 2.3).
use super::{
    ProtectError,
    agreement::{self, AgreementKey},
    error,
};
use crate::{
    ber::{self, Malformed, Reader, Value},
    cms::Signer,
    oid,
    openpgp::pkcs8,
};
use aws_lc_rs::{
    aead::{self, Aad, LessSafeKey, Nonce, UnboundKey},
    cipher::{
        AES_128, AES_192, AES_256, Algorithm, DecryptionContext, PaddedBlockDecryptingKey,
        UnboundCipherKey,
    },
    iv::FixedLength,
    rand,
    rsa::{
        OAEP_SHA1_MGF1SHA1, OAEP_SHA256_MGF1SHA256, OaepPrivateDecryptingKey,
        Pkcs1PrivateDecryptingKey, PrivateDecryptingKey,
    },
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use std::fmt;

/// Recipients of one message whose keys are tried.
const MOST_RECIPIENTS: usize = 1000;

/// A key, and the certificate by which senders know it.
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
    /// From PEM: the domain's certificate first, and its private key. No message repeats anything
    /// of the key.
    pub fn from_pem(certificates: &[u8], key: &[u8]) -> Result<Self, ProtectError> {
        const OTHER: &str = "S/MIME mail can be decrypted with RSA keys of 2048 bits or more, P-256, P-384 and P-521 only";
        let Some(Ok(certificate)) = CertificateDer::pem_slice_iter(certificates).next() else {
            return error("the certificate is missing or not in PEM");
        };
        let Ok(private) = PrivateKeyDer::from_pem_slice(key) else {
            return error("the key is missing or not in PEM");
        };
        let key = match AgreementKey::read(&certificate, &private)? {
            Some(key) => Key::Ec(key),
            None => {
                let key = match &private {
                    PrivateKeyDer::Pkcs1(key) => {
                        PrivateDecryptingKey::from_pkcs8(&pkcs8(key.secret_pkcs1_der()))
                    }
                    key => PrivateDecryptingKey::from_pkcs8(key.secret_der()),
                };
                Key::Rsa(key.or_else(|_| error(OTHER))?)
            }
        };
        Ok(Self {
            certificate: certificate.as_ref().to_vec(),
            key,
        })
    }

    /// The key of the content from one of the recipients' entries; empty if it cannot be had.
    /// `None`: it is for others.
    fn session(&self, recipient: Value<'_>) -> Result<Option<Vec<u8>>, Malformed> {
        match (&self.key, recipient.tag) {
            (Key::Rsa(key), ber::SEQUENCE) => {
                let mut recipient = recipient.inside();
                recipient.expect(ber::INTEGER)?;
                if !Signer::names(&recipient.next()?, &self.certificate)? {
                    return Ok(None);
                }
                let algorithm = recipient.expect(ber::SEQUENCE)?;
                let sealed = recipient.expect(ber::OCTET_STRING)?.octets()?;
                Ok(Some(
                    transported(key, algorithm, &sealed).unwrap_or_default(),
                ))
            }
            (Key::Ec(key), agreement::RECIPIENT) => key.open(recipient, &self.certificate),
            // Others are for keys of other kinds.
            _ => Ok(None),
        }
    }
}

/// The key of the content, if it was encrypted in this way; it may be anything if it was not for
/// us.
fn transported(
    private: &PrivateDecryptingKey,
    algorithm: Value<'_>,
    sealed: &[u8],
) -> Option<Vec<u8>> {
    let mut out = vec![0; private.key_size_bytes()];
    let mut algorithm = algorithm.inside();
    Some(match algorithm.expect(ber::OBJECT_ID).ok()?.content {
        oid::RSA => {
            let key = Pkcs1PrivateDecryptingKey::new(private.clone()).ok()?;
            key.decrypt(sealed, &mut out).ok()?.to_vec()
        }
        oid::RSA_OAEP => {
            let key = OaepPrivateDecryptingKey::new(private.clone()).ok()?;
            let with = match digest(algorithm).ok()? {
                oid::SHA1 => &OAEP_SHA1_MGF1SHA1,
                oid::SHA256 => &OAEP_SHA256_MGF1SHA256,
                _ => return None,
            };
            key.decrypt(with, sealed, &mut out, None).ok()?.to_vec()
        }
        _ => return None,
    })
}

/// The one that OAEP uses (RFC 4055 section 4.1).
fn digest(mut parameters: Reader<'_>) -> Result<&[u8], Malformed> {
    let mut parameters = parameters.expect(ber::SEQUENCE)?.inside();
    match parameters.optional(ber::context(0))? {
        Some(named) => {
            let mut named = named.inside().expect(ber::SEQUENCE)?.inside();
            Ok(named.expect(ber::OBJECT_ID)?.content)
        }
        None => Ok(oid::SHA1),
    }
}

enum Cipher {
    Cbc(&'static Algorithm),
    Gcm(&'static aead::Algorithm),
}

impl Cipher {
    /// AES by its last octet (RFC 3565, RFC 5084), with the length of its key.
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

/// The content of an encrypted object; `None`: it is not for this key, or damaged.
pub(super) fn open(object: &[u8], key: &DecryptionKey) -> Option<Vec<u8>> {
    parse(object, key).ok().flatten()
}

fn parse(object: &[u8], ours: &DecryptionKey) -> Result<Option<Vec<u8>>, Malformed> {
    let mut info = Reader(object).expect(ber::SEQUENCE)?.inside();
    let kind = info.expect(ber::OBJECT_ID)?.content;
    let data = info
        .expect(ber::context(0))?
        .inside()
        .expect(ber::SEQUENCE)?;
    if !matches!(kind, oid::ENVELOPED_DATA | oid::AUTH_ENVELOPED_DATA) {
        return Ok(None);
    }
    let mut parts = data.inside();
    parts.expect(ber::INTEGER)?;
    parts.optional(ber::context(0))?;
    let mut recipients = parts.expect(ber::SET)?.inside();
    let mut content = parts.expect(ber::SEQUENCE)?.inside();
    content.expect(ber::OBJECT_ID)?;
    let mut algorithm = content.expect(ber::SEQUENCE)?.inside();
    let cipher = Cipher::by_oid(algorithm.expect(ber::OBJECT_ID)?.content);
    let Some((cipher, length)) = cipher else {
        return Ok(None);
    };
    // [0] IMPLICIT OCTET STRING, whole or in pieces.
    let mut octets = content.next()?.octets()?.into_owned();

    let mut session = None;
    for _ in 0..MOST_RECIPIENTS {
        if recipients.is_empty() {
            break;
        }
        if let Some(found) = ours.session(recipients.next()?)? {
            // Stands for one that cannot be opened, so that the work below is done in any case.
            let mut random = vec![0; length];
            rand::fill(&mut random).map_err(|_| Malformed)?;
            session = Some(
                Some(found)
                    .filter(|key| key.len() == length)
                    .unwrap_or(random),
            );
            break;
        }
    }
    let Some(session) = session else {
        return Ok(None);
    };
    match cipher {
        Cipher::Cbc(aes) => {
            let start: [u8; 16] = algorithm
                .expect(ber::OCTET_STRING)?
                .content
                .try_into()
                .map_err(|_| Malformed)?;
            let key = UnboundCipherKey::new(aes, &session);
            let key = key.and_then(PaddedBlockDecryptingKey::cbc_pkcs7);
            let start = DecryptionContext::Iv128(FixedLength::from(start));
            let open =
                key.and_then(|key| key.decrypt(&mut octets, start).map(|open| open.to_vec()));
            Ok(open.ok())
        }
        Cipher::Gcm(aes) => {
            let mut parameters = algorithm.expect(ber::SEQUENCE)?.inside();
            let nonce = parameters.expect(ber::OCTET_STRING)?.content;
            // What is authenticated beside the content is a set (RFC 5083 section 2.2).
            let beside = parts.optional(ber::context(1))?;
            let beside = beside.map(|set| set.retagged(ber::SET)).transpose()?;
            octets.extend_from_slice(parts.expect(ber::OCTET_STRING)?.content);
            let key = UnboundKey::new(aes, &session).map(LessSafeKey::new);
            let nonce = Nonce::try_assume_unique_for_key(nonce);
            let (Ok(key), Ok(nonce)) = (key, nonce) else {
                return Ok(None);
            };
            let beside = Aad::from(beside.unwrap_or_default());
            let open = key.open_in_place(nonce, beside, &mut octets);
            Ok(open.ok().map(|open| open.to_vec()))
        }
    }
}
