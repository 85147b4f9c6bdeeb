//! The server side of the SASL mechanisms that do not send a password.
//!
//! These are SCRAM-SHA-256 (RFC 5802, RFC 7677) and OAuth bearer tokens (RFC 7628, RFC 7519).
//!
//! The crate does no I/O. The user's credentials, nonces and the current time are arguments.
#![forbid(unsafe_code)]

mod scram;
mod token;
mod token_message;

pub use scram::{Binding, ClientFirst, Exchange};
pub use sealane_config::relay::Algorithm;
pub use token::{Issuer, KeySet, Subject, lacks_key, subject};
pub use token_message::{Bearer, challenge, oauthbearer, xoauth2};

/// The reason why an authentication exchange failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The client's message violates the syntax of the mechanism. The text goes into the reply.
    Malformed(&'static str),
    /// The message is well-formed, but does not authenticate the client.
    Rejected,
}
