//! Parses header fields, content types and parts in place (RFC 5322, RFC 2045, RFC 2046).
pub(crate) mod quoted_printable;

use crate::base64;
use sealane_message::multipart::{self, Delimiter};
use sealane_message::{Header, Limits, decode_field_text};
use std::{borrow::Cow, iter};

/// The maximum number of parts in one message. Real mail has at most a few hundred.
pub(crate) const MAX_PARTS: usize = 10_000;
/// The maximum nesting depth of parts. Each level costs one more pass over the parts in it.
pub(crate) const MAX_DEPTH: usize = 50;
/// The maximum number of parameters in a field. A long file name takes a few dozen (RFC 2231
/// section 3).
const MAX_PARAMETERS: usize = 256;

/// A message or a body part, with its header and body.
#[derive(Debug, Clone)]
pub(crate) struct Entity<'a> {
    pub(crate) body: &'a [u8],
    header: Header<'a>,
    /// The header exceeds [`Limits::DEFAULT`]. The entity then has neither fields nor a body.
    pub(crate) is_too_large: bool,
}

impl<'a> Entity<'a> {
    pub(crate) fn parse(raw: &'a [u8]) -> Self {
        let parsed = Header::parse_within(raw, Limits::DEFAULT);
        let header = parsed.unwrap_or_else(|_| Header::parse(&[]));
        Self { body: header.body(), header, is_too_large: parsed.is_err() }
    }

    /// Whether the header has a line that is not a field. Programs disagree on where such a header
    /// ends.
    pub(crate) fn has_malformed_field(&self) -> bool {
        self.header.fields().any(|field| field.is_malformed())
    }

    /// Returns the values of all fields with this name, unfolded and trimmed.
    pub(crate) fn all(&self, name: &str) -> Vec<String> {
        self.header.all(name).map(|field| field.text()).collect()
    }

    /// Returns the values of all fields with this name as a reader sees them, separated by spaces.
    /// Mail programs differ in which of several fields they show.
    pub(crate) fn field_text(&self, name: &str) -> String {
        let fields = self.header.all(name);
        let texts = fields.map(|field| decode_field_text(field.value()).trim().to_owned());
        texts.collect::<Vec<_>>().join(" ")
    }

    /// Returns the content type, or an error if programs may read it in different ways.
    pub(crate) fn content_type(&self) -> Result<ContentType, &'static str> {
        if self.is_too_large {
            return Err("the header is too large");
        }
        match self.all("content-type").as_slice() {
            [] => Ok(ContentType::default()),
            [one] => ContentType::parse(one),
            _ => Err("there are two Content-Type fields"),
        }
    }

    /// Returns the transfer encoding in lower case. It is empty if the field is absent, and `None`
    /// if the field is repeated.
    pub(crate) fn encoding(&self) -> Option<String> {
        match self.all("content-transfer-encoding").as_slice() {
            [] => Some(String::new()),
            [one] => Some(one.to_ascii_lowercase()),
            _ => None,
        }
    }

    /// Returns the decoded body, or `None` if its transfer encoding is unknown or invalid.
    pub(crate) fn decoded(&self) -> Option<Cow<'a, [u8]>> {
        match self.encoding()?.as_str() {
            "" | "7bit" | "8bit" | "binary" => Some(Cow::Borrowed(self.body)),
            "base64" => base64::decode(self.body).map(Cow::Owned),
            "quoted-printable" => Some(Cow::Owned(quoted_printable::decode(self.body))),
            _ => None,
        }
    }

    /// Returns the file name, if Content-Type and Content-Disposition give exactly one.
    pub(crate) fn file_name(&self, content_type: &ContentType) -> Option<String> {
        let disposition = match &self.all("content-disposition")[..] {
            [] => ContentType::default(),
            [field] => ContentType::parse(field).ok()?,
            _ => return None,
        };
        let mut found: Option<&String> = None;
        for (name, value) in content_type.parameters.iter().chain(&disposition.parameters) {
            match name.strip_prefix("file").unwrap_or(name) {
                "name" if found.is_none_or(|other| other == value) => found = Some(value),
                // RFC 2231 gives a parameter further spellings, which mail programs prefer.
                name if name == "name" || name.starts_with("name*") => return None,
                _ => {}
            }
        }
        found.cloned()
    }

    /// Returns the parts of a multipart entity, if all programs find the same.
    ///
    /// A multipart body must not have a transfer encoding (RFC 2045 section 6.4), but Apple Mail and
    /// aerc label `multipart/signed` quoted-printable without encoding it. Like OpenSSL, ignore that
    /// label, unless a program that does decode the body would find other parts in it.
    pub(crate) fn unencoded_parts(&self, content_type: &ContentType) -> Option<Vec<&'a [u8]>> {
        let boundary = content_type.parameter("boundary")?;
        match self.encoding()?.as_str() {
            "" | "7bit" | "8bit" | "binary" => self.parts(boundary),
            "quoted-printable" if content_type.kind == "multipart/signed" => {
                self.parts(boundary).filter(|parts| quoted_printable::keeps_parts(self.body, boundary, parts))
            }
            _ => None,
        }
    }

    /// Splits the body at `boundary` (RFC 2046 section 5.1.1). Returns `None` if the closing
    /// delimiter is missing or there are too many parts.
    pub(crate) fn parts(&self, boundary: &str) -> Option<Vec<&'a [u8]>> {
        let mut parts = Vec::new();
        for (part, end) in multipart::parts(self.body, boundary).take(MAX_PARTS) {
            parts.push(part);
            if end == Some(Delimiter::Closing) {
                return Some(parts);
            }
        }
        // A body may have a closing delimiter and no part.
        let first = multipart::delimiters(self.body, boundary).next();
        first.filter(|(_, kind)| *kind == Delimiter::Closing).map(|_| parts)
    }
}

/// Returns a message and its parts with their types, depth first, as far as [`MAX_PARTS`] and
/// [`MAX_DEPTH`] allow. An entity whose type is ambiguous is left out.
pub(crate) fn entities(message: &[u8]) -> impl Iterator<Item = (Entity<'_>, ContentType)> {
    let mut pending = vec![(message, 0)];
    let all = iter::from_fn(move || {
        let (raw, depth) = pending.pop()?;
        let entity = Entity::parse(raw);
        let content_type = entity.content_type().ok();
        if let Some(content_type) = &content_type
            && let Some(boundary) = content_type.parameter("boundary")
            && content_type.is_multipart()
            && depth < MAX_DEPTH
        {
            let parts = entity.parts(boundary).unwrap_or_default();
            pending.extend(parts.into_iter().rev().map(|part| (part, depth + 1)));
        }
        Some(content_type.map(|content_type| (entity, content_type)))
    });
    all.take(MAX_PARTS).flatten()
}

/// A parsed Content-Type field. The media type and the parameter names are in lower case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ContentType {
    pub(crate) kind: String,
    parameters: Vec<(String, String)>,
}

impl Default for ContentType {
    /// Returns the type of an entity without a Content-Type field (RFC 2045 section 5.2).
    fn default() -> Self {
        Self { kind: "text/plain".to_owned(), parameters: Vec::new() }
    }
}

impl ContentType {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let mut rest = Tokens(text);
        let kind = rest.until(";").0.to_ascii_lowercase();
        let mut parameters: Vec<(String, String)> = Vec::new();
        while !rest.0.is_empty() {
            let (name, end) = rest.until("=;");
            if end != Some('=') {
                // Skip a parameter without a value.
                continue;
            }
            let name = name.to_ascii_lowercase();
            let (value, _) = rest.until(";");
            if parameters.len() == MAX_PARAMETERS {
                return Err("Content-Type has too many parameters");
            }
            if parameters.iter().any(|(known, _)| *known == name) {
                return Err("Content-Type has a parameter twice");
            }
            // Not all programs understand a boundary in the syntax of RFC 2231.
            if name.starts_with("boundary*") {
                return Err("Content-Type has a boundary that is written in an unusual way");
            }
            parameters.push((name, value));
        }
        Ok(Self { kind, parameters })
    }

    pub(crate) fn parameter(&self, name: &str) -> Option<&str> {
        let found = self.parameters.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    pub(crate) fn is_multipart(&self) -> bool {
        self.kind.starts_with("multipart/")
    }
}

/// The unread rest of a structured field value.
struct Tokens<'a>(&'a str);

impl Tokens<'_> {
    /// Consumes the text up to and including one of `ends`. Returns it without comments, quotes and
    /// unquoted white space, together with the character that ended it.
    fn until(&mut self, ends: &str) -> (String, Option<char>) {
        let mut out = String::new();
        let mut quoted = false;
        let mut comments = 0u32;
        let mut escaped = false;
        for (at, c) in self.0.char_indices() {
            if escaped {
                escaped = false;
                if comments == 0 {
                    out.push(c);
                }
                continue;
            }
            match c {
                '\\' if quoted || comments > 0 => escaped = true,
                '"' if comments == 0 => quoted = !quoted,
                '(' if !quoted => comments += 1,
                ')' if comments > 0 => comments -= 1,
                _ if comments > 0 => {}
                _ if quoted => out.push(c),
                _ if ends.contains(c) => {
                    self.0 = &self.0[at + c.len_utf8()..];
                    return (out, Some(c));
                }
                ' ' | '\t' => {}
                _ => out.push(c),
            }
        }
        self.0 = "";
        (out, None)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn parts_are_the_bytes_between_the_delimiters() {
        let text = b"Content-Type: multipart/mixed; boundary=\"a b\"\r\n\r\nfront\r\n--a b \r\nA: b\r\n\r\nx\r\n\r\n\
                     --a bc\r\n--a b\r\n--a b\r\n\r\nlast\r\n--a b--\r\nbehind";
        let entity = Entity::parse(text);
        let boundary = entity.content_type().unwrap();
        let parts = entity.parts(boundary.parameter("boundary").unwrap());
        let expected = [&b"A: b\r\n\r\nx\r\n\r\n--a bc"[..], b"", b"\r\nlast"];
        assert_eq!(parts.unwrap(), expected);
        assert_eq!(entity.parts("other"), None);
    }

    #[test]
    fn a_content_type_that_can_be_read_in_two_ways_is_refused() {
        let parsed = |text: &str| ContentType::parse(text);
        let one = parsed("Multipart/Signed (c; x=y); MICALG=\"a\\\"b;c\" ; flag; boundary=x(y)z;;").unwrap();
        assert_eq!(one.kind, "multipart/signed");
        assert_eq!(one.parameter("micalg"), Some("a\"b;c"));
        assert_eq!(one.parameter("boundary"), Some("xz"));
        assert_eq!(one.parameter("x"), None);
        assert!(parsed("a/b; boundary=x; Boundary=y").is_err());
        assert!(parsed("a/b; boundary=x; boundary*0=y").is_err());
        let two = Entity::parse(b"Content-Type: a/b\r\ncontent-type : c/d\r\n\r\n");
        assert!(two.content_type().is_err());
    }

    #[test]
    fn transfer_encodings_are_undone() {
        let decoded = |encoding: &str, body: &str| {
            let text = format!("Content-Transfer-Encoding: {encoding}\r\n\r\n{body}");
            let entity = Entity::parse(text.as_bytes());
            entity.decoded().map(|bytes| bytes.into_owned())
        };
        assert_eq!(decoded("Base64", "YW\r\nJj").unwrap(), b"abc");
        assert_eq!(decoded("quoted-printable", "a=3Db=\r\nc=").unwrap(), b"a=bc=");
        assert_eq!(decoded("8bit", "=3D").unwrap(), b"=3D");
        assert_eq!(decoded("x-uuencode", "a"), None);
    }
}
