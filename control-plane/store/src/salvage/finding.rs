//! What a salvage finds wrong with a volume.
use crate::error::StoreError;
use sealane_types::GroupId;
use std::fmt;

/// Damage to a volume, and what it has cost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    /// The cause that an earlier process recorded in the file `DAMAGED`.
    Marker(String),
    /// Damage at the described place that has cost at most the content of messages. Reading the
    /// messages shows which.
    LostBodies(String),
    /// Damage at the described place that may have cost changes of any kind.
    LostChanges(String),
    /// Log entries that the volume once had, and no longer has.
    LostEntries {
        /// The group whose log they belong to.
        group: GroupId,
        /// The index of the first missing entry.
        first: u64,
        /// The index of the last missing entry.
        last: u64,
    },
    /// A group's newest log entries or its snapshot could not be applied to its state.
    NotApplied {
        /// The affected group.
        group: GroupId,
        /// What could not be read.
        cause: String,
    },
}

impl Finding {
    /// Returns whether messages may be missing without a trace, or the state may be out of date.
    #[must_use]
    pub fn may_be_stale(&self) -> bool {
        !matches!(self, Self::Marker(_) | Self::LostBodies(_))
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Marker(cause) => write!(f, "{cause}"),
            Self::LostBodies(place) => write!(f, "{place}, which affects only message content"),
            Self::LostChanges(place) => write!(f, "{place}, so changes may be missing"),
            Self::LostEntries { group, first, last } => {
                write!(f, "group {group} lacks its log entries {first} to {last}")
            }
            Self::NotApplied { group, cause } => {
                write!(f, "group {group} could not be brought up to date: {cause}")
            }
        }
    }
}

/// Describes an error without its advice to replace the node.
pub(super) fn cause(error: &StoreError) -> String {
    match error {
        StoreError::Damaged(what) => what.clone(),
        StoreError::Corrupt { family, key, reason } => format!("{family} record {key} is damaged: {reason}"),
        other => other.to_string(),
    }
}
