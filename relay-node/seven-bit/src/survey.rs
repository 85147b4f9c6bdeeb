//! The first pass over a message, which finds what needs converting and whether that would break a
//! signature.
use crate::{
    ConversionError, MAX_LINE_BYTES, Plan,
    analysis::{DeclaredType, TextAnalysis},
    header,
    parser::{Delimiter, Field, HeaderEnd, HeaderTerminator, Parser, Region, Visitor},
    plan::Part,
};

/// Maximum number of MIME parts in a message. It bounds the memory of the plan.
pub(crate) const MAX_PARTS: usize = 10_000;
/// The factor by which content may grow. The widest encoding, quoted-printable, needs 3.2.
pub(crate) const MAX_GROWTH: u64 = 4;
/// Bytes by which content may grow beyond that, so that the factor never stops a small message.
const GROWTH_ALLOWANCE: u64 = 1 << 20;
/// Allowance for the MIME fields that may be added to one header, in bytes.
const ADDED_FIELDS_BYTES: u64 = 128;
/// Size of the chunks that are processed at once, in bytes. It bounds the scratch buffer for trial
/// encoding.
const CHUNK_BYTES: usize = 64 << 10;

/// Reads content to find out whether and how a [`crate::Converter`] can write it in lines of 7
/// bits.
#[derive(Debug)]
pub struct Survey {
    parser: Parser,
    findings: Findings,
}

#[derive(Debug)]
struct Findings {
    parts: Vec<Part>,
    too_many: bool,
    /// Whether any part of the message needs converting.
    change: bool,
    /// Whether the top-level header has a DKIM or ARC signature.
    signed: bool,
    /// The first signature or encryption that the conversion would break.
    broken: Option<ConversionError>,
    /// Estimated size after conversion, in bytes.
    size: u64,
    /// Size of the input, in bytes.
    original: u64,
    /// Whether the top-level header is being read. Only its DKIM and ARC fields prevent conversion.
    first: bool,
    text: Option<TextAnalysis>,
    scratch: Vec<u8>,
}

impl Default for Survey {
    fn default() -> Self {
        Self {
            parser: Parser::new(),
            findings: Findings {
                parts: Vec::new(),
                too_many: false,
                change: false,
                signed: false,
                broken: None,
                // MIME-Version may be added.
                size: ADDED_FIELDS_BYTES,
                original: 0,
                first: true,
                text: None,
                scratch: Vec::new(),
            },
        }
    }
}

impl Survey {
    /// Creates a survey that ignores DKIM and ARC fields, for a message whose signatures an earlier
    /// change has already invalidated.
    pub fn without_dkim() -> Self {
        let mut survey = Self::default();
        survey.findings.first = false;
        survey
    }

    /// Reads the next chunk of the message.
    pub fn push(&mut self, piece: &[u8]) {
        self.findings.original += piece.len() as u64;
        for piece in piece.chunks(CHUNK_BYTES) {
            self.parser.push(piece, &mut self.findings);
        }
    }

    /// Ends the message, and returns the plan or the reason why it cannot be converted.
    pub fn finish(mut self) -> Result<Plan, ConversionError> {
        self.parser.finish(&mut self.findings);
        self.findings.close(false);
        let found = self.findings;
        if !found.change {
            return Ok(Plan { size: found.original, parts: None });
        }
        if found.signed {
            return Err(ConversionError::Dkim);
        }
        if let Some(obstacle) = found.broken {
            return Err(obstacle);
        }
        if found.too_many {
            return Err(ConversionError::Parts);
        }
        if found.size > found.original * MAX_GROWTH + GROWTH_ALLOWANCE {
            return Err(ConversionError::Growth);
        }
        Ok(Plan { size: found.size, parts: Some(found.parts) })
    }
}

impl Findings {
    fn change(&mut self, protection: Option<ConversionError>) {
        self.change = true;
        self.broken = self.broken.or(protection);
    }

    fn add(&mut self, part: Part) {
        if self.parts.len() < MAX_PARTS {
            self.parts.push(part);
        } else {
            self.too_many = true;
        }
    }

    /// Ends the current text and adds it to the plan. `parts` is true if it was a preamble that the
    /// first part now follows.
    fn close(&mut self, parts: bool) {
        let Some(text) = self.text.take() else {
            return;
        };
        if text.needs_change() {
            let armour = text.is_armoured().then_some(ConversionError::Armour);
            self.change(text.protection.or(armour));
        }
        if parts || text.is_epilogue() {
            self.size += text.size_between_parts();
        } else {
            let (part, size) = text.part();
            self.size += size;
            if part != Part::KEEP {
                self.size += ADDED_FIELDS_BYTES;
            }
            self.add(part);
        }
        if parts {
            self.add(Part::PARTS);
        }
    }
}

impl Visitor for Findings {
    fn field(&mut self, field: Field<'_>) {
        let signature = field.name == b"dkim-signature" || field.name.starts_with(b"arc-");
        self.signed |= self.first && signature;
        if !header::fits(field.lines) {
            self.change(field.protection);
        }
        header::write(&field, &mut self.scratch);
        self.size += self.scratch.len() as u64;
        self.scratch.clear();
    }

    fn header_end(&mut self, header_end: HeaderEnd<'_>) {
        self.first = false;
        if header_end.terminator != HeaderTerminator::NoBody {
            self.size += 2;
        }
        if header_end.region == Region::Message {
            self.add(Part::PARTS);
        } else {
            let declared = DeclaredType::new(header_end.head, header_end.region);
            self.text = Some(TextAnalysis::new(Some(declared), header_end.protection));
        }
    }

    fn bytes(&mut self, bytes: &[u8]) {
        if let Some(text) = &mut self.text {
            text.push(bytes, &mut self.scratch);
        }
    }

    fn line_end(&mut self) {
        if let Some(text) = &mut self.text {
            text.line_end(&mut self.scratch);
        }
    }

    fn delimiter(&mut self, delimiter: Delimiter<'_>) {
        let preamble = self.text.as_ref().is_some_and(TextAnalysis::is_preamble);
        self.close(preamble && delimiter.innermost);
        if !delimiter.line.is_ascii() || delimiter.line.len() > MAX_LINE_BYTES {
            self.change(delimiter.protection);
        }
        self.size += delimiter.line.len() as u64 + 4;
        if delimiter.closes {
            self.text = Some(TextAnalysis::new(None, delimiter.protection));
        }
    }
}
