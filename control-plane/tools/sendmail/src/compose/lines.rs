//! Turns the output of a program into the lines of a message.
use crate::failure::{Exit, Failure};
use sealane_message::{BrokenLine, Field, Header, Limits, Line, byte_order_mark};

/// The largest header that a relay checks for its authors.
const HEADER_LIMITS: Limits = Limits { max_bytes: 256 << 10, max_fields: 10_000 };

/// Ends each line with CRLF. A bare CR or a NUL, which SMTP cannot carry, becomes a space. Fields are checked
/// afterwards, so neither can hide one. In a message without any other line end, a CR is one.
pub(super) fn repair(input: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(input.len() + input.len() / 16);
    let is_message = matches!(Line::classify(input), Some(Line::Field { .. }));
    let end = if is_message && !input.trim_ascii_end().contains(&b'\n') { b'\r' } else { b'\n' };
    for mut line in input.split_inclusive(|b| *b == end) {
        while let [rest @ .., b'\r' | b'\n'] = line {
            line = rest;
        }
        let printable = |b: &u8| if matches!(b, b'\r' | 0) { b' ' } else { *b };
        text.extend(line.iter().map(printable));
        text.extend(b"\r\n");
    }
    text
}

/// A message that is divided where its repaired header ends.
pub(super) struct Split<'a> {
    pub(super) fields: Vec<Field<'a>>,
    /// What follows the empty line, or else the text from the `broken` line on.
    pub(super) body: &'a [u8],
    /// The first line of the header that is no field, with its number in the input.
    pub(super) broken: Option<BrokenLine<'a>>,
}

/// Returns a message without the `From ` line of an mbox file.
pub(super) fn without_separator(text: &[u8]) -> &[u8] {
    let first = text.split_inclusive(|b| *b == b'\n').next().unwrap_or_default();
    let is_separator =
        first.starts_with(b"From ") && first.contains(&b':') && Line::begins_field(first, "From") != Some(true);
    if is_separator { &text[first.len()..] } else { text }
}

/// Divides a message, and drops its byte order mark or the `From ` line of an mbox file.
pub(super) fn split(whole: &[u8]) -> Result<Split<'_>, Failure> {
    let text = without_separator(whole);
    let is_separator = text.len() < whole.len();
    let (_, text) = text.split_at(if is_separator { 0 } else { byte_order_mark(text).unwrap_or(0) });
    let header = Header::parse(text);
    let broken = header.broken_line();
    let (fields, body) = broken.map_or((header.as_bytes(), header.body()), |line| text.split_at(line.offset));
    let header = Header::parse_within(fields, HEADER_LIMITS)
        .map_err(|_| Exit::DataErr.because("the header exceeds 256 KiB or 10,000 fields"))?;
    let broken = broken.map(|line| BrokenLine { number: line.number + usize::from(is_separator), ..line });
    Ok(Split { fields: header.fields().collect(), body, broken })
}

/// Whether the text that a repair has `displaced` may have a field, or be the last line of the subject among `fields`.
pub(super) fn may_concern_rules(fields: &[Field<'_>], displaced: &[u8]) -> bool {
    let header = Header::parse(displaced);
    let is_last_line = header.fields().count() == 1 && header.as_bytes().len() < displaced.len();
    header.as_bytes().contains(&b':') || (is_last_line && fields.iter().any(|field| field.is("Subject")))
}
