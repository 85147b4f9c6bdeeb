//! Key agreement for recipients with elliptic curve keys (RFC 5753). A key that is derived from an
//! ephemeral-static ECDH secret wraps the content-encryption key.
use super::{ProtectError, error, issuer_and_serial, public_key_info};
use crate::{
    ber::{self, Malformed, Value},
    certificate::{Certificate, KeyUsage},
    cms::Signer,
    keys::{Curve, PublicKey},
    oid,
};
use aes_kw::{IV_LEN, KeyInit, KwAes128, KwAes192, KwAes256, KwpAes128, KwpAes192, KwpAes256};
use aws_lc_rs::{
    agreement::{self, ECDH_P256, ECDH_P384, ECDH_P521, EphemeralPrivateKey, PrivateKey, UnparsedPublicKey},
    digest::{self, SHA1_FOR_LEGACY_USE_ONLY, SHA224, SHA256, SHA384, SHA512, digest},
    rand::SystemRandom,
};
use rustls_pki_types::PrivateKeyDer;
use zeroize::Zeroizing;

/// `KeyAgreeRecipientInfo` among the recipients (RFC 5652 section 6.2).
pub(super) const KEY_AGREE_RECIPIENT: u8 = ber::context(1);
/// The maximum number of recipients that are searched in one such entry.
const MAX_RECIPIENTS: usize = 1000;

/// A recipient's public key.
pub(super) struct Point {
    curve: Curve,
    bytes: Vec<u8>,
}

fn algorithm(curve: Curve) -> &'static agreement::Algorithm {
    match curve {
        Curve::P256 => &ECDH_P256,
        Curve::P384 => &ECDH_P384,
        Curve::P521 => &ECDH_P521,
    }
}

impl Point {
    /// Returns the certificate's elliptic curve key, or `None` if it has another type of key.
    pub(super) fn of(certificate: &[u8]) -> Result<Option<Self>, ProtectError> {
        let info = public_key_info(certificate).and_then(|info| PublicKey::from_spki(info.whole));
        let Ok(PublicKey::Ec(curve, bytes)) = info else {
            return Ok(None);
        };
        if !Certificate::parse(certificate).is_ok_and(|c| c.allows(KeyUsage::KeyAgreement)) {
            return error("its keyUsage lacks keyAgreement, so it is not for encryption");
        }
        Ok(Some(Self { curve, bytes }))
    }

    /// Returns the `KeyAgreeRecipientInfo` that gives `session` to the certificate's owner.
    pub(super) fn recipient_info(&self, certificate: &[u8], session: &[u8]) -> Option<Vec<u8>> {
        let id = |bytes: &[u8]| ber::encode(ber::OBJECT_ID, bytes);
        let sequence = |parts: &[&[u8]]| ber::encode(ber::SEQUENCE, &parts.concat());
        let (curve, scheme, hash) = match self.curve {
            Curve::P256 => (oid::P256, 1, &SHA256),
            Curve::P384 => (oid::P384, 2, &SHA384),
            Curve::P521 => (oid::P521, 3, &SHA512),
        };
        let own = EphemeralPrivateKey::generate(algorithm(self.curve), &SystemRandom::new()).ok()?;
        let public = own.compute_public_key().ok()?;
        let wrap = sequence(&[&id(&[oid::AES, &[45]].concat())]);
        let theirs = UnparsedPublicKey::new(algorithm(self.curve), &self.bytes);
        let wrapped = agreement::agree_ephemeral(own, theirs, (), |shared| {
            let key = wrapping_key(hash, 32, shared, &wrap, None).ok_or(())?;
            let key = KwAes256::new_from_slice(&key).map_err(drop)?;
            let mut buffer = vec![0; session.len() + IV_LEN];
            key.wrap_key(session, &mut buffer).map(<[u8]>::to_vec).map_err(drop)
        });
        let recipient =
            sequence(&[&issuer_and_serial(certificate).ok()?, &ber::encode(ber::OCTET_STRING, &wrapped.ok()?)]);
        // originatorKey, which is [1] IMPLICIT.
        let public =
            [sequence(&[&id(oid::EC), &id(curve)]), ber::encode(ber::BIT_STRING, &[&[0], public.as_ref()].concat())];
        let originator = ber::encode(ber::context(1), &public.concat());
        let parts = [
            ber::encode(ber::INTEGER, &[3]),
            ber::encode(ber::context(0), &originator),
            sequence(&[&id(&[oid::ECDH, &[scheme]].concat()), &wrap]),
            sequence(&[&recipient]),
        ];
        Some(ber::encode(KEY_AGREE_RECIPIENT, &parts.concat()))
    }
}

/// The private key that belongs to a [`Point`].
pub(super) struct AgreementKey(Curve, PrivateKey);

impl AgreementKey {
    /// Returns the key if it is that of `public`.
    pub(super) fn read(public: &PublicKey, key: &PrivateKeyDer<'_>) -> Option<Self> {
        let PublicKey::Ec(curve, point) = public else {
            return None;
        };
        let key = PrivateKey::from_private_key_der(algorithm(*curve), key.secret_der()).ok()?;
        let own = key.compute_public_key().ok()?;
        (own.as_ref() == point).then_some(Self(*curve, key))
    }

    /// Returns the content-encryption key from an entry that names `certificate`, or an empty key
    /// if unwrapping fails. `None` means that the entry is for other recipients.
    pub(super) fn open(&self, recipient: Value<'_>, certificate: &[u8]) -> Result<Option<Vec<u8>>, Malformed> {
        let mut parts = recipient.inside();
        parts.expect(ber::INTEGER)?;
        let originator = parts.expect(ber::context(0))?.inside().next()?;
        let material = parts.optional(ber::context(1))?;
        let material = material.map(|m| m.inside().expect(ber::OCTET_STRING));
        let material = material.transpose()?;
        let scheme = parts.expect(ber::SEQUENCE)?;
        let mut recipients = parts.expect(ber::SEQUENCE)?.inside();
        for _ in 0..MAX_RECIPIENTS {
            if recipients.is_empty() {
                break;
            }
            let mut one = recipients.expect(ber::SEQUENCE)?.inside();
            let mut named = one.next()?;
            if named.tag == ber::context(0) {
                // RecipientKeyIdentifier may have a date after the identifier.
                named = named.inside().expect(ber::OCTET_STRING)?;
            }
            if Signer::names(&named, certificate)? {
                let encrypted_key = one.expect(ber::OCTET_STRING)?.octet_string()?;
                let material = material.map(|m| m.content);
                let session = self.session(originator, scheme, material, &encrypted_key);
                return Ok(Some(session.unwrap_or_default()));
            }
        }
        Ok(None)
    }

    fn session(
        &self,
        originator: Value<'_>,
        scheme: Value<'_>,
        material: Option<&[u8]>,
        encrypted_key: &[u8],
    ) -> Option<Vec<u8>> {
        // Only ephemeral keys are supported: a static one would need the sender's certificate.
        (originator.tag == ber::context(1)).then_some(())?;
        let mut public = originator.inside();
        public.expect(ber::SEQUENCE).ok()?;
        let [0, point @ ..] = public.expect(ber::BIT_STRING).ok()?.content else {
            return None;
        };
        let mut scheme = scheme.inside();
        // The cofactor of the NIST curves is 1, so both variants give the same secret.
        let hash = match scheme.expect(ber::OBJECT_ID).ok()?.content {
            oid::ECDH_SHA1 | oid::ECDH_COFACTOR_SHA1 => &SHA1_FOR_LEGACY_USE_ONLY,
            id => match id.strip_prefix(oid::ECDH).or(id.strip_prefix(oid::ECDH_COFACTOR))? {
                [0] => &SHA224,
                [1] => &SHA256,
                [2] => &SHA384,
                [3] => &SHA512,
                _ => return None,
            },
        };
        let wrap = scheme.expect(ber::SEQUENCE).ok()?;
        let id = wrap.inside().expect(ber::OBJECT_ID).ok()?.content;
        // AES key wrap without padding (RFC 3394) and with it (RFC 5649).
        let (length, is_padded) = match id.strip_prefix(oid::AES)? {
            [last @ (5 | 8)] => (16, *last == 8),
            [last @ (25 | 28)] => (24, *last == 28),
            [last @ (45 | 48)] => (32, *last == 48),
            _ => return None,
        };
        let theirs = UnparsedPublicKey::new(algorithm(self.0), point);
        let key = agreement::agree(&self.1, theirs, (), |shared| {
            wrapping_key(hash, length, shared, wrap.whole, material).ok_or(())
        });
        // A wrapped AES key has 8 bytes more than the key.
        matches!(encrypted_key.len(), 24 | 32 | 40).then_some(())?;
        unwrap_key(&key.ok()?, is_padded, encrypted_key)
    }
}

fn unwrap_key(key: &[u8], is_padded: bool, wrapped: &[u8]) -> Option<Vec<u8>> {
    let mut buffer = Zeroizing::new(vec![0; wrapped.len()]);
    let unwrapped = match (key.len(), is_padded) {
        (16, false) => KwAes128::new_from_slice(key).ok()?.unwrap_key(wrapped, &mut buffer),
        (24, false) => KwAes192::new_from_slice(key).ok()?.unwrap_key(wrapped, &mut buffer),
        (_, false) => KwAes256::new_from_slice(key).ok()?.unwrap_key(wrapped, &mut buffer),
        (16, true) => KwpAes128::new_from_slice(key).ok()?.unwrap_key(wrapped, &mut buffer),
        (24, true) => KwpAes192::new_from_slice(key).ok()?.unwrap_key(wrapped, &mut buffer),
        (_, true) => KwpAes256::new_from_slice(key).ok()?.unwrap_key(wrapped, &mut buffer),
    };
    unwrapped.ok().map(<[u8]>::to_vec)
}

/// Derives a key-encryption key of `length` bytes from the shared secret (RFC 5753 section 7.2,
/// SEC 1 section 3.6.1). `wrap` identifies the key wrap, and `material` is the sender's optional
/// keying material.
fn wrapping_key(
    hash: &'static digest::Algorithm,
    length: usize,
    shared: &[u8],
    wrap: &[u8],
    material: Option<&[u8]>,
) -> Option<Vec<u8>> {
    let explicit = |n, bytes| ber::encode(ber::context(n), &ber::encode(ber::OCTET_STRING, bytes));
    let bits = u32::try_from(length * 8).ok()?;
    let mut info = wrap.to_vec();
    info.extend(material.map(|m| explicit(0, m)).unwrap_or_default());
    info.extend(explicit(2, &bits.to_be_bytes()));
    let info = ber::encode(ber::SEQUENCE, &info);
    let blocks = (1..=2u32).flat_map(|counter| {
        let input = [shared, &counter.to_be_bytes(), &info].concat();
        digest(hash, &input).as_ref().to_vec()
    });
    Some(blocks.take(length).collect())
}
