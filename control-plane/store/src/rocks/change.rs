//! What a batch is made of.
use crate::{
    engine::Family,
    layout::{FAMILIES, Key},
};
use bytes::Bytes;

/// What a change takes in memory besides its octets, about.
const OVERHEAD: usize = 256;

/// No change depends on what was there before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Change {
    Put {
        family: Family,
        key: Key,
        value: Bytes,
        /// The key is new, and will probably go soon: see [`super::held`].
        /// The WAL does not keep this.
        transient: bool,
    },
    /// A record of the family `body`, without its frame. It stays in the WAL until a checkpoint.
    Body {
        key: Key,
        payload: Bytes,
        /// The checksum of its frame.
        crc: u32,
    },
    Delete {
        family: Family,
        key: Key,
    },
    /// `from` is before `to`.
    DeleteRange {
        family: Family,
        from: Key,
        to: Key,
    },
}

impl Change {
    /// A row that RocksDB gets at once.
    pub(super) fn put(family: Family, key: Key, value: Bytes) -> Self {
        Self::Put {
            family,
            key,
            value,
            transient: false,
        }
    }

    /// Octets of memory.
    pub(super) fn cost(&self) -> usize {
        match self {
            Self::Put { value: octets, .. }
            | Self::Body {
                payload: octets, ..
            } => cost(octets),
            Self::Delete { .. } | Self::DeleteRange { .. } => OVERHEAD,
        }
    }
}

/// Octets of memory that a row with this value takes.
pub(super) fn cost(value: &Bytes) -> usize {
    OVERHEAD + value.len()
}

/// Where a family stands in [`FAMILIES`]. The WAL names it so.
pub(super) fn number_of(family: Family) -> usize {
    let number = FAMILIES.iter().position(|known| *known == family);
    number.expect("every family is listed")
}
