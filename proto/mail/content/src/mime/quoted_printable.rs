//! The quoted-printable transfer encoding (RFC 2045 section 6.7).
use sealane_message::{Header, multipart::lines_starting_with};

/// Decodes a text. An equals sign that begins neither an escape nor a soft line break is kept.
pub fn decode(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = memchr::memchr(b'=', rest) {
        out.extend_from_slice(&rest[..at]);
        rest = &rest[at + 1..];
        let hex = rest.get(..2).and_then(|two| data_encoding::HEXUPPER_PERMISSIVE.decode(two).ok());
        let padding = rest.iter().take_while(|b| is_blank(**b)).count();
        if let Some(bytes) = hex {
            out.extend_from_slice(&bytes);
            rest = &rest[2..];
        } else if let Some(next) = rest[padding..].strip_prefix(b"\r\n") {
            rest = next;
        } else {
            out.push(b'=');
        }
    }
    out.extend_from_slice(rest);
    out
}

/// Whether a program that decodes the body of a `multipart/signed` finds the same two `parts` in it,
/// with the same unsigned header.
pub(super) fn keeps_parts(body: &[u8], boundary: &str, parts: &[&[u8]]) -> bool {
    let delimiter = format!("--{boundary}");
    // Decoding could turn a fourth such line into a delimiter.
    let starts: Vec<usize> = lines_starting_with(body, &delimiter).take(4).collect();
    let (&[first, second, last], &[content, signature]) = (&starts[..], parts) else {
        return false;
    };
    // A soft line break at the end of the content would swallow the next delimiter. Base64 padding
    // may swallow the closing one, but no part can follow that.
    let ends_in_soft_break = content.iter().rfind(|b| !is_blank(**b)) == Some(&b'=');
    // Each piece starts one byte into a delimiter, so any delimiter in it was made by decoding.
    let pieces = [first + 1..second, second + 1..last, last + 1..body.len()];
    let hides_delimiter = pieces.into_iter().any(|piece| {
        let decoded = decode(&body[piece]);
        lines_starting_with(&decoded, &delimiter).next().is_some()
    });
    is_literal(&body[..first + delimiter.len()])
        && is_literal(&signature[..Header::parse(signature).body_offset()])
        && !ends_in_soft_break
        && !hides_delimiter
}

/// Whether even a lenient decoder finds no escape and no soft line break in a text.
fn is_literal(text: &[u8]) -> bool {
    let is_harmless = |next: &u8| next.is_ascii_graphic() && !next.is_ascii_hexdigit();
    memchr::memchr_iter(b'=', text).all(|at| text.get(at + 1).is_some_and(is_harmless))
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t')
}
