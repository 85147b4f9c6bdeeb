//! The content of a message that is not, or no longer, encrypted (RFC 9580 section 10.3).
use super::{
    packets::Packets,
    signature::{SignaturePacket, micalg},
};
use crate::{MAX_MESSAGE_BYTES, protect::push_text};
use pgp::{
    packet::{Decompressor, LiteralDataHeader, SignatureType},
    types::Tag,
};
use std::io::Read;

/// Levels of compression inside an encrypted message.
const MAX_DEPTH: usize = 2;
/// A message that is not encrypted may grow by this factor when it is decompressed, plus
/// [`MIN_DECOMPRESSED_BYTES`]. It is decompressed for every sender, before any key is involved.
const MAX_GROWTH: usize = 8;
const MIN_DECOMPRESSED_BYTES: usize = 1 << 20;

/// Literal data, and the signatures over it.
#[derive(Debug, Default)]
pub(crate) struct Plaintext {
    pub(crate) content: Vec<u8>,
    /// Signature packets.
    pub(crate) signatures: Vec<u8>,
}

impl Plaintext {
    /// Reads a message that was never encrypted.
    pub(super) fn of_message(packets: &[u8]) -> Option<Self> {
        let max_bytes = packets.len() * MAX_GROWTH + MIN_DECOMPRESSED_BYTES;
        Self::read(packets, 1, max_bytes.min(MAX_MESSAGE_BYTES))
    }

    /// Reads the packets that decryption gave.
    pub(super) fn of_decrypted(packets: &[u8]) -> Option<Self> {
        Self::read(packets, MAX_DEPTH, MAX_MESSAGE_BYTES)
    }

    /// Accepts exactly one data packet: a reader might show a second one as if it were signed.
    fn read(bytes: &[u8], depth: usize, max_bytes: usize) -> Option<Self> {
        let mut packets = Packets::of_message(bytes);
        let mut content = None;
        let mut signatures = Vec::new();
        for packet in packets.by_ref() {
            match packet.tag() {
                Tag::CompressedData if content.is_none() => {
                    let depth = depth.checked_sub(1)?;
                    let inner = decompress(&packet.body, max_bytes)?;
                    let inner = Self::read(&inner, depth, max_bytes)?;
                    content = Some(inner.content);
                    signatures.extend(inner.signatures);
                }
                Tag::LiteralData if content.is_none() => {
                    let mut data = &*packet.body;
                    LiteralDataHeader::try_from_reader(&mut data).ok()?;
                    content = Some(data.to_vec());
                }
                Tag::Signature => packet.write(&mut signatures)?,
                Tag::OnePassSignature | Tag::Marker | Tag::Padding => {}
                _ => return None,
            }
        }
        packets.is_finished().then_some(Self { content: content?, signatures })
    }

    /// The `micalg` parameter for `multipart/signed`, if the signatures are as valid over `part` as
    /// over the content. Only signatures of the text type survive a change from LF to CRLF (section
    /// 5.2.1.2).
    pub(crate) fn micalg_for(&self, part: &[u8]) -> Option<String> {
        let packets = Packets::of_message(&self.signatures).take(super::MAX_SIGNATURES + 1);
        let signatures: Vec<_> = packets.map(|p| SignaturePacket::parse(&p)).collect();
        if part != self.content {
            let is_text = |signature: &Option<SignaturePacket>| {
                signature.as_ref().and_then(|s| s.0.typ()) == Some(SignatureType::Text)
            };
            signatures.iter().all(is_text).then_some(())?;
            let mut canonical = Vec::with_capacity(part.len());
            push_text(&self.content, &mut canonical)?;
            (canonical == part).then_some(())?;
        }
        let hash = signatures.iter().flatten().map(SignaturePacket::hash).last();
        Some(micalg(hash.unwrap_or_default()))
    }
}

/// `None` if the data is damaged, uses bzip2, or reaches `max_bytes`.
fn decompress(body: &[u8], max_bytes: usize) -> Option<Vec<u8>> {
    let limit = u64::try_from(max_bytes).ok()?;
    let mut out = Vec::new();
    let decompressor = Decompressor::from_reader(body).ok()?;
    decompressor.take(limit).read_to_end(&mut out).ok()?;
    (out.len() < max_bytes).then_some(out)
}
