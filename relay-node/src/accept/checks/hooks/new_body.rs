//! Puts the body that a milter has sent under the header of a message.
use crate::accept::long_lines::LongLines;
use bytes::Bytes;
use sealane_message::Header;
use sealane_wire::v1;

/// Returns `content` with `body` in place of its own. Unless the message is binary, the result is what
/// SMTP can carry: all lines end in CRLF, and a NUL or a bare CR becomes a space.
pub(super) fn replace(content: &[u8], body: &[u8], is_binary: bool) -> Bytes {
    let header = Header::parse(content).as_bytes();
    let mut message = Vec::with_capacity(header.len() + body.len() + 6);
    message.extend_from_slice(header);
    // The last field of a message that is sent by BDAT may lack its line end.
    if header.last().is_some_and(|byte| *byte != b'\n') {
        message.extend_from_slice(b"\r\n");
    }
    message.extend_from_slice(b"\r\n");
    if is_binary {
        message.extend_from_slice(body);
        return message.into();
    }
    for line in body.split_inclusive(|byte| *byte == b'\n') {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line).iter();
        message.extend(line.map(|&byte| if matches!(byte, b'\r' | 0) { b' ' } else { byte }));
        message.extend_from_slice(b"\r\n");
    }
    message.shrink_to_fit();
    message.into()
}

/// Records in `envelope` what a next hop must support to take the new `content`.
pub(super) fn describe(content: &[u8], envelope: &mut v1::Envelope) {
    let mut long_lines = LongLines::default();
    long_lines.feed(content);
    envelope.long_lines = long_lines.found() && !envelope.binary;
    envelope.set_body_type(if content.is_ascii() {
        v1::BodyType::BodyType7bit
    } else {
        v1::BodyType::BodyType8bitmime
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_body_neither_joins_the_header_nor_breaks_smtp() {
        for (content, body, is_binary, expected) in [
            ("A: a\r\n\r\nold\r\n", "", false, "A: a\r\n\r\n"),
            ("A: a", "B: b", false, "A: a\r\n\r\nB: b\r\n"),
            ("\r\nold", "a\n.\r\n\n\r.\0\r", false, "\r\na\r\n.\r\n\r\n . \r\n"),
            ("A: a\r\n", "\0\n\r", true, "A: a\r\n\r\n\0\n\r"),
        ] {
            assert_eq!(replace(content.as_bytes(), body.as_bytes(), is_binary), expected);
        }
    }
}
