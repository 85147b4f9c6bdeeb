//! Changes to a header. What is not edited stays the same, byte for byte.
use crate::{Field, Fields, Line};
use std::borrow::Cow;

/// The text is not exactly one field, with CRLF as its only line ends and without NUL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the text is not exactly one header field")]
pub struct InvalidField;

/// A set of edits that [`Edits::apply`] makes in one pass.
///
/// ```
/// # use sealane_message::Edits;
/// let edits = Edits::default().remove("Bcc").prepend(b"X-Seen: yes")?;
/// let edited = edits.apply(b"To: a\r\nBcc: b\r\n\r\nHello\r\n");
/// assert_eq!(*edited, *b"X-Seen: yes\r\nTo: a\r\n\r\nHello\r\n");
/// # Ok::<(), sealane_message::InvalidField>(())
/// ```
#[derive(Default)]
pub struct Edits<'e> {
    prepended: Vec<Field<'e>>,
    replacements: Vec<Field<'e>>,
    removals: Vec<Selector<'e>>,
}

type Selector<'e> = Box<dyn Fn(&Field<'_>) -> bool + Send + Sync + 'e>;

impl<'e> Edits<'e> {
    /// Removes all fields called `name`.
    pub fn remove(self, name: &'e str) -> Self {
        self.remove_if(move |field| field.is(name))
    }

    /// Removes all fields that `selects` is true for.
    pub fn remove_if(mut self, selects: impl Fn(&Field<'_>) -> bool + Send + Sync + 'e) -> Self {
        self.removals.push(Box::new(selects));
        self
    }

    /// Adds `field` above the header, below those that were prepended before. Its last line end is
    /// optional.
    pub fn prepend(mut self, field: &'e [u8]) -> Result<Self, InvalidField> {
        self.prepended.push(validate(field)?);
        Ok(self)
    }

    /// Puts `field` in the place of the first field of its name, and removes the others. A header
    /// without such a field does not change.
    pub fn replace(mut self, field: &'e [u8]) -> Result<Self, InvalidField> {
        self.replacements.push(validate(field)?);
        Ok(self)
    }

    /// Returns the edited message, or `message` itself if no edit applies.
    pub fn apply<'m>(&self, message: &'m [u8]) -> Cow<'m, [u8]> {
        let mut edited = Vec::new();
        for field in &self.prepended {
            write(field, &mut edited);
        }
        let mut unused: Vec<_> = self.replacements.iter().map(Some).collect();
        // `uncopied` starts with `kept` bytes of fields that stay.
        let mut uncopied = message;
        let mut kept = 0;
        let mut fields = Fields::new(message);
        while let Some(field) = fields.next() {
            // A header that begins with white space would continue the last prepended field.
            let would_join = !self.prepended.is_empty() && Line::is_continuation(field.raw());
            let is_removed = would_join || self.removals.iter().any(|selects| selects(&field));
            let mut slots = self.replacements.iter().zip(&mut unused);
            let slot = slots.find(|(new, _)| new.name().eq_ignore_ascii_case(field.name()));
            if !is_removed && slot.is_none() {
                kept += field.raw().len();
                continue;
            }
            edited.extend_from_slice(uncopied.split_at(kept).0);
            uncopied = fields.rest();
            kept = 0;
            if !is_removed && let Some(new) = slot.and_then(|(_, unused)| unused.take()) {
                write(new, &mut edited);
            }
        }
        if edited.is_empty() && uncopied.len() == message.len() {
            return Cow::Borrowed(message);
        }
        edited.extend_from_slice(uncopied);
        Cow::Owned(edited)
    }
}

impl std::fmt::Debug for Edits<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Edits")
            .field("prepended", &self.prepended.len())
            .field("replacements", &self.replacements.len())
            .field("removals", &self.removals.len())
            .finish()
    }
}

/// Checks that `text` is exactly one field, so that it cannot inject another or end the header.
fn validate(text: &[u8]) -> Result<Field<'_>, InvalidField> {
    let field = Fields::new(text).next().ok_or(InvalidField)?;
    let has_clean_lines = text.split_inclusive(|b| *b == b'\n').all(|line| {
        let line = line.strip_suffix(b"\r\n").unwrap_or(line);
        memchr::memchr3(b'\r', b'\n', 0, line).is_none()
    });
    let is_valid = has_clean_lines && !field.is_malformed() && field.raw().len() == text.len();
    is_valid.then_some(field).ok_or(InvalidField)
}

fn write(field: &Field<'_>, out: &mut Vec<u8>) {
    out.extend_from_slice(field.without_line_end());
    out.extend_from_slice(b"\r\n");
}
