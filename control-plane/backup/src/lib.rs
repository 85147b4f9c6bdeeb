//! The backup file format. A backup is written sequentially, one Raft group after another. It is
//! verified in full before any record is read from it.
//!
//! ```text
//!  file    = "SEALBKUP"  version (u32)  frame*
//!  frame   = kind (u8)  length (u32)  payload  CRC-32C (u32) of kind, length and payload
//!  order   = HEADER ( GROUP RECORDS* END )* TRAILER      every group once, from 0 on
//!  HEADER  = BackupHeader          GROUP = BackupGroup    (protobuf, proto/sealane/v1/backup.proto)
//!  RECORDS = ( table (u8)  length (u32)  key  length (u32)  value )*
//!  END     = number of the group's records (u64)  SHA-256 of its RECORDS payloads
//!  TRAILER = number of frames before it (u64)  SHA-256 of all bytes before it
//! ```
//!
//! In a backup of all records, group 0 comes last. It is then the most recent group, so it has the
//! receipt of every letter that a shard has delivered, and the key of every trace.
//!
//! Integers are big-endian. Records are sorted as in a snapshot: by table, with bodies last, and
//! then by key. The record count and digest of a group are those that its leader computed while
//! sending it. [`Catalog::read`] therefore detects any changed, missing or extra byte. An
//! [`Archive`] cannot be created without a catalog, so no part of a damaged file is ever used.
//!
//! Whatever the file contains, memory use is bounded by the maximum frame size
//! ([`MAX_FRAME_BYTES`]) plus a small index entry per frame. The crate does I/O only through
//! [`std::io`] traits, and opens no files or sockets.
#![forbid(unsafe_code)]

mod archive;
mod catalog;
mod export;
mod frame;
mod group_tables;
mod keys;
mod rows;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "tests")]
mod tests;
mod writer;

pub use archive::{Archive, Message, Messages, Scan};
pub use catalog::{Catalog, Group};
pub use export::{Exporter, Scope};
pub use frame::MAX_FRAME_BYTES;
pub use group_tables::GroupTables;
pub use keys::{
    ACME_NAME, BackupCipher, PrivateKeys, SALT_LEN, decrypt_acme, decrypt_documents, keys, without_private_keys,
};
pub use rows::Row;
pub use sealane_state_machine::cluster::acme::KEY as ACME_KEY;
pub use sealane_state_machine::policy::revoked_api_keys::KEY as REVOKED_API_KEYS_KEY;
pub use sealane_state_machine::policy::suppressions::FIRST_ENTRY_KEY as FIRST_SUPPRESSION_KEY;
pub use sealane_state_machine::{
    ReadTables, Table,
    backup::restore,
    letters::{certified, pickup},
    policy::owners as policy_owners,
    queue::idempotency::may_be_home,
};
pub use writer::{RewindPoint, Writer};

/// A SHA-256 digest. The digest of everything before the trailer identifies a backup.
pub type Digest = [u8; 32];

/// Returns the group that a backup has at `position`, counted from 0.
pub fn group_at(header: &sealane_records::v1::BackupHeader, position: u32) -> u32 {
    if !header.all_records {
        position
    } else if position == header.shards {
        0
    } else {
        position.saturating_add(1)
    }
}

/// Why a backup cannot be read or written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The file does not begin with the magic number.
    #[error("this is no Sealane backup: it does not begin with SEALBKUP")]
    NotABackup,
    /// The file has an unsupported format version.
    #[error("version {0} of the backup format is not known here: restore it with the software that made it")]
    Version(u32),
    /// The file is corrupt or truncated. No part of it may be used.
    #[error("the backup is damaged at byte {at}: {what}")]
    Damaged {
        /// File offset of the damage, in bytes.
        at: u64,
        /// Description of the damage.
        what: String,
    },
    /// The checksums are correct, but the records are inconsistent with each other.
    #[error("group {group}: {what}")]
    Inconsistent {
        /// The affected Raft group.
        group: u32,
        /// Description of the inconsistency.
        what: String,
    },
    /// Reading or writing failed.
    #[error("{0}")]
    Io(String),
}

impl From<std::io::Error> for BackupError {
    fn from(e: std::io::Error) -> Self {
        Self::Io(e.to_string())
    }
}
