//! The individual changes of a write batch.
use crate::{
    engine::{Family, Payload},
    layout::{FAMILIES, Key},
};
use bytes::Bytes;

/// Estimated memory overhead per change, in bytes.
const OVERHEAD: usize = 256;

/// One change to the database. Changes never depend on the previous value, so replaying them is
/// idempotent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Change {
    Put {
        family: Family,
        key: Key,
        value: Bytes,
        /// Whether the key is new and will probably be deleted soon; see [`super::held`]. This flag
        /// is not stored in the WAL.
        transient: bool,
    },
    /// A record of the `body` family, without its frame. It stays in the WAL until a checkpoint.
    Body {
        key: Key,
        payload: Payload,
        /// The checksum of the framed record.
        crc: u32,
    },
    Delete {
        family: Family,
        key: Key,
    },
    /// Deletes the keys `from..to`. `from` must be less than `to`.
    DeleteRange {
        family: Family,
        from: Key,
        to: Key,
    },
}

impl Change {
    /// Returns a non-transient put, which RocksDB receives right after the WAL sync.
    pub(super) fn put(family: Family, key: Key, value: Bytes) -> Self {
        Self::Put { family, key, value, transient: false }
    }

    /// Returns the estimated memory use of the change, in bytes.
    pub(super) fn cost(&self) -> usize {
        match self {
            Self::Put { value, .. } => cost(value),
            Self::Body { payload, .. } => cost(&payload.bytes),
            Self::Delete { .. } | Self::DeleteRange { .. } => OVERHEAD,
        }
    }
}

/// Returns the estimated memory use of a row with this value, in bytes.
pub(super) fn cost(value: &Bytes) -> usize {
    OVERHEAD + value.len()
}

/// Returns the index of a family in [`FAMILIES`], which identifies it in the WAL.
pub(super) fn family_index(family: Family) -> usize {
    let number = FAMILIES.iter().position(|known| *known == family);
    number.expect("every family is listed")
}
