//! Covers the white space in the `boundary` parameter of Content-Type.
//!
//! `hh` ignores the amount of white space, so that a field may be refolded. In a boundary the amount
//! matters: `"a b"` and `"a  b"` select different parts of the same body.
use super::header::Text;
use crate::Hash;

const PARAMETER: u64 = u64::from_be_bytes(*b"boundary");

/// A streaming hasher for the values of all Content-Type fields of a header.
#[derive(Debug, Clone, Default)]
pub(super) struct BoundarySpacing {
    position: Position,
    /// The last nine bytes that are not white space, in lower case: eight, and the latest one.
    recent: (u64, u8),
    /// The white space since the last other byte.
    gap: Gap,
    /// Every run of spaces and tabs in a boundary, each followed by LF.
    gaps: Text,
    /// Whether one of those runs is anything but a single space.
    is_irregular: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Position {
    #[default]
    Before,
    Unquoted,
    Quoted,
    After,
    /// Programs may disagree on where the parameter ends, so the rest of the field counts.
    Ambiguous,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Gap {
    #[default]
    None,
    OneSpace,
    Other,
}

impl BoundarySpacing {
    pub(super) fn push(&mut self, byte: u8) {
        match byte {
            b'\r' | b'\n' => {}
            b' ' | b'\t' => self.push_space(byte),
            _ => self.push_visible(byte.to_ascii_lowercase()),
        }
    }

    fn push_space(&mut self, byte: u8) {
        let is_before_value = self.position == Position::Unquoted && self.recent == (PARAMETER, b'=');
        if !is_before_value && !matches!(self.position, Position::Before | Position::After) {
            self.gaps.push(byte);
            self.gap = match (self.gap, byte) {
                (Gap::None, b' ') => Gap::OneSpace,
                _ => Gap::Other,
            };
        }
    }

    fn push_visible(&mut self, byte: u8) {
        use Position::{After, Ambiguous, Before, Quoted, Unquoted};
        if self.gap != Gap::None {
            self.gaps.push(b'\n');
            self.is_irregular |= self.gap == Gap::Other;
            self.gap = Gap::None;
        }
        self.recent = ((self.recent.0 << 8) | u64::from(self.recent.1), byte);
        let is_parameter = (self.recent.0 << 8) | u64::from(byte) == PARAMETER;
        self.position = match (self.position, byte) {
            (Before, _) if is_parameter => Unquoted,
            // Many boundaries contain the word. Only with `=` or `*` could it be another parameter.
            (_, b'=' | b'*') if self.recent.0 == PARAMETER && self.position != Unquoted => Ambiguous,
            (Unquoted, b'(' | b'\\') | (Quoted, b'\\') => Ambiguous,
            (Unquoted, b'"') => Quoted,
            (Quoted, b'"') => Unquoted,
            (Unquoted, b';') => After,
            (position, _) => position,
        };
    }

    pub(super) fn end_field(&mut self) {
        (self.position, self.recent, self.gap) = Default::default();
    }

    /// Returns the hash of the white space, unless `hh` already determines it.
    pub(super) fn finish(self) -> Option<Hash> {
        self.is_irregular.then(|| self.gaps.finish())
    }
}
