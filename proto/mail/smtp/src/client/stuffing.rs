//! Dot-stuffing (RFC 5321 section 4.5.2), streaming.
use bytes::{BufMut, BytesMut};
use memchr::memmem;

/// Extra buffer capacity for the stuffed dots of a typical piece and the final dot, in bytes.
const SPARE_BYTES: usize = 64;

/// An encoder that doubles the dot at the start of a line, and terminates the data with the final
/// dot.
#[derive(Debug)]
pub struct DotStuffer {
    line_start: bool,
    after_cr: bool,
}

impl Default for DotStuffer {
    fn default() -> Self {
        Self { line_start: true, after_cr: false }
    }
}

impl DotStuffer {
    /// Appends the stuffed form of `piece`.
    pub fn stuff(&mut self, piece: &[u8], out: &mut BytesMut) {
        // Reserve extra room now, so that a stuffed or final dot does not reallocate the buffer.
        out.reserve(piece.len() + SPARE_BYTES);
        // The CRLF before a dot may have been partly or wholly in the previous piece.
        let first = match piece {
            [b'.', ..] if self.line_start => Some(0),
            [b'\n', b'.', ..] if self.after_cr => Some(1),
            _ => None,
        };
        let mut copied = 0;
        for dot in first.into_iter().chain(memmem::find_iter(piece, b"\r\n.").map(|at| at + 2)) {
            out.put_slice(&piece[copied..dot]);
            out.put_u8(b'.');
            copied = dot;
        }
        out.put_slice(&piece[copied..]);
        match piece {
            [] => {}
            [b'\n'] => self.line_start = self.after_cr,
            _ => self.line_start = piece.ends_with(b"\r\n"),
        }
        self.after_cr = piece.last().map_or(self.after_cr, |last| *last == b'\r');
    }

    /// Appends the final dot, preceded by CRLF if the message does not end with one.
    pub fn finish(&mut self, out: &mut BytesMut) {
        out.put_slice(if self.line_start { b".\r\n" } else { b"\r\n.\r\n" });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Undoing the dot-stuffing restores the original text, however it was split into pieces.
        #[test]
        fn dot_stuffing_round_trips(lines in prop::collection::vec("[.a]{0,4}", 0..20), cut in 1usize..7) {
            let text: String = lines.iter().flat_map(|l| [l.as_str(), "\r\n"]).collect();
            let mut stuffer = DotStuffer::default();
            let mut out = BytesMut::new();
            text.as_bytes().chunks(cut).for_each(|p| stuffer.stuff(p, &mut out));
            stuffer.finish(&mut out);
            let stuffed = String::from_utf8_lossy(&out).into_owned();
            let mut back = String::new();
            for line in stuffed.split_inclusive("\r\n") {
                if line == ".\r\n" { break; }
                back.push_str(line.strip_prefix('.').unwrap_or(line));
            }
            prop_assert_eq!(back, text);
        }
    }
}
