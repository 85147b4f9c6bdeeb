//! A message or one of its parts, read one level at a time (RFC 2045, RFC 2046).
//!
//! mail-parser reads the values of fields and undoes transfer encodings, but is never given a whole
//! message: it has no limit on depth, parts or fields, recurses over nested messages, and takes
//! quadratic time for some multiparts and field values.
use crate::Limit;
use mail_parser::{MessageParser, MimeHeaders, parsers::MessageStream};
use sealane_message::multipart;
use std::borrow::Cow;

/// Maximum bytes of a parsed field. The longest real ones hold two domain names and a report id.
const MAX_FIELD_BYTES: usize = 2 << 10;
/// The fields that are parsed. Of several with the same name, the last one counts.
const FIELDS: [&str; 6] = [
    "Content-Type",
    "Content-Disposition",
    "Content-Transfer-Encoding",
    "Subject",
    "TLS-Report-Domain",
    "TLS-Report-Submitter",
];

/// What a header tells about a report. Absent values are empty.
#[derive(Debug, Clone, Default)]
pub(crate) struct Header {
    /// The top-level media type, in lower case.
    pub(crate) media_type: String,
    /// The media subtype, in lower case.
    pub(crate) subtype: String,
    pub(crate) boundary: String,
    pub(crate) file_name: String,
    pub(crate) subject: String,
    pub(crate) report_domain: String,
    pub(crate) report_submitter: String,
    /// The transfer encoding, in lower case.
    encoding: String,
}

/// A header and its body. Lines end in CRLF or LF.
pub(crate) struct Entity<'a> {
    pub(crate) header: Header,
    /// Set if a field was skipped because it was too long.
    pub(crate) exceeded: Option<Limit>,
    body: &'a [u8],
}

impl<'a> Entity<'a> {
    pub(crate) fn parse(raw: &'a [u8]) -> Self {
        let mut fields: [&[u8]; FIELDS.len()] = Default::default();
        let mut exceeded = None;
        let header = sealane_message::Header::parse(raw);
        for field in header.fields() {
            let mut slots = FIELDS.iter().zip(&mut fields);
            match slots.find(|(wanted, _)| field.is(wanted)) {
                Some(_) if field.raw().len() > MAX_FIELD_BYTES => exceeded = Some(Limit::Field),
                Some((_, slot)) => *slot = field.raw(),
                None => {}
            }
        }
        Self { header: Header::parse(&fields).unwrap_or_default(), exceeded, body: header.body() }
    }

    /// Returns the body without its transfer encoding, or as it is if that cannot be undone.
    pub(crate) fn decoded(&self) -> Cow<'a, [u8]> {
        let mut stream = MessageStream::new(self.body);
        let (end, decoded) = match &*self.header.encoding {
            "base64" => stream.decode_base64_mime(b""),
            "quoted-printable" => stream.decode_quoted_printable_mime(b""),
            _ => return self.body.into(),
        };
        // This is how mail-parser reports a failure.
        if end == usize::MAX { self.body.into() } else { decoded }
    }

    /// Returns the parts of a multipart. The closing delimiter may be missing.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &'a [u8]> {
        multipart::parts(self.body, self.header.boundary.trim_end()).map(|(part, _)| part)
    }
}

impl Header {
    fn parse(fields: &[&[u8]]) -> Option<Self> {
        let mut text = Vec::new();
        for field in fields.iter().filter(|field| !field.is_empty()) {
            text.extend_from_slice(field.trim_ascii());
            text.extend_from_slice(b"\r\n");
        }
        text.extend_from_slice(b"\r\n");
        let parsed = MessageParser::default().parse_headers(&text)?;
        let content_type = parsed.content_type();
        let owned = |value: Option<&str>| value.unwrap_or_default().to_owned();
        let lower = |value: Option<&str>| value.unwrap_or_default().to_ascii_lowercase();
        let field = |name: &'static str| owned(parsed.header(name).and_then(|v| v.as_text()));
        Some(Self {
            media_type: lower(content_type.map(|t| t.ctype())),
            subtype: lower(content_type.and_then(|t| t.subtype())),
            boundary: owned(content_type.and_then(|t| t.attribute("boundary"))),
            file_name: owned(parsed.attachment_name()),
            subject: owned(parsed.subject()),
            report_domain: field("TLS-Report-Domain"),
            report_submitter: field("TLS-Report-Submitter"),
            encoding: lower(parsed.content_transfer_encoding()),
        })
    }
}
