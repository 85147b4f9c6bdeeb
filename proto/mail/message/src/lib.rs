//! The header of an Internet message (RFC 5322): its fields, the addresses in them, and edits.
//!
//! Every part of Sealane reads headers through this crate, so that no message has one meaning for a
//! check and another for a signature. Of MIME it knows only where a [`multipart`]
//! body divides. It is ours because mail-parser has no limits, cannot stream, and guesses where syntax is broken.
//!
//! ```text
//!  whole message ─────────────────▶ Header ──▶ Field ──▶ address::parse
//!  chunks ──▶ HeaderBuffer ───────▶   └──▶ Edits
//!  chunks ──▶ Scanner ──▶ Event       (keeps at most the start of one line)
//! ```
//!
//! # Rules
//!
//! [`Line`] implements them for all readers.
//!
//! - A line ends at LF, with or without a CR before it. A bare CR is an ordinary byte.
//! - The header ends at the first empty line, or with the message. A line of white space is not
//!   empty.
//! - A line that begins with a space or tab continues the field before it.
//! - A field begins with a name of printable ASCII, optional spaces or tabs (RFC 5322 section 4.5),
//!   and a colon within the first [`MAX_NAME_BYTES`] bytes.
//! - Any other line begins a *malformed* field. It has no name and does not end the header. Some
//!   mail programs do end the header there: see [`Field::is_malformed`]. So does the repair of a submitter's own
//!   mail, which must first check the fields below that [`BrokenLine`].
//!
//! # Cost
//!
//! Time is linear in the input, and nothing recurses. [`Header`] and [`Field`] do not allocate.
//! A caller that keeps something for each field sets [`Limits`].
pub mod address;
pub mod author;
mod buffer;
mod edits;
mod field;
mod field_text;
mod header;
mod line;
pub mod multipart;
mod repair;
mod scanner;

pub use buffer::HeaderBuffer;
pub use edits::{Edits, InvalidField};
pub use field::{Field, Fields, unfold};
pub use field_text::decode_field_text;
pub use header::{Header, Limits, TooLarge};
pub use line::{Line, MAX_NAME_BYTES};
pub use repair::{
    BCC_FIELDS, BROKEN_LINE_FIELD, BrokenLine, VALUED_FIELDS, broken_line_refusal, byte_order_mark,
    continues_address_list,
};
pub use scanner::{Event, Scanner};
