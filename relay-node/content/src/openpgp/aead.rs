//! Content in chunks, each with a tag that proves it: version 2 of the packet for protected data
//! (RFC 9580 section 5.13.2), and what GnuPG writes in its place.
use super::{
    ocb::Ocb,
    packet::{AEAD_DATA, PROTECTED_DATA, take},
    seal::{BLOCK, CIPHER},
    write::head,
};
use aws_lc_rs::{
    aead::{self, Aad, LessSafeKey, Nonce, UnboundKey},
    cipher::{AES_128, AES_192, AES_256},
    error::Unspecified,
    hkdf, rand,
};

/// Modes, as packets name them. EAX, which is 1, is hardly used.
const OCB: u8 = 2;
const GCM: u8 = 3;
/// Octets of a chunk are a power of two; packets have its exponent without these.
const LEAST_CHUNK: u8 = 6;
/// 256 KiB. Readers have to take 4 MiB.
const CHUNK: u8 = 12;
const SALT: usize = 32;

/// Octets of a key for the cipher that packets name like this.
pub(super) fn key_length(cipher: u8) -> Option<usize> {
    match cipher {
        7 => Some(16),
        8 => Some(24),
        9 => Some(32),
        _ => None,
    }
}

enum Mode {
    Ocb(Box<Ocb>),
    Gcm(LessSafeKey),
}

impl Mode {
    /// With the octets of its nonces.
    fn nonce_length(mode: u8) -> Option<usize> {
        match mode {
            OCB => Some(15),
            GCM => Some(aead::NONCE_LEN),
            _ => None,
        }
    }

    fn new(mode: u8, cipher: u8, key: &[u8]) -> Option<Self> {
        let (ecb, gcm) = match cipher {
            7 => (&AES_128, &aead::AES_128_GCM),
            8 => (&AES_192, &aead::AES_192_GCM),
            9 => (&AES_256, &aead::AES_256_GCM),
            _ => return None,
        };
        Some(match mode {
            OCB => Self::Ocb(Box::new(Ocb::new(ecb, key).ok()?)),
            _ => Self::Gcm(LessSafeKey::new(UnboundKey::new(gcm, key).ok()?)),
        })
    }

    fn seal(
        &self,
        nonce: &[u8],
        beside: &[u8],
        text: &mut [u8],
    ) -> Result<[u8; BLOCK], Unspecified> {
        match self {
            Self::Ocb(ocb) => ocb.seal(nonce, beside, text),
            Self::Gcm(key) => {
                let nonce = Nonce::try_assume_unique_for_key(nonce)?;
                let tag = key.seal_in_place_separate_tag(nonce, Aad::from(beside), text)?;
                tag.as_ref().try_into().map_err(|_| Unspecified)
            }
        }
    }

    /// `sealed` ends with its tag.
    fn open(&self, nonce: &[u8], beside: &[u8], sealed: &mut [u8]) -> Result<(), Unspecified> {
        match self {
            Self::Ocb(ocb) => {
                let length = sealed.len().checked_sub(BLOCK).ok_or(Unspecified)?;
                let (text, tag) = sealed.split_at_mut(length);
                ocb.open(nonce, beside, (text, tag))
            }
            Self::Gcm(key) => {
                let nonce = Nonce::try_assume_unique_for_key(nonce)?;
                key.open_in_place(nonce, Aad::from(beside), sealed)
                    .map(drop)
            }
        }
    }
}

/// What the chunks of one packet have in common.
struct Chunks {
    mode: Mode,
    /// Octets of each but the last one.
    length: usize,
    /// Its last eight octets are combined with the number of a chunk.
    nonce: Vec<u8>,
    /// Of the packet.
    head: [u8; 5],
}

struct Length(usize);

impl hkdf::KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}

impl Chunks {
    /// Of version 2: key and nonce come from the session key and a salt.
    fn new(head: [u8; 5], salt: &[u8], session: &[u8]) -> Option<Self> {
        let [_, _, cipher, mode, exponent] = head;
        let (key_length, nonce_length) = (key_length(cipher)?, Mode::nonce_length(mode)?);
        let mut derived = vec![0; key_length + nonce_length - 8];
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, salt).extract(session);
        let info = [&head[..]];
        let expanded = secret.expand(&info, Length(derived.len())).ok()?;
        expanded.fill(&mut derived).ok()?;
        let mut nonce = derived.split_off(key_length);
        nonce.resize(nonce_length, 0);
        Some(Self {
            mode: Mode::new(mode, cipher, &derived)?,
            length: length(exponent)?,
            nonce,
            head,
        })
    }

    fn nonce(&self, number: u64) -> Vec<u8> {
        let mut nonce = self.nonce.clone();
        let last = nonce.iter_mut().rev();
        last.zip(number.to_le_bytes()).for_each(|(a, b)| *a ^= b);
        nonce
    }

    /// What a tag proves beside its chunk; `total`: octets of all chunks, for the tag behind the
    /// last one.
    fn beside(&self, number: u64, total: Option<u64>) -> Vec<u8> {
        let mut beside = self.head.to_vec();
        if self.head[0] == tag(AEAD_DATA) {
            beside.extend(number.to_be_bytes());
        }
        beside.extend(total.into_iter().flat_map(u64::to_be_bytes));
        beside
    }

    fn open(&self, mut data: Vec<u8>) -> Option<Vec<u8>> {
        // The text moves to the front, over the tags.
        let (mut from, mut to, mut number) = (0, 0, 0);
        while data.len() - from > BLOCK {
            let left = data.len() - from;
            let length = left.checked_sub(2 * BLOCK)?.min(self.length);
            let chunk = &mut data[from..from + length + BLOCK];
            let beside = self.beside(number, None);
            self.mode.open(&self.nonce(number), &beside, chunk).ok()?;
            data.copy_within(from..from + length, to);
            from += length + BLOCK;
            to += length;
            number += 1;
        }
        let beside = self.beside(number, Some(to as u64));
        let last = &mut data[from..];
        self.mode.open(&self.nonce(number), &beside, last).ok()?;
        data.truncate(to);
        Some(data)
    }

    /// Octets that `length` of them become.
    fn sealed_length(&self, length: usize) -> usize {
        length + (length.div_ceil(self.length) + 1) * BLOCK
    }

    /// Encrypts what stands behind `at`, where it is.
    fn seal(&self, at: usize, out: &mut Vec<u8>) -> Result<(), Unspecified> {
        let length = out.len() - at;
        out.resize(at + self.sealed_length(length), 0);
        let chunks = length.div_ceil(self.length);
        // The last one first, so that none is written over.
        for number in (0..chunks).rev() {
            let from = at + number * self.length;
            let end = (from + self.length).min(at + length);
            out.copy_within(from..end, from + number * BLOCK);
        }
        let mut rest = &mut out[at..];
        let mut left = length;
        for number in 0.. {
            let is_last = left == 0;
            let (chunk, next) = rest.split_at_mut(left.min(self.length) + BLOCK);
            let (text, proof) = chunk.split_at_mut(chunk.len() - BLOCK);
            let beside = self.beside(number, is_last.then_some(length as u64));
            proof.copy_from_slice(&self.mode.seal(&self.nonce(number), &beside, text)?);
            if is_last {
                break;
            }
            left -= text.len();
            rest = next;
        }
        Ok(())
    }
}

/// Of a packet's first octet.
fn tag(packet: u8) -> u8 {
    0xc0 | packet
}

fn length(exponent: u8) -> Option<usize> {
    1usize.checked_shl(u32::from(exponent.checked_add(LEAST_CHUNK)?))
}

/// The body of a packet of version 2, with packets inside.
pub(super) fn open_protected(body: &[u8], session: &[u8]) -> Option<Vec<u8>> {
    let mut rest = body;
    let &[version, cipher, mode, exponent] = take(&mut rest, 4)? else {
        return None;
    };
    let salt = take(&mut rest, SALT)?;
    let head = [tag(PROTECTED_DATA), version, cipher, mode, exponent];
    Chunks::new(head, salt, session)?.open(rest.to_vec())
}

/// The same of GnuPG's packet: the session key is the key, and the nonce stands there.
pub(super) fn open_gnupg(body: &[u8], session: &[u8]) -> Option<Vec<u8>> {
    let mut rest = body;
    let &[1, cipher, mode, exponent] = take(&mut rest, 4)? else {
        return None;
    };
    let nonce = take(&mut rest, Mode::nonce_length(mode)?)?.to_vec();
    let chunks = Chunks {
        mode: Mode::new(mode, cipher, session)?,
        length: length(exponent)?,
        nonce,
        head: [tag(AEAD_DATA), 1, cipher, mode, exponent],
    };
    chunks.open(rest.to_vec())
}

/// Appends a packet of version 2 with packets inside, which come in two pieces. All readers have
/// AES-256 and OCB.
pub(super) fn seal(packets: [&[u8]; 2], session: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let mut salt = [0; SALT];
    rand::fill(&mut salt).ok()?;
    let kind = [2, CIPHER, OCB, CHUNK];
    let [version, cipher, mode, exponent] = kind;
    let first = [tag(PROTECTED_DATA), version, cipher, mode, exponent];
    let chunks = Chunks::new(first, &salt, session)?;
    let length = packets[0].len() + packets[1].len();
    out.extend(head(
        PROTECTED_DATA,
        kind.len() + SALT + chunks.sealed_length(length),
    ));
    out.extend(kind);
    out.extend(salt);
    let at = out.len();
    packets
        .iter()
        .for_each(|piece| out.extend_from_slice(piece));
    chunks.seal(at, out).ok()
}
