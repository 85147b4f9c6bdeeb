//! Converts a message to 7-bit lines, for a next hop that cannot accept it unchanged (RFC 6152
//! section 3). The crate is pure.
//!
//! ```text
//!  content ──▶ Survey ──▶ Plan ──▶ Converter ──▶ 7 bits, lines of at most 998 bytes
//!                     └─▶ Obstacle: something would break     ▲
//!                                          content, again ────┘
//! ```
//!
//! A header declares the encoding of a body that comes after it, so the message is read twice. The
//! survey determines what each MIME part needs, and the converter writes the result. A part that is
//! already 7-bit with short lines is copied byte for byte.
//!
//! Both passes accept chunks of any size, and never buffer a body. They hold only one header field,
//! one possible delimiter line, and a few bytes per part. Input lines end in CRLF. Binary content
//! (RFC 3030) is supported too: a bare CR or LF is treated as data.
#![forbid(unsafe_code)]

mod analysis;
mod base64;
mod convert;
mod header;
mod mime_fields;
mod parser;
mod plan;
mod quoted_printable;
mod survey;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "tests")]
mod tests;
mod writer;

pub use convert::Converter;
pub use plan::{ConversionError, Plan};
pub use survey::Survey;

/// Maximum length of a line without its CRLF, in bytes (RFC 5321 section 4.5.3.1.6).
const MAX_LINE_BYTES: usize = 998;
