//! Canonicalises a header for the hashes `th`, `hh` and `xh` of docs/evidence.md.
//!
//! Existing signatures depend on this canonical form for every input, so it cannot use the parser
//! of `sealane-message`, which treats malformed fields differently and also ends a header at bare
//! LFs. Anything on which the two could disagree is malformed, and is hashed into `xh` verbatim.
use super::{Sha256, boundary::BoundarySpacing};
use crate::{Hash, sha256};
use std::mem;

/// The trace fields, hashed into `th`. Later relays only prepend to them.
const TRACE_FIELDS: [&str; 2] = ["received", "relay-trace"];
/// The fields hashed into `hh`: those that mail programs display or use to interpret the body.
const CONTENT: [&str; 13] = [
    "from",
    "sender",
    "reply-to",
    "to",
    "cc",
    "subject",
    "date",
    "message-id",
    "in-reply-to",
    "references",
    "mime-version",
    "content-type",
    "content-transfer-encoding",
];
/// Less common displayed fields, hashed into `xh` so that older verifiers still agree on `hh`.
const EXTRA: [&str; 15] = [
    "author",
    "bcc",
    "content-base",
    "content-description",
    "content-disposition",
    "content-location",
    "disposition-notification-to",
    "mail-followup-to",
    "mail-reply-to",
    "resent-bcc",
    "resent-cc",
    "resent-date",
    "resent-from",
    "resent-sender",
    "resent-to",
];
/// Maximum length of a field name in bytes: the line limit of RFC 5322 section 2.1.1.
const MAX_NAME_BYTES: usize = 998;
/// Bytes of canonical text that are buffered before each hash update.
const BLOCK_BYTES: usize = 4 << 10;

/// Whether a field of this name changes what a reader sees of a message.
pub(crate) fn is_displayed(name: &[u8]) -> bool {
    let name = name.to_ascii_lowercase();
    match Group::of(&name) {
        Some(group) => group != Group::TraceFields,
        // Content-Length is exempt because delivery agents add it.
        None => name.starts_with(b"content-") && name != b"content-length",
    }
}

/// Which of the three header hashes (`th`, `hh`, `xh`) covers a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Group {
    TraceFields,
    Content,
    Extra,
}

impl Group {
    /// Returns the group of a field, if it is covered. `name` must be in lower case.
    fn of(name: &[u8]) -> Option<Self> {
        let groups: [(Self, &[&str]); 3] =
            [(Self::TraceFields, &TRACE_FIELDS), (Self::Content, &CONTENT), (Self::Extra, &EXTRA)];
        let has_name = |names: &[&str]| names.iter().any(|n| n.as_bytes() == name);
        let found = groups.into_iter().find(|(_, names)| has_name(names));
        found.map(|(group, _)| group)
    }
}

/// A streaming hasher for a header. It accepts chunks of any size.
#[derive(Debug, Clone)]
pub(super) struct HeaderHasher {
    /// The last four bytes. The header ends with the first CRLF CRLF.
    recent: u32,
    canonical: Canonical,
    syntax: Syntax,
}

impl Default for HeaderHasher {
    fn default() -> Self {
        Self {
            // Start as if after the trace field's CRLF, so that an empty header is recognised.
            recent: u32::from_be_bytes(*b"\0\0\r\n"),
            canonical: Canonical::default(),
            syntax: Syntax::default(),
        }
    }
}

impl HeaderHasher {
    /// Hashes the header bytes in the next chunk, and returns the rest, which belongs to the body.
    pub(super) fn push<'a>(&mut self, mut bytes: &'a [u8]) -> &'a [u8] {
        while !self.is_complete()
            && let Some((&byte, rest)) = bytes.split_first()
        {
            if self.recent & 0xff == u32::from(b'\n') && !matches!(byte, b' ' | b'\t') {
                self.canonical.end_field();
            }
            self.canonical.push(byte);
            self.syntax.push(byte);
            self.recent = (self.recent << 8) | u32::from(byte);
            bytes = rest;
        }
        bytes
    }

    pub(super) fn is_complete(&self) -> bool {
        self.recent == u32::from_be_bytes(*b"\r\n\r\n")
    }

    /// Returns `th`, `hh` and, if there is anything for it to cover, `xh`.
    pub(super) fn finish(mut self) -> (Hash, Hash, Option<Hash>) {
        self.canonical.end_field();
        let [trace_fields, content, mut extra] = self.canonical.texts;
        if let Some(malformed) = self.syntax.finish() {
            extra.extend(&malformed);
        }
        if let Some(spacing) = self.canonical.boundary.finish() {
            extra.extend(&spacing);
        }
        let extra = (!extra.is_empty()).then(|| extra.finish());
        (trace_fields.finish(), content.finish(), extra)
    }
}

/// The header canonicaliser. It writes each field as its name and its words separated by single
/// spaces, so that refolding does not change the hash (like RFC 6376 section 3.4.2).
#[derive(Debug, Clone, Default)]
struct Canonical {
    part: FieldPart,
    /// The name of the current field, in lower case.
    name: Vec<u8>,
    /// Whether white space came since the last byte of the name or of a word.
    after_space: bool,
    /// The canonical text of each [`Group`].
    texts: [Text; 3],
    boundary: BoundarySpacing,
}

#[derive(Debug, Clone, Copy, Default)]
enum FieldPart {
    #[default]
    Name,
    BeforeWords(Group),
    Words(Group),
    /// The rest of a field that is not covered.
    Ignored,
}

impl Canonical {
    fn push(&mut self, byte: u8) {
        if matches!(self.part, FieldPart::Words(_)) && self.name == b"content-type" {
            self.boundary.push(byte);
        }
        match self.part {
            FieldPart::Ignored => {}
            FieldPart::Name => self.push_name(byte),
            _ if matches!(byte, b' ' | b'\t' | b'\r' | b'\n') => self.after_space = true,
            FieldPart::BeforeWords(group) => {
                self.part = FieldPart::Words(group);
                self.after_space = false;
                self.text(group).push(byte);
            }
            FieldPart::Words(group) => {
                if mem::take(&mut self.after_space) {
                    self.text(group).push(b' ');
                }
                self.text(group).push(byte);
            }
        }
    }

    fn push_name(&mut self, byte: u8) {
        if byte == b':' {
            self.part = FieldPart::Ignored;
            if let Some(group) = Group::of(&self.name) {
                let text = &mut self.texts[group as usize];
                text.extend(&self.name);
                text.push(b':');
                self.part = FieldPart::BeforeWords(group);
            }
        } else if byte.is_ascii_whitespace() {
            self.after_space = !self.name.is_empty();
        } else if self.after_space || self.name.len() == MAX_NAME_BYTES {
            self.part = FieldPart::Ignored;
        } else {
            self.name.push(byte.to_ascii_lowercase());
        }
    }

    fn end_field(&mut self) {
        if let FieldPart::BeforeWords(group) | FieldPart::Words(group) = mem::take(&mut self.part) {
            self.text(group).push(b'\n');
        }
        self.boundary.end_field();
        self.name.clear();
        self.after_space = false;
    }

    fn text(&mut self, group: Group) -> &mut Text {
        &mut self.texts[group as usize]
    }
}

/// A syntax check that finds the first line that is not part of a field, or the first bare CR or
/// LF. Some mail programs begin a new field or the body there, so the rest is hashed verbatim.
#[derive(Debug, Clone, Default)]
struct Syntax {
    position: LinePosition,
    /// The bytes that are not yet known to be well-formed: a name, or a CR.
    undecided: Vec<u8>,
    malformed: Text,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum LinePosition {
    #[default]
    LineStart,
    Name,
    Value,
    AfterCr,
    Malformed,
}

impl Syntax {
    fn push(&mut self, byte: u8) {
        use LinePosition::{AfterCr, LineStart, Malformed, Name, Value};
        self.position = match (self.position, byte) {
            (Malformed, _) => return self.malformed.push(byte),
            (LineStart | Value, b'\r') => AfterCr,
            (AfterCr, b'\n') => LineStart,
            (Value, b'\n') | (LineStart, b':') => Malformed,
            (Value, _) => return,
            (LineStart, b' ' | b'\t') | (Name, b':') => Value,
            (LineStart | Name, b'!'..=b'~') if self.undecided.len() < MAX_NAME_BYTES => Name,
            _ => Malformed,
        };
        match self.position {
            LineStart | Value => self.undecided.clear(),
            Name | AfterCr => self.undecided.push(byte),
            Malformed => {
                self.malformed.extend(&mem::take(&mut self.undecided));
                self.malformed.push(byte);
            }
        }
    }

    /// Returns the hash of the malformed rest, if there is one.
    fn finish(mut self) -> Option<Hash> {
        self.malformed.extend(&self.undecided);
        (!self.malformed.is_empty()).then(|| self.malformed.finish())
    }
}

/// A text that is hashed in blocks while it is written byte by byte.
#[derive(Debug, Clone, Default)]
pub(super) struct Text {
    block: Vec<u8>,
    earlier: Option<Sha256>,
}

impl Text {
    pub(super) fn push(&mut self, byte: u8) {
        if self.block.len() == BLOCK_BYTES {
            self.earlier.get_or_insert_default().update(&self.block);
            self.block.clear();
        } else if self.block.capacity() == 0 {
            self.block.reserve(BLOCK_BYTES / 8);
        }
        self.block.push(byte);
    }

    fn extend(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.push(*byte);
        }
    }

    fn is_empty(&self) -> bool {
        self.block.is_empty()
    }

    pub(super) fn finish(self) -> Hash {
        let Some(mut hash) = self.earlier else {
            return sha256(&self.block);
        };
        hash.update(&self.block);
        hash.finish()
    }
}
