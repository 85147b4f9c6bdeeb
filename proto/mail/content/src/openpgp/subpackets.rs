//! Signatures with a subpacket that rPGP rejects or alters (RFC 9580 section 5.2.3.7).
//!
//! rPGP refuses a whole signature for a policy URI in Latin-1, and hashes its own encoding of each
//! subpacket. So it is given the subpackets of such a signature one at a time, and those that it
//! cannot reproduce are kept as opaque bytes, which the signature still covers.
use super::damaged::signature_type;
use pgp::{
    packet::{PacketHeader, Signature, SignatureType, Subpacket, SubpacketData, SubpacketType},
    ser::Serialize,
    types::{PacketLength, Tag},
};

/// Subpackets in the hashed or the unhashed area of such a signature.
const MAX_SUBPACKETS: usize = 100;
/// A subpacket type for private use, whose content rPGP does not interpret.
const PRIVATE_TYPE: u8 = 100;

/// Parses the body of a signature packet.
pub(super) fn parse_signature(body: &[u8]) -> Option<Signature> {
    use SignatureType::{CertRevocation, KeyRevocation, SubkeyRevocation};
    let parsed = parse_strictly(body);
    match (&parsed, signature_type(body)) {
        (Some(signature), _) if encodes_as(signature, body) => parsed,
        // A revocation that may be damaged counts without verification, which it might fail.
        (None, Some(KeyRevocation | SubkeyRevocation | CertRevocation)) => None,
        _ => parse_by_subpacket(body).or(parsed),
    }
}

fn parse_strictly(body: &[u8]) -> Option<Signature> {
    let header = PacketHeader::new_fixed(Tag::Signature, u32::try_from(body.len()).ok()?);
    Signature::try_from_reader(header, body).ok()
}

fn encodes_as(value: &impl Serialize, bytes: &[u8]) -> bool {
    value.to_bytes().is_ok_and(|encoded| encoded == bytes)
}

fn parse_by_subpacket(body: &[u8]) -> Option<Signature> {
    let (start, mut rest) = body.split_at_checked(4)?;
    // Each of the two areas begins with its length (section 5.2.3).
    let length_bytes = match start {
        [4, ..] => 2,
        [6, ..] => 4,
        _ => return None,
    };
    let mut area = || {
        let length = rest.split_off(..length_bytes)?.iter().fold(0, |sum, byte| (sum << 8) | usize::from(*byte));
        split_area(rest.split_off(..length)?)
    };
    let hashed = area()?;
    let unhashed = area()?;
    let bare = parse_strictly(&[start, &vec![0; 2 * length_bytes], rest].concat())?;
    let mut config = bare.config()?.clone();
    config.hashed_subpackets = hashed.iter().map(RawSubpacket::parse).collect::<Option<_>>()?;
    // Anybody can add an unhashed subpacket, so a bad one must not spoil the signature.
    config.unhashed_subpackets = unhashed.iter().filter_map(RawSubpacket::parse).collect();
    Signature::from_config(config, bare.signed_hash_value()?, bare.signature()?.clone()).ok()
}

/// Subpackets below 8384 bytes encode their length as packets do, so rPGP can read it.
fn split_area(mut area: &[u8]) -> Option<Vec<RawSubpacket<'_>>> {
    let mut subpackets = Vec::new();
    while !area.is_empty() && subpackets.len() < MAX_SUBPACKETS {
        let start = area;
        let PacketLength::Fixed(bytes) = PacketLength::try_from_reader(&mut area).ok()? else {
            return None;
        };
        let length = start.get(..start.len() - area.len())?;
        let (id, body) = area.split_off(..usize::try_from(bytes).ok()?)?.split_first()?;
        subpackets.push(RawSubpacket { length, id: *id, body });
    }
    area.is_empty().then_some(subpackets)
}

struct RawSubpacket<'a> {
    /// The length field, as it is encoded.
    length: &'a [u8],
    /// The type, with the critical bit.
    id: u8,
    body: &'a [u8],
}

impl RawSubpacket<'_> {
    /// Returns `None` for a malformed subpacket that may limit the signature or the key.
    fn parse(&self) -> Option<Subpacket> {
        use SubpacketType::{KeyExpirationTime, KeyFlags, Notation, SignatureCreationTime, SignatureExpirationTime};
        self.parse_as(self.id).or_else(|| match SubpacketType::from_u8(self.id) {
            (SignatureCreationTime | SignatureExpirationTime | KeyExpirationTime | KeyFlags, _) | (Notation, true) => {
                None
            }
            _ => Some(Subpacket {
                data: SubpacketData::Other(self.id, self.body.to_vec().into()),
                ..self.parse_as(PRIVATE_TYPE)?
            }),
        })
    }

    /// rPGP parses subpackets only as part of a signature, so this wraps one in an empty signature.
    fn parse_as(&self, id: u8) -> Option<Subpacket> {
        let encoded = [self.length, &[id], self.body].concat();
        let length = u16::try_from(encoded.len()).ok()?.to_be_bytes();
        let wrapper = parse_strictly(&[&[4, 0, 1, 8][..], &length, &encoded, &[0; 6]].concat())?;
        let subpacket = wrapper.config()?.hashed_subpackets().next()?;
        encodes_as(subpacket, &encoded).then(|| subpacket.clone())
    }
}
