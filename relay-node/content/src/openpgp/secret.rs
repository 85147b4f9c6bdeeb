//! Private keys, as `gpg --export-secret-keys` writes them (RFC 9580 section 5.5.3).
mod numbers;

use super::{
    certificate::{self, read_keys},
    ecdh::Ecdh,
    key::Key,
    packet::{PUBLIC_KEY, PUBLIC_SUBKEY, Reader, SECRET_KEY, SECRET_SUBKEY, SIGNATURE},
    signature::{BINARY, padded},
    write::{packet, push_mpi},
};
use crate::{
    armor::{self, PRIVATE_KEY},
    keys::{Curve, PublicKey},
    protect::ProtectError,
    saved,
};
use aws_lc_rs::{
    agreement,
    digest::{self, Context, SHA256, SHA384, SHA512},
    rsa::{KeyPair as RsaKeyPair, Pkcs1PrivateDecryptingKey, PrivateDecryptingKey},
    signature::{
        ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING,
        ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, RSA_PKCS1_SHA256,
    },
};
use numbers::Secret;
pub(crate) use numbers::pkcs8;
use std::fmt;

/// A domain's private keys, with their subkeys.
pub struct OpenpgpKey {
    signers: Vec<Signer>,
    openers: Vec<Opener>,
}

impl fmt::Debug for OpenpgpKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OpenpgpKey(..)")
    }
}

struct Signer {
    public: certificate::SigningKey,
    pair: Pair,
}

enum Pair {
    Rsa(Box<RsaKeyPair>),
    Ec(Curve, EcdsaKeyPair),
    Ed25519(Box<Ed25519KeyPair>),
}

/// Opens session keys.
pub(super) struct Opener {
    pub(super) id: Vec<u8>,
    pub(super) fingerprint: Vec<u8>,
    kind: OpenerKind,
}

enum OpenerKind {
    Rsa(Box<Pkcs1PrivateDecryptingKey>),
    Ecdh(Ecdh, agreement::PrivateKey),
}

fn error<T>(why: &str) -> Result<T, ProtectError> {
    Err(ProtectError::new(why))
}

impl OpenpgpKey {
    /// From a file, armored or not. No message repeats anything of it.
    pub fn read(file: &[u8]) -> Result<Self, ProtectError> {
        const NONE: &str = "there is no private OpenPGP key: it needs what gpg --export-secret-keys --armor writes";
        const DAMAGED: &str = "the OpenPGP key is damaged or cut off";
        let file = saved::text(file);
        let blocks = if file.first().is_some_and(|b| b & 0x80 != 0) {
            vec![file.to_vec()]
        } else {
            armor::decode(&file, PRIVATE_KEY).ok_or_else(|| ProtectError::new(DAMAGED))?
        };
        // Without the secrets these are public keys, whose own signatures say what each is for.
        let (mut public, mut secrets) = (Vec::new(), Vec::new());
        for block in &blocks {
            let mut packets = Reader(block);
            while let Some(one) = packets.next() {
                let tag = match one.tag {
                    SECRET_KEY => PUBLIC_KEY,
                    SECRET_SUBKEY => PUBLIC_SUBKEY,
                    tag => {
                        public.extend(packet(tag, &one.body));
                        continue;
                    }
                };
                let (shown, secret) = numbers::split(&one.body)?;
                public.extend(packet(tag, shown));
                if let Some(secret) = secret {
                    secrets.push((shown.to_vec(), secret));
                }
            }
            if !packets.0.is_empty() {
                return error(DAMAGED);
            }
        }
        if secrets.is_empty() {
            return error(NONE);
        }
        let certificates = read_keys(&public).map_err(|_| ProtectError::new(DAMAGED))?;
        let (mut signers, mut openers) = (Vec::new(), Vec::new());
        for known in certificates.into_iter().flat_map(|c| c.signers) {
            let of_key = |(shown, _): &&(Vec<u8>, Secret)| known.key.hashed.ends_with(shown);
            let Some((_, secret)) = secrets.iter().find(of_key) else {
                continue;
            };
            if known.is_for_encryption {
                openers.extend(opener(&known.key, secret));
            }
            if let Some(pair) = pair(&known.key, secret) {
                let public = known;
                signers.push(Signer { public, pair });
            }
        }
        // The newest one signs.
        signers.sort_by_key(|signer| std::cmp::Reverse(signer.public.key.created));
        Ok(Self { signers, openers })
    }

    fn signer(&self, now: u64) -> Result<&Signer, ProtectError> {
        let mut why = "the OpenPGP key is not one for signing here: RSA, Ed25519 and P-256 are";
        for signer in &self.signers {
            match signer.public.may_sign(now, now) {
                Ok(()) => return Ok(signer),
                Err(reason) => why = reason,
            }
        }
        error(why)
    }

    /// Why it signs nothing at `now`.
    pub fn check_signing(&self, now: u64) -> Result<(), ProtectError> {
        self.signer(now).map(|_| ())
    }

    /// Whether something can be encrypted for it.
    pub fn can_open(&self) -> bool {
        !self.openers.is_empty()
    }

    pub(super) fn openers(&self) -> &[Opener] {
        &self.openers
    }

    /// A signature packet over `content` (RFC 9580 section 5.2.3), and the name of its digest (RFC
    /// 3156 section 5).
    pub(crate) fn sign(
        &self,
        content: &[u8],
        now: u64,
    ) -> Result<(Vec<u8>, &'static str), ProtectError> {
        let signer = self.signer(now)?;
        let key = &signer.public.key;
        let (hash, number, name) = signer.pair.hash();
        let made = u32::try_from(now).unwrap_or(u32::MAX).to_be_bytes();
        // When it was made, and by which key.
        let subpackets = [&[5, 2][..], &made, &[22, 33, 4], &key.fingerprint].concat();
        let mut body = vec![4, BINARY, key.algorithm, number, 0];
        body.extend(u8::try_from(subpackets.len()));
        body.extend_from_slice(&subpackets);
        let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
        let mut digest = Context::new(hash);
        digest.update(content);
        digest.update(&body);
        digest.update(&[4, 0xff]);
        digest.update(&length.to_be_bytes());
        let digest = digest.finish();
        body.extend_from_slice(&[0, 10, 9, 16]);
        body.extend_from_slice(&key.id);
        body.extend(digest.as_ref().iter().take(2));
        let value = signer.pair.sign(&digest);
        body.extend(value.ok_or_else(|| ProtectError::new("the OpenPGP key does not sign"))?);
        Ok((packet(SIGNATURE, &body), name))
    }
}

impl Pair {
    /// The digest that is as strong as the key.
    fn hash(&self) -> (&'static digest::Algorithm, u8, &'static str) {
        match self {
            Pair::Ec(Curve::P384, _) => (&SHA384, 9, "pgp-sha384"),
            Pair::Ec(Curve::P521, _) => (&SHA512, 10, "pgp-sha512"),
            _ => (&SHA256, 8, "pgp-sha256"),
        }
    }

    fn sign(&self, digest: &digest::Digest) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        let halves = match self {
            Pair::Rsa(key) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign_digest(&RSA_PKCS1_SHA256, digest, &mut signature)
                    .ok()?;
                push_mpi(&mut out, &signature);
                return Some(out);
            }
            Pair::Ec(_, key) => key.sign_digest(digest).ok()?.as_ref().to_vec(),
            Pair::Ed25519(key) => key.sign(digest.as_ref()).as_ref().to_vec(),
        };
        let (r, s) = halves.split_at(halves.len() / 2);
        push_mpi(&mut out, r);
        push_mpi(&mut out, s);
        Some(out)
    }
}

fn pair(key: &Key, secret: &Secret) -> Option<Pair> {
    match (&key.public, secret) {
        (PublicKey::Rsa(_), Secret::Rsa(der)) => {
            let key = RsaKeyPair::from_der(der).ok()?;
            Some(Pair::Rsa(Box::new(key)))
        }
        (PublicKey::Ec(curve, point), Secret::Number(number)) => {
            let (algorithm, length) = match curve {
                Curve::P256 => (&ECDSA_P256_SHA256_FIXED_SIGNING, 32),
                Curve::P384 => (&ECDSA_P384_SHA384_FIXED_SIGNING, 48),
                Curve::P521 => (&ECDSA_P521_SHA512_FIXED_SIGNING, 66),
            };
            let number = padded(number, length)?;
            let key = EcdsaKeyPair::from_private_key_and_public_key(algorithm, &number, point);
            Some(Pair::Ec(*curve, key.ok()?))
        }
        (PublicKey::Ed25519(public), Secret::Number(seed)) if key.algorithm == 22 => {
            let seed = padded(seed, 32)?;
            let key = Ed25519KeyPair::from_seed_and_public_key(&seed, public).ok()?;
            Some(Pair::Ed25519(Box::new(key)))
        }
        _ => None,
    }
}

fn opener(key: &Key, secret: &Secret) -> Option<Opener> {
    let kind = match secret {
        Secret::Rsa(der) => {
            let key = PrivateDecryptingKey::from_pkcs8(&pkcs8(der)).ok()?;
            OpenerKind::Rsa(Box::new(Pkcs1PrivateDecryptingKey::new(key).ok()?))
        }
        Secret::Number(number) => {
            let curve = Ecdh::parse(key.material()?, &key.fingerprint)?;
            let private = curve.private(number)?;
            OpenerKind::Ecdh(curve, private)
        }
    };
    Some(Opener {
        id: key.id.clone(),
        fingerprint: key.fingerprint.clone(),
        kind,
    })
}

impl Opener {
    /// What a packet has for this key behind the name of its algorithm; `None` if it is not for
    /// this key.
    pub(super) fn open(&self, mut sealed: &[u8]) -> Option<Vec<u8>> {
        match &self.kind {
            OpenerKind::Rsa(key) => {
                let number = padded(super::packet::mpi(&mut sealed)?, key.key_size_bytes())?;
                let mut out = vec![0; key.min_output_size()];
                key.decrypt(&number, &mut out).ok().map(|s| s.to_vec())
            }
            OpenerKind::Ecdh(curve, private) => curve.open(private, sealed),
        }
    }
}
