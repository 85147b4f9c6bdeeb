//! Signed evidence of how a message was received and delivered, which third parties can verify.
//!
//! ```text
//!  record      who submitted a message, over which TLS, by which rule   hashed into the field
//!  field       the Relay-Trace header field                             signed by the relay
//!  cover       streaming hashes of the message below that field
//!  reseal      the field as it is rewritten at delivery                 signed by the relay
//!  verify      checks the trace fields of a message
//!  statement   the delivery status of a message                         signed by the control plane
//!  daily_accounts  the daily statement of each submitter's mail         signed by the control plane
//!  merkle      the Merkle tree of the append-only log                   RFC 6962
//!  outcome     the final result for one recipient, and its path to a time stamp
//!  joined      several batches as one tree, for one log entry
//!  proof       inclusion proofs for trace fields
//!  checkpoint  signed tree heads and cosignatures
//!  certified   certified delivery: offer, answer and key release
//!  witness     the protocol for external witnesses of the log
//!  note, key   signed notes and their Ed25519 keys                      C2SP signed-note
//! ```
//!
//! The crate does no I/O: time, keys and data are arguments. docs/evidence.md describes every
//! format, and `tests/second_implementation.py` was written from that page.
#![forbid(unsafe_code)]

pub mod certified;
pub mod checkpoint;
mod cover;
pub mod daily_accounts;
pub mod field;
mod hash;
pub mod joined;
mod key;
pub mod merkle;
pub mod note;
pub mod outcome;
pub mod proof;
pub mod record;
mod reseal;
pub mod statement;
mod verify;
pub mod witness;

pub use cover::{Covered, Hasher};
use hash::Sha256;
pub use key::{KeyError, Keys, PublicKey, SigningKey};
pub use reseal::{MAX_FIELD_GROWTH, StoredField, reseal};
pub use verify::{Hop, Status, Verdict, is_malformed, is_sent_copy, verify};

use aws_lc_rs::digest::{SHA256, digest};
use std::borrow::Cow;

/// A SHA-256 hash.
pub type Hash = [u8; 32];

/// Computes the SHA-256 hash of the input.
pub fn sha256(bytes: &[u8]) -> Hash {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, bytes).as_ref());
    hash
}

/// Encodes bytes as lower-case hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(bytes)
}

/// Replaces control characters and those in `forbidden` with `?`, so that a value cannot inject
/// lines or tags into a signed text.
fn plain<'a>(text: &'a str, forbidden: &[char]) -> Cow<'a, str> {
    let has_meaning = |c: char| c.is_control() || forbidden.contains(&c);
    if text.contains(has_meaning) { text.replace(has_meaning, "?").into() } else { text.into() }
}
