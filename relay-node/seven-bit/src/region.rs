//! What the survey learns about a text.
use crate::{
    LONGEST_LINE, Obstacle,
    base64::{self, Judge},
    head::{Head, Kind, Transfer},
    plan::{Body, Charset, ContentType, Part},
    walk::Region,
    writer::Writer,
};
use memchr::memchr3;
use std::{mem, str};

/// Begins a text in OpenPGP (RFC 9580 section 6.2) or PEM armour (RFC 7468 section 2).
const ARMOUR: &[u8] = b"-----BEGIN ";

/// What the header says about a text.
#[derive(Debug, Clone, Copy)]
pub(crate) struct About {
    transfer: Transfer,
    /// There is a Content-Type.
    typed: bool,
    /// Quoted-printable is for texts only.
    text: bool,
    multipart: bool,
    /// Parts may follow.
    preamble: bool,
}

impl About {
    pub(crate) fn new(head: &Head, region: Region) -> Self {
        let multipart = matches!(head.kind, Kind::Multipart { .. });
        Self {
            transfer: head.transfer,
            typed: head.typed,
            text: multipart || head.kind == Kind::Text,
            multipart,
            preamble: region == Region::Preamble,
        }
    }
}

/// A text that is being read.
#[derive(Debug)]
pub(crate) struct Text {
    /// `None` behind the last part of a multipart.
    about: Option<About>,
    /// What a change would break.
    pub(crate) seal: Option<Obstacle>,
    octets: u64,
    eight_bit: bool,
    long: bool,
    /// There is a NUL, or a CR or LF that ends no line: it came as binary content (RFC 3030 section
    /// 3).
    binary: bool,
    /// Octets of this line.
    line: usize,
    utf8: Utf8,
    armour: Armour,
    judge: Judge,
    /// Shows how long the text becomes.
    writer: Writer,
    written: u64,
}

impl Text {
    pub(crate) fn new(about: Option<About>, seal: Option<Obstacle>) -> Self {
        let writer = match about {
            Some(about) if about.transfer == Transfer::Quoted => Writer::new(Body::MendQuoted),
            // It stays as it is or becomes base64, whose length can be computed.
            Some(about) if !about.text || about.transfer == Transfer::Base64 && !about.preamble => {
                Writer::new(Body::Keep)
            }
            Some(_) => Writer::new(Body::Quoted),
            None => Writer::between_parts(),
        };
        Self {
            about,
            seal,
            octets: 0,
            eight_bit: false,
            long: false,
            binary: false,
            line: 0,
            utf8: Utf8::default(),
            armour: Armour::default(),
            judge: Judge::default(),
            writer,
            written: 0,
        }
    }

    pub(crate) fn push(&mut self, octets: &[u8], scratch: &mut Vec<u8>) {
        self.octets += octets.len() as u64;
        self.eight_bit |= !octets.is_ascii();
        self.binary = self.binary || memchr3(b'\r', b'\n', 0, octets).is_some();
        self.line += octets.len();
        self.long |= self.line > LONGEST_LINE;
        self.utf8.push(octets);
        self.armour.push(octets);
        self.judge.octets(octets);
        self.writer.octets(octets, scratch);
        self.count(scratch);
    }

    pub(crate) fn line_end(&mut self, scratch: &mut Vec<u8>) {
        self.octets += 2;
        self.line = 0;
        self.utf8.push(b"\r\n");
        self.armour.line_end();
        self.judge.line_end(self.octets);
        self.writer.line_end(scratch);
        self.count(scratch);
    }

    fn count(&mut self, scratch: &mut Vec<u8>) {
        self.written += scratch.len() as u64;
        scratch.clear();
    }

    /// Not all hosts take it as it is.
    pub(crate) fn needs_change(&self) -> bool {
        self.eight_bit || self.long || self.binary
    }

    /// It has a signature or an encrypted text in it.
    pub(crate) fn is_armoured(&self) -> bool {
        self.armour.found
    }

    /// It stands behind the last part of a multipart.
    pub(crate) fn is_epilogue(&self) -> bool {
        self.about.is_none()
    }

    /// It stands before the first part of a multipart, if there is one.
    pub(crate) fn is_preamble(&self) -> bool {
        self.about.is_some_and(|about| about.preamble)
    }

    /// Octets that it takes where it is between parts.
    pub(crate) fn size_between_parts(&self) -> u64 {
        if self.needs_change() {
            self.written
        } else {
            self.octets
        }
    }

    /// What becomes of it as a body, and octets that it takes then.
    pub(crate) fn part(&self) -> (Part, u64) {
        let Some(about) = self.about.filter(|_| self.needs_change()) else {
            return (Part::KEEP, self.octets);
        };
        let body = match about.transfer {
            Transfer::Quoted => return (mended(Body::MendQuoted), self.written),
            Transfer::Base64 if self.judge.until() > 0 => {
                let until = self.judge.until();
                let encoded = self.octets.min(until);
                let decoded = encoded.div_ceil(4) * 3 + (self.octets - encoded);
                return (mended(Body::MendBase64 { until }), base64::size(decoded));
            }
            Transfer::Identity
                if about.text && self.written * 2 <= base64::size(self.octets) * 3 =>
            {
                Body::Quoted
            }
            // So are texts that consist of octets above 127: quoted-printable would be twice as
            // long.
            Transfer::Identity | Transfer::Base64 => Body::Base64,
        };
        let kind = if about.multipart {
            ContentType::Replace(self.charset())
        } else if about.text && !about.typed && self.eight_bit {
            ContentType::Add(self.charset())
        } else {
            ContentType::Keep
        };
        let size = match body {
            Body::Quoted => self.written,
            _ => base64::size(self.octets),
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

fn mended(body: Body) -> Part {
    let kind = ContentType::Keep;
    Part { body, kind }
}

/// Whether octets that come in pieces are UTF-8.
#[derive(Debug, Default)]
struct Utf8 {
    broken: bool,
    /// The beginning of a character.
    begun: Vec<u8>,
}

impl Utf8 {
    fn push(&mut self, octets: &[u8]) {
        let mut rest = octets;
        while !self.broken && !self.begun.is_empty() {
            let Some((octet, behind)) = rest.split_first() else {
                return;
            };
            self.begun.push(*octet);
            rest = behind;
            let begun = mem::take(&mut self.begun);
            self.judge(&begun);
        }
        if !self.broken {
            self.judge(rest);
        }
    }

    fn judge(&mut self, octets: &[u8]) {
        if let Err(error) = str::from_utf8(octets) {
            self.broken = error.error_len().is_some();
            let begun = octets.get(error.valid_up_to()..).unwrap_or_default();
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
    /// Octets of the line that agree.
    agree: usize,
    /// The line is another one.
    differs: bool,
}

impl Armour {
    fn push(&mut self, octets: &[u8]) {
        if self.differs {
            return;
        }
        let wanted = ARMOUR.get(self.agree..).unwrap_or_default();
        let same = octets.iter().zip(wanted).take_while(|(a, b)| a == b);
        let same = same.count();
        self.found |= same == wanted.len();
        self.differs = same < octets.len();
        self.agree += same;
    }

    fn line_end(&mut self) {
        self.agree = 0;
        self.differs = false;
    }
}
