//! Parses the MIME fields that describe a body (RFC 2045 sections 5 and 6).
use crate::{ConversionError, header::plain};
use memchr::memchr;
use sealane_message::Line;

/// The transfer encoding, as declared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum TransferEncoding {
    /// The body is not encoded: 7bit, 8bit, binary, an unknown encoding or no field at all.
    #[default]
    Identity,
    Quoted,
    Base64,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum MediaKind {
    /// Text, or a line-oriented `message/*` type.
    Text,
    /// A multipart. Without a boundary, its parts cannot be found.
    Multipart {
        boundary: Option<Vec<u8>>,
        digest: bool,
    },
    Message,
    Other,
}

/// The MIME properties of a header, collected field by field.
#[derive(Debug)]
pub(crate) struct MimeFields {
    pub(crate) kind: MediaKind,
    pub(crate) transfer: TransferEncoding,
    /// Whether a Content-Type field was seen.
    pub(crate) has_content_type: bool,
    /// Whether a Content-Transfer-Encoding field was seen.
    has_transfer_encoding: bool,
    /// The signature or encryption that a change of the body would break.
    pub(crate) protection: Option<ConversionError>,
    /// The name of the latest field, in lower case.
    pub(crate) name: Vec<u8>,
}

impl MimeFields {
    /// Starts a header. In a multipart/digest, the default type is message/rfc822 (RFC 2046 section
    /// 5.1.5).
    pub(crate) fn new(in_digest: bool) -> Self {
        Self {
            kind: if in_digest { MediaKind::Message } else { MediaKind::Text },
            transfer: TransferEncoding::Identity,
            has_content_type: false,
            has_transfer_encoding: false,
            protection: None,
            name: Vec::new(),
        }
    }

    /// Reads the next field. If a MIME field is repeated, the first one counts.
    pub(crate) fn read(&mut self, lines: &[u8]) {
        let (name, value) = name_and_value(lines);
        let name = name.strip_suffix(b":").unwrap_or(name);
        self.name = name.trim_ascii_end().to_ascii_lowercase();
        match self.name.as_slice() {
            b"content-type" if !self.has_content_type => {
                self.has_content_type = true;
                self.read_type(&unfolded(value));
            }
            b"content-transfer-encoding" if !self.has_transfer_encoding => {
                self.has_transfer_encoding = true;
                self.transfer = match first_word(&unfolded(value)).as_slice() {
                    b"quoted-printable" => TransferEncoding::Quoted,
                    b"base64" => TransferEncoding::Base64,
                    _ => TransferEncoding::Identity,
                };
            }
            _ => {}
        }
    }

    fn read_type(&mut self, value: &[u8]) {
        let mut parts = split(value).into_iter();
        let name = parts.next().map(first_word).unwrap_or_default();
        self.protection = match name.as_slice() {
            b"multipart/signed" => Some(ConversionError::Signed),
            b"multipart/encrypted" => Some(ConversionError::Encrypted),
            b"application/pkcs7-mime" | b"application/x-pkcs7-mime" => Some(ConversionError::Smime),
            _ => None,
        };
        self.kind = if name.starts_with(b"multipart/") {
            let boundary = parts
                .filter_map(parameter)
                .find(|(name, _)| name == b"boundary")
                .map(|(_, value)| value.trim_ascii_end().to_vec())
                .filter(|boundary| !boundary.is_empty());
            let digest = name == b"multipart/digest";
            MediaKind::Multipart { boundary, digest }
        } else if matches!(name.as_slice(), b"message/rfc822" | b"message/news") {
            MediaKind::Message
        } else if name.starts_with(b"text/") || name.starts_with(b"message/") || !name.contains(&b'/') {
            MediaKind::Text
        } else {
            MediaKind::Other
        };
    }
}

/// Maximum length of a field name, in bytes.
pub(crate) const MAX_NAME_BYTES: usize = 256;

/// Whether this line begins a field once it is in 7 bits. A mailbox separator counts as one.
///
/// Any other line is malformed, and most likely text that lacks the empty line before it. It cannot
/// be encoded as a field, so the body begins there.
pub(crate) fn begins_field(line: &[u8]) -> bool {
    if line.starts_with(b"From ") || line.starts_with(b">From ") {
        return true;
    }
    let beginning = line.get(..MAX_NAME_BYTES).unwrap_or(line);
    matches!(Line::classify(&plain(beginning)), Some(Line::Field { .. }))
}

/// Splits a field into its name, including the colon, and its value. The name is empty if it would be too long,
/// as it may be in a mailbox separator.
pub(crate) fn name_and_value(lines: &[u8]) -> (&[u8], &[u8]) {
    let beginning = lines.get(..MAX_NAME_BYTES).unwrap_or(lines);
    lines.split_at(memchr(b':', beginning).map_or(0, |colon| colon + 1))
}

/// Unfolds a field value by removing its line breaks (RFC 5322 section 2.2.3).
pub(crate) fn unfolded(value: &[u8]) -> Vec<u8> {
    let bytes = value.iter().filter(|b| !matches!(b, b'\r' | b'\n'));
    bytes.copied().collect()
}

/// Returns the first token of a value in lower case. It ends at white space, a comment or a
/// semicolon.
pub(crate) fn first_word(value: &[u8]) -> Vec<u8> {
    let mut words = value.split(|b| matches!(b, b' ' | b'\t' | b'(' | b';'));
    let first = words.find(|word| !word.is_empty());
    first.unwrap_or_default().to_ascii_lowercase()
}

/// Splits a value at the semicolons outside quoted strings.
pub(crate) fn split(value: &[u8]) -> Vec<&[u8]> {
    let mut quoted = false;
    let mut escaped = false;
    let mut parts = Vec::new();
    let mut start = 0;
    let end = value.len();
    for (n, byte) in value.iter().enumerate() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if quoted => escaped = true,
            b'"' => quoted = !quoted,
            b';' if !quoted => {
                parts.push(value.get(start..n).unwrap_or_default());
                start = n + 1;
            }
            _ => {}
        }
    }
    parts.push(value.get(start..end).unwrap_or_default());
    parts
}

/// Parses a MIME parameter into its lower-case name and its unquoted value.
pub(crate) fn parameter(part: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (name, value) = part.split_at_checked(memchr(b'=', part)?)?;
    let value = value.strip_prefix(b"=")?.trim_ascii();
    let value = match value.strip_prefix(b"\"") {
        Some(quoted) => unquoted(quoted),
        None => value.to_vec(),
    };
    Some((name.trim_ascii().to_ascii_lowercase(), value))
}

/// Returns the unescaped content of a quoted string. `text` begins after the opening quote.
pub(crate) fn unquoted(text: &[u8]) -> Vec<u8> {
    let mut content = Vec::with_capacity(text.len());
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => break,
            b'\\' => content.extend(bytes.next()),
            _ => content.push(*byte),
        }
    }
    content
}
