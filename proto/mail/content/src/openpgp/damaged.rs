//! What can still be learnt from a revocation that rPGP cannot parse.
use pgp::{
    packet::{PacketHeader, SignatureType},
    types::Tag,
};

const KEY_ID_BYTES: usize = 8;

/// The first packet of a damaged block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BlockStart {
    Revocation,
    /// A key, or a signature that revokes no key.
    Other,
    Unknown,
}

impl BlockStart {
    pub(super) fn of(mut bytes: &[u8]) -> Self {
        let tag = PacketHeader::try_from_reader(&mut bytes).map(|header| header.tag());
        match (tag, signature_type(bytes)) {
            (Ok(Tag::Signature), Some(SignatureType::KeyRevocation)) => Self::Revocation,
            (Ok(Tag::Signature), Some(_)) | (Ok(Tag::PublicKey | Tag::SecretKey), _) => Self::Other,
            _ => Self::Unknown,
        }
    }
}

/// The type in the body of a signature packet.
pub(super) fn signature_type(body: &[u8]) -> Option<SignatureType> {
    match *body {
        [3, _, signature_type, ..] | [4..=6, signature_type, ..] => Some(signature_type.into()),
        _ => None,
    }
}

/// Every run of bytes that could be the issuer's key ID, which is also a part of its fingerprint.
pub(super) fn key_ids(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.windows(KEY_ID_BYTES)
}
