//! Decrypts. Whatever is wrong has the same answer, after the same work: a difference would tell a
//! stranger, message by message, what another one says (RFC 9580 section 13.4).
use super::{
    OpenpgpKey,
    aead::{key_length, open_gnupg, open_protected},
    packet::{
        AEAD_DATA, COMPRESSED_DATA, LITERAL_DATA, MARKER, ONE_PASS_SIGNATURE, PADDING,
        PROTECTED_DATA, PUBLIC_KEY_SESSION, Reader, SIGNATURE, number, take,
    },
    seal::{BLOCK, CIPHER, DIGEST_HEAD, checksum},
    secret::Opener,
    write::packet,
};
use crate::MOST_OCTETS;
use aws_lc_rs::{
    cipher::{AES_128, AES_192, AES_256, DecryptingKey, DecryptionContext, UnboundCipherKey},
    constant_time::verify_slices_are_equal,
    digest::{SHA1_FOR_LEGACY_USE_ONLY, digest},
    iv::FixedLength,
    rand,
};
use flate2::read::{DeflateDecoder, ZlibDecoder};
use std::io::Read;

/// Session keys of one message that are for us; others are skipped.
const MOST_SESSIONS: usize = 8;
/// Packed messages in each other.
const DEEPEST: usize = 2;
/// Octets that come of each octet of a packed message that everybody can write, and those that may
/// come of any.
const GROWTH: usize = 8;
const SMALL: usize = 1 << 20;

/// What was inside.
#[derive(Debug, Default)]
pub(crate) struct Opened {
    pub(crate) content: Vec<u8>,
    /// Packets with signatures over the content.
    pub(crate) signatures: Vec<u8>,
    /// The digest of the last one, as packets name it.
    pub(crate) hash: u8,
}

/// The cipher's name and its key.
struct Session(u8, Vec<u8>);

impl Session {
    /// `named`: the cipher that the data itself names.
    fn parse(octets: &[u8], named: Option<u8>) -> Option<Self> {
        let (cipher, rest) = match named {
            Some(cipher) => (cipher, octets),
            None => octets.split_first().map(|(cipher, rest)| (*cipher, rest))?,
        };
        let (key, rest) = rest.split_at_checked(key_length(cipher)?)?;
        (rest.get(..2)? == checksum(key)).then(|| Self(cipher, key.to_vec()))
    }
}

/// What a packet has for a key, if it is for that one. Nobody's is anybody's: the sender may hide
/// whom it is for. Data that names its cipher comes with packets of version 6 (RFC 9580 section
/// 10.3.2.1).
fn sealed_for<'a>(packet: &'a [u8], key: &Opener, names_cipher: bool) -> Option<&'a [u8]> {
    let (is_for, sealed) = match packet {
        [3, rest @ ..] if !names_cipher => {
            let (id, sealed) = rest.split_at_checked(8)?;
            (id == key.id || id == [0; 8], sealed)
        }
        [6, length, rest @ ..] if names_cipher => {
            let (named, sealed) = rest.split_at_checked(usize::from(*length))?;
            // Its version stands before the fingerprint.
            let is_for = named.get(1..).is_none_or(|print| print == key.fingerprint);
            (is_for, sealed)
        }
        _ => return None,
    };
    // The algorithm is that of the key.
    sealed.get(1..).filter(|_| is_for)
}

/// `None`: it is not for these keys, or damaged.
pub(crate) fn open(message: &[u8], keys: &OpenpgpKey) -> Option<Opened> {
    let mut packets = Reader(message);
    let mut sessions = Vec::new();
    let data = loop {
        let one = packets.next()?;
        match one.tag {
            PUBLIC_KEY_SESSION => sessions.push(one.body),
            PROTECTED_DATA | AEAD_DATA if packets.0.is_empty() => break one,
            _ => {}
        }
    };
    let named = match (data.tag, &*data.body) {
        (PROTECTED_DATA, [2, cipher, ..]) => Some(*cipher),
        _ => None,
    };
    let for_us = sessions.iter().flat_map(|sealed| {
        let ours = keys.openers().iter();
        ours.filter_map(move |key| Some((key, sealed_for(sealed, key, named.is_some())?)))
    });
    let mut for_us = for_us.take(MOST_SESSIONS).peekable();
    for_us.peek()?;
    // Stands for one that cannot be opened, so that the work below is done in any case.
    let cipher = named.unwrap_or(CIPHER);
    let mut random = vec![0; key_length(cipher)?];
    rand::fill(&mut random).ok()?;
    let mut session = Session(cipher, random);
    for (key, sealed) in for_us {
        if let Some(found) = key.open(sealed).and_then(|s| Session::parse(&s, named)) {
            session = found;
        }
    }
    let content = match (data.tag, data.body.first()?) {
        (PROTECTED_DATA, 1) => decrypted(data.body.into_owned(), &session),
        (PROTECTED_DATA, 2) => open_protected(&data.body, &session.1),
        (AEAD_DATA, _) => open_gnupg(&data.body, &session.1),
        _ => None,
    };
    unpacked(&content?, DEEPEST, MOST_OCTETS)
}

/// What is in a message that everybody can read.
pub(super) fn packed(message: &[u8]) -> Option<Opened> {
    unpacked(message, 1, MOST_OCTETS.min(message.len() * GROWTH + SMALL))
}

fn decrypted(mut data: Vec<u8>, Session(cipher, key): &Session) -> Option<Vec<u8>> {
    data.remove(0);
    let algorithm = match cipher {
        7 => &AES_128,
        8 => &AES_192,
        _ => &AES_256,
    };
    let cipher = UnboundCipherKey::new(algorithm, key).and_then(DecryptingKey::cfb128);
    let start = DecryptionContext::Iv128(FixedLength::from([0; BLOCK]));
    cipher.ok()?.decrypt(&mut data, start).ok()?;
    let proof = data.len().checked_sub(20)?;
    let (signed, proof) = data.split_at(proof);
    let expected = digest(&SHA1_FOR_LEGACY_USE_ONLY, signed);
    verify_slices_are_equal(expected.as_ref(), proof).ok()?;
    let content = signed.strip_suffix(&DIGEST_HEAD)?.get(BLOCK + 2..)?;
    Some(content.to_vec())
}

/// Takes the content out of its packets; `most`: octets that may come of them.
fn unpacked(packets: &[u8], depth: usize, most: usize) -> Option<Opened> {
    let mut packets = Reader(packets);
    let mut opened = Opened::default();
    let mut found = false;
    while let Some(one) = packets.next() {
        match one.tag {
            COMPRESSED_DATA if !found && depth > 0 => {
                // What a reader might show behind it is not signed.
                while !packets.0.is_empty() {
                    matches!(packets.next()?.tag, MARKER | PADDING).then_some(())?;
                }
                return unpacked(&inflated(&one.body, most)?, depth - 1, most);
            }
            LITERAL_DATA if !found => {
                let mut rest = &*one.body;
                take(&mut rest, 1)?;
                let name = take(&mut rest, 1)?;
                take(&mut rest, number(name) + 4)?;
                opened.content = rest.to_vec();
                found = true;
            }
            SIGNATURE => {
                opened.hash = *one.body.get(3)?;
                opened.signatures.extend(packet(SIGNATURE, &one.body));
            }
            ONE_PASS_SIGNATURE | MARKER | PADDING => {}
            _ => return None,
        }
    }
    (found && packets.0.is_empty()).then_some(opened)
}

/// `None` if it is longer than that.
fn inflated(body: &[u8], most: usize) -> Option<Vec<u8>> {
    let (algorithm, packed) = body.split_first()?;
    let limit = most as u64;
    let mut out = Vec::new();
    match algorithm {
        0 => out.extend_from_slice(packed),
        1 => drop(
            DeflateDecoder::new(packed)
                .take(limit)
                .read_to_end(&mut out)
                .ok()?,
        ),
        2 => drop(
            ZlibDecoder::new(packed)
                .take(limit)
                .read_to_end(&mut out)
                .ok()?,
        ),
        _ => return None,
    }
    (out.len() < most).then_some(out)
}
