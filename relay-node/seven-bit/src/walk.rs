//! Finds fields, texts and delimiters in content that comes in pieces (RFC 5322 section 2.2, RFC
//! 2046 section 5.1).
use crate::{
    LONGEST_LINE, Obstacle,
    head::{self, Head, Kind, LONGEST_NAME, Transfer},
};
use memchr::memchr;
use std::mem;

/// Octets of a header that are kept at once. A longer field is given in several pieces.
const FIELD: usize = 64 << 10;
/// Multiparts within each other. What is nested deeper is text.
const DEPTH: usize = 100;

/// Hears what the content consists of, in order. It begins with a header.
pub(crate) trait Visitor {
    fn field(&mut self, field: Field<'_>);
    /// A header is over.
    fn opening(&mut self, opening: Opening<'_>);
    /// Of a text; never empty, and without a line end.
    fn octets(&mut self, octets: &[u8]);
    /// Of a text. The line end before a delimiter belongs to the delimiter.
    fn line_end(&mut self);
    fn delimiter(&mut self, delimiter: Delimiter<'_>);
}

/// A header field, or a piece of it that ends with a line.
#[derive(Debug)]
pub(crate) struct Field<'a> {
    /// In lower case.
    pub(crate) name: &'a [u8],
    /// With their ends. What continues a field begins with white space.
    pub(crate) lines: &'a [u8],
    /// The name came with an earlier piece.
    pub(crate) continued: bool,
    /// What a change would break.
    pub(crate) seal: Option<Obstacle>,
}

#[derive(Debug)]
pub(crate) struct Opening<'a> {
    pub(crate) head: &'a Head,
    pub(crate) region: Region,
    pub(crate) gap: Gap,
    /// What a change of the header would break.
    pub(crate) header_seal: Option<Obstacle>,
    /// What a change of the region would break.
    pub(crate) seal: Option<Obstacle>,
}

/// What follows a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Region {
    /// The body.
    Text,
    /// What stands before the first part of a multipart; all of the body, if no part can be found.
    Preamble,
    /// The header of a message within the message.
    Message,
}

/// How a header ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Gap {
    EmptyLine,
    /// With a line that is no field and belongs to the body.
    Missing,
    /// There is no body.
    NoBody,
}

/// A line that stands between the parts of a multipart or behind the last one.
#[derive(Debug)]
pub(crate) struct Delimiter<'a> {
    /// Without its end.
    pub(crate) line: &'a [u8],
    /// A line end stands before it that belongs to no text.
    pub(crate) after_line_end: bool,
    /// It is the innermost multipart's.
    pub(crate) innermost: bool,
    /// No part follows but a text that readers do not show.
    pub(crate) closes: bool,
    /// What a change of the line would break, and of the text that follows one that closes.
    pub(crate) seal: Option<Obstacle>,
}

/// A multipart whose last delimiter is still to come.
#[derive(Debug)]
struct Frame {
    boundary: Vec<u8>,
    digest: bool,
    /// What a change of the multipart would break, and of one of its parts.
    outside: Option<Obstacle>,
    inside: Option<Obstacle>,
}

#[derive(Debug, PartialEq, Eq)]
enum At {
    Header,
    Text,
}

#[derive(Debug)]
pub(crate) struct Walker {
    at: At,
    /// A CR was the last octet.
    after_cr: bool,
    /// In a header: the field that is being read. In a text: the beginning of a line that may be a
    /// delimiter.
    buffer: Vec<u8>,
    /// In a header: where its last line begins.
    line: usize,
    /// In a header: pieces of the field were given away.
    continued: bool,
    head: Head,
    frames: Vec<Frame>,
    /// What a change would break here.
    seal: Option<Obstacle>,
    /// In a text: the line may be a delimiter as far as it was seen.
    candidate: bool,
    /// In a text: a line end that belongs to the delimiter if one follows.
    due: bool,
}

impl Walker {
    pub(crate) fn new() -> Self {
        Self {
            at: At::Header,
            after_cr: false,
            buffer: Vec::new(),
            line: 0,
            continued: false,
            head: Head::new(false),
            frames: Vec::new(),
            seal: None,
            candidate: false,
            due: false,
        }
    }

    /// The next octets of the content.
    pub(crate) fn push(&mut self, piece: &[u8], to: &mut impl Visitor) {
        let mut rest = piece;
        while let Some((first, behind)) = rest.split_first() {
            if mem::take(&mut self.after_cr) {
                if *first == b'\n' {
                    self.line_end(to);
                    rest = behind;
                    continue;
                }
                self.octets(b"\r", to);
            }
            let (octets, tail) = rest.split_at(memchr(b'\r', rest).unwrap_or(rest.len()));
            if !octets.is_empty() {
                self.octets(octets, to);
            }
            rest = match tail.split_first() {
                Some((_, tail)) => {
                    self.after_cr = true;
                    tail
                }
                None => tail,
            };
        }
    }

    /// The content is over.
    pub(crate) fn finish(&mut self, to: &mut impl Visitor) {
        if mem::take(&mut self.after_cr) {
            self.octets(b"\r", to);
        }
        if self.at == At::Header {
            // A last line without its end.
            if self.buffer.len() > self.line {
                self.line_end(to);
            }
            if self.at == At::Header {
                self.give_field(to);
                self.open(Gap::NoBody, to);
            }
        }
        if self.at == At::Text {
            if !self.buffer.is_empty() && !self.delimiter(to) {
                let line = mem::take(&mut self.buffer);
                self.text(&line, to);
            }
            if mem::take(&mut self.due) {
                to.line_end();
            }
        }
    }

    fn octets(&mut self, octets: &[u8], to: &mut impl Visitor) {
        match self.at {
            At::Header => self.header_octets(octets, to),
            At::Text => self.text_octets(octets, to),
        }
    }

    fn line_end(&mut self, to: &mut impl Visitor) {
        match self.at {
            At::Header => self.header_line_end(to),
            At::Text => self.text_line_end(to),
        }
    }

    // ---- headers

    fn header_octets(&mut self, mut octets: &[u8], to: &mut impl Visitor) {
        while !octets.is_empty() {
            if self.buffer.len() >= FIELD {
                self.make_room(to);
                if self.at == At::Text {
                    return self.text_octets(octets, to);
                }
            }
            let room = FIELD.saturating_sub(self.buffer.len()).max(1);
            let (now, later) = octets.split_at(octets.len().min(room));
            self.buffer.extend_from_slice(now);
            octets = later;
        }
    }

    fn header_line_end(&mut self, to: &mut impl Visitor) {
        let line = self.buffer.get(self.line..).unwrap_or_default();
        if line.is_empty() {
            self.give_field(to);
            return self.open(Gap::EmptyLine, to);
        }
        if !self.continues(line) {
            // A boundary may have a colon.
            let delimiter = self.find(line).is_some();
            if delimiter || !head::begins_field(line) {
                let line = self.buffer.split_off(self.line);
                self.give_field(to);
                let gap = if delimiter { Gap::NoBody } else { Gap::Missing };
                self.open(gap, to);
                self.octets(&line, to);
                return self.line_end(to);
            }
            self.give_field(to);
            self.continued = false;
        }
        self.buffer.extend_from_slice(b"\r\n");
        self.line = self.buffer.len();
    }

    /// Whether this line belongs to the field before it.
    fn continues(&self, line: &[u8]) -> bool {
        let begun = self.line > 0 || self.continued;
        begun && sealane_message::Line::is_continuation(line)
    }

    /// Gives the lines away that are whole.
    fn give_field(&mut self, to: &mut impl Visitor) {
        if self.line > 0 {
            let lines: Vec<u8> = self.buffer.drain(..self.line).collect();
            self.line = 0;
            self.give(&lines, to);
        }
    }

    fn give(&mut self, lines: &[u8], to: &mut impl Visitor) {
        if !self.continued {
            self.head.read(lines);
        }
        to.field(Field {
            name: &self.head.name,
            lines,
            continued: self.continued,
            seal: self.seal,
        });
    }

    /// The buffer is full: what is whole leaves it, or the beginning of a line that is too long for
    /// any header.
    fn make_room(&mut self, to: &mut impl Visitor) {
        if self.line > 0 {
            self.give_field(to);
            self.continued = true;
            return;
        }
        if !self.continues(&self.buffer) {
            if !head::begins_field(&self.buffer) {
                let line = mem::take(&mut self.buffer);
                self.open(Gap::Missing, to);
                return self.octets(&line, to);
            }
            self.continued = false;
        }
        let mut spaces = self.buffer.iter().skip(LONGEST_NAME);
        let cut = spaces.rposition(|b| matches!(b, b' ' | b'\t'));
        let cut = cut.map_or(self.buffer.len(), |n| n + LONGEST_NAME);
        let mut line: Vec<u8> = self.buffer.drain(..cut).collect();
        line.extend_from_slice(b"\r\n");
        if self.buffer.is_empty() {
            self.buffer.push(b' ');
        }
        self.give(&line, to);
        self.continued = true;
    }

    /// The header is over.
    fn open(&mut self, gap: Gap, to: &mut impl Visitor) {
        let mut head = mem::replace(&mut self.head, Head::new(false));
        let header_seal = self.seal;
        let seal = header_seal.or(head.seal);
        let region = match &mut head.kind {
            Kind::Multipart { boundary, digest } => match boundary.take() {
                Some(boundary) if self.frames.len() < DEPTH => {
                    self.frames.push(Frame {
                        boundary,
                        digest: *digest,
                        outside: header_seal,
                        inside: seal,
                    });
                    Region::Preamble
                }
                _ => Region::Text,
            },
            Kind::Message if head.transfer == Transfer::Identity => Region::Message,
            _ => Region::Text,
        };
        self.seal = if region == Region::Preamble {
            header_seal
        } else {
            seal
        };
        self.at = if region == Region::Message {
            At::Header
        } else {
            At::Text
        };
        self.line = 0;
        self.continued = false;
        self.due = false;
        self.candidate = !self.frames.is_empty();
        to.opening(Opening {
            head: &head,
            region,
            gap,
            header_seal,
            seal: self.seal,
        });
    }

    // ---- texts

    fn text_octets(&mut self, octets: &[u8], to: &mut impl Visitor) {
        if self.candidate && self.buffer.is_empty() && octets.first() != Some(&b'-') {
            self.candidate = false;
        }
        if !self.candidate {
            return self.text(octets, to);
        }
        let room = LONGEST_LINE + 1 - self.buffer.len();
        let (now, later) = octets.split_at(octets.len().min(room));
        self.buffer.extend_from_slice(now);
        let dashes = self.buffer.iter().zip(b"--").all(|(a, b)| a == b);
        if !dashes || self.buffer.len() > LONGEST_LINE {
            self.candidate = false;
            let line = mem::take(&mut self.buffer);
            self.text(&line, to);
            if !later.is_empty() {
                self.text(later, to);
            }
        }
    }

    fn text(&mut self, octets: &[u8], to: &mut impl Visitor) {
        if mem::take(&mut self.due) {
            to.line_end();
        }
        to.octets(octets);
    }

    fn text_line_end(&mut self, to: &mut impl Visitor) {
        if !self.buffer.is_empty() {
            if self.delimiter(to) {
                return;
            }
            let line = mem::take(&mut self.buffer);
            self.text(&line, to);
        }
        if mem::replace(&mut self.due, true) {
            to.line_end();
        }
        self.candidate = !self.frames.is_empty();
    }

    /// Whose delimiter this is, the innermost multipart first, and whether it is the last one.
    /// White space may follow it. A line that only begins like one is none, as in most readers.
    fn find(&self, line: &[u8]) -> Option<(usize, bool)> {
        let line = line.strip_prefix(b"--")?.trim_ascii_end();
        let mut frames = self.frames.iter().enumerate().rev();
        frames.find_map(|(n, frame)| match line.strip_prefix(&frame.boundary[..])? {
            b"" => Some((n, false)),
            b"--" => Some((n, true)),
            _ => None,
        })
    }

    /// Whether the line in the buffer is a delimiter. If so it is gone.
    fn delimiter(&mut self, to: &mut impl Visitor) -> bool {
        let Some((n, closes)) = self.find(&self.buffer) else {
            return false;
        };
        let line = mem::take(&mut self.buffer);
        let innermost = n + 1 == self.frames.len();
        self.frames.truncate(n + 1);
        let Some(frame) = self.frames.last() else {
            return false;
        };
        let outside = frame.outside;
        if closes {
            self.seal = outside;
            self.frames.pop();
        } else {
            self.seal = frame.inside;
            self.head = Head::new(frame.digest);
            self.at = At::Header;
            self.line = 0;
            self.continued = false;
        }
        self.candidate = !self.frames.is_empty();
        to.delimiter(Delimiter {
            line: &line,
            after_line_end: mem::take(&mut self.due),
            innermost,
            closes,
            seal: outside,
        });
        true
    }
}
