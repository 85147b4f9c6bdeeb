//! The MIME form of a mail.
//!
//! mail-builder encodes the fields and the bodies. Its message builder is not used, because that
//! reads the clock for boundaries, and chooses the encoding of attachments, which programs that read
//! offers expect in Base64.
use crate::{ComposedMail, composed_mail::printable, date};
use mail_builder::{
    encoders::{Base64Encoder, QuotedPrintableEncoder},
    headers::{Header, address::Address, raw::Raw, text::Text},
};

/// The boundaries. `=_` occurs neither in quoted-printable nor in Base64 (RFC 2045 section 6.7).
pub(crate) const MIXED: &str = "=_sealane";
const ALTERNATIVE: &str = "=_alternative";
/// The maximum length of a line without its CRLF, in bytes (RFC 2045 section 2.7).
const MAX_LINE_BYTES: usize = 998;

/// The header fields that a mail gets from whoever sends it.
#[derive(Debug, Clone, Copy)]
pub struct Heading<'a> {
    /// The address for the From field. The organisation becomes its display name.
    pub from: &'a str,
    /// The address for the To field.
    pub to: &'a str,
    /// The Message-ID, without angle brackets.
    pub message_id: &'a str,
    /// The time for the Date field, in seconds since 1970.
    pub date: u64,
    /// Further fields, whose values are short and need no encoding.
    pub fields: &'a [(&'static str, String)],
}

impl ComposedMail {
    /// Writes the whole mail, with CRLF line ends.
    pub fn write(&self, heading: &Heading<'_>) -> Vec<u8> {
        let mut out = self.author_field(heading.from);
        field(&mut out, "To", heading.to);
        out.extend(self.subject_field());
        field(&mut out, "Date", &date::for_header(heading.date));
        field(&mut out, "Message-ID", &format!("<{}>", heading.message_id));
        // Autoresponders must ignore this mail (RFC 3834 section 5). Exchange has a field of its own.
        field(&mut out, "Auto-Submitted", "auto-generated");
        field(&mut out, "X-Auto-Response-Suppress", "OOF, AutoReply");
        for (name, value) in heading.fields {
            field(&mut out, name, value);
        }
        field(&mut out, "MIME-Version", "1.0");
        let is_report = !self.disposition.is_empty();
        if self.attachments.is_empty() && !is_report {
            out.extend(self.readable_part());
            return out;
        }
        multipart(&mut out, if is_report { "report; report-type=disposition-notification" } else { "mixed" }, MIXED);
        delimiter(&mut out, MIXED, "");
        out.extend(self.readable_part());
        if is_report {
            delimiter(&mut out, MIXED, "");
            out.extend_from_slice(b"Content-Type: message/disposition-notification\r\n\r\n");
            self.disposition.iter().for_each(|(name, value)| field(&mut out, name, value));
        }
        for (name, content) in &self.attachments {
            delimiter(&mut out, MIXED, "");
            let media_type = if name.ends_with(".txt") { "text/plain" } else { "application/octet-stream" };
            attachment(&mut out, name, media_type, content);
        }
        delimiter(&mut out, MIXED, "--");
        out
    }

    /// Returns the From field for `address`, with its line end.
    pub fn author_field(&self, address: &str) -> Vec<u8> {
        let is_daemon = address.starts_with("MAILER-DAEMON@");
        let name = self.organisation.as_deref();
        let mut out = Vec::new();
        match name.or(is_daemon.then_some(&self.daemon_name)) {
            Some(name) => {
                out.extend_from_slice(b"From: ");
                let column = out.len();
                Address::new_address(Some(name), printable(address)).write_header(&mut out, column);
            }
            None => field(&mut out, "From", address),
        }
        out
    }

    /// Returns the Subject field, with its line end.
    pub fn subject_field(&self) -> Vec<u8> {
        let mut out = b"Subject: ".to_vec();
        let column = out.len();
        let subject = self.subject.as_str();
        // `Text` would also encode a subject that is merely long, and hide it from simple filters.
        if subject.is_ascii() && !subject.contains("=?") {
            Raw::new(subject).write_header(&mut out, column);
        } else {
            Text::new(subject).write_header(&mut out, column);
        }
        out
    }

    /// Returns the `multipart/alternative` entity with the plain text and the HTML, including its
    /// Content-Type field.
    pub fn readable_part(&self) -> Vec<u8> {
        let mut out = Vec::new();
        field(&mut out, "Content-Language", self.language.tag());
        multipart(&mut out, "alternative", ALTERNATIVE);
        for (subtype, content) in [("plain", self.text()), ("html", self.html())] {
            delimiter(&mut out, ALTERNATIVE, "");
            text_part(&mut out, subtype, &content);
        }
        delimiter(&mut out, ALTERNATIVE, "--");
        out
    }
}

pub(crate) fn field(out: &mut Vec<u8>, name: &str, value: &str) {
    out.extend_from_slice(format!("{name}: {}\r\n", printable(value)).as_bytes());
}

pub(crate) fn multipart(out: &mut Vec<u8>, subtype: &str, boundary: &str) {
    let value = format!("multipart/{subtype}; boundary=\"{boundary}\"");
    field(out, "Content-Type", &value);
}

/// Writes a delimiter line. The CRLF before it also ends the header of a multipart.
pub(crate) fn delimiter(out: &mut Vec<u8>, boundary: &str, suffix: &str) {
    out.extend_from_slice(format!("\r\n--{boundary}{suffix}\r\n").as_bytes());
}

pub(crate) fn text_part(out: &mut Vec<u8>, subtype: &str, text: &str) {
    let content_type = format!("text/{subtype}; charset=utf-8");
    field(out, "Content-Type", &content_type);
    // Without `=`, a text can imitate neither a boundary nor the name of an attachment.
    let is_plain = |line: &str| line.is_ascii() && line.len() <= MAX_LINE_BYTES && !line.contains('=');
    let with_crlf = text.replace('\n', "\r\n");
    if text.lines().all(is_plain) {
        out.extend_from_slice(b"\r\n");
        out.extend_from_slice(with_crlf.as_bytes());
    } else {
        out.extend_from_slice(b"Content-Transfer-Encoding: quoted-printable\r\n\r\n");
        let encoder = QuotedPrintableEncoder::new().preserve_line_breaks();
        encoder.encode_into(with_crlf.as_bytes(), out);
    }
}

/// Writes a file. Its `name` may be any text of up to 255 bytes.
pub(crate) fn attachment(out: &mut Vec<u8>, name: &str, media_type: &str, content: &[u8]) {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
    let ascii = name.replace(|c: char| !is_plain(c) && c != ' ', "_");
    field(out, "Content-Type", &format!("{media_type}; name=\"{ascii}\""));
    field(out, "Content-Transfer-Encoding", "base64");
    let parameter = if ascii == name {
        format!("filename=\"{name}\"")
    } else {
        // RFC 2231 section 4.
        let encode = |byte: u8| {
            if is_plain(byte.into()) { char::from(byte).to_string() } else { format!("%{byte:02X}") }
        };
        format!("filename*=UTF-8''{}", name.bytes().map(encode).collect::<String>())
    };
    out.extend_from_slice(format!("Content-Disposition: attachment; {parameter}\r\n\r\n").as_bytes());
    Base64Encoder::new().wrap_lines().encode_into(content, out);
}
