//! Attachments.
use super::{
    fields::{self, one_line},
    text,
};
use crate::{Error, raw, request::Attachment};
use mail_builder::headers::{Header, content_type::ContentType};

/// Maximum bytes of a file name, a media type and a Content-ID.
const MAX_PARAMETER_BYTES: usize = 900;
const BINARY: &str = "application/octet-stream";
const MESSAGE: &str = "message/rfc822";

/// The media types that mail programs display or act upon, for files that come without one.
const MEDIA_TYPES: [(&str, &str); 10] = [
    ("csv", "text/csv"),
    ("eml", MESSAGE),
    ("gif", "image/gif"),
    ("html", "text/html"),
    ("ics", "text/calendar"),
    ("jpeg", "image/jpeg"),
    ("jpg", "image/jpeg"),
    ("pdf", "application/pdf"),
    ("png", "image/png"),
    ("txt", "text/plain"),
];

pub(super) fn write(out: &mut Vec<u8>, file: Attachment) -> Result<(), Error> {
    let name = one_line("FileName", &file.file_name, MAX_PARAMETER_BYTES)?;
    let media_type = match &file.content_type {
        Some(given) => checked_media_type(given)?,
        None => guessed_media_type(name),
    };
    let disposition = if file.is_inline { "inline" } else { "attachment" };
    let start = b"Content-Disposition: ";
    out.extend_from_slice(start);
    let disposition = ContentType::new(disposition).attribute("filename", name);
    disposition.write_header(out, start.len());
    if let Some(id) = &file.content_id {
        out.extend_from_slice(format!("Content-ID: <{}>\r\n", content_id(id)?).as_bytes());
    }
    if let Some(text) = &file.description {
        fields::unstructured(out, "ContentDescription", "Content-Description", text)?;
    }
    // Composite types must not be encoded (RFC 2045 section 6.4). One that needs an encoding is
    // attached as a plain file.
    let lower = media_type.to_ascii_lowercase();
    if lower.starts_with(MESSAGE) {
        let message = raw::with_crlf(file.content.clone());
        if text::needs_no_encoding(&message) {
            out.extend_from_slice(format!("Content-Type: {MESSAGE}\r\n\r\n").as_bytes());
            out.extend_from_slice(&message);
            return Ok(());
        }
    }
    let is_composite = lower.starts_with("message/") || lower.starts_with("multipart/");
    let media_type = if is_composite { BINARY } else { media_type };
    out.extend_from_slice(format!("Content-Type: {media_type}\r\n").as_bytes());
    text::write_base64(out, &file.content);
    Ok(())
}

/// Checks `type/subtype`, which parameters may follow.
fn checked_media_type(given: &str) -> Result<&str, Error> {
    let given = one_line("ContentType", given, MAX_PARAMETER_BYTES)?;
    let essence = given.split_once(';').map_or(given, |(essence, _)| essence);
    let (kind, subtype) = essence.trim_end().split_once('/').unwrap_or_default();
    // The characters of RFC 6838 section 4.2.
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&b);
    let is_name = |name: &str| !name.is_empty() && name.bytes().all(is_allowed);
    if given.is_ascii() && is_name(kind) && is_name(subtype) {
        Ok(given)
    } else {
        let problem = "must be a media type such as application/pdf";
        Err(Error::invalid("ContentType", problem))
    }
}

fn guessed_media_type(file_name: &str) -> &'static str {
    let (_, extension) = file_name.rsplit_once('.').unwrap_or_default();
    let mut known = MEDIA_TYPES.into_iter();
    let found = known.find(|(known, _)| known.eq_ignore_ascii_case(extension));
    found.map_or(BINARY, |(_, media_type)| media_type)
}

/// Returns a Content-ID without its angle brackets, which are optional.
fn content_id(given: &str) -> Result<&str, Error> {
    let given = one_line("ContentId", given, MAX_PARAMETER_BYTES)?;
    let inner = given.strip_prefix('<').and_then(|id| id.strip_suffix('>'));
    let id = inner.unwrap_or(given);
    let is_allowed = |b: u8| b.is_ascii_graphic() && !matches!(b, b'<' | b'>');
    if !id.is_empty() && id.bytes().all(is_allowed) {
        Ok(id)
    } else {
        Err(Error::invalid("ContentId", "must be ASCII without spaces"))
    }
}
