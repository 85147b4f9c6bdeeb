//! Quoted-printable (RFC 2045 section 6.7): encodes raw bytes, and repairs bodies that are already
//! declared as quoted-printable.
use std::mem;

/// Maximum length of an encoded line in bytes, including the `=` of a soft line break.
const MAX_ENCODED_LINE_BYTES: usize = 76;

/// A line that is being written.
#[derive(Debug)]
struct LineWriter {
    column: usize,
    width: usize,
}

impl LineWriter {
    /// Inserts a soft line break unless `bytes` more bytes and an `=` fit the line. Returns
    /// whether it did.
    fn make_room(&mut self, bytes: usize, out: &mut Vec<u8>) -> bool {
        let full = self.column + bytes >= self.width;
        if full {
            out.extend_from_slice(b"=\r\n");
            self.column = 0;
        }
        full
    }

    fn plain(&mut self, byte: u8, out: &mut Vec<u8>) {
        if self.make_room(1, out) && byte == b'-' {
            // Escape a `-` after our soft line break, or the new line could become a MIME
            // delimiter.
            return self.escaped(byte, out);
        }
        out.push(byte);
        self.column += 1;
    }

    fn escaped(&mut self, byte: u8, out: &mut Vec<u8>) {
        self.make_room(3, out);
        let digit = |n: u8| if n < 10 { b'0' + n } else { b'A' + n - 10 };
        out.extend_from_slice(&[b'=', digit(byte >> 4), digit(byte & 15)]);
        self.column += 3;
    }

    fn end(&mut self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"\r\n");
        self.column = 0;
    }
}

/// A streaming quoted-printable encoder.
#[derive(Debug)]
pub(crate) struct Quoted {
    line: LineWriter,
    /// A space or tab that is held back, because it must be escaped if it ends the line.
    space: Option<u8>,
}

impl Quoted {
    pub(crate) fn new() -> Self {
        let line = LineWriter { column: 0, width: MAX_ENCODED_LINE_BYTES };
        Self { line, space: None }
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        for byte in bytes {
            if let Some(space) = self.space.take() {
                self.line.plain(space, out);
            }
            match byte {
                b' ' | b'\t' => self.space = Some(*byte),
                b'=' | ..=b' ' | 0x7f.. => self.line.escaped(*byte, out),
                _ => self.line.plain(*byte, out),
            }
        }
    }

    pub(crate) fn line_end(&mut self, out: &mut Vec<u8>) {
        self.finish(out);
        self.line.end(out);
    }

    /// Flushes held-back white space at the end of a line.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        if let Some(space) = self.space.take() {
            self.line.escaped(space, out);
        }
    }
}

/// Whether a byte can stay unescaped. Line endings are passed separately, so a CR or LF seen here
/// is a bare one.
fn is_text(byte: u8) -> bool {
    byte.is_ascii() && !matches!(byte, b'\r' | b'\n' | 0)
}

/// Repairs a body that is declared as quoted-printable: escapes its 8-bit bytes, and adds soft line
/// breaks to long lines.
#[derive(Debug)]
pub(crate) struct Repairer {
    line: LineWriter,
    /// Whether an `=` is held back until the next byte is known.
    equals: bool,
    /// Number of bytes left in the current `=XX` escape, which must not be split by a line break.
    escape_left: u8,
}

impl Repairer {
    pub(crate) fn new() -> Self {
        Self::with_width(MAX_ENCODED_LINE_BYTES)
    }

    pub(crate) fn with_width(width: usize) -> Self {
        let line = LineWriter { column: 0, width };
        Self { line, equals: false, escape_left: 0 }
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        for byte in bytes {
            if mem::take(&mut self.equals) {
                if is_text(*byte) {
                    self.line.make_room(3, out);
                    out.push(b'=');
                    self.line.column += 1;
                    self.escape_left = 2;
                } else {
                    // This `=` was literal. Escape it, or decoders would combine it with the escape
                    // that we write next.
                    self.line.escaped(b'=', out);
                }
            }
            if *byte == b'=' {
                self.equals = true;
            } else if !is_text(*byte) {
                self.line.escaped(*byte, out);
            } else if self.escape_left > 0 {
                out.push(*byte);
                self.line.column += 1;
            } else {
                self.line.plain(*byte, out);
            }
            self.escape_left = self.escape_left.saturating_sub(1);
        }
    }

    pub(crate) fn line_end(&mut self, out: &mut Vec<u8>) {
        self.finish(out);
        self.escape_left = 0;
        self.line.end(out);
    }

    /// Flushes a held-back `=` at the end of a line.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        if mem::take(&mut self.equals) {
            out.push(b'=');
            self.line.column += 1;
        }
    }
}
