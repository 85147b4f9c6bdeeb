//! Normalises the Message-ID field (RFC 5322 section 3.6.4) for searching.
use crate::sanitize;

/// Maximum bytes of a Message-ID that are kept.
const MAX_MESSAGE_ID_BYTES: usize = 255;

/// Returns a Message-ID as it is recorded and searched for: without white space, comments and angle
/// brackets, in printable ASCII, and at most 255 bytes long.
pub fn message_id_field(value: &[u8]) -> String {
    let open = value.iter().position(|b| *b == b'<').map(|n| n + 1);
    let inner = &value[open.unwrap_or(0)..];
    let close = inner.iter().position(|b| *b == b'>' && open.is_some());
    let inner = &inner[..close.unwrap_or(inner.len())];
    let solid = inner.iter().copied().filter(|b| !b.is_ascii_whitespace());
    sanitize(&solid.take(MAX_MESSAGE_ID_BYTES).collect::<Vec<u8>>(), MAX_MESSAGE_ID_BYTES)
}

#[cfg(test)]
mod tests {
    use super::message_id_field;

    #[test]
    fn it_is_the_same_however_it_is_written() {
        for (given, expected) in [
            (&b" <a.1@b.example>"[..], "a.1@b.example"),
            (b"a.1@b.example", "a.1@b.example"),
            (b"\r\n\t<a.1@b.example> (a comment)\r\n", "a.1@b.example"),
            (b"<a\r\n b@c>", "ab@c"),
            (b"<never closed", "neverclosed"),
            (b"no > brackets", "no>brackets"),
            (b"<\xc3\xbc\x1b[31m@c>", "???[31m@c"),
            (b"<>", ""),
            (b"", ""),
        ] {
            assert_eq!(message_id_field(given), expected);
        }
        assert_eq!(message_id_field(&[b'x'; 999]).len(), 255);
    }
}
