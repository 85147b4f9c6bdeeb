//! Column families, keys and record framing: the disk format.
//!
//! | family | key | value |
//! |---|---|---|
//! | `raft_meta` | group, field byte | vote, purged, committed, applied, identity |
//! | `raft_log` | group, index | entry header |
//! | `body` | group, index | message content (in a blob file) |
//! | `body_gc` | group, index | empty: the body is unreferenced, but its entry is not purged |
//! | `sm` | group, table byte, key | record of the state machine |
//! | `sm` | group, 254, table byte, hashes | such a record whose key names a person |
//! | `sm` | group, 255, index | the key of a body |
//!
//! Numbers are big-endian. Every non-empty value is framed: a version byte, the payload, and a
//! little-endian CRC-32C over both. `encryption/cipher.rs` describes a sealed payload, and
//! `erasable.rs` the last two rows.
//!
//! `rocks/wal/record.rs` describes the format of the write-ahead log, and `markers.rs` the format
//! versions of a volume.
use crate::{
    crc::{crc32c, crc32c_append},
    error::StoreError,
};
use bytes::Bytes;
use sealane_state_machine::{Erased, Table};
use sealane_types::GroupId;
use smallvec::SmallVec;

const CRC: usize = 4;

pub(crate) const META: &str = "raft_meta";
pub(crate) const LOG: &str = "raft_log";
pub(crate) const BODY: &str = "body";
pub(crate) const BODY_GC: &str = "body_gc";
pub(crate) const SM: &str = "sm";
/// All column families. The WAL identifies a family by its index in this array, so the order is
/// part of the disk format.
pub(crate) const FAMILIES: [&str; 5] = [META, LOG, BODY, BODY_GC, SM];

/// The table bytes of the rows that the store keeps in `sm` for itself.
pub(crate) const CONCEALED_TABLE: u8 = 254;
pub(crate) const BODY_KEY_TABLE: u8 = 255;

/// A database key in memory. The keys of a message's rows fit inline, so they need no allocation
/// and a map compares them without following a pointer.
pub(crate) type Key = SmallVec<[u8; 32]>;

/// The byte of a `raft_meta` key that selects the field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum MetaField {
    Vote = 1,
    Purged = 2,
    Committed = 3,
    Applied = 4,
    Installing = 5,
    /// How far the logs of the other members are known to be durable and committed.
    Witnessed = 6,
    /// Where the log ended when this replica was emptied.
    Emptied = 7,
    Identity = 16,
    Incarnation = 17,
    /// This node's private state for co-signing the evidence log.
    Cosigner = 18,
    /// The extent of the WAL that is still needed. Absent if the volume has no WAL.
    Wal = 19,
    /// What this node knew about the time when it last ran.
    Clock = 24,
    /// Present while the volume is between two incarnations of its cluster.
    Succession = 20,
    /// The state of the erasable layout. Absent before it has begun.
    Layout = 25,
    /// Followed by the key of a row whose old value has yet to be erased.
    Overwritten = 26,
    /// Like `Overwritten`, once an erasure has claimed the row.
    Erasing = 27,
}

pub(crate) fn meta_key(group: GroupId, field: MetaField) -> [u8; 5] {
    let mut k = [0; 5];
    k[..4].copy_from_slice(&group.0.to_be_bytes());
    k[4] = field as u8;
    k
}

/// Returns the key of [`MetaField::Wal`], the one row that the engine writes by itself.
pub(crate) fn extent_key() -> [u8; 5] {
    meta_key(GroupId::META, MetaField::Wal)
}

pub(crate) fn index_key(group: GroupId, index: u64) -> [u8; 12] {
    let mut k = [0; 12];
    k[..4].copy_from_slice(&group.0.to_be_bytes());
    k[4..].copy_from_slice(&index.to_be_bytes());
    k
}

/// Returns the log index in a key of `raft_log`, `body` or `body_gc`, if the key belongs to
/// `group`.
pub(crate) fn key_index(group: GroupId, key: &[u8]) -> Option<u64> {
    let (g, index) = key.split_at_checked(4)?;
    (g == group.0.to_be_bytes()).then_some(())?;
    Some(u64::from_be_bytes(index.try_into().ok()?))
}

pub(crate) fn sm_key(group: GroupId, table: u8, key: &[u8]) -> Key {
    let mut k = Key::with_capacity(5 + key.len());
    k.extend_from_slice(&group.0.to_be_bytes());
    k.push(table);
    k.extend_from_slice(key);
    k
}

/// Returns when the old values under a key of `sm` are erased.
pub(crate) fn erased(key: &[u8]) -> Erased {
    let table = match key.get(4..) {
        Some([CONCEALED_TABLE, table, ..] | [table, ..]) => Table::from_number(*table),
        _ => None,
    };
    table.map_or(Erased::WhenDeleted, |table| table.handling().erased)
}

/// The version byte at the start of every framed record, which says how the payload is encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Encoding {
    /// The payload is the value.
    Plain = 1,
    /// The payload is the encrypted value.
    Sealed = 2,
    /// The payload is a body that is encrypted with a key of its own.
    OwnKey = 3,
}

impl Encoding {
    /// Returns whether a framed record has this encoding, without verifying it.
    pub(crate) fn is_of(self, record: &[u8]) -> bool {
        record.first() == Some(&(self as u8))
    }

    /// Builds a frame around the concatenated parts of a payload.
    pub(crate) fn frame(self, payload: &[&[u8]]) -> Vec<u8> {
        let len: usize = payload.iter().map(|p| p.len()).sum();
        let mut out = Vec::with_capacity(1 + len + CRC);
        out.push(self as u8);
        payload.iter().for_each(|p| out.extend_from_slice(p));
        let crc = crc32c(&out);
        out.extend_from_slice(&crc.to_le_bytes());
        out
    }

    /// Returns the checksum that [`Self::frame`] would append to this payload.
    pub(crate) fn checksum(self, payload: &[u8]) -> u32 {
        crc32c_append(crc32c(&[self as u8]), payload)
    }

    /// Builds a frame with the known checksum `crc` around a payload of `length` bytes, which
    /// `fill` writes in place.
    pub(crate) fn frame_with<E>(
        self,
        length: usize,
        crc: u32,
        fill: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<Vec<u8>, E> {
        let mut out = vec![self as u8; 1 + length + CRC];
        out[1 + length..].copy_from_slice(&crc.to_le_bytes());
        fill(&mut out[1..=length])?;
        Ok(out)
    }
}

/// The content of a frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Payload {
    /// How the bytes are encoded.
    pub encoding: Encoding,
    /// The bytes between the version byte and the checksum.
    pub bytes: Bytes,
}

impl Payload {
    pub(crate) fn plain(bytes: Bytes) -> Self {
        let encoding = Encoding::Plain;
        Self { encoding, bytes }
    }

    /// Verifies a framed record, and returns its content.
    pub(crate) fn of(family: &'static str, key: &[u8], record: Vec<u8>) -> Result<Self, StoreError> {
        let (encoding, payload) = verify(family, key, &record)?;
        let end = 1 + payload.len();
        let bytes = Bytes::from(record).slice(1..end);
        Ok(Self { encoding, bytes })
    }

    pub(crate) fn frame(&self) -> Vec<u8> {
        self.encoding.frame(&[&self.bytes])
    }

    /// Returns the value. A sealed one is damage, because an encrypted volume opens it earlier.
    pub(crate) fn value(self, family: &'static str, key: &[u8]) -> Result<Bytes, StoreError> {
        match self.encoding {
            Encoding::Plain => Ok(self.bytes),
            Encoding::Sealed => Err(corrupt(family, key, "it is encrypted, and the volume is not")),
            Encoding::OwnKey => Err(corrupt(family, key, "only a body has a key of its own")),
        }
    }
}

/// Builds a plain frame.
pub(crate) fn frame(payload: &[&[u8]]) -> Vec<u8> {
    Encoding::Plain.frame(payload)
}

/// Verifies a plain frame, and returns its payload.
pub(crate) fn unframe(family: &'static str, key: &[u8], value: Vec<u8>) -> Result<Bytes, StoreError> {
    Payload::of(family, key, value)?.value(family, key)
}

/// Returns the payload of a frame without verifying it, or `None` if the record is too short.
pub(crate) fn unverified(record: &[u8]) -> Option<&[u8]> {
    record.get(1..record.len().checked_sub(CRC)?)
}

/// Verifies a frame, and returns its encoding and payload.
pub(crate) fn verify<'a>(
    family: &'static str,
    key: &[u8],
    record: &'a [u8],
) -> Result<(Encoding, &'a [u8]), StoreError> {
    let Some(payload) = unverified(record) else {
        return Err(corrupt(family, key, format!("{} bytes", record.len())));
    };
    let (framed, crc) = record.split_at(1 + payload.len());
    if crc != crc32c(framed).to_le_bytes() {
        return Err(corrupt(family, key, "checksum does not match"));
    }
    let known = [Encoding::Plain, Encoding::Sealed, Encoding::OwnKey];
    match known.into_iter().find(|e| *e as u8 == framed[0]) {
        Some(encoding) => Ok((encoding, payload)),
        None => Err(corrupt(family, key, format!("version {} is not known", framed[0]))),
    }
}

pub(crate) fn corrupt(family: &'static str, key: &[u8], reason: impl Into<String>) -> StoreError {
    StoreError::Corrupt { family, key: hex(key), reason: reason.into() }
}

pub(crate) fn hex(key: &[u8]) -> String {
    key.iter().map(|b| format!("{b:02x}")).collect()
}

/// A reader for the binary fields of a record. Reading past the end reports the record as corrupt.
pub(crate) struct FieldReader {
    rest: Bytes,
    family: &'static str,
}

impl FieldReader {
    pub(crate) fn new(family: &'static str, rest: Bytes) -> Self {
        Self { rest, family }
    }
    fn take(&mut self, n: usize) -> Result<Bytes, StoreError> {
        if self.rest.len() < n {
            return Err(StoreError::Corrupt { family: self.family, key: String::new(), reason: "too short".into() });
        }
        Ok(self.rest.split_to(n))
    }
    pub(crate) fn u8(&mut self) -> Result<u8, StoreError> {
        Ok(self.take(1)?[0])
    }
    pub(crate) fn u32(&mut self) -> Result<u32, StoreError> {
        let b = self.take(4)?;
        Ok(u32::from_be_bytes([b[0], b[1], b[2], b[3]]))
    }
    pub(crate) fn u64(&mut self) -> Result<u64, StoreError> {
        let b = self.take(8)?;
        Ok(u64::from_be_bytes([b[0], b[1], b[2], b[3], b[4], b[5], b[6], b[7]]))
    }
    pub(crate) fn bytes(&mut self) -> Result<Bytes, StoreError> {
        let n = self.u32()?;
        self.take(usize::try_from(n).unwrap_or(usize::MAX))
    }
    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }
    pub(crate) fn remainder(self) -> Bytes {
        self.rest
    }
}

pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes());
    out.extend_from_slice(bytes);
}
