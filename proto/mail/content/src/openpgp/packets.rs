//! Sequences of packets (RFC 9580 section 4), framed by rPGP.
//!
//! rPGP's own message reader follows any number of packets and any nesting. Taking one packet at a
//! time lets the callers apply their limits before a body is parsed.
use pgp::{
    composed::PacketBodyReader,
    packet::PacketHeader,
    ser::Serialize,
    types::{PacketLength, Tag},
};
use std::{borrow::Cow, io::Read};

/// Packets of one message, on one level of nesting. Each recipient needs one.
const MAX_MESSAGE_PACKETS: usize = 10_000;
/// Bytes of a key, signature or session key packet. A parsed signature takes many times its size.
const MAX_PARSED_BYTES: usize = 64 << 10;

/// A packet whose body has not been parsed.
#[derive(Debug)]
pub(super) struct RawPacket<'a> {
    pub(super) header: PacketHeader,
    pub(super) body: Cow<'a, [u8]>,
}

impl RawPacket<'_> {
    pub(super) fn tag(&self) -> Tag {
        self.header.tag()
    }

    /// The body, unless it is too long for a key, a signature or a session key.
    pub(super) fn bounded_body(&self) -> Option<&[u8]> {
        (self.body.len() <= MAX_PARSED_BYTES).then_some(&self.body)
    }

    /// Appends the packet with its body unchanged.
    pub(super) fn write(&self, out: &mut Vec<u8>) -> Option<()> {
        let length = u32::try_from(self.body.len()).ok()?;
        let header = PacketHeader::new_fixed(self.tag(), length);
        header.to_writer(out).ok()?;
        out.extend_from_slice(&self.body);
        Some(())
    }
}

/// An iterator that ends at the first damaged packet, or at its limit. [`Packets::is_finished`]
/// tells these from the end of the input.
#[derive(Debug)]
pub(super) struct Packets<'a> {
    rest: &'a [u8],
    packets_left: usize,
}

impl<'a> Packets<'a> {
    pub(super) fn of_message(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, packets_left: MAX_MESSAGE_PACKETS }
    }

    /// A key may carry any number of certifications by others, so the reader of key files limits
    /// the packets that it checks instead.
    pub(super) fn of_key_file(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, packets_left: usize::MAX }
    }

    /// Whether all input was read.
    pub(super) fn is_finished(&self) -> bool {
        self.rest.is_empty()
    }
}

impl<'a> Iterator for Packets<'a> {
    type Item = RawPacket<'a>;

    fn next(&mut self) -> Option<RawPacket<'a>> {
        self.packets_left = self.packets_left.checked_sub(1)?;
        let mut rest = self.rest;
        let header = PacketHeader::try_from_reader(&mut rest).ok()?;
        let body = match header.packet_length() {
            // Borrowing spares a copy of a large message, and leaves no copy of a secret key.
            PacketLength::Fixed(length) => Cow::Borrowed(rest.split_off(..usize::try_from(length).ok()?)?),
            PacketLength::Indeterminate => Cow::Borrowed(std::mem::take(&mut rest)),
            PacketLength::Partial(_) => {
                let mut body = Vec::new();
                let mut reader = PacketBodyReader::new(header, &mut rest).ok()?;
                reader.read_to_end(&mut body).ok()?;
                Cow::Owned(body)
            }
        };
        self.rest = rest;
        Some(RawPacket { header, body })
    }
}
