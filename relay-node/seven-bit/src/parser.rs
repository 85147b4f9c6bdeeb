//! A streaming MIME parser that reports header fields, body text and multipart delimiters (RFC 5322
//! section 2.2, RFC 2046 section 5.1).
use crate::{
    ConversionError, MAX_LINE_BYTES,
    mime_fields::{self, MAX_NAME_BYTES, MediaKind, MimeFields, TransferEncoding},
};
use memchr::memchr;
use sealane_message::multipart;
use std::mem;

/// Maximum number of header bytes that are buffered. A longer field is reported in several pieces.
const MAX_BUFFERED_FIELD_BYTES: usize = 64 << 10;
/// Maximum nesting depth of multiparts. Deeper ones are treated as text.
const MAX_DEPTH: usize = 100;

/// The receiver of the parser's events, in message order, beginning with the top-level header.
pub(crate) trait Visitor {
    fn field(&mut self, field: Field<'_>);
    /// Called at the end of a header.
    fn header_end(&mut self, header_end: HeaderEnd<'_>);
    /// Called with body bytes, which are never empty and contain no line ending.
    fn bytes(&mut self, bytes: &[u8]);
    /// Called for a line ending in a body, except the one before a delimiter, which belongs to the
    /// delimiter.
    fn line_end(&mut self);
    fn delimiter(&mut self, delimiter: Delimiter<'_>);
}

/// A header field, or a piece of it that ends with a line.
#[derive(Debug)]
pub(crate) struct Field<'a> {
    /// The field name, in lower case.
    pub(crate) name: &'a [u8],
    /// The raw lines, including their line endings.
    pub(crate) lines: &'a [u8],
    /// Whether this piece continues a field that an earlier piece began.
    pub(crate) continued: bool,
    /// The signature or encryption that a change of this field would break.
    pub(crate) protection: Option<ConversionError>,
}

#[derive(Debug)]
pub(crate) struct HeaderEnd<'a> {
    pub(crate) head: &'a MimeFields,
    pub(crate) region: Region,
    pub(crate) terminator: HeaderTerminator,
    /// The signature or encryption that a change of the header would break.
    pub(crate) header_protection: Option<ConversionError>,
    /// The signature or encryption that a change of the following region would break.
    pub(crate) protection: Option<ConversionError>,
}

/// What follows a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Region {
    /// The body.
    Text,
    /// The text before the first part of a multipart, or the whole body if no part is found.
    Preamble,
    /// The header of an embedded message.
    Message,
}

/// How a header ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeaderTerminator {
    EmptyLine,
    /// The empty line is missing: a line that is not a field began the body.
    Missing,
    /// There is no body.
    NoBody,
}

/// A boundary line between the parts of a multipart, or after the last one.
#[derive(Debug)]
pub(crate) struct Delimiter<'a> {
    /// The line, without its line ending.
    pub(crate) line: &'a [u8],
    /// Whether the preceding line ending belongs to this delimiter and has not been reported.
    pub(crate) after_line_end: bool,
    /// Whether the delimiter belongs to the innermost open multipart.
    pub(crate) innermost: bool,
    /// Whether this is the closing delimiter, which only the epilogue follows.
    pub(crate) closes: bool,
    /// The signature or encryption that a change of this line, or of the epilogue after it, would
    /// break.
    pub(crate) protection: Option<ConversionError>,
}

/// A multipart whose last delimiter is still to come.
#[derive(Debug)]
struct OpenMultipart {
    boundary: Vec<u8>,
    digest: bool,
    /// The protection that covers the multipart itself. `inside` is the one that covers its parts.
    outside: Option<ConversionError>,
    inside: Option<ConversionError>,
}

#[derive(Debug, PartialEq, Eq)]
enum Section {
    Header,
    Text,
}

#[derive(Debug)]
pub(crate) struct Parser {
    section: Section,
    /// Whether the last byte was a CR.
    after_cr: bool,
    /// In a header: the field that is being read. In a text: the beginning of a line that may be a
    /// delimiter.
    buffer: Vec<u8>,
    /// In a header: the offset of the current line in `buffer`.
    line: usize,
    /// In a header: whether earlier pieces of the current field have been reported.
    continued: bool,
    head: MimeFields,
    multiparts: Vec<OpenMultipart>,
    /// The signature or encryption that covers the current position.
    protection: Option<ConversionError>,
    /// In a body: whether the current line could still be a delimiter.
    candidate: bool,
    /// In a body: whether a line ending is held back, because it belongs to the delimiter if one
    /// follows.
    line_end_pending: bool,
}

impl Parser {
    pub(crate) fn new() -> Self {
        Self {
            section: Section::Header,
            after_cr: false,
            buffer: Vec::new(),
            line: 0,
            continued: false,
            head: MimeFields::new(false),
            multiparts: Vec::new(),
            protection: None,
            candidate: false,
            line_end_pending: false,
        }
    }

    /// Parses the next chunk of the message.
    pub(crate) fn push(&mut self, piece: &[u8], to: &mut impl Visitor) {
        let mut rest = piece;
        while let Some((first, behind)) = rest.split_first() {
            if mem::take(&mut self.after_cr) {
                if *first == b'\n' {
                    self.line_end(to);
                    rest = behind;
                    continue;
                }
                self.bytes(b"\r", to);
            }
            let (bytes, tail) = rest.split_at(memchr(b'\r', rest).unwrap_or(rest.len()));
            if !bytes.is_empty() {
                self.bytes(bytes, to);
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

    /// Ends the message and reports what is still buffered.
    pub(crate) fn finish(&mut self, to: &mut impl Visitor) {
        if mem::take(&mut self.after_cr) {
            self.bytes(b"\r", to);
        }
        if self.section == Section::Header {
            // Terminate a last line that has no CRLF.
            if self.buffer.len() > self.line {
                self.line_end(to);
            }
            if self.section == Section::Header {
                self.emit_field(to);
                self.end_header(HeaderTerminator::NoBody, to);
            }
        }
        if self.section == Section::Text {
            if !self.buffer.is_empty() && !self.delimiter(to) {
                let line = mem::take(&mut self.buffer);
                self.text(&line, to);
            }
            if mem::take(&mut self.line_end_pending) {
                to.line_end();
            }
        }
    }

    fn bytes(&mut self, bytes: &[u8], to: &mut impl Visitor) {
        match self.section {
            Section::Header => self.header_bytes(bytes, to),
            Section::Text => self.text_bytes(bytes, to),
        }
    }

    fn line_end(&mut self, to: &mut impl Visitor) {
        match self.section {
            Section::Header => self.header_line_end(to),
            Section::Text => self.text_line_end(to),
        }
    }

    // ---- headers

    fn header_bytes(&mut self, mut bytes: &[u8], to: &mut impl Visitor) {
        while !bytes.is_empty() {
            if self.buffer.len() >= MAX_BUFFERED_FIELD_BYTES {
                self.make_room(to);
                if self.section == Section::Text {
                    return self.text_bytes(bytes, to);
                }
            }
            let room = MAX_BUFFERED_FIELD_BYTES.saturating_sub(self.buffer.len()).max(1);
            let (now, later) = bytes.split_at(bytes.len().min(room));
            self.buffer.extend_from_slice(now);
            bytes = later;
        }
    }

    fn header_line_end(&mut self, to: &mut impl Visitor) {
        let line = self.buffer.get(self.line..).unwrap_or_default();
        if line.is_empty() {
            self.emit_field(to);
            return self.end_header(HeaderTerminator::EmptyLine, to);
        }
        if !self.continues(line) {
            // Check for a delimiter first, because a boundary with a colon looks like a field.
            let delimiter = self.find(line).is_some();
            if delimiter || !mime_fields::begins_field(line) {
                let line = self.buffer.split_off(self.line);
                self.emit_field(to);
                let terminator = if delimiter { HeaderTerminator::NoBody } else { HeaderTerminator::Missing };
                self.end_header(terminator, to);
                self.bytes(&line, to);
                return self.line_end(to);
            }
            self.emit_field(to);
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

    /// Reports the complete lines in the buffer as a field.
    fn emit_field(&mut self, to: &mut impl Visitor) {
        if self.line > 0 {
            let lines: Vec<u8> = self.buffer.drain(..self.line).collect();
            self.line = 0;
            self.emit(&lines, to);
        }
    }

    fn emit(&mut self, lines: &[u8], to: &mut impl Visitor) {
        if !self.continued {
            self.head.read(lines);
        }
        to.field(Field { name: &self.head.name, lines, continued: self.continued, protection: self.protection });
    }

    /// Frees space in a full header buffer by reporting its complete lines or, if there are none,
    /// the start of the overlong line.
    fn make_room(&mut self, to: &mut impl Visitor) {
        if self.line > 0 {
            self.emit_field(to);
            self.continued = true;
            return;
        }
        if !self.continues(&self.buffer) {
            if !mime_fields::begins_field(&self.buffer) {
                let line = mem::take(&mut self.buffer);
                self.end_header(HeaderTerminator::Missing, to);
                return self.bytes(&line, to);
            }
            self.continued = false;
        }
        let mut spaces = self.buffer.iter().skip(MAX_NAME_BYTES);
        let cut = spaces.rposition(|b| matches!(b, b' ' | b'\t'));
        let cut = cut.map_or(self.buffer.len(), |n| n + MAX_NAME_BYTES);
        let mut line: Vec<u8> = self.buffer.drain(..cut).collect();
        line.extend_from_slice(b"\r\n");
        if self.buffer.is_empty() {
            self.buffer.push(b' ');
        }
        self.emit(&line, to);
        self.continued = true;
    }

    /// Ends the header, and determines what kind of region follows it.
    fn end_header(&mut self, terminator: HeaderTerminator, to: &mut impl Visitor) {
        let mut head = mem::replace(&mut self.head, MimeFields::new(false));
        let header_protection = self.protection;
        let protection = header_protection.or(head.protection);
        let region = match &mut head.kind {
            MediaKind::Multipart { boundary, digest } => match boundary.take() {
                Some(boundary) if self.multiparts.len() < MAX_DEPTH => {
                    self.multiparts.push(OpenMultipart {
                        boundary,
                        digest: *digest,
                        outside: header_protection,
                        inside: protection,
                    });
                    Region::Preamble
                }
                _ => Region::Text,
            },
            MediaKind::Message if head.transfer == TransferEncoding::Identity => Region::Message,
            _ => Region::Text,
        };
        self.protection = if region == Region::Preamble { header_protection } else { protection };
        self.section = if region == Region::Message { Section::Header } else { Section::Text };
        self.line = 0;
        self.continued = false;
        self.line_end_pending = false;
        self.candidate = !self.multiparts.is_empty();
        to.header_end(HeaderEnd { head: &head, region, terminator, header_protection, protection: self.protection });
    }

    // ---- bodies

    fn text_bytes(&mut self, bytes: &[u8], to: &mut impl Visitor) {
        if self.candidate && self.buffer.is_empty() && bytes.first() != Some(&b'-') {
            self.candidate = false;
        }
        if !self.candidate {
            return self.text(bytes, to);
        }
        let room = MAX_LINE_BYTES + 1 - self.buffer.len();
        let (now, later) = bytes.split_at(bytes.len().min(room));
        self.buffer.extend_from_slice(now);
        let dashes = self.buffer.iter().zip(b"--").all(|(a, b)| a == b);
        if !dashes || self.buffer.len() > MAX_LINE_BYTES {
            self.candidate = false;
            let line = mem::take(&mut self.buffer);
            self.text(&line, to);
            if !later.is_empty() {
                self.text(later, to);
            }
        }
    }

    fn text(&mut self, bytes: &[u8], to: &mut impl Visitor) {
        if mem::take(&mut self.line_end_pending) {
            to.line_end();
        }
        to.bytes(bytes);
    }

    fn text_line_end(&mut self, to: &mut impl Visitor) {
        if !self.buffer.is_empty() {
            if self.delimiter(to) {
                return;
            }
            let line = mem::take(&mut self.buffer);
            self.text(&line, to);
        }
        if mem::replace(&mut self.line_end_pending, true) {
            to.line_end();
        }
        self.candidate = !self.multiparts.is_empty();
    }

    /// If `line` is a delimiter, returns the index of its multipart (innermost match first) and
    /// whether it is the closing one.
    fn find(&self, line: &[u8]) -> Option<(usize, bool)> {
        let mut multiparts = self.multiparts.iter().enumerate().rev();
        multiparts.find_map(|(n, open)| {
            let kind = multipart::Delimiter::of_line(line, &open.boundary)?;
            Some((n, kind == multipart::Delimiter::Closing))
        })
    }

    /// If the buffered line is a delimiter, consumes and reports it, and returns true.
    fn delimiter(&mut self, to: &mut impl Visitor) -> bool {
        let Some((n, closes)) = self.find(&self.buffer) else {
            return false;
        };
        let line = mem::take(&mut self.buffer);
        let innermost = n + 1 == self.multiparts.len();
        self.multiparts.truncate(n + 1);
        let Some(multipart) = self.multiparts.last() else {
            return false;
        };
        let outside = multipart.outside;
        if closes {
            self.protection = outside;
            self.multiparts.pop();
        } else {
            self.protection = multipart.inside;
            self.head = MimeFields::new(multipart.digest);
            self.section = Section::Header;
            self.line = 0;
            self.continued = false;
        }
        self.candidate = !self.multiparts.is_empty();
        to.delimiter(Delimiter {
            line: &line,
            after_line_end: mem::take(&mut self.line_end_pending),
            innermost,
            closes,
            protection: outside,
        });
        true
    }
}
