//! The fields of a header, as views into the message.
use crate::{Line, repair::BYTE_ORDER_MARK};
use memchr::memchr_iter;

/// A field with its continuation lines, or a malformed line with those that continue it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Field<'a> {
    raw: &'a [u8],
    name: &'a [u8],
    value_offset: usize,
}

impl<'a> Field<'a> {
    /// The field as it stands in the message, with its last line end if it has one.
    pub fn raw(&self) -> &'a [u8] {
        self.raw
    }

    /// The field as it stands in the message, without its last line end.
    pub fn without_line_end(&self) -> &'a [u8] {
        match self.raw {
            [text @ .., b'\r', b'\n'] | [text @ .., b'\n'] => text,
            text => text,
        }
    }

    /// The name as written, without white space before the colon. Empty if the field is malformed.
    pub fn name(&self) -> &'a [u8] {
        self.name
    }

    /// Everything between the colon and the last line end, still folded. For a malformed field it
    /// is the whole text.
    pub fn value(&self) -> &'a [u8] {
        let text = self.without_line_end();
        text.get(self.value_offset..).unwrap_or_default()
    }

    /// The value unfolded and trimmed. Bytes that are not UTF-8 become U+FFFD.
    pub fn text(&self) -> String {
        let unfolded = unfold(self.value());
        let text = String::from_utf8_lossy(&unfolded);
        text.trim_matches([' ', '\t']).to_owned()
    }

    /// Whether the field is called `name`, in any case.
    pub fn is(&self, name: &str) -> bool {
        !self.is_malformed() && self.name.eq_ignore_ascii_case(name.as_bytes())
    }

    /// Whether the text does not begin with a name and a colon. Mail programs disagree about such
    /// lines: some skip them, some repair them, and some begin the body there.
    pub fn is_malformed(&self) -> bool {
        self.name.is_empty()
    }

    /// Returns the value if a lenient program could take this for a field called `name`: one that
    /// ignores a byte order mark, white space, folding and control characters before the colon. A
    /// check that must not miss a field uses this instead of [`Field::is`].
    pub fn value_if_resembles(&self, name: &str) -> Option<&'a [u8]> {
        if !self.is_malformed() {
            return self.is(name).then(|| self.value());
        }
        let (before, rest) = self.value().split_at(memchr::memchr(b':', self.value())?);
        let before = before.strip_prefix(BYTE_ORDER_MARK).unwrap_or(before);
        let visible = before.iter().filter(|b| **b > b' ' && **b != 0x7f);
        let wanted = name.bytes().map(|b| b.to_ascii_lowercase());
        let is_same = visible.map(u8::to_ascii_lowercase).eq(wanted);
        rest.get(1..).filter(|_| is_same)
    }
}

/// The fields of a header from top to bottom, malformed ones included.
#[derive(Debug, Clone)]
pub struct Fields<'a> {
    rest: &'a [u8],
}

impl<'a> Fields<'a> {
    /// Reads from the start of `message` up to its first empty line.
    pub fn new(message: &'a [u8]) -> Self {
        Self { rest: message }
    }

    /// What has not been read. After the last field, that is the empty line and the body.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Field<'a>;

    fn next(&mut self) -> Option<Field<'a>> {
        let text = self.rest;
        let (name, value_offset) = match Line::classify(text) {
            Some(Line::Field { name, value_offset }) => (name, value_offset),
            Some(Line::Empty { .. }) => return None,
            None if text.is_empty() => return None,
            Some(Line::Continuation | Line::Malformed) | None => (&[][..], 0),
        };
        let mut splits = memchr_iter(b'\n', text).map(|at| text.split_at(at + 1));
        let end = splits.find(|(_, rest)| !Line::is_continuation(rest));
        let raw;
        (raw, self.rest) = end.unwrap_or((text, &[]));
        Some(Field { raw, name, value_offset })
    }
}

/// Removes the line ends from a value (RFC 5322 section 2.2.3). A bare CR stays.
pub fn unfold(value: &[u8]) -> Vec<u8> {
    let mut unfolded = Vec::with_capacity(value.len());
    for line in value.split_inclusive(|b| *b == b'\n') {
        unfolded.extend_from_slice(match line {
            [text @ .., b'\r', b'\n'] | [text @ .., b'\n'] => text,
            text => text,
        });
    }
    unfolded
}
