//! OpenPGP (RFC 9580), on top of rPGP.
//!
//! rPGP parses and writes the packets, and has the ciphers and signature schemes. This module holds
//! the policy: which algorithms count, when a key is expired or revoked, and how much work a sender
//! can cause. Private RSA operations run in aws-lc-rs.
mod certificate;
mod damaged;
mod decrypt;
mod key;
mod key_file;
mod large_chunks;
mod packets;
mod plaintext;
mod private_key;
mod recipient;
mod secret;
mod self_signature;
mod signature;
mod subpackets;
mod verify;

pub(crate) use certificate::Certificate;
pub(crate) use decrypt::open;
pub(crate) use key_file::{add_keys, is_key_data, read_keys};
pub(crate) use plaintext::Plaintext;
pub use recipient::RecipientKey;
pub(crate) use recipient::encrypt;
pub use secret::OpenpgpKey;
pub(crate) use self_signature::Origin;

use crate::{
    ContentFormat, Encrypted, Finding, Signature, Signed,
    armor::{self, MESSAGE, SIGNATURE},
    smime::Context,
};
use getrandom::{SysRng, rand_core::UnwrapErr};
use packets::Packets;
use pgp::{crypto::sym::SymmetricKeyAlgorithm, types::Tag};
use verify::verify;

/// Signatures over one content. Each one hashes the content again.
const MAX_SIGNATURES: usize = 8;
/// The end of a sentence that refuses a signing key.
const ACCEPTED_KEYS: &str = "RSA with 2048 bits or more, Ed25519, P-256, P-384 or P-521 is needed";

/// Returns the kernel's random number generator. It panics if the kernel has none.
pub(crate) fn rng() -> UnwrapErr<SysRng> {
    UnwrapErr(SysRng)
}

fn is_aes(cipher: SymmetricKeyAlgorithm) -> bool {
    use SymmetricKeyAlgorithm::{AES128, AES192, AES256};
    matches!(cipher, AES128 | AES192 | AES256)
}

/// Verifies the two parts of PGP/MIME (RFC 3156 section 5).
pub(crate) fn detached(content: &[u8], armored: Option<&[u8]>, context: Context<'_>) -> Signature {
    let blocks = armored.and_then(|text| armor::decode(text, SIGNATURE));
    match blocks.as_deref() {
        Some([block]) => verify(content, block, context),
        _ => Signature::new(Signed::Permerror, "the signature cannot be read"),
    }
}

/// Verifies a text in the Cleartext Signature Framework (RFC 9580 section 7).
pub(crate) fn cleartext(text: &[u8], context: Context<'_>) -> Signature {
    match signed_text(text) {
        Some((content, block)) => verify(&content, &block, context),
        None => Signature::new(Signed::Permerror, "the signed text cannot be read"),
    }
}

/// The signed bytes, and the signature packets. rPGP reads such a text only if it is UTF-8.
fn signed_text(text: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let mut lines = armor::lines(text);
    lines.next()?;
    // An armor header other than Hash is not signed, but a reader might think so.
    loop {
        let line = lines.next()?;
        if line.trim_ascii().is_empty() {
            break;
        }
        line.starts_with(b"Hash: ").then_some(())?;
    }
    let mut content = Vec::new();
    loop {
        let line = lines.next()?;
        if armor::is_mark(line, "BEGIN", SIGNATURE) {
            break;
        }
        let line = match line.strip_prefix(b"- ") {
            Some(line) => line,
            None if line.starts_with(b"-") => return None,
            None => line,
        };
        // Trailing whitespace is not signed, nor is the last line end.
        let end = line.iter().rposition(|b| !matches!(b, b' ' | b'\t' | b'\r'));
        content.extend_from_slice(&line[..end.map_or(0, |at| at + 1)]);
        content.extend_from_slice(b"\r\n");
    }
    content.truncate(content.len().saturating_sub(2));
    let mut blocks = armor::decode(text, SIGNATURE)?;
    (blocks.len() == 1).then_some(())?;
    Some((content, blocks.pop()?))
}

/// Checks an armored message, which is either encrypted or has its signatures inside.
pub(crate) fn message(text: &[u8], context: Context<'_>) -> Finding {
    let blocks = armor::decode(text, MESSAGE);
    let broken = |why: &str| Finding::signed(ContentFormat::Openpgp, Signature::new(Signed::Permerror, why));
    let Some([block]) = blocks.as_deref() else {
        return broken("the OpenPGP message cannot be read");
    };
    let mut packets = Packets::of_message(block);
    let mut has_session_key = false;
    while let Some(packet) = packets.next() {
        let (encrypted, why) = match packet.tag() {
            Tag::PublicKeyEncryptedSessionKey | Tag::SymKeyEncryptedSessionKey => {
                has_session_key = true;
                continue;
            }
            Tag::Marker | Tag::Padding => continue,
            _ if !has_session_key => break,
            Tag::SymEncryptedProtectedData | Tag::GnupgAeadData => {
                (Encrypted::Yes, "encrypted, and changes would be noticed")
            }
            Tag::SymEncryptedData => {
                let why = "encrypted in the old way, where changes are not noticed: a newer OpenPGP program is needed";
                (Encrypted::Weak, why)
            }
            _ => break,
        };
        return if packets.is_finished() {
            Finding::encrypted(ContentFormat::Openpgp, encrypted, why)
        } else {
            broken("something stands behind the encrypted message")
        };
    }
    match Plaintext::of_message(block) {
        Some(plaintext) if plaintext.signatures.is_empty() => {
            let why = "a packed message, neither signed nor encrypted";
            Finding::signed(ContentFormat::Openpgp, Signature::new(Signed::None, why))
        }
        Some(plaintext) => {
            let signature = verify(&plaintext.content, &plaintext.signatures, context);
            Finding::signed(ContentFormat::Openpgp, signature)
        }
        None => broken("the OpenPGP message is damaged, or compressed with bzip2"),
    }
}
