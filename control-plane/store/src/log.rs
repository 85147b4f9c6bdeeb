//! Records of the Raft log: positions, votes, entries, and the applied state.
use crate::{
    error::StoreError,
    layout::{FieldReader, LOG, META, put_bytes},
};
use bytes::Bytes;

/// The index of a log entry and the leader that created it. The ordering is Raft's ordering of
/// logs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPosition {
    /// Term of the leader.
    pub term: u64,
    /// Node id of the leader.
    pub node: u64,
    /// The log index. The first entry of a new group has index 0 or 1.
    pub index: u64,
}

/// A Raft vote, with the same ordering as openraft's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct VoteRecord {
    /// The term of the vote.
    pub term: u64,
    /// The id of the candidate or leader that was voted for.
    pub node: u64,
    /// Whether a quorum has granted the vote.
    pub committed: bool,
}

impl std::fmt::Display for LogPosition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "entry {} of term {}", self.index, self.term)
    }
}

impl std::fmt::Display for VoteRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let state = if self.committed { "granted" } else { "cast" };
        write!(f, "one {state} for node {} in term {}", self.node, self.term)
    }
}

/// Formats a position or a vote that may be missing, for an error.
pub(crate) fn or_none(value: Option<impl std::fmt::Display>) -> String {
    value.map_or_else(|| "none".to_owned(), |value| value.to_string())
}

/// The two ends of a Raft log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogState {
    /// Last purged entry.
    pub purged: Option<LogPosition>,
    /// Last stored entry; `None` if the log is empty (then `purged` is the end).
    pub last: Option<LogPosition>,
}

/// A log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredEntry {
    /// The entry's index, term and leader.
    pub position: LogPosition,
    /// The entry's content.
    pub payload: StoredPayload,
}

/// The content of a log entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoredPayload {
    /// The empty entry that a new leader appends first.
    Blank,
    /// An encoded membership.
    Membership(Bytes),
    /// A state machine command. `body` is stored separately and may be empty.
    Command {
        /// Encoded command.
        header: Bytes,
        /// Message content.
        body: Bytes,
    },
}

/// How far the state machine has applied the log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Applied {
    /// Last applied entry.
    pub last: Option<LogPosition>,
    /// The entry that established the current membership.
    pub membership_at: Option<LogPosition>,
    /// The encoded membership, which this crate does not interpret.
    pub membership: Bytes,
}

impl Applied {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for p in [self.last, self.membership_at] {
            out.push(u8::from(p.is_some()));
            out.extend_from_slice(&encode_position(p.unwrap_or(LogPosition { term: 0, node: 0, index: 0 })));
        }
        put_bytes(&mut out, &self.membership);
        out
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, StoreError> {
        let mut f = FieldReader::new(META, bytes);
        let mut position = || -> Result<Option<LogPosition>, StoreError> {
            let some = f.u8()? == 1;
            let p = read_position(&mut f)?;
            Ok(some.then_some(p))
        };
        Ok(Self { last: position()?, membership_at: position()?, membership: f.bytes()? })
    }
}

pub(crate) fn encode_position(p: LogPosition) -> [u8; 24] {
    let mut out = [0; 24];
    out[..8].copy_from_slice(&p.term.to_be_bytes());
    out[8..16].copy_from_slice(&p.node.to_be_bytes());
    out[16..].copy_from_slice(&p.index.to_be_bytes());
    out
}

pub(crate) fn read_position(f: &mut FieldReader) -> Result<LogPosition, StoreError> {
    Ok(LogPosition { term: f.u64()?, node: f.u64()?, index: f.u64()? })
}

pub(crate) fn decode_position(bytes: Bytes) -> Result<LogPosition, StoreError> {
    read_position(&mut FieldReader::new(META, bytes))
}

pub(crate) fn encode_vote(v: VoteRecord) -> [u8; 17] {
    let mut out = [0; 17];
    out[..8].copy_from_slice(&v.term.to_be_bytes());
    out[8..16].copy_from_slice(&v.node.to_be_bytes());
    out[16] = u8::from(v.committed);
    out
}

pub(crate) fn read_vote(f: &mut FieldReader) -> Result<VoteRecord, StoreError> {
    Ok(VoteRecord { term: f.u64()?, node: f.u64()?, committed: f.u8()? != 0 })
}

/// Encodes the fixed prefix of a stored entry: term, leader, index, payload type and body length.
/// The command header follows it.
pub(crate) fn encode_entry_prefix(e: &StoredEntry) -> [u8; 29] {
    let (kind, body_len) = match &e.payload {
        StoredPayload::Blank => (0, 0),
        StoredPayload::Membership(_) => (1, 0),
        StoredPayload::Command { body, .. } => (2, u32::try_from(body.len()).unwrap_or(u32::MAX)),
    };
    let mut out = [0; 29];
    out[..24].copy_from_slice(&encode_position(e.position));
    out[24] = kind;
    out[25..].copy_from_slice(&body_len.to_be_bytes());
    out
}

/// Decodes an entry without its body, and returns the body's length in bytes with it.
pub(crate) fn decode_entry(bytes: Bytes) -> Result<(StoredEntry, u32), StoreError> {
    let mut f = FieldReader::new(LOG, bytes);
    let position = read_position(&mut f)?;
    let kind = f.u8()?;
    let body_len = f.u32()?;
    let rest = f.remainder();
    let payload = match kind {
        0 => StoredPayload::Blank,
        1 => StoredPayload::Membership(rest),
        2 => StoredPayload::Command { header: rest, body: Bytes::new() },
        k => {
            return Err(StoreError::Corrupt {
                family: LOG,
                key: position.index.to_string(),
                reason: format!("entry kind {k} is not known"),
            });
        }
    };
    Ok((StoredEntry { position, payload }, body_len))
}
