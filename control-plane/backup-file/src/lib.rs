//! A backup as a file on disk: its atomic creation, and its encryption with a passphrase.
//!
//! `sealane-backup` defines the content, which this crate does not interpret. Both `sealane backup
//! create` and `control-plane salvage` write through [`OutputFile`], which guarantees two things:
//!
//! - A file has its final name only when it is complete and synced.
//! - With an [`Encryption`], no plaintext reaches the disk.
//!
//! An [`Encryption`] works on any reader or writer, so that a backup in S3 has the same format.
#![forbid(unsafe_code)]

mod encryption;
mod output_file;
mod passphrase;

pub use age::stream::StreamWriter;
pub use encryption::{Encryption, OpenError, Plaintext, is_encrypted};
pub use output_file::OutputFile;
pub use passphrase::{MAX_PASSPHRASE_FILE_BYTES, PassphraseError, parse_passphrase};
