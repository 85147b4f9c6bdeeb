//! Storage errors and their classification.
use std::sync::Arc;

/// The advice for a volume that cannot be used again.
const WAY_OUT: &str = "This node must not vote with that volume: move its replicas to another node \
    (sealane node replace), or empty the volume and let it join as a new node. If no other node has \
    its mail, run control-plane salvage first";

/// A storage failure. The variant tells the caller whether the volume can be used again.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// RocksDB or the file system returned an error. The operation is never retried.
    #[error("storage failed: {0}")]
    Io(String),
    /// A read failed. The volume is not condemned, because the next process may succeed.
    #[error("storage could not be read: {0}")]
    ReadFailed(String),
    /// A record failed its checksum or cannot be decoded.
    #[error("{family} record {key} is damaged: {reason}. {WAY_OUT}")]
    Corrupt {
        /// The column family or file that holds the record.
        family: &'static str,
        /// The record's key, in hexadecimal.
        key: String,
        /// What is wrong with the record.
        reason: String,
    },
    /// The database is damaged, as found by this process or by an earlier one.
    #[error("the volume is damaged: {0}. {WAY_OUT}")]
    Damaged(String),
    /// An earlier write or sync failed.
    #[error("storage failed earlier and takes no more writes: {0}")]
    Poisoned(String),
    /// The volume lacks a vote or log entries that this node had acknowledged as durable.
    #[error(
        "group {group}: the volume forgot {what}: it was restored from an old copy or lost synced data. \
         {WAY_OUT}"
    )]
    Lost {
        /// The Raft group that lost data.
        group: u32,
        /// What is missing, with the recovered and the acknowledged position.
        what: String,
    },
    /// The volume has a format version that this release does not know.
    #[error(
        "store format {found} is not known to this version, which reads up to {known}: \
         start the version that wrote it. If no other version ever ran here, the file FORMAT is damaged. {WAY_OUT}"
    )]
    Format {
        /// The format version found on the volume.
        found: u8,
        /// The newest format version that this release reads.
        known: u8,
    },
    /// The cluster has begun a new incarnation without this volume.
    #[error(
        "the cluster was continued without this node by force-new-cluster (see the file SUPERSEDED). \
         control-plane salvage can still read its mail. Empty the volume to let it join as a new node"
    )]
    Superseded,
    /// The volume is encrypted, and no key is configured.
    #[error(
        "the volume is encrypted, and no key is configured: set encryption.keyFile or \
         encryption.keyCommand to the key with the fingerprint {needed}. Nothing was changed"
    )]
    KeyMissing {
        /// The fingerprint of the key that opens the volume.
        needed: String,
    },
    /// None of the configured keys opens the volume.
    #[error(
        "the volume is encrypted with another key: it needs the key with the fingerprint {needed}, and \
         encryption.keyFile or encryption.keyCommand gives {given}. Nothing was changed"
    )]
    WrongKey {
        /// The fingerprint of the key that opens the volume.
        needed: String,
        /// The fingerprints of the configured keys.
        given: String,
    },
}

/// A callback that runs once when storage has failed. The default aborts the process.
pub(crate) type OnFatal = Arc<dyn Fn(&StoreError) + Send + Sync>;

/// Error texts of the operating system for exhausted disk space, quota or file descriptors. These
/// errors leave the data on disk intact.
const RESOURCE_EXHAUSTED_TEXTS: [&str; 3] = ["No space left on device", "quota exceeded", "Too many open files"];

/// Error texts that RocksDB returns to later writers after another thread's write has failed. Only
/// the first writer receives the real cause.
const FOLLOW_ON_TEXTS: [&str; 2] = ["Seen error. Skip writing", "previous error"];

/// RocksDB's error text for a write during shutdown.
const SHUTDOWN_TEXT: &str = "Shutdown in progress";

impl StoreError {
    /// Returns the error for a volume whose file `DAMAGED` has this text.
    ///
    /// The file holds only the text of an error, which ends with advice. That is cut off, because the
    /// new error gives the present advice. The first releases worded it otherwise.
    pub(crate) fn found_earlier(marker: &str) -> Self {
        let advice = [". Nothing on ", ". This node must not vote"];
        let end = advice.iter().filter_map(|start| marker.find(start)).min();
        let damage = &marker[..end.unwrap_or(marker.len())];
        Self::Damaged(format!("found earlier: {damage}"))
    }

    /// Returns the error for a write during shutdown. See [`Self::is_shutdown`].
    pub(crate) fn shutdown() -> Self {
        Self::Io(SHUTDOWN_TEXT.into())
    }

    /// Returns whether the volume holds data that differs from what was written to it.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::Damaged(_))
    }

    /// Returns whether the error condemns the volume, so that it must not be opened again.
    pub(crate) fn condemns_volume(&self) -> bool {
        match self {
            Self::Io(text) => {
                !self.is_follow_on() && !RESOURCE_EXHAUSTED_TEXTS.iter().any(|shortage| text.contains(shortage))
            }
            // The peer that revealed the loss may be unreachable at the next start.
            Self::Lost { .. } => true,
            other => other.is_damage(),
        }
    }

    /// Returns whether a write failed only because the process is shutting down
    /// ([`crate::engine::Engine::stop_background_work`]). The next start completes the work.
    pub(crate) fn is_shutdown(&self) -> bool {
        matches!(self, Self::Io(text) if text.contains(SHUTDOWN_TEXT))
    }

    /// Returns whether this error only repeats another thread's failure, without its cause.
    pub(crate) fn is_follow_on(&self) -> bool {
        matches!(self, Self::Io(text) if FOLLOW_ON_TEXTS.iter().any(|echo| text.contains(echo)))
    }
}

impl From<std::io::Error> for StoreError {
    fn from(e: std::io::Error) -> Self {
        Self::Io(e.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_that_was_found_earlier_gets_its_advice_once() {
        let present = StoreError::Damaged("a hole".into()).to_string();
        let old = "the volume is damaged: a hole. Nothing on it can be trusted, and this node must not vote";
        for marker in [&present, old] {
            let expected = "the volume is damaged: found earlier: the volume is damaged: a hole";
            let found = StoreError::found_earlier(marker).to_string();
            assert_eq!(found, format!("{expected}. {WAY_OUT}"));
        }
    }
}
