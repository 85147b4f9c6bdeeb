//! A message or one of its parts (RFC 2045).
//!
//! mail-parser reads the fields and decodes base64. It is never given a whole message,
//! because it has no limit on depth, and takes quadratic time for some multiparts and field values.
use crate::{Omission, Omissions, continuations};
use mail_parser::{MessageParser, MimeHeaders, decoders::base64::base64_decode};
use sealane_content::decode_quoted_printable;
use sealane_message::{Field, Header, Limits, decode_field_text};
use std::borrow::Cow;

/// The fields that mail-parser reads.
const MIME_FIELDS: [&str; 5] =
    ["Content-Type", "Content-Disposition", "Content-Transfer-Encoding", "Content-ID", "Content-Location"];
/// The number of bytes that it gets of each.
const MAX_MIME_FIELD_BYTES: usize = 2 << 10;
/// The number of bytes that are shown of the fields with one name.
const MAX_SHOWN_FIELD_BYTES: usize = 8 << 10;
/// The maximum length of a file name, in bytes. File systems allow 255.
const MAX_NAME_BYTES: usize = 200;

/// The enclosing entities within which a Content-ID has its meaning, numbered in the order of the message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Scope {
    pub(crate) message: usize,
    pub(crate) related: usize,
}

/// A header and its body. Absent values are empty, and keywords are in lower case.
#[derive(Debug, Clone)]
pub(crate) struct Part<'a> {
    pub(crate) media_type: String,
    pub(crate) disposition: String,
    /// The file name that the sender gave. It may contain any character.
    pub(crate) given_name: String,
    pub(crate) id: String,
    pub(crate) location: String,
    pub(crate) scope: Scope,
    /// The number of bytes that mail-parser has read.
    pub(crate) parsed_bytes: usize,
    /// Whether mail programs may read the header in different ways.
    pub(crate) is_ambiguous: bool,
    /// The body, in its transfer encoding.
    pub(crate) body: &'a [u8],
    encoding: String,
    parameters: Vec<(String, String)>,
    header: Header<'a>,
}

impl<'a> Part<'a> {
    /// Returns `None` if the header is too large.
    pub(crate) fn parse(raw: &'a [u8]) -> Option<Self> {
        let header = Header::parse_within(raw, Limits::DEFAULT).ok()?;
        // A forwarded message may begin with the separator line of its mbox file.
        let is_text = |field: Field<'_>| field.is_malformed() && !field.raw().starts_with(b"From ");
        let mut is_ambiguous = header.fields().any(is_text);
        let mut fields = Vec::new();
        for name in MIME_FIELDS {
            let mut values = header.all(name).map(|field| field.value().trim_ascii());
            let Some(value) = values.next() else { continue };
            let kept = value.get(..MAX_MIME_FIELD_BYTES).unwrap_or(value);
            is_ambiguous |= kept != value || values.any(|other| other != value);
            fields.extend([name.as_bytes(), b": ", kept.trim_ascii(), b"\r\n"].concat());
        }
        let lacks_header = fields.is_empty() && header.fields().take(1).any(is_text);
        fields.extend(b"\r\n");

        let parsed = MessageParser::default().parse_headers(&fields);
        let parsed = parsed.as_ref().and_then(|message| message.parts.first());
        let content_type = parsed.and_then(|p| p.content_type());
        let media_type = content_type.and_then(|t| Some(format!("{}/{}", t.ctype(), t.subtype()?)));
        let parameters = content_type.and_then(|t| t.attributes()).unwrap_or_default();
        let disposition = parsed.and_then(|p| p.content_disposition());
        let text = |value: Option<&str>| value.unwrap_or_default().trim().to_owned();
        let keyword = |value: Option<&str>| {
            let mut words = value.unwrap_or_default().split([' ', '\t', '"', ';', '(']);
            text(words.find(|word| !word.is_empty())).to_ascii_lowercase()
        };
        let in_pieces = |field, name| {
            let value = header.all(field).next()?.value();
            continuations::joined(value.get(..MAX_MIME_FIELD_BYTES).unwrap_or(value), name)
        };
        let has_file_name = disposition.is_some_and(|d| d.has_attribute("filename"));
        let joined = in_pieces("Content-Disposition", "filename")
            .or_else(|| in_pieces("Content-Type", "name").filter(|_| !has_file_name));
        Some(Self {
            media_type: keyword(media_type.as_deref()),
            disposition: keyword(disposition.map(|d| d.ctype())),
            given_name: text(joined.as_deref().or(parsed.and_then(|p| p.attachment_name()))),
            id: text(parsed.and_then(|p| p.content_id())),
            location: text(parsed.and_then(|p| p.content_location())),
            scope: Scope::default(),
            parsed_bytes: fields.len(),
            is_ambiguous,
            body: if lacks_header { raw } else { header.body() },
            encoding: keyword(parsed.and_then(|p| p.content_transfer_encoding())),
            parameters: parameters.iter().map(|p| (p.name.to_string(), p.value.to_string())).collect(),
            header,
        })
    }

    /// Returns a parameter of the Content-Type field.
    pub(crate) fn parameter(&self, name: &str) -> &str {
        let found = self.parameters.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
        found.map_or("", |(_, value)| value.trim_end())
    }

    /// Returns the decoded body. It stays encoded if its transfer encoding is unknown.
    pub(crate) fn content(&self, omissions: &mut Omissions) -> Cow<'a, [u8]> {
        let decoded = match self.encoding.as_str() {
            "" | "7bit" | "8bit" | "binary" => Some(self.body.into()),
            "base64" => base64(self.body, omissions).map(Cow::Owned),
            // mail-parser would take the "= 10" of a careless sender for an escape.
            "quoted-printable" => {
                // The line end of a last soft break belongs to the delimiter.
                let body = self.body.strip_suffix(b"=").unwrap_or(self.body);
                Some(decode_quoted_printable(body).into())
            }
            _ => None,
        };
        decoded.unwrap_or_else(|| {
            omissions.insert(Omission::Damaged);
            self.body.into()
        })
    }

    /// Returns the decoded text of all fields with this name, as one line.
    pub(crate) fn field_text(&self, name: &str, omissions: &mut Omissions) -> String {
        let values: Vec<_> = self.header.all(name).map(|f| f.value().trim_ascii()).collect();
        let mut value = values.join(&b' ');
        if value.len() > MAX_SHOWN_FIELD_BYTES {
            value.truncate(MAX_SHOWN_FIELD_BYTES);
            omissions.insert(Omission::Limit);
        }
        decode_field_text(&value).replace(is_deceptive, " ")
    }

    /// Returns the addresses in the first field of this name. One that is invalid or too long to show has none.
    pub(crate) fn addresses(&self, name: &str) -> Vec<String> {
        let value = self.header.all(name).next().map(|field| field.value());
        let value = value.filter(|value| value.len() <= MAX_SHOWN_FIELD_BYTES).unwrap_or_default();
        let list = sealane_message::address::parse(&String::from_utf8_lossy(value).replace(['\r', '\n'], ""))
            .map(|list| list.mailboxes.iter().map(ToString::to_string).collect());
        list.unwrap_or_default()
    }

    /// Returns the name under which the file with this index is saved.
    pub(crate) fn file_name(&self, index: usize) -> String {
        let name = safe_name(&self.given_name);
        if !name.is_empty() {
            return name;
        }
        let extension = match self.media_type.as_str() {
            "application/pdf" => "pdf",
            "application/rtf" | "text/rtf" => "rtf",
            "image/gif" => "gif",
            "image/jpeg" => "jpg",
            "image/png" => "png",
            "message/global" | "message/rfc822" => "eml",
            "text/calendar" => "ics",
            other if other.starts_with("text/") => "txt",
            _ => "bin",
        };
        format!("attachment-{}.{extension}", index + 1)
    }
}

/// Decodes base64, and skips characters outside its alphabet (RFC 2045 section 6.8).
fn base64(body: &[u8], omissions: &mut Omissions) -> Option<Vec<u8>> {
    let symbols = body.iter().filter(|b| b.is_ascii_alphanumeric() || b"+/=".contains(b));
    let decoded = base64_decode(body);
    if decoded.is_none() || !symbols.clone().count().is_multiple_of(4) {
        omissions.insert(Omission::Damaged);
    }
    decoded.or_else(|| base64_decode(&symbols.copied().collect::<Vec<_>>()))
}

/// Whether a character can break a line or reorder the text around it, and so disguise a name.
fn is_deceptive(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Makes a sender's file name safe to save (RFC 6266 section 4.3): it has no path, is not hidden,
/// and keeps its extension if it has to be shortened.
pub(crate) fn safe_name(given: &str) -> String {
    let name = given.rsplit(['/', '\\']).next().unwrap_or_default();
    let name = name.replace(|c: char| is_deceptive(c) || "<>:\"|?*".contains(c), "_");
    let name = &name[name.ceil_char_boundary(name.len().saturating_sub(MAX_NAME_BYTES))..];
    name.trim_matches(|c: char| c == '.' || c.is_whitespace()).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_name_has_no_path_and_cannot_hide_its_extension() {
        for (given, expected) in [
            ("../../.profile", "profile"),
            ("C:\\Users\\a\\b.txt. ", "b.txt"),
            ("a\u{202e}fdp.exe", "a_fdp.exe"),
            ("a\"\r\nb.txt", "a___b.txt"),
            ("..", ""),
        ] {
            assert_eq!(safe_name(given), expected);
        }
        let long = safe_name(&format!("{}x.pdf", "ü".repeat(300)));
        assert!(long.len() <= MAX_NAME_BYTES && long.ends_with("üx.pdf"));
    }
}
