//! SMTP server and client sessions without I/O (RFC 5321, RFC 3207, RFC 4954).
//!
//! ```text
//!  driver: bytes, TLS, clocks ── Event ──► ServerSession / ClientSession ── Action ──► driver
//! ```
//!
//! The sessions make the protocol decisions, and a driver performs the I/O. They never transfer
//! mail in plaintext: before TLS, the server replies 530 to everything but EHLO, NOOP, STARTTLS and
//! QUIT, and the client sends only EHLO, STARTTLS and QUIT. This cannot be configured.
#![forbid(unsafe_code)]

pub mod client;
mod deliver_by;
mod durable;
mod hold;
pub mod proxy;
pub mod server;
mod syntax;
pub mod xtext;

pub use deliver_by::DeliverBy;
pub use durable::Durable;
pub use hold::Hold;
pub use syntax::{MailParameters, RcptParameters};
