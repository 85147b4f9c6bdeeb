//! Prepares the content that leaves: its protection, encoding, trace and DKIM signatures.
pub(super) mod form;
pub(super) mod rewrite;
pub(super) mod signing;
pub(super) mod survey;
pub(super) mod trace;
