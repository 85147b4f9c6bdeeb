//! Content in lines of 7 bits, for hosts that cannot take it as it is (RFC 6152 section 3). Pure.
//!
//! ```text
//!  content ──▶ Survey ──▶ Plan ──▶ Converter ──▶ 7 bits, lines of at most 998 octets
//!                     └─▶ Obstacle: something would break     ▲
//!                                          content, again ────┘
//! ```
//!
//! A header comes before its body, and says how the body is encoded. So the content is read twice:
//! the survey finds what each part needs, the converter writes it. Only what does not fit is
//! changed: a part of 7 bits and short lines stays octet for octet.
//!
//! Both take pieces of any size. They keep one header field, one line that may be a delimiter and a
//! few octets for each part, never a body. Lines of the content end in CRLF. Binary content
//! (RFC 3030) is taken too: a CR or LF alone is an octet like any other.
#![forbid(unsafe_code)]

mod base64;
mod convert;
mod head;
mod header;
mod plan;
mod quoted;
mod region;
mod survey;
#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "tests")]
mod tests;
mod walk;
mod writer;

pub use convert::Converter;
pub use plan::{Obstacle, Plan};
pub use survey::Survey;

/// Octets of a line without its end (RFC 5321 section 4.5.3.1.6).
const LONGEST_LINE: usize = 998;
