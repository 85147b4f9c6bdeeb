//! Turns the output of a program into the lines of a message.
use crate::failure::{Exit, Failure};
use sealane_message::{Field, Fields, Limits};

/// The largest header that a relay checks for its authors.
const HEADER_LIMITS: Limits = Limits { max_bytes: 256 << 10, max_fields: 10_000 };

/// Ends each line with CRLF, and drops the `From ` line of an mbox file. A bare CR or a NUL, which
/// SMTP cannot carry, becomes a space. Fields are checked afterwards, so neither can hide one.
pub(super) fn repair(input: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(input.len() + input.len() / 16);
    let mut lines = input.split_inclusive(|b| *b == b'\n').peekable();
    let is_field = |line: &[u8]| Fields::new(line).any(|field| field.is("From"));
    lines.next_if(|first| first.starts_with(b"From ") && first.contains(&b':') && !is_field(first));
    for mut line in lines {
        while let [rest @ .., b'\r' | b'\n'] = line {
            line = rest;
        }
        let printable = |b: &u8| if matches!(b, b'\r' | 0) { b' ' } else { *b };
        text.extend(line.iter().map(printable));
        text.extend(b"\r\n");
    }
    text
}

/// Returns the fields and the body. The body begins after the empty line, or at the first line that is no field.
pub(super) fn split(text: &[u8]) -> Result<(Vec<Field<'_>>, &[u8]), Failure> {
    let mut fields = Vec::new();
    let mut length = 0;
    for field in Fields::new(text).take_while(|field| !field.is_malformed()) {
        length += field.raw().len();
        if length > HEADER_LIMITS.max_bytes || fields.len() == HEADER_LIMITS.max_fields {
            return Err(Exit::DataErr.because("the header exceeds 256 KiB or 10,000 fields"));
        }
        fields.push(field);
    }
    let rest = text.get(length..).unwrap_or_default();
    Ok((fields, rest.strip_prefix(b"\r\n").unwrap_or(rest)))
}
