//! Evidence: a trace that can be checked, and a delivery that can be shown to others.
//!
//! ```text
//!  record   who brought a message, over which TLS, by which rule     text, whose hash is in the field
//!  field    Relay-Trace: the short form, with what it covers         signed by the relay
//!  cover    hashes of the message below the field, as it streams
//!  reseal   the field as it is written at delivery                   signed by the relay
//!  verify   reads both ends of a message's way                       the verifier
//!  statement  what became of a message                               signed by the control plane
//!  merkle   an append-only log, and proofs that something is in it   RFC 6962
//!  proof    that a record is in the log
//!  checkpoint  the signed head of the log, and who made sure that it only grew
//!  certified  an offer, its answer, and the key that only then is shown
//!  witness  who else may do that, and how to ask
//!  note     signed texts   ◄── key   Ed25519                         C2SP signed-note
//! ```
//!
//! Pure: time, keys and octets are arguments. docs/evidence.md describes every format, and
//! `tests/second_implementation.py` was written from it.
#![forbid(unsafe_code)]

pub mod certified;
pub mod checkpoint;
mod cover;
pub mod field;
mod key;
pub mod merkle;
pub mod note;
pub mod proof;
pub mod record;
mod reseal;
pub mod statement;
mod verify;
pub mod witness;

pub use cover::{Covered, Hasher};
pub use key::{KeyError, Keys, PublicKey, SigningKey};
pub use reseal::{MAX_FIELD_GROWTH, StoredField, reseal};
pub use verify::{Hop, Status, Verdict, verify};

use aws_lc_rs::digest::{SHA256, digest};
use std::borrow::Cow;

/// SHA-256.
pub type Hash = [u8; 32];

/// The SHA-256 of octets.
pub fn sha256(octets: &[u8]) -> Hash {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, octets).as_ref());
    hash
}

/// In lower-case hexadecimal digits.
pub fn hex(octets: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(octets)
}

/// A value as it may stand on a line of a text or within a field: whatever has a meaning there
/// becomes "?".
fn plain<'a>(text: &'a str, forbidden: &[char]) -> Cow<'a, str> {
    let has_meaning = |c: char| c.is_control() || forbidden.contains(&c);
    if text.contains(has_meaning) {
        text.replace(has_meaning, "?").into()
    } else {
        text.into()
    }
}
