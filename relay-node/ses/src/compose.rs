//! Composes the message for Simple content.
//!
//! ```text
//!  multipart/mixed ─┬─ multipart/related ─┬─ multipart/alternative ─┬─ text/plain
//!                   └─ attachments        └─ inline attachments     └─ text/html
//! ```
//!
//! A multipart that would have only one part is left out. mail-builder encodes the fields and the
//! bodies. Its message builder is not used, because that reads the clock, and writes some values
//! without checking them.
mod attachment;
mod fields;
mod structured;
mod text;

use crate::{
    Error,
    request::{Attachment, Simple},
};

/// The start of every delimiter line. `=_` occurs neither in quoted-printable nor in Base64 (RFC
/// 2045 section 6.7), and content that contains it is always encoded.
const DELIMITER: &str = "--=_";
/// Maximum number of attachments, which is that of MIME parts in SES.
const MAX_ATTACHMENTS: usize = 500;

/// Appends the remaining header fields and the body to the address fields in `out`.
pub(crate) fn compose(out: &mut Vec<u8>, simple: Simple) -> Result<(), Error> {
    if simple.attachments.len() > MAX_ATTACHMENTS {
        let problem = format!("may have at most {MAX_ATTACHMENTS} items");
        return Err(Error::invalid("Attachments", &problem));
    }
    fields::unstructured(out, "Subject", "Subject", &simple.subject)?;
    structured::check_unique(&simple.headers)?;
    for header in &simple.headers {
        fields::custom(out, header)?;
    }
    out.extend_from_slice(b"MIME-Version: 1.0\r\n");
    let has_html = simple.html.is_some();
    let (related, attached): (Vec<_>, Vec<_>) =
        simple.attachments.into_iter().partition(|a| has_html && a.is_inline && a.content_id.is_some());
    let root = match (simple.text, simple.html) {
        (Some(text), Some(html)) => {
            let parts = vec![Part::Text("plain", text), Part::Text("html", html)];
            Part::Multipart("alternative", parts)
        }
        (None, Some(html)) => Part::Text("html", html),
        (text, None) => Part::Text("plain", text.unwrap_or_default()),
    };
    let message = root.with("related", related).with("mixed", attached);
    message.write(out)
}

/// A MIME entity. The first value of a text or a multipart is its subtype.
enum Part {
    Text(&'static str, String),
    Attachment(Attachment),
    Multipart(&'static str, Vec<Part>),
}

impl Part {
    /// Returns a multipart of this part and the `attachments`, or only this part if there are none.
    fn with(self, subtype: &'static str, attachments: Vec<Attachment>) -> Self {
        if attachments.is_empty() {
            return self;
        }
        let mut parts = vec![self];
        parts.extend(attachments.into_iter().map(Self::Attachment));
        Self::Multipart(subtype, parts)
    }

    fn write(self, out: &mut Vec<u8>) -> Result<(), Error> {
        match self {
            Self::Text(subtype, content) => text::write(out, subtype, content),
            Self::Attachment(file) => attachment::write(out, file)?,
            Self::Multipart(subtype, parts) => {
                let mut field = format!("Content-Type: multipart/{subtype}; boundary=\"=_{subtype}\"");
                // RFC 2387 section 3.1 requires the type of the root part.
                match (subtype, parts.first()) {
                    ("related", Some(Self::Text(..))) => field.push_str(";\r\n type=\"text/html\""),
                    ("related", _) => field.push_str(";\r\n type=\"multipart/alternative\""),
                    _ => {}
                }
                out.extend_from_slice(field.as_bytes());
                out.extend_from_slice(b"\r\n");
                // The CRLF before the first delimiter also ends the header.
                for part in parts {
                    out.extend_from_slice(format!("\r\n{DELIMITER}{subtype}\r\n").as_bytes());
                    part.write(out)?;
                }
                out.extend_from_slice(format!("\r\n{DELIMITER}{subtype}--\r\n").as_bytes());
            }
        }
        Ok(())
    }
}
