//! What a header says of the body behind it (RFC 2045 sections 5 and 6).
use crate::{Obstacle, header::plain};
use memchr::memchr;
use sealane_message::Line;

/// The transfer encoding, as declared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Transfer {
    /// 7bit, 8bit, binary, nothing, or a word that nobody knows: the octets are what they are.
    #[default]
    Identity,
    Quoted,
    Base64,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Text, and what is written like it.
    Text,
    /// Without a boundary its parts cannot be found.
    Multipart {
        boundary: Option<Vec<u8>>,
        digest: bool,
    },
    Message,
    Other,
}

/// What is known of a header so far.
#[derive(Debug)]
pub(crate) struct Head {
    pub(crate) kind: Kind,
    pub(crate) transfer: Transfer,
    /// There is a Content-Type.
    pub(crate) typed: bool,
    /// There is a Content-Transfer-Encoding.
    labelled: bool,
    /// What a change of the body would break.
    pub(crate) seal: Option<Obstacle>,
    /// Of the last field, in lower case.
    pub(crate) name: Vec<u8>,
}

impl Head {
    /// Parts of a digest are messages where they do not say otherwise (RFC 2046 section 5.1.5).
    pub(crate) fn new(in_digest: bool) -> Self {
        Self {
            kind: if in_digest { Kind::Message } else { Kind::Text },
            transfer: Transfer::Identity,
            typed: false,
            labelled: false,
            seal: None,
            name: Vec::new(),
        }
    }

    /// The next field. Of several with the same name the first one counts.
    pub(crate) fn read(&mut self, lines: &[u8]) {
        let (name, value) = name_and_value(lines);
        let name = name.strip_suffix(b":").unwrap_or(name);
        self.name = name.trim_ascii_end().to_ascii_lowercase();
        match self.name.as_slice() {
            b"content-type" if !self.typed => {
                self.typed = true;
                self.read_type(&unfolded(value));
            }
            b"content-transfer-encoding" if !self.labelled => {
                self.labelled = true;
                self.transfer = match first_word(&unfolded(value)).as_slice() {
                    b"quoted-printable" => Transfer::Quoted,
                    b"base64" => Transfer::Base64,
                    _ => Transfer::Identity,
                };
            }
            _ => {}
        }
    }

    fn read_type(&mut self, value: &[u8]) {
        let mut parts = split(value).into_iter();
        let name = parts.next().map(first_word).unwrap_or_default();
        self.seal = match name.as_slice() {
            b"multipart/signed" => Some(Obstacle::Signed),
            b"multipart/encrypted" => Some(Obstacle::Encrypted),
            b"application/pkcs7-mime" | b"application/x-pkcs7-mime" => Some(Obstacle::Smime),
            _ => None,
        };
        self.kind = if name.starts_with(b"multipart/") {
            let boundary = parts
                .filter_map(parameter)
                .find(|(name, _)| name == b"boundary")
                .map(|(_, value)| value.trim_ascii_end().to_vec())
                .filter(|boundary| !boundary.is_empty());
            let digest = name == b"multipart/digest";
            Kind::Multipart { boundary, digest }
        } else if matches!(name.as_slice(), b"message/rfc822" | b"message/news") {
            Kind::Message
        } else if name.starts_with(b"text/")
            || name.starts_with(b"message/")
            || !name.contains(&b'/')
        {
            Kind::Text
        } else {
            Kind::Other
        };
    }
}

/// Octets of a field's name.
pub(crate) const LONGEST_NAME: usize = 256;

/// Whether this line begins a field once it is in 7 bits. A mailbox separator counts as one.
///
/// Any other line is malformed, and most likely text that lacks the empty line before it. It cannot
/// be encoded as a field, so the body begins there.
pub(crate) fn begins_field(line: &[u8]) -> bool {
    if line.starts_with(b"From ") || line.starts_with(b">From ") {
        return true;
    }
    let beginning = line.get(..LONGEST_NAME).unwrap_or(line);
    matches!(Line::classify(&plain(beginning)), Some(Line::Field { .. }))
}

/// The name with its colon, and what is behind it.
pub(crate) fn name_and_value(lines: &[u8]) -> (&[u8], &[u8]) {
    lines.split_at(memchr(b':', lines).map_or(0, |colon| colon + 1))
}

/// Without line ends: white space stands behind each of them (RFC 5322 section 2.2.3).
pub(crate) fn unfolded(value: &[u8]) -> Vec<u8> {
    let octets = value.iter().filter(|b| !matches!(b, b'\r' | b'\n'));
    octets.copied().collect()
}

/// In lower case, up to white space or a comment.
pub(crate) fn first_word(value: &[u8]) -> Vec<u8> {
    let mut words = value.split(|b| matches!(b, b' ' | b'\t' | b'(' | b';'));
    let first = words.find(|word| !word.is_empty());
    first.unwrap_or_default().to_ascii_lowercase()
}

/// What stands between the semicolons that are outside of quoted strings.
pub(crate) fn split(value: &[u8]) -> Vec<&[u8]> {
    let (mut quoted, mut escaped) = (false, false);
    let mut parts = Vec::new();
    let (mut start, end) = (0, value.len());
    for (n, octet) in value.iter().enumerate() {
        match octet {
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

/// The name in lower case, and the value without quotes.
pub(crate) fn parameter(part: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (name, value) = part.split_at_checked(memchr(b'=', part)?)?;
    let value = value.strip_prefix(b"=")?.trim_ascii();
    let value = match value.strip_prefix(b"\"") {
        Some(quoted) => unquoted(quoted),
        None => value.to_vec(),
    };
    Some((name.trim_ascii().to_ascii_lowercase(), value))
}

/// What a quoted string says; `text` begins behind its first quote.
pub(crate) fn unquoted(text: &[u8]) -> Vec<u8> {
    let mut said = Vec::with_capacity(text.len());
    let mut octets = text.iter();
    while let Some(octet) = octets.next() {
        match octet {
            b'"' => break,
            b'\\' => said.extend(octets.next()),
            _ => said.push(*octet),
        }
    }
    said
}
