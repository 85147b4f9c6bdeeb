//! What a batch is made of.
use crate::{engine::Family, layout::FAMILIES};
use bytes::Bytes;

/// What a change takes in memory besides its octets, about.
const OVERHEAD: usize = 256;

/// No change depends on what was there before.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Change {
    Put {
        family: Family,
        key: Bytes,
        value: Bytes,
    },
    /// A record of the family `body`, without its frame. It stays in the WAL until a checkpoint.
    Body {
        key: Bytes,
        payload: Bytes,
        /// The checksum of its frame.
        crc: u32,
    },
    Delete {
        family: Family,
        key: Bytes,
    },
    /// `from` is before `to`.
    DeleteRange {
        family: Family,
        from: Bytes,
        to: Bytes,
    },
}

impl Change {
    /// Octets of memory.
    pub(super) fn cost(&self) -> usize {
        OVERHEAD
            + match self {
                Self::Put { value, .. } => value.len(),
                Self::Body { payload, .. } => payload.len(),
                Self::Delete { .. } | Self::DeleteRange { .. } => 0,
            }
    }
}

/// Where a family stands in [`FAMILIES`]. The WAL names it so.
pub(super) fn number_of(family: Family) -> usize {
    let number = FAMILIES.iter().position(|known| *known == family);
    number.expect("every family is listed")
}
