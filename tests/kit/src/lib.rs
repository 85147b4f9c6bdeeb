//! Certificates and peers for the tests of all crates. It uses no crate of the product, so that any
//! of them can use it.
#![allow(clippy::unwrap_used, reason = "tests")]

pub mod dovecot;
pub mod pki;
pub mod slapd;
pub mod smtp;
pub mod socketmap;
