//! Decoding of raw records, for tests that inspect a volume without opening a [`crate::Store`].
use crate::{
    encryption::{Keyring, WrappingKeys},
    engine::{Encoding, Family, Payload},
    erasable::body_key,
    error::StoreError,
    files::Files,
    layout::{
        BODY, BODY_GC, BODY_KEY_TABLE, CONCEALED_TABLE, FieldReader, LOG, META, MetaField, SM, corrupt, index_key,
        key_index, meta_key,
    },
    log::{Applied, LogPosition, VoteRecord, decode_entry, decode_position, read_vote},
    markers::check_format,
};
use bytes::Bytes;
use sealane_types::GroupId;
use std::sync::Arc;

/// A decoded record whose checksum has been verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// The vote of a group.
    Vote(VoteRecord),
    /// The last purged entry of a group's log.
    Purged(LogPosition),
    /// How far a group's state machine has applied the log.
    Applied(Applied),
    /// The marker of a snapshot installation in progress.
    Installing,
    /// The id of the node that owns the volume.
    Identity(u64),
    /// The state of the erasable layout, once it has begun.
    Layout {
        /// Whether no row has the old layout any more.
        is_complete: bool,
    },
    /// An entry of the log without its body: its position, and all of it in encoded form.
    Entry(LogPosition, Bytes),
    /// A marker that the body of this log index is unreferenced, and is deleted when the entry is
    /// purged.
    Released(u64),
    /// A row of the state machine: table, key, value. A concealed row has its real key.
    Row(u8, Bytes, Bytes),
    /// Any other record.
    Other,
}

/// Decodes the raw records of one volume. The default one cannot open sealed records.
#[derive(Debug, Clone, Default)]
pub struct Decoder(Option<Arc<Keyring>>);

impl Decoder {
    /// Returns the decoder of the encrypted volume that has these `files`.
    pub fn unlock(files: Arc<dyn Files>, keys: WrappingKeys) -> Result<Self, StoreError> {
        let format = check_format(files.as_ref())?;
        Keyring::unlock(files, format, Some(keys)).map(Self)
    }

    /// Returns whether a raw record is sealed, and this decoder has no key for it.
    pub fn needs_key(&self, value: &[u8]) -> bool {
        self.0.is_none() && Encoding::Sealed.is_of(value)
    }

    fn open(&self, family: Family, key: &[u8], stored: Payload) -> Result<Bytes, StoreError> {
        match self.0.as_deref().and_then(Keyring::cipher) {
            Some(cipher) if stored.encoding == Encoding::Sealed => Ok(cipher.open(family, key, &stored.bytes)?.into()),
            _ => stored.value(family, key),
        }
    }

    fn value(&self, family: Family, key: &[u8], value: &[u8]) -> Result<Bytes, StoreError> {
        self.open(family, key, Payload::of(family, key, value.to_vec())?)
    }

    /// Returns the content of a raw record of [`BODIES`]. `row` returns the raw record under a key of
    /// [`ROWS`].
    pub fn body(
        &self,
        key: &[u8],
        value: &[u8],
        row: impl FnOnce(&[u8]) -> Option<Bytes>,
    ) -> Result<Bytes, StoreError> {
        let stored = Payload::of(BODY, key, value.to_vec())?;
        if stored.encoding != Encoding::OwnKey {
            return self.open(BODY, key, stored);
        }
        let key_row = body_key::row_key(key);
        let own_key = row(&key_row).ok_or_else(|| corrupt(BODY, key, "its key is missing"))?;
        body_key::open(key, stored.bytes, &self.value(SM, &key_row, &own_key)?)
            .ok_or_else(|| corrupt(BODY, key, "its key does not open it"))
    }

    /// Decodes a raw record that is not a body, and returns it with the group that it belongs to.
    pub fn record(&self, family: Family, key: &[u8], value: &[u8]) -> Result<(GroupId, Record), StoreError> {
        let (group, rest) = key.split_first_chunk().unwrap_or((&[u8::MAX; 4], &[]));
        let group = GroupId(u32::from_be_bytes(*group));
        if value.is_empty() {
            let released = key_index(group, key).filter(|_| family == BODY_GC);
            return Ok((group, released.map_or(Record::Other, Record::Released)));
        }
        let payload = self.value(family, key, value)?;
        let is = |field: MetaField| family == META && rest == [field as u8];
        let record = match (family, rest) {
            _ if is(MetaField::Vote) => Record::Vote(read_vote(&mut FieldReader::new(META, payload))?),
            _ if is(MetaField::Purged) => Record::Purged(decode_position(payload)?),
            _ if is(MetaField::Applied) => Record::Applied(Applied::decode(payload)?),
            _ if is(MetaField::Installing) => Record::Installing,
            _ if is(MetaField::Identity) => Record::Identity(FieldReader::new(META, payload).u64()?),
            _ if is(MetaField::Layout) => Record::Layout { is_complete: payload.first() == Some(&1) },
            (LOG, _) => Record::Entry(decode_entry(payload.clone())?.0.position, payload),
            (SM, [BODY_KEY_TABLE, ..]) => Record::Other,
            (SM, [CONCEALED_TABLE, table, ..]) => {
                let mut fields = FieldReader::new(SM, payload);
                Record::Row(*table, fields.bytes()?, fields.remainder())
            }
            (SM, [table, key @ ..]) => Record::Row(*table, Bytes::copy_from_slice(key), payload),
            _ => Record::Other,
        };
        Ok((group, record))
    }
}

/// Returns whether a key of [`ROWS`] is a keyed hash, which differs from volume to volume.
pub fn is_concealed(key: &[u8]) -> bool {
    key.get(4) == Some(&CONCEALED_TABLE)
}

/// Returns the log index of the body to which a key belongs: a key of [`BODIES`], or the key of
/// [`ROWS`] under which that body's own key is stored.
pub fn body_index(family: Family, key: &[u8]) -> Option<u64> {
    match (family, key.get(4..)?) {
        (BODY, index) | (SM, [BODY_KEY_TABLE, index @ ..]) => Some(u64::from_be_bytes(index.try_into().ok()?)),
        _ => None,
    }
}

/// Returns the column family and key of a group's [`Record::Vote`].
pub fn vote_key(group: GroupId) -> (Family, Vec<u8>) {
    (META, meta_key(group, MetaField::Vote).to_vec())
}
/// Returns the column family and key of a group's [`Record::Purged`].
pub fn purged_key(group: GroupId) -> (Family, Vec<u8>) {
    (META, meta_key(group, MetaField::Purged).to_vec())
}
/// Returns the column family and key of a group's [`Record::Applied`].
pub fn applied_key(group: GroupId) -> (Family, Vec<u8>) {
    (META, meta_key(group, MetaField::Applied).to_vec())
}
/// Returns the column family and key of the volume's [`Record::Identity`].
pub fn identity_key() -> (Family, Vec<u8>) {
    (META, meta_key(GroupId::META, MetaField::Identity).to_vec())
}
/// Returns the column family and key of the volume's [`Record::Layout`].
pub fn layout_key() -> (Family, Vec<u8>) {
    (META, meta_key(GroupId::META, MetaField::Layout).to_vec())
}
/// Returns the column family and key of a [`Record::Entry`].
pub fn entry_key(group: GroupId, index: u64) -> (Family, Vec<u8>) {
    (LOG, index_key(group, index).to_vec())
}
/// The column family with the log entries of all groups.
pub const LOGS: Family = LOG;
/// The column family with the message bodies of all groups.
pub const BODIES: Family = BODY;
/// The column family with the state machine rows of all groups.
pub const ROWS: Family = SM;
/// The column family with the Raft metadata of all groups, such as votes.
pub const METAS: Family = META;
