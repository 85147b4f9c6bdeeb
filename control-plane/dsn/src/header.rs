//! The last part of a DSN, which returns the header of the original message as 7-bit text.
use crate::{Dsn, line};
use sealane_message::{Field, Fields};
use std::{borrow::Cow, fmt::Write};

/// Maximum size of the returned header, in bytes. It keeps the DSN small enough for one Raft log
/// entry.
const MAX_HEADER_BYTES: usize = 64 << 10;
/// Maximum line length of 7-bit data, in bytes (RFC 2045 section 2.7).
const MAX_LINE_BYTES: usize = 998;
/// Maximum length of a quoted-printable line, including the `=` of a soft line break (RFC 2045
/// section 6.7).
const MAX_ENCODED_LINE_BYTES: usize = 76;

/// Writes the original header: unchanged if it is valid 7-bit data, and otherwise as
/// quoted-printable (RFC 6522 section 4). Mail clients display both forms as text.
pub(crate) fn part(out: &mut String, r: &Dsn<'_>) {
    let fields = fields(r.original_header);
    let plain = fields.iter().all(|f| is_plain(f));
    if plain {
        line(out, "Content-Type: text/rfc822-headers");
    } else {
        line(out, "Content-Type: text/rfc822-headers; charset=utf-8");
        line(out, "Content-Transfer-Encoding: quoted-printable");
    }
    line(out, "");
    let mut left = MAX_HEADER_BYTES;
    for field in fields {
        let readable = text(&field);
        let quoted = if plain { readable } else { encode(&readable).into() };
        // Skip a field that does not fit, but continue, because shorter ones may still fit.
        if let Some(rest) = left.checked_sub(quoted.len()) {
            left = rest;
            out.push_str(&quoted);
        }
    }
}

/// Splits the header into fields, and normalizes their line endings to CRLF.
fn fields(message: &[u8]) -> Vec<Vec<u8>> {
    let with_crlf = |field: Field<'_>| {
        let pieces = lines(field.raw()).flat_map(|line| [line, b"\r\n"]);
        pieces.collect::<Vec<_>>().concat()
    };
    Fields::new(message).map(with_crlf).collect()
}

/// Returns the lines of a field without their line endings. An unterminated line has been truncated
/// and is dropped.
fn lines(field: &[u8]) -> impl Iterator<Item = &[u8]> {
    let lines = field.split_inclusive(|b| *b == b'\n');
    lines.filter_map(|line| line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n")))
}

/// Whether a field can be included unencoded in a 7-bit part. A line that starts with `--` cannot,
/// because it could be mistaken for a MIME boundary.
fn is_plain(field: &[u8]) -> bool {
    lines(field).all(|text| {
        text.len() <= MAX_LINE_BYTES
            && !text.starts_with(b"--")
            && text.iter().all(|b| matches!(b, b' '..=b'~' | b'\t'))
    })
}

/// Decodes a field as UTF-8, or else as ISO 8859-1, which is a likely charset and maps every byte
/// to a character.
fn text(field: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(field) {
        Ok(text) => text.into(),
        Err(_) => field.iter().map(|b| char::from(*b)).collect(),
    }
}

/// Encodes text as quoted-printable, preserving its line breaks.
fn encode(text: &str) -> String {
    let mut out = String::with_capacity(text.len() * 2);
    for line in text.split_terminator("\r\n") {
        let mut left = MAX_ENCODED_LINE_BYTES - 1;
        for (n, b) in line.bytes().enumerate() {
            let literal = match b {
                b' ' | b'\t' => n + 1 < line.len(),
                _ => b.is_ascii_graphic() && b != b'=',
            };
            let width = if literal { 1 } else { 3 };
            if width > left {
                out.push_str("=\r\n");
                left = MAX_ENCODED_LINE_BYTES - 1;
            }
            left -= width;
            if literal {
                out.push(char::from(b));
            } else {
                let _ = write!(out, "={b:02X}");
            }
        }
        out.push_str("\r\n");
    }
    out
}
