//! Content that comes in chunks of a known length (BDAT, RFC 3030).
//!
//! The length alone says where a chunk ends: nothing inside of it is a command, and no dot means
//! anything. What is refused is swallowed to its last octet all the same, for the peer may have
//! sent it already. Without BODY=BINARYMIME the content is text as in DATA, and is held to the same
//! rules: it leaves by DATA elsewhere. With it the header still is text.
use super::data::{Fault, LONGEST_LINE};
use memchr::memchr3_iter;

/// A chunk that comes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Chunk {
    /// Octets of it.
    pub(super) length: u64,
    /// Those that are still to come.
    pub(super) left: u64,
    /// It ends the message.
    pub(super) last: bool,
}

impl Chunk {
    /// `length [LAST]`. `None`: nobody knows how many octets follow.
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
        words.next().is_none().then_some(Self {
            length,
            left: length,
            last,
        })
    }
}

/// Looks at the content of all chunks of a message. It changes nothing.
#[derive(Debug)]
pub(super) struct ChunkScanner {
    /// What follows the header need not be text.
    lenient: bool,
    /// The header is over.
    body: bool,
    /// There was something that is no text.
    pub(super) binary: bool,
    /// Octets of the line so far, and whether the last one is a CR.
    line: usize,
    after_cr: bool,
    /// The first one.
    pub(super) fault: Option<Fault>,
}

impl ChunkScanner {
    /// `binary`: MAIL said BODY=BINARYMIME (RFC 3030 section 3).
    pub(super) fn new(binary: bool) -> Self {
        Self {
            lenient: binary,
            body: false,
            binary: false,
            line: 0,
            after_cr: false,
            fault: None,
        }
    }

    fn spoil(&mut self, fault: Fault) {
        if self.lenient && self.body {
            self.binary = true;
        } else {
            self.fault = self.fault.or(Some(fault));
        }
    }

    /// The next octets.
    pub(super) fn scan(&mut self, octets: &[u8]) {
        let mut from = 0;
        for at in memchr3_iter(b'\r', b'\n', 0, octets) {
            self.text(at - from);
            from = at + 1;
            match octets.get(at) {
                Some(b'\r') if !self.after_cr => self.after_cr = true,
                Some(b'\n') if self.after_cr => {
                    self.after_cr = false;
                    self.body |= self.line == 0;
                    self.line = 0;
                }
                _ => self.spoil(Fault::Octet),
            }
        }
        self.text(octets.len() - from);
    }

    /// So many octets without a line end.
    fn text(&mut self, octets: usize) {
        if octets == 0 {
            return;
        }
        if self.after_cr {
            self.spoil(Fault::Octet);
        }
        self.line = self.line.saturating_add(octets);
        if self.line > LONGEST_LINE {
            self.spoil(Fault::LongLine);
        }
    }

    /// At the end of the message: what its last line lacks. DATA has no way to send a line without
    /// its end. To what need not be text nothing is added.
    pub(super) fn end(&mut self) -> &'static [u8] {
        if self.after_cr {
            self.spoil(Fault::Octet);
        }
        if self.line > 0 && !self.lenient {
            b"\r\n"
        } else {
            b""
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a7_a_chunk_has_a_length_that_everybody_reads_alike() {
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

    #[test]
    fn s3_content_in_chunks_has_clean_line_ends_however_it_is_cut() {
        for (content, fault, lacks) in [
            (&b"a\r\n.\r\nb\r\n"[..], None, &b""[..]),
            (b"", None, b""),
            (b"a", None, b"\r\n"),
            (b"a\r\nb", None, b"\r\n"),
            (b"a\n.\n", Some(Fault::Octet), b""),
            (b"\n", Some(Fault::Octet), b""),
            (b"a\rb\r\n", Some(Fault::Octet), b""),
            (b"a\r\r\n", Some(Fault::Octet), b""),
            (b"a\r", Some(Fault::Octet), b""),
            (b"a\0b\r\n", Some(Fault::Octet), b""),
        ] {
            for cut in 1..=content.len().max(1) {
                let mut scanner = ChunkScanner::new(false);
                content.chunks(cut).for_each(|piece| scanner.scan(piece));
                let end = scanner.end();
                assert_eq!(scanner.fault, fault, "{content:?} cut {cut}");
                assert!(fault.is_some() || end == lacks, "{content:?} cut {cut}");
            }
        }
    }

    /// RFC 3030 section 3: all octets of a binary body count, and its header is text.
    #[test]
    fn rfc3030_3_a_binary_body_has_no_rules_and_its_header_has_them() {
        for (content, fault, binary) in [
            (&b"A: b\r\n\r\nx\n\0\r"[..], None, true),
            (b"\r\n\n", None, true),
            (b"A: b\r\n\r\ntext\r\nwithout an end", None, false),
            (b"A: b\n\r\n\r\nx", Some(Fault::Octet), false),
            (b"A: \0\r\n\r\n\0", Some(Fault::Octet), true),
            (b"A: b\r\n\n\0", Some(Fault::Octet), false),
        ] {
            for cut in 1..=content.len() {
                let mut scanner = ChunkScanner::new(true);
                content.chunks(cut).for_each(|piece| scanner.scan(piece));
                assert_eq!(scanner.end(), b"", "{content:?} cut {cut}");
                let found = (scanner.fault, scanner.binary);
                assert_eq!(found, (fault, binary), "{content:?} cut {cut}");
            }
        }
    }
}
