//! The part that names the message: its header, in 7 bits.
use crate::{Report, line};
use sealane_message::{Field, Fields};
use std::{borrow::Cow, fmt::Write};

/// The part has so many octets at most, so that a report fits one log entry.
const LIMIT: usize = 64 << 10;
/// A longer line is no 7-bit data (RFC 2045 section 2.7).
const LINE: usize = 998;
/// A quoted-printable line has so many characters at most, one of which may say that it goes on
/// (RFC 2045 section 6.7).
const ENCODED: usize = 76;

/// The header stands there as it is if 7 bits can hold it, and else quoted-printable (RFC 6522
/// section 4). Mail programs show the text of both.
pub(crate) fn part(out: &mut String, r: &Report<'_>) {
    let fields = fields(r.original_header);
    let plain = fields.iter().all(|f| is_plain(f));
    if plain {
        line(out, "Content-Type: text/rfc822-headers");
    } else {
        line(out, "Content-Type: text/rfc822-headers; charset=utf-8");
        line(out, "Content-Transfer-Encoding: quoted-printable");
    }
    line(out, "");
    let mut left = LIMIT;
    for field in fields {
        let readable = text(&field);
        let quoted = if plain {
            readable
        } else {
            encode(&readable).into()
        };
        // A field that is too long is left out: there is room for others.
        if let Some(rest) = left.checked_sub(quoted.len()) {
            left = rest;
            out.push_str(&quoted);
        }
    }
}

/// The fields of the header, with CRLF line ends.
fn fields(message: &[u8]) -> Vec<Vec<u8>> {
    let with_crlf = |field: Field<'_>| {
        let pieces = lines(field.raw()).flat_map(|line| [line, b"\r\n"]);
        pieces.collect::<Vec<_>>().concat()
    };
    Fields::new(message).map(with_crlf).collect()
}

/// The lines of a field, without their ends. A line that has no end was cut off, and is left out.
fn lines(field: &[u8]) -> impl Iterator<Item = &[u8]> {
    let lines = field.split_inclusive(|b| *b == b'\n');
    lines.filter_map(|line| line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n")))
}

/// Whether a field can stand in a 7-bit part. No line may look like the end of the part.
fn is_plain(field: &[u8]) -> bool {
    lines(field).all(|text| {
        text.len() <= LINE
            && !text.starts_with(b"--")
            && text.iter().all(|b| matches!(b, b' '..=b'~' | b'\t'))
    })
}

/// A field that is no UTF-8 is read as ISO 8859-1: that is likely, and has a character for every
/// octet.
fn text(field: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(field) {
        Ok(text) => text.into(),
        Err(_) => field.iter().map(|b| char::from(*b)).collect(),
    }
}

/// Quoted-printable text with the same lines.
fn encode(text: &str) -> String {
    let mut out = String::with_capacity(text.len() * 2);
    for line in text.split_terminator("\r\n") {
        let mut left = ENCODED - 1;
        for (n, b) in line.bytes().enumerate() {
            let literal = match b {
                b' ' | b'\t' => n + 1 < line.len(),
                _ => b.is_ascii_graphic() && b != b'=',
            };
            let width = if literal { 1 } else { 3 };
            if width > left {
                out.push_str("=\r\n");
                left = ENCODED - 1;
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
