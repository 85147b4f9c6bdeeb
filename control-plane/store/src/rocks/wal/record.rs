//! One record of the WAL: the changes that one sync made durable.
//!
//! | bytes | content |
//! |---|---|
//! | 4 | CRC-32C over the record's position in the WAL and the next two fields |
//! | 4 | length of the change list |
//! | variable | change list: for each change its type, family and two length-prefixed strings |
//! | variable | payloads of the bodies, in list order |
//! | variable | zero padding to the end of a block |
//!
//! The change list includes the length and checksum of each body. Numbers are big-endian.
use crate::{
    crc::{crc32c, crc32c_append},
    engine::{Encoding, Payload},
    layout::{BODY, FAMILIES, FieldReader, Key, put_bytes},
    rocks::change::{Change, family_index},
};
use bytes::Bytes;

/// Block size in bytes. Records are padded to whole blocks, so that no write touches a sector that
/// was already synced.
pub(super) const BLOCK: usize = 4 << 10;
/// Size of the checksum and length fields that precede the change list, in bytes.
const PREFIX: usize = 8;

const PUT: u8 = 1;
const LOGGED_BODY: u8 = 2;
const DELETE: u8 = 3;
const DELETE_RANGE: u8 = 4;
/// Like `LOGGED_BODY`, for a sealed payload. Only formats 3 and 5 have it.
const SEALED_BODY: u8 = 5;
/// Like `LOGGED_BODY`, for a body with a key of its own. Only formats 4 and 5 have it.
const OWN_KEY_BODY: u8 = 6;

/// A decoded record.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Decoded {
    pub(super) changes: Vec<Change>,
    /// Offset of the first body within the record, in bytes.
    pub(super) head: usize,
    /// Offset of the padding within the record, in bytes.
    padding: usize,
    /// Length of the whole record including padding, in bytes.
    pub(super) length: usize,
}

fn crc(position: u64, bytes: &[u8]) -> u32 {
    crc32c_append(crc32c(&position.to_be_bytes()), bytes)
}

fn length(bytes: usize) -> [u8; 4] {
    u32::try_from(bytes).unwrap_or(u32::MAX).to_be_bytes()
}

/// Encodes the head (checksum, length and change list) of a record that begins at `position` in the
/// WAL.
pub(super) fn head(changes: &[Change], position: u64) -> Vec<u8> {
    let mut out = Vec::with_capacity(PREFIX + changes.len() * 256);
    out.resize(PREFIX, 0);
    let mut list = |kind, family, first: &[u8], second: &[u8]| {
        out.extend_from_slice(&[kind, u8::try_from(family_index(family)).unwrap_or(u8::MAX)]);
        put_bytes(&mut out, first);
        put_bytes(&mut out, second);
    };
    for change in changes {
        match change {
            Change::Put { family, key, value, .. } => list(PUT, family, key, value),
            Change::Body { key, payload, crc } => {
                let facts = [length(payload.bytes.len()), crc.to_be_bytes()];
                let kind = match payload.encoding {
                    Encoding::Plain => LOGGED_BODY,
                    Encoding::Sealed => SEALED_BODY,
                    Encoding::OwnKey => OWN_KEY_BODY,
                };
                list(kind, BODY, key, facts.as_flattened());
            }
            Change::Delete { family, key } => list(DELETE, family, key, &[]),
            Change::DeleteRange { family, from, to } => list(DELETE_RANGE, family, from, to),
        }
    }
    let list = length(out.len() - PREFIX);
    out[4..PREFIX].copy_from_slice(&list);
    let crc = crc(position, &out[4..]);
    out[..4].copy_from_slice(&crc.to_be_bytes());
    out
}

/// Returns the slices that make up a record: `head`, the body payloads, and the padding.
pub(super) fn parts<'a>(head: &'a [u8], changes: &'a [Change]) -> Vec<&'a [u8]> {
    let bodies = changes.iter().filter_map(|change| match change {
        Change::Body { payload, .. } => Some(payload.bytes.as_ref()),
        _ => None,
    });
    let mut parts: Vec<&[u8]> = std::iter::once(head).chain(bodies).collect();
    let bytes: usize = parts.iter().map(|part| part.len()).sum();
    parts.push(&[0; BLOCK][..bytes.next_multiple_of(BLOCK) - bytes]);
    parts
}

/// Decodes the record at the start of `bytes`. Returns `None` if any byte is missing or altered.
pub(super) fn decode(bytes: &Bytes, position: u64) -> Option<Decoded> {
    decode_head(bytes, position).filter(|record| record.is_intact(bytes))
}

/// Like [`decode`], but verifies only the head. A body may be damaged, and is empty if it is cut
/// off.
pub(super) fn decode_head(bytes: &Bytes, position: u64) -> Option<Decoded> {
    let mut prefix = FieldReader::new("wal", bytes.clone());
    let stated = prefix.u32().ok()?;
    let list = prefix.bytes().ok()?;
    let head = PREFIX + list.len();
    (stated == crc(position, &bytes[4..head])).then_some(())?;
    let mut list = FieldReader::new("wal", list);
    let mut changes = Vec::new();
    let mut end = head;
    while !list.is_empty() {
        let kind = list.u8().ok()?;
        let family = *FAMILIES.get(usize::from(list.u8().ok()?))?;
        let key = Key::from_slice(&list.bytes().ok()?);
        let value = list.bytes().ok()?;
        changes.push(match kind {
            PUT => Change::put(family, key, value),
            LOGGED_BODY | SEALED_BODY | OWN_KEY_BODY => {
                let encoding = match kind {
                    SEALED_BODY => Encoding::Sealed,
                    OWN_KEY_BODY => Encoding::OwnKey,
                    _ => Encoding::Plain,
                };
                let mut facts = FieldReader::new("wal", value);
                let length = facts.u32().ok()?;
                let crc = facts.u32().ok()?;
                let begin = end;
                end = end.checked_add(usize::try_from(length).ok()?)?;
                let bytes = bytes.slice_ref(bytes.get(begin..end).unwrap_or_default());
                Change::Body { key, payload: Payload { encoding, bytes }, crc }
            }
            DELETE => Change::Delete { family, key },
            DELETE_RANGE if *key < *value => Change::DeleteRange { family, from: key, to: Key::from_slice(&value) },
            _ => return None,
        });
    }
    Some(Decoded { changes, head, padding: end, length: end.next_multiple_of(BLOCK) })
}

impl Decoded {
    /// Returns whether the bodies and the padding are as they were written. `bytes` begins with the
    /// record.
    pub(super) fn is_intact(&self, bytes: &[u8]) -> bool {
        let padding = bytes.get(self.padding..self.length);
        padding.is_some_and(|padding| padding.iter().all(|byte| *byte == 0))
            && self.changes.iter().all(matches_checksum)
    }
}

/// Returns `false` if the change is a body that does not match its checksum.
pub(super) fn matches_checksum(change: &Change) -> bool {
    match change {
        Change::Body { payload, crc, .. } => payload.encoding.checksum(&payload.bytes) == *crc,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::{LOG, SM};

    const POSITION: u64 = 8192;

    fn changes() -> Vec<Change> {
        let key = Key::from_slice(b"key");
        let value = Bytes::from("value");
        vec![
            Change::put(SM, key.clone(), value.clone()),
            Change::Body {
                key: key.clone(),
                payload: Payload::plain("mail".into()),
                crc: Encoding::Plain.checksum(b"mail"),
            },
            Change::Delete { family: LOG, key: key.clone() },
            Change::DeleteRange { family: BODY, from: key, to: Key::from_slice(&value) },
        ]
    }

    fn record() -> Vec<u8> {
        parts(&head(&changes(), POSITION), &changes()).concat()
    }

    #[test]
    fn a_record_is_read_as_it_was_written_and_only_at_its_position() {
        let followed = Bytes::from([record(), vec![7; 10]].concat());
        let read = decode(&followed, POSITION).expect("whole");
        assert_eq!((read.changes, read.length), (changes(), BLOCK));
        assert_eq!(followed[read.head..][..4], *b"mail");
        assert_eq!(decode(&followed, 0), None);
    }

    #[test]
    fn wal_records_match_the_golden_bytes() {
        let list: [&[u8]; 4] = [
            b"\x01\x04\0\0\0\x03key\0\0\0\x05value",
            b"\x02\x02\0\0\0\x03key\0\0\0\x08\0\0\0\x04",
            &Encoding::Plain.checksum(b"mail").to_be_bytes(),
            b"\x03\x01\0\0\0\x03key\0\0\0\0\x04\x02\0\0\0\x03key\0\0\0\x05value",
        ];
        let checked = [b"\0\0\0\x46".as_slice(), &list.concat()].concat();
        let crc = crc32c(&[b"\0\0\0\0\0\0\x20\0".as_slice(), &checked].concat());
        let whole = [&crc.to_be_bytes(), checked.as_slice(), b"mail\0"].concat();
        assert_eq!(record()[..whole.len()], whole);
    }

    #[test]
    fn every_changed_or_missing_byte_is_noticed() {
        let record = record();
        for at in 0..record.len() {
            let mut flipped = record.clone();
            flipped[at] ^= 0x10;
            assert_eq!(decode(&flipped.into(), POSITION), None, "changed at {at}");
            let short = Bytes::copy_from_slice(&record[..at]);
            assert_eq!(decode(&short, POSITION), None, "cut at {at}");
        }
        assert_eq!(decode(&vec![0; BLOCK].into(), POSITION), None, "a hole");
    }
}
