//! Signature packets of versions 4 and 6 (RFC 9580 section 5.2).
use super::{
    key::Key,
    packet::{self, mpi, number, take},
};
use crate::{
    ber,
    digest::Hash,
    keys::{Checked, PublicKey},
};
use aws_lc_rs::digest::Context;
use data_encoding::HEXUPPER;

/// Kinds of signatures.
pub(crate) const BINARY: u8 = 0x00;
pub(crate) const TEXT: u8 = 0x01;
pub(crate) const SUBKEY_BINDING: u8 = 0x18;
pub(crate) const PRIMARY_KEY_BINDING: u8 = 0x19;
pub(crate) const DIRECT_KEY: u8 = 0x1f;
pub(crate) const KEY_REVOCATION: u8 = 0x20;
pub(crate) const SUBKEY_REVOCATION: u8 = 0x28;
pub(crate) const CERTIFICATION_REVOCATION: u8 = 0x30;

/// May sign documents (section 5.2.3.29).
const FLAG_SIGN: u8 = 2;
/// May encrypt messages, or what is stored.
const FLAG_ENCRYPT: u8 = 4 | 8;

/// Reads version 2 of the packet for protected data.
const FEATURE_CHUNKS: u8 = 8;

#[derive(Debug)]
pub(crate) struct SignaturePacket<'a> {
    version: u8,
    pub(crate) kind: u8,
    algorithm: u8,
    hash: Option<Hash>,
    /// From the version to the end of the subpackets that are signed.
    head: &'a [u8],
    salt: &'a [u8],
    value: &'a [u8],
    pub(crate) created: u64,
    /// Of the signature.
    pub(crate) expires: Option<u64>,
    /// Seconds that the key is valid.
    pub(crate) key_lifetime: Option<u64>,
    flags: Option<u8>,
    /// What the owner's programs can read (section 5.2.3.32).
    features: u8,
    issuers: Vec<&'a [u8]>,
    /// Of a subkey, over its primary key.
    pub(crate) embedded: Option<&'a [u8]>,
    /// There is a subpacket that must be understood, and is not.
    has_unknown: bool,
}

impl<'a> SignaturePacket<'a> {
    pub(crate) fn parse(body: &'a [u8]) -> Option<Self> {
        let mut rest = body;
        let &[version, kind, algorithm, hash] = take(&mut rest, 4)? else {
            return None;
        };
        let octets = match version {
            4 => 2,
            6 => 4,
            _ => return None,
        };
        let length = number(take(&mut rest, octets)?);
        let signed = take(&mut rest, length)?;
        let head = &body[..4 + octets + length];
        let length = number(take(&mut rest, octets)?);
        let beside = take(&mut rest, length)?;
        // The first octets of the digest.
        take(&mut rest, 2)?;
        let salt = if version == 6 {
            let length = take(&mut rest, 1)?[0];
            take(&mut rest, usize::from(length))?
        } else {
            &[]
        };
        let mut signature = Self {
            version,
            kind,
            algorithm,
            hash: match hash {
                1 => Some(Hash::Refused("MD5")),
                2 => Some(Hash::Refused("SHA-1")),
                3 => Some(Hash::Refused("RIPEMD-160")),
                8 => Some(Hash::Sha256),
                9 => Some(Hash::Sha384),
                10 => Some(Hash::Sha512),
                _ => None,
            },
            head,
            salt,
            value: rest,
            created: 0,
            expires: None,
            key_lifetime: None,
            flags: None,
            features: 0,
            issuers: Vec::new(),
            embedded: None,
            has_unknown: false,
        };
        signature.subpackets(signed, true)?;
        signature.subpackets(beside, false)?;
        // It has to say when it was made (section 5.2.3.11).
        (signature.created > 0).then_some(signature)
    }

    fn subpackets(&mut self, mut rest: &'a [u8], signed: bool) -> Option<()> {
        let mut lifetime = 0;
        while !rest.is_empty() {
            let first = take(&mut rest, 1)?[0];
            let length = packet::length(first, &mut rest)?;
            let (kind, value) = take(&mut rest, length)?.split_first()?;
            match kind & 0x7f {
                // Who signed is only a hint, and so is a signature that proves itself.
                16 => self.issuers.push(value),
                33 => self.issuers.push(value.get(1..)?),
                32 => self.embedded = Some(value),
                _ if !signed => {}
                2 => self.created = number(value.get(..4)?) as u64,
                3 => lifetime = number(value.get(..4)?) as u64,
                9 => self.key_lifetime = Some(number(value.get(..4)?) as u64).filter(|n| *n > 0),
                27 => self.flags = Some(value.first().copied().unwrap_or(0)),
                30 => self.features = value.first().copied().unwrap_or(0),
                // Exportable, trust, revocable, preferences, primary user id, key server, policy
                // and the like.
                4..=7 | 11 | 12 | 21..=26 | 28 | 29 | 31 | 34 | 35 | 39 => {}
                _ => self.has_unknown |= kind & 0x80 != 0,
            }
        }
        if lifetime > 0 {
            self.expires = Some(self.created + lifetime);
        }
        Some(())
    }

    pub(crate) fn is_over_document(&self) -> bool {
        matches!(self.kind, BINARY | TEXT)
    }

    pub(crate) fn is_over_text(&self) -> bool {
        self.kind == TEXT
    }

    /// Who it says that it is from.
    pub(crate) fn issuer(&self) -> Option<String> {
        let longest = self.issuers.iter().max_by_key(|id| id.len());
        longest.map(|id| HEXUPPER.encode(id))
    }

    /// Whether it names this key, or none.
    pub(crate) fn may_be_by(&self, key: &Key) -> bool {
        let is_key = |id: &&[u8]| *id == key.id || *id == key.fingerprint;
        key.algorithm == self.algorithm
            && (self.issuers.is_empty() || self.issuers.iter().all(is_key))
    }

    /// Whether a key with this binding may sign; without flags it may.
    pub(crate) fn lets_sign(&self) -> bool {
        self.flags.is_none_or(|flags| flags & FLAG_SIGN != 0)
    }

    /// Whether mail may be encrypted for a key with this binding; without flags it may.
    pub(crate) fn lets_encrypt(&self) -> bool {
        self.flags.is_none_or(|flags| flags & FLAG_ENCRYPT != 0)
    }

    /// Whether the owner wants content in chunks, with a tag for each.
    pub(crate) fn asks_for_chunks(&self) -> bool {
        self.features & FEATURE_CHUNKS != 0
    }

    /// Whether it says something about the use of a key.
    pub(crate) fn describes_key(&self) -> bool {
        self.flags.is_some() || self.key_lifetime.is_some()
    }

    /// Whether it is `key`'s over these octets (section 5.2.4), with a text's line ends in CRLF.
    pub(crate) fn verify(&self, key: &Key, octets: &[&[u8]]) -> Checked {
        let refused = |why: &str| Checked::Refused(why.to_owned());
        if self.has_unknown {
            return refused("it has a condition that is not understood");
        }
        let Some(hash) = self.hash else {
            return refused("its digest is not known");
        };
        let algorithm = match hash.algorithm() {
            Ok(algorithm) => algorithm,
            Err(name) => return refused(&format!("it is made over {name}, which can be forged")),
        };
        // Section 5.2.3: half as long as the digest.
        if self.version == 6 && self.salt.len() != algorithm.output_len() / 2 {
            return Checked::Broken;
        }
        let mut digest = Context::new(algorithm);
        digest.update(self.salt);
        octets.iter().for_each(|part| digest.update(part));
        digest.update(self.head);
        digest.update(&[self.version, 0xff]);
        digest.update(
            &u32::try_from(self.head.len())
                .unwrap_or(u32::MAX)
                .to_be_bytes(),
        );
        match self.value(&key.public) {
            Some(value) => key.public.verify_digest(hash, &digest.finish(), &value),
            None => Checked::Broken,
        }
    }

    /// As other libraries write it.
    fn value(&self, key: &PublicKey) -> Option<Vec<u8>> {
        let mut rest = self.value;
        Some(match (key, self.algorithm) {
            (PublicKey::Rsa(_), _) => {
                let (modulus, _) = key.rsa_numbers()?;
                let length = modulus.iter().skip_while(|b| **b == 0).count();
                padded(mpi(&mut rest)?, length)?
            }
            (PublicKey::Ec(..), _) => {
                let r = ber::encode_number(mpi(&mut rest)?);
                let s = ber::encode_number(mpi(&mut rest)?);
                ber::encode(ber::SEQUENCE, &[r, s].concat())
            }
            (PublicKey::Ed25519(_), 22) => {
                let r = padded(mpi(&mut rest)?, 32)?;
                let s = padded(mpi(&mut rest)?, 32)?;
                [r, s].concat()
            }
            (PublicKey::Ed25519(_), _) => take(&mut rest, 64)?.to_vec(),
            (PublicKey::Other, _) => Vec::new(),
        })
    }
}

/// With zeros in front, which a number does not have.
pub(super) fn padded(number: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut out = vec![0; length.checked_sub(number.len())?];
    out.extend_from_slice(number);
    Some(out)
}
