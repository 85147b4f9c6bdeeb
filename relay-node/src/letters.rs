//! Letters: certified messages, and messages that are kept for pick-up.
//!
//! `certified` uses `pickup` for the link in an offer. Both report a letter's state through `letter`,
//! and write their own mail with `addressing`.
mod addressing;
pub(crate) mod certified;
mod letter;
pub(crate) mod pickup;
