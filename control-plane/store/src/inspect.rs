//! Decoding of raw records, for tests that inspect a volume without opening a [`crate::Store`].
use crate::{
    engine::Family,
    error::StoreError,
    layout::{
        BODY, BODY_GC, FieldReader, LOG, META, MetaField, SM, index_key, key_index, meta_key,
        unframe,
    },
    log::{Applied, LogPosition, VoteRecord, decode_entry, decode_position, read_vote},
};
use bytes::Bytes;
use sealane_types::GroupId;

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
    /// An entry of the log, without its body.
    Entry(LogPosition),
    /// A message body, with the index of its log entry.
    Body(u64, Bytes),
    /// A marker that the body of this log index is unreferenced, and is deleted when the entry is
    /// purged.
    Released(u64),
    /// A row of the state machine: table, key, value.
    Row(u8, Bytes, Bytes),
    /// Any other record.
    Other,
}

/// Decodes a raw record of an engine, and returns it with the group that it belongs to.
pub fn record(family: Family, key: &[u8], value: &[u8]) -> Result<(GroupId, Record), StoreError> {
    let group = key
        .first_chunk()
        .map_or(GroupId(u32::MAX), |g| GroupId(u32::from_be_bytes(*g)));
    let index = key_index(group, key);
    if family == BODY_GC {
        return Ok((group, index.map_or(Record::Other, Record::Released)));
    }
    let payload = unframe(family, key, value.to_vec())?;
    let field = key.get(4).copied();
    let is = |f: MetaField| family == META && field == Some(f as u8);
    let record = if is(MetaField::Vote) {
        Record::Vote(read_vote(&mut FieldReader::new(META, payload))?)
    } else if is(MetaField::Purged) {
        Record::Purged(decode_position(payload)?)
    } else if is(MetaField::Applied) {
        Record::Applied(Applied::decode(payload)?)
    } else if is(MetaField::Installing) {
        Record::Installing
    } else if is(MetaField::Identity) {
        Record::Identity(FieldReader::new(META, payload).u64()?)
    } else if family == LOG {
        Record::Entry(decode_entry(payload)?.0.position)
    } else if family == BODY {
        Record::Body(index.unwrap_or(u64::MAX), payload)
    } else if family == SM {
        let key = Bytes::copy_from_slice(key.get(5..).unwrap_or_default());
        Record::Row(field.unwrap_or_default(), key, payload)
    } else {
        Record::Other
    };
    Ok((group, record))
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
