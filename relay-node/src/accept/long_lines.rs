//! Detects lines that exceed SMTP's line length limit.
use memchr::memrchr;

/// The longest line that every server must accept, in bytes including CRLF (RFC 5321 section
/// 4.5.3.1.6).
const MAX_LINE_BYTES: usize = 1000;

/// A streaming detector of overlong lines. It must be given the whole message, with CRLF line
/// endings.
#[derive(Debug, Default)]
pub(crate) struct LongLines {
    /// The length of the unfinished line in bytes. It is below [`MAX_LINE_BYTES`] until a long line
    /// is found.
    line: usize,
    found: bool,
}

impl LongLines {
    /// Returns whether an overlong line has been seen.
    pub(crate) fn found(&self) -> bool {
        self.found
    }

    pub(crate) fn feed(&mut self, mut bytes: &[u8]) {
        while !self.found && !bytes.is_empty() {
            // Search backwards from the furthest point at which the current line may end. All lines
            // that end before it are short enough, and need no separate check.
            let reach = bytes.len().min(MAX_LINE_BYTES - self.line);
            let (near, rest) = bytes.split_at(reach);
            if let Some(end) = memrchr(b'\n', near) {
                self.line = 0;
                bytes = &bytes[end + 1..];
            } else {
                self.line += reach;
                self.found = self.line == MAX_LINE_BYTES;
                bytes = rest;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(pieces: impl Iterator<Item = impl AsRef<[u8]>>) -> bool {
        let mut lines = LongLines::default();
        pieces.for_each(|piece| lines.feed(piece.as_ref()));
        lines.found()
    }

    #[test]
    fn a_line_is_long_above_998_bytes_however_it_comes() {
        let line = |bytes| format!("{}\r\n", "x".repeat(bytes));
        for (text, long) in [
            (line(998), false),
            (line(999), true),
            (line(500).repeat(9), false),
            (line(998).repeat(3), false),
            (line(30) + &line(999) + &line(30), true),
            (line(998) + &line(998) + &line(1001), true),
            (line(30) + &line(5000), true),
            (String::new(), false),
        ] {
            for cut in [1, 7, 999, 1000, 1001, usize::MAX] {
                assert_eq!(found(text.as_bytes().chunks(cut)), long, "cut {cut}");
            }
        }
    }
}
