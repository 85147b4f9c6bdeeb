//! Encrypts (RFC 9580 section 5.13): AES-256 with protection from changes, in the version that
//! every program reads, or in chunks if all recipients ask for that.
use super::{
    RecipientKey, aead,
    packet::{LITERAL_DATA, PROTECTED_DATA},
    write::head,
};
use aws_lc_rs::{
    cipher::{AES_256, AES_256_KEY_LEN, EncryptingKey, EncryptionContext, UnboundCipherKey},
    digest::{SHA1_FOR_LEGACY_USE_ONLY, digest},
    iv::FixedLength,
    rand,
};

/// AES-256, as packets name it.
pub(super) const CIPHER: u8 = 9;
/// Octets of a block of AES.
pub(super) const BLOCK: usize = 16;
/// Head of the packet with the digest of everything before.
pub(super) const DIGEST_HEAD: [u8; 2] = [0xd3, 20];

/// Only the owners of these keys can read it. `None`: one of the keys does not work.
pub(crate) fn seal(content: &[u8], keys: &[RecipientKey]) -> Option<Vec<u8>> {
    let mut secret = [0; AES_256_KEY_LEN];
    rand::fill(&mut secret).ok()?;
    let in_chunks = keys.iter().all(|key| key.asks_for_chunks);
    // One packet, binary, without a name and a date.
    let literal = [&head(LITERAL_DATA, content.len() + 6)[..], b"b\0\0\0\0\0"].concat();
    let mut out = Vec::with_capacity(content.len() + content.len() / 1024 + 1024 * keys.len());
    for key in keys {
        out.extend(key.seal(&secret, in_chunks)?);
    }
    if in_chunks {
        aead::seal([&literal, content], &secret, &mut out)?;
        return Some(out);
    }
    let length = BLOCK + 2 + literal.len() + content.len() + DIGEST_HEAD.len() + 20;
    out.extend(head(PROTECTED_DATA, length + 1));
    out.push(1);
    let at = out.len();
    out.resize(at + BLOCK, 0);
    rand::fill(&mut out[at..]).ok()?;
    out.extend_from_within(at + BLOCK - 2..);
    out.extend_from_slice(&literal);
    out.extend_from_slice(content);
    out.extend_from_slice(&DIGEST_HEAD);
    let proof = digest(&SHA1_FOR_LEGACY_USE_ONLY, &out[at..]);
    out.extend_from_slice(proof.as_ref());
    let cipher = UnboundCipherKey::new(&AES_256, &secret).and_then(EncryptingKey::cfb128);
    // The random block in front does what the start value does elsewhere.
    let start = EncryptionContext::Iv128(FixedLength::from([0; BLOCK]));
    let data = &mut out[at..];
    cipher.ok()?.less_safe_encrypt(data, start).ok()?;
    Some(out)
}

/// The sum of the octets.
pub(super) fn checksum(octets: &[u8]) -> [u8; 2] {
    let sum = octets
        .iter()
        .fold(0u16, |sum, b| sum.wrapping_add(u16::from(*b)));
    sum.to_be_bytes()
}
