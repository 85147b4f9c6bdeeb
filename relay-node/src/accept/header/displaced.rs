//! Collects fields from the text that a repair has displaced into the body.
use sealane_message::{Event, Fields, MAX_NAME_BYTES, Scanner};

/// The maximum size of the collected fields, in bytes. The text around them may have any size.
const MAX_BYTES: usize = 64 << 10;
/// The maximum size of the text that may continue a field, in bytes.
const MAX_WRAPPED_BYTES: usize = 2 << 10;

/// A streaming reader that keeps the fields with certain names, up to the first empty line.
#[derive(Debug)]
pub(in crate::accept) struct DisplacedFields {
    scanner: Scanner,
    kept: KeptFields,
    wrapped: WrappedText,
}

/// The lines that a program may have wrapped without folding white space: those above the first field, or a single one
/// above the empty line. Any others are the text of a message that lacks its empty line.
#[derive(Debug, Default)]
struct WrappedText {
    bytes: Vec<u8>,
    lines: usize,
    /// Whether they are such lines. It is `None` until what follows them has arrived.
    is_wrapped: Option<bool>,
}

impl WrappedText {
    fn record(&mut self, event: Event<'_>) {
        match event {
            _ if self.is_wrapped.is_some() => {}
            Event::Name([]) => self.lines += 1,
            Event::Name(_) => self.is_wrapped = Some(true),
            Event::End => self.is_wrapped = Some(self.lines == 1),
            Event::Value(bytes) if self.bytes.len() + bytes.len() > MAX_WRAPPED_BYTES => self.is_wrapped = Some(false),
            Event::Value(bytes) => self.bytes.extend_from_slice(bytes),
        }
    }
}

#[derive(Debug)]
struct KeptFields {
    names: Vec<String>,
    bytes: Vec<u8>,
    /// The offset in `bytes` of the field that is being read.
    current: usize,
    /// Whether that field has one of the `names`. A malformed one shows this only once its colon has arrived.
    is_wanted: Option<bool>,
}

impl DisplacedFields {
    pub(in crate::accept) fn new<'a>(names: impl Iterator<Item = &'a str>) -> Self {
        let names = names.map(str::to_owned).collect();
        let kept = KeptFields { names, bytes: Vec::new(), current: 0, is_wanted: None };
        Self { scanner: Scanner::default(), kept, wrapped: WrappedText::default() }
    }

    pub(in crate::accept) fn push(&mut self, bytes: &[u8]) {
        self.scanner.push(bytes, |event| {
            self.wrapped.record(event);
            self.kept.record(event);
        });
    }

    /// Returns the first lines, if they may be the rest of a field above them.
    pub(in crate::accept) fn wrapped_text(&self) -> Option<Vec<u8>> {
        (self.wrapped.is_wrapped == Some(true)).then(|| self.wrapped.bytes.clone())
    }

    /// Returns the fields as a header, or `None` if they exceed [`MAX_BYTES`].
    pub(in crate::accept) fn finish(mut self) -> Option<Vec<u8>> {
        self.kept.decide();
        Some(self.kept.bytes).filter(|bytes| bytes.len() <= MAX_BYTES)
    }
}

impl KeptFields {
    fn record(&mut self, event: Event<'_>) {
        match event {
            Event::Name(name) => {
                self.decide();
                self.current = self.bytes.len();
                self.is_wanted = (self.current > MAX_BYTES).then_some(false);
                if self.is_wanted.is_none() && !name.is_empty() {
                    self.bytes.extend(name.iter().chain(b":"));
                }
            }
            Event::Value(bytes) if self.is_wanted != Some(false) => {
                let room = (MAX_BYTES + MAX_NAME_BYTES).saturating_sub(self.bytes.len());
                self.bytes.extend_from_slice(bytes.get(..room).unwrap_or(bytes));
                if self.bytes.len() - self.current >= MAX_NAME_BYTES {
                    self.decide();
                }
            }
            Event::Value(_) | Event::End => {}
        }
    }

    /// Drops the current field unless it is wanted.
    fn decide(&mut self) {
        if self.is_wanted.is_some() {
            return;
        }
        let field = Fields::new(self.bytes.split_at(self.current).1).next();
        let is_wanted = field.is_some_and(|f| self.names.iter().any(|name| f.value_if_resembles(name).is_some()));
        self.is_wanted = Some(is_wanted);
        if !is_wanted {
            self.bytes.truncate(self.current);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_fields_take_memory_however_the_text_is_split() {
        let filler = format!("X: {}\r\n{}", "x".repeat(MAX_BYTES), "text\r\n".repeat(MAX_BYTES / 4));
        let long = format!("To: {}\r\n", "x".repeat(MAX_BYTES));
        for (text, expected) in [
            ("b\r\nTO : a,\r\n b\r\nCc: c\r\nTo\x0b: d".to_owned(), Some("TO: a,\r\n b\r\nTo\x0b: d")),
            ("b\r\n To: a\r\n\r\nTo: b\r\n".to_owned(), Some("")),
            (format!("{filler}To: a\r\n{filler}"), Some("To: a\r\n")),
            (format!("{long}{long}{filler}"), None),
        ] {
            for size in [1, 7, usize::MAX] {
                let mut fields = DisplacedFields::new(["To"].into_iter());
                text.as_bytes().chunks(size).for_each(|chunk| fields.push(chunk));
                assert!(fields.kept.bytes.len() <= MAX_BYTES + MAX_NAME_BYTES);
                assert_eq!(fields.finish().as_deref(), expected.map(str::as_bytes), "{text:.50} in {size}");
            }
        }
    }
}
