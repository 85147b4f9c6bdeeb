//! The key of a content for owners of keys on elliptic curves (RFC 5753): what both sides can
//! compute from their own private key and the other's public one wraps it.
use super::{ProtectError, error, issuer_and_serial, public_key_info};
use crate::{
    ber::{self, Malformed, Value},
    certificate,
    cms::Signer,
    keys::{Curve, PublicKey},
    oid,
};
use aws_lc_rs::{
    agreement::{
        self, ECDH_P256, ECDH_P384, ECDH_P521, EphemeralPrivateKey, PrivateKey, UnparsedPublicKey,
    },
    digest::{self, SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA384, SHA512, digest},
    key_wrap::{AES_128, AES_256, AesBlockCipher, AesKek, BlockCipher, KeyWrap},
    rand::SystemRandom,
};
use rustls_pki_types::PrivateKeyDer;

/// `KeyAgreeRecipientInfo` among the recipients (RFC 5652 section 6.2).
pub(super) const RECIPIENT: u8 = ber::context(1);
/// Recipients of one such entry that are looked at.
const MOST_RECIPIENTS: usize = 1000;

/// Mail can be encrypted for its owner.
pub(super) struct Point {
    curve: Curve,
    octets: Vec<u8>,
}

fn algorithm(curve: Curve) -> &'static agreement::Algorithm {
    match curve {
        Curve::P256 => &ECDH_P256,
        Curve::P384 => &ECDH_P384,
        Curve::P521 => &ECDH_P521,
    }
}

impl Point {
    /// `None`: the certificate has a key of another kind.
    pub(super) fn of(certificate: &[u8]) -> Result<Option<Self>, ProtectError> {
        let info = public_key_info(certificate).and_then(|info| PublicKey::from_spki(info.whole));
        let Ok(PublicKey::Ec(curve, octets)) = info else {
            return Ok(None);
        };
        // Many people have another one for signatures.
        if !certificate::may_agree(certificate) {
            return error("its keyUsage lacks keyAgreement, so it is not for encryption");
        }
        Ok(Some(Self { curve, octets }))
    }

    /// The entry of the certificate's owner among the recipients.
    pub(super) fn seal(&self, certificate: &[u8], session: &[u8]) -> Option<Vec<u8>> {
        let id = |octets: &[u8]| ber::encode(ber::OBJECT_ID, octets);
        let sequence = |parts: &[&[u8]]| ber::encode(ber::SEQUENCE, &parts.concat());
        let (curve, scheme, hash) = match self.curve {
            Curve::P256 => (oid::P256, 1, &SHA256),
            Curve::P384 => (oid::P384, 2, &SHA384),
            Curve::P521 => (oid::P521, 3, &SHA512),
        };
        let own =
            EphemeralPrivateKey::generate(algorithm(self.curve), &SystemRandom::new()).ok()?;
        let public = own.compute_public_key().ok()?;
        let wrap = sequence(&[&id(&[oid::AES, &[45]].concat())]);
        let theirs = UnparsedPublicKey::new(algorithm(self.curve), &self.octets);
        let wrapped = agreement::agree_ephemeral(own, theirs, (), |shared| {
            let key = wrapping_key((hash, &AES_256), shared, &wrap, None).ok_or(())?;
            let mut out = vec![0; session.len() + 8];
            key.wrap(session, &mut out)
                .map(|w| w.to_vec())
                .map_err(|_| ())
        });
        let recipient = sequence(&[
            &issuer_and_serial(certificate).ok()?,
            &ber::encode(ber::OCTET_STRING, &wrapped.ok()?),
        ]);
        // originatorKey, which is [1] IMPLICIT.
        let public = [
            sequence(&[&id(oid::EC), &id(curve)]),
            ber::encode(ber::BIT_STRING, &[&[0], public.as_ref()].concat()),
        ];
        let originator = ber::encode(ber::context(1), &public.concat());
        let parts = [
            ber::encode(ber::INTEGER, &[3]),
            ber::encode(ber::context(0), &originator),
            sequence(&[&id(&[oid::ECDH, &[scheme]].concat()), &wrap]),
            sequence(&[&recipient]),
        ];
        Some(ber::encode(RECIPIENT, &parts.concat()))
    }
}

/// Opens what others made for [`Point`].
pub(super) struct AgreementKey(Curve, PrivateKey);

impl AgreementKey {
    /// The private key of a certificate.
    pub(super) fn read(
        certificate: &[u8],
        key: &PrivateKeyDer<'_>,
    ) -> Result<Option<Self>, ProtectError> {
        let Some(Point { curve, octets }) = Point::of(certificate)? else {
            return Ok(None);
        };
        let key = PrivateKey::from_private_key_der(algorithm(curve), key.secret_der()).ok();
        let is_its = |key: &PrivateKey| {
            let public = key.compute_public_key();
            public.is_ok_and(|public| public.as_ref() == octets)
        };
        match key.filter(is_its) {
            Some(key) => Ok(Some(Self(curve, key))),
            None => error("the key is not that of the first certificate"),
        }
    }

    /// The key of the content from an entry that names `certificate`; empty if it cannot be had.
    /// `None`: it is for others.
    pub(super) fn open(
        &self,
        recipient: Value<'_>,
        certificate: &[u8],
    ) -> Result<Option<Vec<u8>>, Malformed> {
        let mut parts = recipient.inside();
        parts.expect(ber::INTEGER)?;
        let originator = parts.expect(ber::context(0))?.inside().next()?;
        let material = parts.optional(ber::context(1))?;
        let material = material.map(|m| m.inside().expect(ber::OCTET_STRING));
        let material = material.transpose()?;
        let scheme = parts.expect(ber::SEQUENCE)?;
        let mut recipients = parts.expect(ber::SEQUENCE)?.inside();
        for _ in 0..MOST_RECIPIENTS {
            if recipients.is_empty() {
                break;
            }
            let mut one = recipients.expect(ber::SEQUENCE)?.inside();
            let mut named = one.next()?;
            if named.tag == ber::context(0) {
                // With a date, perhaps.
                named = named.inside().expect(ber::OCTET_STRING)?;
            }
            if Signer::names(&named, certificate)? {
                let sealed = one.expect(ber::OCTET_STRING)?.octets()?;
                let material = material.map(|m| m.content);
                let session = self.session(originator, scheme, material, &sealed);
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
        sealed: &[u8],
    ) -> Option<Vec<u8>> {
        // Senders with certificates of their own for this are not known to anybody.
        (originator.tag == ber::context(1)).then_some(())?;
        let mut public = originator.inside();
        public.expect(ber::SEQUENCE).ok()?;
        let [0, point @ ..] = public.expect(ber::BIT_STRING).ok()?.content else {
            return None;
        };
        let mut scheme = scheme.inside();
        let hash = match scheme.expect(ber::OBJECT_ID).ok()?.content {
            oid::ECDH_SHA1 => &SHA1_FOR_LEGACY_USE_ONLY,
            id => match id.strip_prefix(oid::ECDH)? {
                [1] => &SHA256,
                [2] => &SHA384,
                [3] => &SHA512,
                _ => return None,
            },
        };
        let wrap = scheme.expect(ber::SEQUENCE).ok()?;
        let cipher = match wrap
            .inside()
            .expect(ber::OBJECT_ID)
            .ok()?
            .content
            .strip_prefix(oid::AES)?
        {
            [5] => &AES_128,
            [45] => &AES_256,
            _ => return None,
        };
        let theirs = UnparsedPublicKey::new(algorithm(self.0), point);
        let session = agreement::agree(&self.1, theirs, (), |shared| {
            let key = wrapping_key((hash, cipher), shared, wrap.whole, material).ok_or(())?;
            let mut out = vec![0; sealed.len()];
            key.unwrap(sealed, &mut out)
                .map(|s| s.to_vec())
                .map_err(|_| ())
        });
        session.ok()
    }
}

/// From the shared secret (RFC 5753 section 7.2, SEC 1 section 3.6.1). `wrap` names the cipher;
/// `material` is the sender's.
fn wrapping_key(
    (hash, cipher): (&'static digest::Algorithm, &'static AesBlockCipher),
    shared: &[u8],
    wrap: &[u8],
    material: Option<&[u8]>,
) -> Option<AesKek> {
    let explicit =
        |n, octets| ber::encode(ber::context(n), &ber::encode(ber::OCTET_STRING, octets));
    let length = cipher.key_len();
    let bits = u32::try_from(length * 8).ok()?;
    let mut info = wrap.to_vec();
    info.extend(material.map(|m| explicit(0, m)).unwrap_or_default());
    info.extend(explicit(2, &bits.to_be_bytes()));
    let info = ber::encode(ber::SEQUENCE, &info);
    let blocks = (1..=2u32).flat_map(|counter| {
        let input = [shared, &counter.to_be_bytes(), &info].concat();
        digest(hash, &input).as_ref().to_vec()
    });
    let key: Vec<u8> = blocks.take(length).collect();
    AesKek::new(cipher, &key).ok()
}
