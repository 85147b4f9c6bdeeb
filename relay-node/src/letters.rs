//! Letters: certified messages, and messages that are kept for pick-up.
//!
//! `certified` uses `pickup` for the link in an offer. Both report a letter's state through `letter`,
//! and queue their own mail through `outbox`.
pub(crate) mod certified;
mod letter;
pub(crate) mod outbox;
pub(crate) mod pickup;
