//! Analyses one text: the body of a leaf part, or the preamble or epilogue of a multipart.
use crate::{
    ConversionError, MAX_LINE_BYTES,
    base64::{self, Base64Detector},
    mime_fields::{MediaKind, MimeFields, TransferEncoding},
    parser::Region,
    plan::{Body, Charset, ContentType, Part},
    writer::Writer,
};
use memchr::memchr3;
use std::{mem, str};

/// The start of an armour line in OpenPGP (RFC 9580 section 6.2) or PEM (RFC 7468 section 2).
const ARMOUR: &[u8] = b"-----BEGIN ";

/// The properties of a text that its MIME header declares.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DeclaredType {
    transfer: TransferEncoding,
    /// Whether the header has a Content-Type field.
    has_content_type: bool,
    /// Whether the media type is textual. Only text is encoded as quoted-printable.
    text: bool,
    multipart: bool,
    /// Whether this is the preamble of a multipart, so that parts may follow.
    preamble: bool,
}

impl DeclaredType {
    pub(crate) fn new(head: &MimeFields, region: Region) -> Self {
        let multipart = matches!(head.kind, MediaKind::Multipart { .. });
        Self {
            transfer: head.transfer,
            has_content_type: head.has_content_type,
            text: multipart || head.kind == MediaKind::Text,
            multipart,
            preamble: region == Region::Preamble,
        }
    }
}

/// The running analysis of one text.
#[derive(Debug)]
pub(crate) struct TextAnalysis {
    /// The declared properties, or `None` for the epilogue of a multipart.
    declared: Option<DeclaredType>,
    /// The signature or encryption that a change of this text would break.
    pub(crate) protection: Option<ConversionError>,
    bytes: u64,
    eight_bit: bool,
    long: bool,
    /// Whether the text has a NUL or a bare CR or LF, as binary content may (RFC 3030 section 3).
    binary: bool,
    /// Length of the current line so far, in bytes.
    line: usize,
    utf8: Utf8,
    armour: Armour,
    judge: Base64Detector,
    /// A trial encoder, whose output is only counted, in `written`.
    writer: Writer,
    written: u64,
}

impl TextAnalysis {
    pub(crate) fn new(declared: Option<DeclaredType>, protection: Option<ConversionError>) -> Self {
        let writer = match declared {
            Some(declared) if declared.transfer == TransferEncoding::Quoted => Writer::new(Body::RepairQuoted),
            // No trial encoding is needed: the body stays unchanged or becomes base64, whose size
            // can be computed.
            Some(declared) if !declared.text || declared.transfer == TransferEncoding::Base64 && !declared.preamble => {
                Writer::new(Body::Keep)
            }
            Some(_) => Writer::new(Body::Quoted),
            None => Writer::between_parts(),
        };
        Self {
            declared,
            protection,
            bytes: 0,
            eight_bit: false,
            long: false,
            binary: false,
            line: 0,
            utf8: Utf8::default(),
            armour: Armour::default(),
            judge: Base64Detector::default(),
            writer,
            written: 0,
        }
    }

    pub(crate) fn push(&mut self, bytes: &[u8], scratch: &mut Vec<u8>) {
        self.bytes += bytes.len() as u64;
        self.eight_bit |= !bytes.is_ascii();
        self.binary = self.binary || memchr3(b'\r', b'\n', 0, bytes).is_some();
        self.line += bytes.len();
        self.long |= self.line > MAX_LINE_BYTES;
        self.utf8.push(bytes);
        self.armour.push(bytes);
        self.judge.bytes(bytes);
        self.writer.bytes(bytes, scratch);
        self.count(scratch);
    }

    pub(crate) fn line_end(&mut self, scratch: &mut Vec<u8>) {
        self.bytes += 2;
        self.line = 0;
        self.utf8.push(b"\r\n");
        self.armour.line_end();
        self.judge.line_end(self.bytes);
        self.writer.line_end(scratch);
        self.count(scratch);
    }

    fn count(&mut self, scratch: &mut Vec<u8>) {
        self.written += scratch.len() as u64;
        scratch.clear();
    }

    /// Whether the text is not valid 7-bit data.
    pub(crate) fn needs_change(&self) -> bool {
        self.eight_bit || self.long || self.binary
    }

    /// Whether the text contains OpenPGP or PEM armour.
    pub(crate) fn is_armoured(&self) -> bool {
        self.armour.found
    }

    /// Whether the text follows the last part of a multipart.
    pub(crate) fn is_epilogue(&self) -> bool {
        self.declared.is_none()
    }

    /// Whether the text begins the body of a multipart, before any part.
    pub(crate) fn is_preamble(&self) -> bool {
        self.declared.is_some_and(|declared| declared.preamble)
    }

    /// Returns the converted size in bytes if the text is a preamble or an epilogue.
    pub(crate) fn size_between_parts(&self) -> u64 {
        if self.needs_change() { self.written } else { self.bytes }
    }

    /// Returns the plan for the text as the body of a part, and its converted size in bytes.
    pub(crate) fn part(&self) -> (Part, u64) {
        let Some(declared) = self.declared.filter(|_| self.needs_change()) else {
            return (Part::KEEP, self.bytes);
        };
        let body = match declared.transfer {
            TransferEncoding::Quoted => return (repaired(Body::RepairQuoted), self.written),
            TransferEncoding::Base64 if self.judge.until() > 0 => {
                let until = self.judge.until();
                let encoded = self.bytes.min(until);
                let decoded = encoded.div_ceil(4) * 3 + (self.bytes - encoded);
                return (repaired(Body::RepairBase64 { until }), base64::size(decoded));
            }
            TransferEncoding::Identity if declared.text && self.written * 2 <= base64::size(self.bytes) * 3 => {
                Body::Quoted
            }
            // Base64 is also used for mostly 8-bit text, where quoted-printable would be over 1.5
            // times as long.
            TransferEncoding::Identity | TransferEncoding::Base64 => Body::Base64,
        };
        let kind = if declared.multipart {
            ContentType::Replace(self.charset())
        } else if declared.text && !declared.has_content_type && self.eight_bit {
            ContentType::Add(self.charset())
        } else {
            ContentType::Keep
        };
        let size = match body {
            Body::Quoted => self.written,
            _ => base64::size(self.bytes),
        };
        (Part { body, kind }, size)
    }

    fn charset(&self) -> Charset {
        if !self.eight_bit {
            Charset::Ascii
        } else if self.utf8.is_valid() {
            Charset::Utf8
        } else {
            Charset::Unknown
        }
    }
}

fn repaired(body: Body) -> Part {
    let kind = ContentType::Keep;
    Part { body, kind }
}

/// A streaming UTF-8 validator.
#[derive(Debug, Default)]
struct Utf8 {
    broken: bool,
    /// The bytes of an incomplete character at the end of the last chunk.
    begun: Vec<u8>,
}

impl Utf8 {
    fn push(&mut self, bytes: &[u8]) {
        let mut rest = bytes;
        while !self.broken && !self.begun.is_empty() {
            let Some((byte, behind)) = rest.split_first() else {
                return;
            };
            self.begun.push(*byte);
            rest = behind;
            let begun = mem::take(&mut self.begun);
            self.judge(&begun);
        }
        if !self.broken {
            self.judge(rest);
        }
    }

    fn judge(&mut self, bytes: &[u8]) {
        if let Err(error) = str::from_utf8(bytes) {
            self.broken = error.error_len().is_some();
            let begun = bytes.get(error.valid_up_to()..).unwrap_or_default();
            self.begun = begun.to_vec();
        }
    }

    fn is_valid(&self) -> bool {
        !self.broken && self.begun.is_empty()
    }
}

/// Looks for a line that begins with [`ARMOUR`].
#[derive(Debug, Default)]
struct Armour {
    found: bool,
    /// Number of bytes at the start of the line that match so far.
    matched: usize,
    /// Whether the rest of the current line can be skipped.
    differs: bool,
}

impl Armour {
    fn push(&mut self, bytes: &[u8]) {
        if self.differs {
            return;
        }
        let wanted = ARMOUR.get(self.matched..).unwrap_or_default();
        let same = bytes.iter().zip(wanted).take_while(|(a, b)| a == b).count();
        self.found |= same == wanted.len();
        self.differs = same < bytes.len();
        self.matched += same;
    }

    fn line_end(&mut self) {
        self.matched = 0;
        self.differs = false;
    }
}
