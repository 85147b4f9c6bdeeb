//! Base64 (RFC 2045 section 6.8): encodes raw bytes, and repairs bodies that are already declared
//! as base64.
use data_encoding::BASE64;

/// Number of input bytes per 76-character output line.
const BYTES_PER_LINE: usize = 57;

/// Returns the encoded size of `bytes` input bytes, including line endings.
pub(crate) fn size(bytes: u64) -> u64 {
    bytes.div_ceil(3) * 4 + bytes.div_ceil(BYTES_PER_LINE as u64) * 2
}

/// A streaming base64 encoder. The last line gets no CRLF, because the following MIME delimiter
/// begins with one.
#[derive(Debug, Default)]
pub(crate) struct Base64 {
    pending: Vec<u8>,
    begun: bool,
}

impl Base64 {
    pub(crate) fn bytes(&mut self, mut bytes: &[u8], out: &mut Vec<u8>) {
        while !bytes.is_empty() {
            if self.pending.len() == BYTES_PER_LINE {
                self.finish(out);
            }
            let (now, later) = bytes.split_at(bytes.len().min(BYTES_PER_LINE - self.pending.len()));
            self.pending.extend_from_slice(now);
            bytes = later;
        }
    }

    /// Writes the buffered bytes as one line.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        if self.pending.is_empty() {
            return;
        }
        if self.begun {
            out.extend_from_slice(b"\r\n");
        }
        self.begun = true;
        let end = out.len();
        out.resize(end + BASE64.encode_len(self.pending.len()), 0);
        if let Some(target) = out.get_mut(end..) {
            BASE64.encode_mut(&self.pending, target);
        }
        self.pending.clear();
    }
}

/// Decodes and re-encodes a body that is declared as base64, in lines of the right length. Plain
/// text that was appended to it becomes part of the encoded data.
#[derive(Debug)]
pub(crate) struct Repairer {
    /// Length of the leading part of the body that really is base64, in bytes.
    until: u64,
    seen: u64,
    /// The bits of the current incomplete group of base64 digits. `digits` is their number.
    bits: u32,
    digits: u8,
    out: Base64,
}

impl Repairer {
    pub(crate) fn new(until: u64) -> Self {
        Self { until, seen: 0, bits: 0, digits: 0, out: Base64::default() }
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        if self.seen < self.until {
            for byte in bytes {
                self.digit(*byte, out);
            }
        } else {
            self.flush(out);
            self.out.bytes(bytes, out);
        }
        self.seen += bytes.len() as u64;
    }

    pub(crate) fn line_end(&mut self, out: &mut Vec<u8>) {
        self.bytes(b"\r\n", out);
    }

    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        self.flush(out);
        self.out.finish(out);
    }

    fn digit(&mut self, byte: u8, out: &mut Vec<u8>) {
        let value = match byte {
            b'A'..=b'Z' => byte - b'A',
            b'a'..=b'z' => byte - b'a' + 26,
            b'0'..=b'9' => byte - b'0' + 52,
            b'+' => 62,
            b'/' => 63,
            // Padding ends one base64 sequence, but another may follow.
            b'=' => return self.flush(out),
            _ => return,
        };
        self.bits = (self.bits << 6) | u32::from(value);
        self.digits += 1;
        if self.digits == 4 {
            let [_, a, b, c] = self.bits.to_be_bytes();
            self.out.bytes(&[a, b, c], out);
            self.bits = 0;
            self.digits = 0;
        }
    }

    /// Decodes an incomplete group: two digits give one byte, and three give two.
    fn flush(&mut self, out: &mut Vec<u8>) {
        let missing = 4 - self.digits;
        let [_, a, b, _] = (self.bits << (6 * u32::from(missing % 4))).to_be_bytes();
        match self.digits {
            2 => self.out.bytes(&[a], out),
            3 => self.out.bytes(&[a, b], out),
            _ => {}
        }
        self.bits = 0;
        self.digits = 0;
    }
}

/// Determines how much of a body that is declared as base64 really is base64. A mailing list may
/// have appended a footer, or the declaration may be wrong.
#[derive(Debug, Default)]
pub(crate) struct Base64Detector {
    /// Number of base64 characters, including padding, in the completed lines. `line` counts those
    /// of the current line.
    whole: u64,
    line: u64,
    longest: u64,
    /// Whether the latest base64 character was padding. `ended` is the same for the last completed
    /// non-empty line.
    padded: bool,
    ended: bool,
    /// Offset of the current line in the body.
    begins: u64,
    has_other_text: bool,
}

/// Minimum number of base64 characters in a line that is unlikely to be an ordinary word.
const MIN_BASE64_RUN: u64 = 40;

impl Base64Detector {
    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        if self.has_other_text {
            return;
        }
        for byte in bytes {
            match byte {
                b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'+' | b'/' | b'=' => {
                    self.line += 1;
                    self.padded = *byte == b'=';
                }
                b' ' | b'\t' => {}
                _ => {
                    self.has_other_text = true;
                    return;
                }
            }
        }
    }

    /// Ends the current line. `next` is the offset of the following one.
    pub(crate) fn line_end(&mut self, next: u64) {
        if self.has_other_text {
            return;
        }
        if self.line > 0 {
            self.ended = self.padded;
        }
        self.whole += self.line;
        self.longest = self.longest.max(self.line);
        self.line = 0;
        self.begins = next;
    }

    /// Returns the length of the leading base64 part in bytes, or `u64::MAX` if the whole body is
    /// base64.
    pub(crate) fn until(&self) -> u64 {
        let likely = self.longest >= MIN_BASE64_RUN || self.ended;
        if !self.has_other_text {
            u64::MAX
        } else if self.whole.is_multiple_of(4) && likely {
            self.begins
        } else {
            0
        }
    }
}
