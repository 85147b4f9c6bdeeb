//! Session keys for keys on elliptic curves (RFC 9580 section 11.5).
use super::{
    packet::{mpi, take},
    write::push_mpi,
};
use crate::oid;
use aws_lc_rs::{
    agreement::{
        self, ECDH_P256, ECDH_P384, ECDH_P521, EphemeralPrivateKey, PrivateKey, UnparsedPublicKey,
        X25519,
    },
    digest::{self, SHA256, SHA384, SHA512, digest},
    key_wrap::{AES_128, AES_256, AesBlockCipher, AesKek, BlockCipher, KeyWrap},
    rand::SystemRandom,
};

/// 1.3.6.1.4.1.3029.1.5.1: Curve25519, as version 4 names it.
const CURVE25519: &[u8] = b"\x2b\x06\x01\x04\x01\x97\x55\x01\x05\x01";
/// Before a point of [`CURVE25519`]; before others stands what SEC 1 wants there.
const NATIVE: u8 = 0x40;

/// The public half, and how a secret that two share becomes a key.
#[derive(Debug, Clone)]
pub(super) struct Ecdh {
    curve: &'static agreement::Algorithm,
    point: Vec<u8>,
    hash: &'static digest::Algorithm,
    cipher: &'static AesBlockCipher,
    parameters: Vec<u8>,
}

impl Ecdh {
    /// From what follows the algorithm in a public key. `None`: a curve or cipher that is not known
    /// here.
    pub(super) fn parse(mut material: &[u8], fingerprint: &[u8]) -> Option<Self> {
        let length = take(&mut material, 1)?;
        let curve = take(&mut material, usize::from(length[0]))?;
        let point = mpi(&mut material)?;
        let after = take(&mut material, 1)?[0];
        let &[1, hash, cipher] = take(&mut material, usize::from(after))? else {
            return None;
        };
        let mut parameters = [length, curve, &[18, 3, 1, hash, cipher]].concat();
        parameters.extend_from_slice(b"Anonymous Sender    ");
        parameters.extend_from_slice(fingerprint);
        let curve = match curve {
            CURVE25519 => &X25519,
            oid::P256 => &ECDH_P256,
            oid::P384 => &ECDH_P384,
            oid::P521 => &ECDH_P521,
            _ => return None,
        };
        Some(Self {
            curve,
            point: native(curve, point)?.to_vec(),
            hash: match hash {
                8 => &SHA256,
                9 => &SHA384,
                10 => &SHA512,
                _ => return None,
            },
            cipher: match cipher {
                7 => &AES_128,
                9 => &AES_256,
                _ => return None,
            },
            parameters,
        })
    }

    /// The private half from its number.
    pub(super) fn private(&self, number: &[u8]) -> Option<PrivateKey> {
        let length: usize = match self.curve {
            curve if *curve == ECDH_P384 => 48,
            curve if *curve == ECDH_P521 => 66,
            _ => 32,
        };
        let mut key = vec![0; length.checked_sub(number.len())?];
        key.extend_from_slice(number);
        if *self.curve == X25519 {
            // Its numbers begin with the last octet.
            key.reverse();
        }
        PrivateKey::from_private_key(self.curve, &key).ok()
    }

    fn wrapping_key(&self, shared: &[u8]) -> Option<AesKek> {
        let input = [&[0, 0, 0, 1], shared, &self.parameters].concat();
        let key = digest(self.hash, &input);
        AesKek::new(self.cipher, key.as_ref().get(..self.cipher.key_len())?).ok()
    }

    /// For the packet.
    pub(super) fn seal(&self, session: &[u8]) -> Option<Vec<u8>> {
        let own = EphemeralPrivateKey::generate(self.curve, &SystemRandom::new()).ok()?;
        let public = own.compute_public_key().ok()?;
        let point = if *self.curve == X25519 {
            [&[NATIVE], public.as_ref()].concat()
        } else {
            public.as_ref().to_vec()
        };
        // Padded to a multiple of eight octets, each of which says how many there are.
        let padding = 8 - session.len() % 8;
        let mut padded = session.to_vec();
        padded.resize(session.len() + padding, u8::try_from(padding).ok()?);
        let theirs = UnparsedPublicKey::new(self.curve, &self.point);
        let wrapped = agreement::agree_ephemeral(own, theirs, (), |shared| {
            let mut out = vec![0; padded.len() + 8];
            let key = self.wrapping_key(shared).ok_or(())?;
            let wrapped = key.wrap(&padded, &mut out).map_err(|_| ())?;
            Ok(wrapped.to_vec())
        });
        let wrapped = wrapped.ok()?;
        let mut out = Vec::new();
        push_mpi(&mut out, &point);
        out.push(u8::try_from(wrapped.len()).ok()?);
        out.extend_from_slice(&wrapped);
        Some(out)
    }

    /// From the packet, with its padding.
    pub(super) fn open(&self, private: &PrivateKey, mut sealed: &[u8]) -> Option<Vec<u8>> {
        let point = native(self.curve, mpi(&mut sealed)?)?;
        let length = take(&mut sealed, 1)?[0];
        let wrapped = take(&mut sealed, usize::from(length))?;
        let theirs = UnparsedPublicKey::new(self.curve, point);
        let session = agreement::agree(private, theirs, (), |shared| {
            let mut out = vec![0; wrapped.len()];
            let key = self.wrapping_key(shared).ok_or(())?;
            let session = key.unwrap(wrapped, &mut out).map_err(|_| ())?;
            Ok(session.to_vec())
        });
        session.ok()
    }
}

/// A point as other libraries have it.
fn native<'a>(curve: &agreement::Algorithm, point: &'a [u8]) -> Option<&'a [u8]> {
    if *curve == X25519 {
        point.strip_prefix(&[NATIVE])
    } else {
        Some(point)
    }
}
