//! Message content that arrives in BDAT chunks (RFC 3030).
//!
//! Only the declared length ends a chunk. Nothing inside it is a command, and dots have no special
//! meaning. A rejected chunk is still read to its last byte and discarded, because the client may
//! have sent it already.
//!
//! Without BODY=BINARYMIME the content must be text, because it may be relayed with DATA. With
//! BINARYMIME, only the header must be text. In text, a bare LF is converted to CRLF: Exchange
//! Online passes on such line endings with BDAT, and they cannot end a chunk early. A bare CR or a
//! NUL is rejected or repaired, as in DATA.
use super::data::{ContentFault, CrRepair, HeldCrs, MAX_LINE_BYTES};
use bytes::{Bytes, BytesMut};
use memchr::memchr3_iter;

/// A BDAT chunk that is being received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Chunk {
    /// The declared length, in bytes.
    pub(super) length: u64,
    /// The number of bytes that have not arrived yet.
    pub(super) left: u64,
    /// Whether this is the last chunk of the message.
    pub(super) last: bool,
}

impl Chunk {
    /// Parses the argument of BDAT, `length [LAST]`. Returns `None` if it is malformed, in which
    /// case the length of the data that follows is unknown.
    pub(super) fn parse(argument: &str) -> Option<Self> {
        let mut words = argument.split_ascii_whitespace();
        let length = words.next()?;
        let last = match words.next() {
            None => false,
            Some(word) if word.eq_ignore_ascii_case("LAST") => true,
            Some(_) => return None,
        };
        let digits = length.bytes().all(|b| b.is_ascii_digit());
        let length = length.parse().ok().filter(|_| digits)?;
        words.next().is_none().then_some(Self { length, left: length, last })
    }
}

/// A piece of a message's content.
#[derive(Debug)]
pub(super) struct Piece {
    /// The bytes to be stored.
    pub(super) content: Bytes,
    /// The bytes as received, if they differ from `content`.
    pub(super) received: Option<Bytes>,
}

impl From<Bytes> for Piece {
    fn from(content: Bytes) -> Self {
        Self { content, received: None }
    }
}

/// A scanner that validates the content of all chunks of a message, and converts bare LFs to CRLF.
#[derive(Debug)]
pub(super) struct ChunkScanner {
    /// Whether the body may be binary (BODY=BINARYMIME).
    lenient: bool,
    /// Whether the scanner has passed the end of the header.
    body: bool,
    /// Whether the body turned out to be binary: it broke a rule for text.
    pub(super) binary: bool,
    /// The length of the current line so far, in bytes.
    line: usize,
    after_cr: bool,
    /// `None` unless bare CRs are repaired.
    held: Option<HeldCrs>,
    /// Whether that repair begins at the end of the header, which is still to come.
    awaits_body: bool,
    /// The first fault found in the message.
    pub(super) fault: Option<ContentFault>,
}

impl ChunkScanner {
    /// Creates a scanner. `binary` is true if MAIL had BODY=BINARYMIME (RFC 3030 section 3).
    pub(super) fn new(binary: bool) -> Self {
        Self {
            lenient: binary,
            body: false,
            binary: false,
            line: 0,
            after_cr: false,
            held: None,
            awaits_body: false,
            fault: None,
        }
    }

    pub(super) fn repairing(self, repair: CrRepair) -> Self {
        let held = (repair == CrRepair::Everywhere).then(HeldCrs::default);
        Self { held, awaits_body: repair == CrRepair::InBody, ..self }
    }

    pub(super) fn has_repaired_cr(&self) -> bool {
        self.held.as_ref().is_some_and(HeldCrs::any)
    }

    fn record_fault(&mut self, fault: ContentFault) {
        if self.lenient && self.body {
            self.binary = true;
        } else {
            self.fault = self.fault.or(Some(fault));
        }
    }

    /// Takes the next piece from the front of `input`. A piece ends at the end of the header at the
    /// latest, so it is either all header or all body.
    pub(super) fn scan(&mut self, input: &mut Bytes) -> Piece {
        let in_body = self.body;
        let mut converted = BytesMut::new();
        // Offsets into `input`: how far it is scanned, how far it is copied into `converted`, and
        // where the piece ends.
        let mut scanned = 0;
        let mut copied = 0;
        let mut length = input.len();
        for at in memchr3_iter(b'\r', b'\n', 0, input) {
            self.text(at - scanned, &mut converted);
            scanned = at + 1;
            let is_text = !(self.lenient && self.body);
            match input.get(at) {
                // If this CR ends the piece and an LF follows, that LF is converted like a bare one.
                Some(b'\r') if self.held.is_some() && is_text && input.get(scanned) != Some(&b'\n') => {
                    converted.extend_from_slice(&input[copied..at]);
                    copied = scanned;
                    self.held.iter_mut().for_each(HeldCrs::add);
                }
                Some(b'\r') if !self.after_cr => self.after_cr = true,
                Some(b'\n') if self.after_cr => self.end_line(),
                Some(b'\n') if is_text => {
                    converted.extend_from_slice(&input[copied..at]);
                    converted.extend_from_slice(b"\r\n");
                    copied = scanned;
                    self.held.iter_mut().for_each(HeldCrs::pair_last);
                    self.end_line();
                }
                _ => self.record_fault(ContentFault::Byte),
            }
            if self.body != in_body {
                length = scanned;
                break;
            }
        }
        self.text(length - scanned, &mut converted);
        let received = input.split_to(length);
        if converted.is_empty() && copied == 0 {
            return Piece::from(received);
        }
        converted.extend_from_slice(&received[copied..]);
        Piece { content: converted.freeze(), received: Some(received) }
    }

    fn end_line(&mut self) {
        self.after_cr = false;
        self.held.iter_mut().for_each(HeldCrs::clear);
        self.body |= self.line == 0;
        if self.body && std::mem::take(&mut self.awaits_body) {
            self.held = Some(HeldCrs::default());
        }
        self.line = 0;
    }

    /// Accounts for a run of `bytes` ordinary bytes (no CR, LF or NUL) in the current line. If CRs are held, all
    /// that precedes the run is `converted` already.
    fn text(&mut self, bytes: usize, converted: &mut BytesMut) {
        if bytes == 0 {
            return;
        }
        self.held.iter_mut().for_each(|held| held.write(converted));
        if self.after_cr {
            self.record_fault(ContentFault::Byte);
        }
        self.line = self.line.saturating_add(bytes);
        if self.line > MAX_LINE_BYTES {
            self.record_fault(ContentFault::LongLine);
        }
    }

    /// Ends the message, and returns the CRLF to append if its last line is unterminated, because
    /// DATA could not relay such a line. Nothing is appended under BINARYMIME.
    pub(super) fn end(&mut self) -> &'static [u8] {
        if self.after_cr {
            self.record_fault(ContentFault::Byte);
        }
        if self.line > 0 && !self.lenient { b"\r\n" } else { b"" }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cr_is_repaired_in_text_and_never_in_a_binary_body() {
        let text = "A: b\rc\r\r\n\r\n0%\r\r50%\r\n";
        for (is_binary, expected) in [(false, "A: b c\r\n\r\n0%  50%\r\n"), (true, "A: b c\r\n\r\n0%\r\r50%\r\n")] {
            for cut in 0..text.len() {
                let mut scanner = ChunkScanner::new(is_binary).repairing(CrRepair::Everywhere);
                let mut content = Vec::new();
                for mut input in [&text[..cut], &text[cut..]].map(Bytes::from) {
                    while !input.is_empty() {
                        content.extend(scanner.scan(&mut input).content);
                    }
                }
                assert_eq!((&content[..], scanner.fault), (expected.as_bytes(), None), "cut at {cut}");
            }
        }
    }

    #[test]
    fn a_chunk_length_must_be_a_plain_decimal_number() {
        for (argument, expected) in [
            ("0", Some((0, false))),
            ("86 LAST", Some((86, true))),
            ("086  last", Some((86, true))),
            ("18446744073709551615", Some((u64::MAX, false))),
            ("18446744073709551616", None),
            ("", None),
            ("-1", None),
            ("+1", None),
            ("1e3", None),
            ("0x10", None),
            ("LAST", None),
            ("1 LAST 2", None),
            ("1 FIRST", None),
        ] {
            let chunk = Chunk::parse(argument).map(|c| (c.length, c.last));
            assert_eq!(chunk, expected, "{argument:?}");
        }
    }

    /// Scans `content` in pieces of `cut` bytes. Returns the scanner, the content to be stored
    /// (with any final CRLF appended), and the bytes that it reports as received.
    fn scan(binary: bool, content: &[u8], cut: usize) -> (ChunkScanner, Vec<u8>, Vec<u8>) {
        let mut scanner = ChunkScanner::new(binary);
        let mut stored = Vec::new();
        let mut received = Vec::new();
        for mut input in content.chunks(cut).map(Bytes::copy_from_slice) {
            while !input.is_empty() {
                let piece = scanner.scan(&mut input);
                stored.extend_from_slice(&piece.content);
                received.extend(piece.received.unwrap_or(piece.content));
            }
        }
        stored.extend_from_slice(scanner.end());
        (scanner, stored, received)
    }

    #[test]
    fn chunked_content_gets_crlf_line_endings_however_it_is_split() {
        for (content, expected) in [
            ("a\r\n.\r\nb\r\n", Ok("a\r\n.\r\nb\r\n")),
            ("", Ok("")),
            ("a", Ok("a\r\n")),
            ("a\r\nb", Ok("a\r\nb\r\n")),
            ("a\n.\n", Ok("a\r\n.\r\n")),
            ("\n", Ok("\r\n")),
            ("a\r\n\nb\n\r\n\nc", Ok("a\r\n\r\nb\r\n\r\n\r\nc\r\n")),
            ("a\rb\r\n", Err(ContentFault::Byte)),
            ("a\n\rb\n", Err(ContentFault::Byte)),
            ("a\r\r\n", Err(ContentFault::Byte)),
            ("a\r", Err(ContentFault::Byte)),
            ("a\0b\r\n", Err(ContentFault::Byte)),
        ] {
            for cut in 1..=content.len().max(1) {
                let (scanner, stored, _) = scan(false, content.as_bytes(), cut);
                let found = scanner.fault.map_or(Ok(&stored[..]), Err);
                assert_eq!(found, expected.map(str::as_bytes), "{content:?} cut {cut}");
            }
        }
    }

    #[test]
    fn the_bytes_as_received_are_passed_on_beside_the_converted_ones() {
        let content = b"A: b\n c\r\nD: e\n\nf\ng\r\n\n";
        for cut in 1..=content.len() {
            let (_, _, received) = scan(false, content, cut);
            assert_eq!(received, content, "cut {cut}");
        }
    }

    /// A binary body is preserved byte for byte, but its header must be text (RFC 3030 section 3).
    #[test]
    fn rfc3030_3_a_binary_body_is_preserved_but_its_header_must_be_text() {
        for (content, expected, binary) in [
            ("A: b\r\n\r\nx\n\0\r", Ok("A: b\r\n\r\nx\n\0\r"), true),
            ("\r\n\n", Ok("\r\n\n"), true),
            ("A: b\r\n\r\nx\r\ny", Ok("A: b\r\n\r\nx\r\ny"), false),
            ("A: b\n\r\n\r\nx", Ok("A: b\r\n\r\n\r\nx"), false),
            ("A: b\r\n\n\n\0", Ok("A: b\r\n\r\n\n\0"), true),
            ("A: \0\r\n\r\n\0", Err(ContentFault::Byte), true),
            ("A: b\rC: d\r\n", Err(ContentFault::Byte), false),
        ] {
            for cut in 1..=content.len() {
                let (scanner, stored, _) = scan(true, content.as_bytes(), cut);
                let found = scanner.fault.map_or(Ok(&stored[..]), Err);
                assert_eq!(found, expected.map(str::as_bytes), "{content:?} cut {cut}");
                assert_eq!(scanner.binary, binary, "{content:?} cut {cut}");
            }
        }
    }
}
