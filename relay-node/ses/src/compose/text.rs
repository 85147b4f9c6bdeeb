//! Text parts, and the choice of a transfer encoding.
use super::{DELIMITER, fields::MAX_LINE_BYTES};
use crate::raw;
use mail_builder::encoders::{Base64Encoder, QuotedPrintableEncoder};
use memchr::memmem;

/// Writes a part of the type `text/{subtype}`.
pub(super) fn write(out: &mut Vec<u8>, subtype: &str, text: String) {
    let text = raw::with_crlf(text.into_bytes());
    out.extend_from_slice(format!("Content-Type: text/{subtype}; charset=utf-8\r\n").as_bytes());
    if needs_no_encoding(&text) {
        out.extend_from_slice(b"\r\n");
        out.extend_from_slice(&text);
        return;
    }
    // Quoted-printable takes two more bytes for each escape, and Base64 a third more in all.
    let escapes = text.iter().filter(|b| **b == b'=' || !b.is_ascii()).count();
    if has_controls(&text) || escapes > text.len() / 6 {
        write_base64(out, &text);
    } else {
        out.extend_from_slice(b"Content-Transfer-Encoding: quoted-printable\r\n\r\n");
        let encoder = QuotedPrintableEncoder::new().preserve_line_breaks();
        encoder.encode_into(&text, out);
    }
}

/// Ends the header of a part, and writes `content` as its body.
pub(super) fn write_base64(out: &mut Vec<u8>, content: &[u8]) {
    out.extend_from_slice(b"Content-Transfer-Encoding: base64\r\n\r\n");
    Base64Encoder::new().wrap_lines().encode_into(content, out);
}

/// Whether content with CRLF line ends is 7bit data (RFC 2045 section 2.7) that cannot be taken for
/// a delimiter.
pub(super) fn needs_no_encoding(content: &[u8]) -> bool {
    let fits = |line: &[u8]| line.strip_suffix(b"\r").unwrap_or(line).len() <= MAX_LINE_BYTES;
    content.is_ascii()
        && !has_controls(content)
        && content.split(|b| *b == b'\n').all(fits)
        && memmem::find(content, DELIMITER.as_bytes()).is_none()
}

/// Whether `content` has control characters other than tabs and line ends. mail-builder would leave
/// them unescaped in quoted-printable.
fn has_controls(content: &[u8]) -> bool {
    let is_control = |b: &u8| b.is_ascii_control() && !matches!(*b, b'\t' | b'\r' | b'\n');
    content.iter().any(is_control) || raw::is_binary(content)
}
