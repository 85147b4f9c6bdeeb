//! The format of a file in the spool. The checksum covers all that follows its line.
//!
//! ```text
//! sealane-spool 1 <SHA-256 in hex> LF
//! <the envelope in JSON> LF
//! <the content>
//! ```
//!
//! A forwarded or uncomposed message has version 2. An older release would send it as its account's own, so it must not
//! be able to read it.
use crate::envelope::{Message, Origin};
use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};

const VERSIONS: [&[u8]; 2] = [b"sealane-spool 1 ", b"sealane-spool 2 "];

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum DecodeError {
    #[error("the file has an unknown format")]
    UnknownFormat,
    #[error("the file is damaged")]
    Damaged,
}

pub(super) fn encode(message: &Message) -> Vec<u8> {
    let mut envelope = serde_json::to_vec(&message.envelope).expect("an envelope has no map");
    envelope.push(b'\n');
    let digest = Sha256::new_with_prefix(&envelope).chain_update(&message.content);
    let checksum = HEXLOWER.encode(&digest.finalize());
    let is_newer = message.envelope.origin == Origin::Forwarded || message.envelope.uncomposed.is_some();
    [VERSIONS[usize::from(is_newer)], checksum.as_bytes(), b"\n", &envelope, &message.content].concat()
}

pub(super) fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
    let rest = VERSIONS.iter().find_map(|magic| bytes.strip_prefix(*magic)).ok_or(DecodeError::UnknownFormat)?;
    let (checksum, rest) = split_line(rest)?;
    if checksum != HEXLOWER.encode(&Sha256::digest(rest)).as_bytes() {
        return Err(DecodeError::Damaged);
    }
    let (envelope, content) = split_line(rest)?;
    Ok(Message {
        envelope: serde_json::from_slice(envelope).map_err(|_| DecodeError::Damaged)?,
        content: content.to_vec(),
    })
}

fn split_line(bytes: &[u8]) -> Result<(&[u8], &[u8]), DecodeError> {
    let mut parts = bytes.splitn(2, |b| *b == b'\n');
    parts.next().zip(parts.next()).ok_or(DecodeError::Damaged)
}
