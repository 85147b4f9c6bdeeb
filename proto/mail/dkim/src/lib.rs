//! DKIM signing (RFC 6376) with RSA (RFC 8301) and Ed25519 (RFC 8463). The crate does no I/O.
//!
//! ```text
//!  content, as it will be sent ──▶ Reader ──▶ Content ──sign──▶ DKIM-Signature fields, to be put in front
//! ```
//!
//! The reader takes pieces of any size. It keeps the header, up to a limit, and never the body.
//! Lines of the content end in CRLF; the caller refuses other content.
//!
//! The same keys seal with ARC (RFC 8617). The sealer of mail-auth does not serve here: it needs the whole message in
//! memory, and takes the state of the chain from verifying that message again, which fails once we have edited it.
#![forbid(unsafe_code)]

mod arc;
mod body;
mod content;
mod fields;
mod key;
mod record;
mod signature;

pub use arc::{Chain, NotSealed};
pub use body::{Canonicalization, ReceivedBodyHash};
pub use content::{Content, NoAuthor, Reader};
pub use key::{Algorithm, Key, KeyError};
pub use record::{matches, strings, value};
pub use signature::Signer;

/// The largest header that is signed.
const HEADER_LIMITS: sealane_message::Limits = sealane_message::Limits { max_bytes: 256 << 10, max_fields: usize::MAX };
