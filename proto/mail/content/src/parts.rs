//! Finds the files of a message, for the manifest of a proof.
//!
//! The parts are found by [`crate::mime`], within its limits. mail-parser only decodes the shortened
//! fields that name a file (RFC 2047, RFC 2231), because it has no limits of its own.
use crate::mime::{ContentType, Entity, MAX_DEPTH, MAX_PARTS};
use mail_parser::{MessageParser, MimeHeaders};

/// The number of characters of a header field that are used.
const MAX_FIELD_CHARS: usize = 2048;

/// A part that is not a multipart.
pub(crate) struct Part<'a> {
    pub(crate) entity: Entity<'a>,
    pub(crate) content_type: ContentType,
}

/// The parts of a message, in its order.
pub(crate) struct Parts<'a> {
    /// The parts that are not the plain or HTML text.
    pub(crate) files: Vec<Part<'a>>,
    /// Whether a part is missing, because it cannot be read or exceeds a limit.
    pub(crate) is_partial: bool,
    max_files: usize,
    visited: usize,
}

impl<'a> Parts<'a> {
    /// Reads a whole message, whose lines end in CRLF, and keeps at most `max_files` files.
    pub(crate) fn of(message: &'a [u8], max_files: usize) -> Self {
        let mut parts = Self { files: Vec::new(), is_partial: false, max_files, visited: 0 };
        parts.visit(message, 0);
        parts
    }

    /// Collects the files in an entity.
    fn visit(&mut self, raw: &'a [u8], depth: usize) {
        self.is_partial |= self.try_visit(raw, depth).is_none();
    }

    fn try_visit(&mut self, raw: &'a [u8], depth: usize) -> Option<()> {
        self.visited += 1;
        if self.visited > MAX_PARTS || depth > MAX_DEPTH {
            return None;
        }
        let entity = Entity::parse(raw);
        let content_type = entity.content_type().ok()?;
        if !content_type.is_multipart() {
            let part = Part { entity, content_type };
            if part.is_text() {
                return Some(());
            }
            if self.files.len() == self.max_files {
                return None;
            }
            self.files.push(part);
            return Some(());
        }
        for inner in entity.unencoded_parts(&content_type)? {
            self.visit(inner, depth + 1);
        }
        Some(())
    }
}

impl Part<'_> {
    /// Whether this is text of the message, and not a text file. The file name is not decoded here,
    /// because a message may have thousands of text parts.
    fn is_text(&self) -> bool {
        let disposition = self.field("content-disposition").to_ascii_lowercase();
        let parameters = self.field("content-type").to_ascii_lowercase();
        matches!(self.content_type.kind.as_str(), "text/plain" | "text/html")
            && !disposition.starts_with("attachment")
            && !disposition.contains("filename")
            && !parameters.contains("name")
    }

    /// Returns the decoded file name that the sender gave. It may contain any character.
    pub(crate) fn given_name(&self) -> Option<String> {
        let fields = format!(
            "Content-Type: {}\r\nContent-Disposition: {}\r\n\r\n",
            self.field("content-type"),
            self.field("content-disposition")
        );
        let parsed = MessageParser::default().parse_headers(fields.as_bytes())?;
        let name = parsed.attachment_name()?.trim();
        (!name.is_empty()).then(|| name.to_owned())
    }

    /// Returns the beginning of the first field with this name, or an empty text.
    fn field(&self, name: &str) -> String {
        let value = self.entity.all(name).into_iter().next().unwrap_or_default();
        value.chars().take(MAX_FIELD_CHARS).collect()
    }
}
