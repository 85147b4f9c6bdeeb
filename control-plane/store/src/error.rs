//! What can go wrong with storage.
use std::sync::Arc;

/// A variant is a decision for the caller: all but `Busy` are final for the process.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// RocksDB or the file system refused. Never retried.
    #[error("storage failed: {0}")]
    Io(String),
    /// What is stored could not be read. The next process may be able to.
    #[error("storage could not be read: {0}")]
    Unread(String),
    /// A record is not what was written.
    #[error(
        "{family} record {key} is damaged: {reason}. Nothing on this volume can be trusted, and this node \
         must not vote: give its places to another node (sealane node replace), or empty the volume and let \
         it join as a new node"
    )]
    Corrupt {
        /// Column family or file.
        family: &'static str,
        /// Hex.
        key: String,
        /// What is wrong.
        reason: String,
    },
    /// RocksDB found damage, now or before an earlier end of this process.
    #[error(
        "the volume is damaged: {0}. Nothing on it can be trusted, and this node must not vote: give its \
         places to another node (sealane node replace), or empty the volume and let it join as a new node"
    )]
    Damaged(String),
    /// An earlier write or sync failed.
    #[error("storage failed earlier and takes no more writes: {0}")]
    Poisoned(String),
    /// The volume is behind what this node had promised.
    #[error(
        "group {group}: the volume forgot {what}: it was restored from an old copy or lost synced data. \
         Nothing on it can be trusted, and this node must not vote: give its places to another node \
         (sealane node replace), or empty the volume and let it join as a new node"
    )]
    Lost {
        /// The group.
        group: u32,
        /// Recovered and promised positions.
        what: String,
    },
    /// The volume is of another format.
    #[error(
        "store format {found} is not known to this version, which reads up to {known}: start the version that wrote it. \
         If no other version ever ran here, the file FORMAT is damaged, and this node must not vote: give its \
         places to another node (sealane node replace), or empty the volume and let it join as a new node"
    )]
    Format {
        /// On the volume.
        found: u8,
        /// Ours.
        known: u8,
    },
}

/// Called once when storage has failed; by default the process dies.
pub(crate) type OnFatal = Arc<dyn Fn(&StoreError) + Send + Sync>;

/// What the system says when the process may have no more of something: space, its share of it,
/// open files. What is on the disk is as good as before.
const SHORTAGES: [&str; 3] = [
    "No space left on device",
    "quota exceeded",
    "Too many open files",
];

/// What RocksDB says to whoever writes after somebody else's write failed. Why it failed only that
/// one hears.
const ECHOES: [&str; 2] = ["Seen error. Skip writing", "previous error"];

/// What a write hears when the process is at its end, in the words of RocksDB.
const END: &str = "Shutdown in progress";

impl StoreError {
    /// See [`Self::is_end`].
    pub(crate) fn end() -> Self {
        Self::Io(END.into())
    }

    /// Whether the volume holds something else than what was written to it.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::Damaged(_))
    }

    /// Whether the volume must not be opened again.
    pub(crate) fn is_suspicious(&self) -> bool {
        match self {
            Self::Io(text) => {
                !self.is_echo() && !SHORTAGES.iter().any(|shortage| text.contains(shortage))
            }
            // The peer that knew it may be away the next time.
            Self::Lost { .. } => true,
            other => other.is_damage(),
        }
    }

    /// Whether a write found this process at its end ([`crate::engine::Engine::stop_background_work`]): what it
    /// lacks is done at the next start.
    pub(crate) fn is_end(&self) -> bool {
        matches!(self, Self::Io(text) if text.contains(END))
    }

    /// Whether somebody else knows what really happened.
    pub(crate) fn is_echo(&self) -> bool {
        matches!(self, Self::Io(text) if ECHOES.iter().any(|echo| text.contains(echo)))
    }
}

impl From<std::io::Error> for StoreError {
    fn from(e: std::io::Error) -> Self {
        Self::Io(e.to_string())
    }
}
