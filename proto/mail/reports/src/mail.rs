//! Packages a report for mail (RFC 8460 section 5.3, RFC 9990 section 3.5.2).
use crate::Report;
use data_encoding::BASE64;
use flate2::{Compression, write::GzEncoder};
use jiff::Timestamp;
use sealane_types::{Mailbox, sanitize};
use std::io::Write;

/// Maximum bytes of any line, and of a Base64 line (RFC 2045 section 6.8).
const MAX_LINE_BYTES: usize = 900;
const BASE64_LINE_BYTES: usize = 76;

pub(crate) fn gzip(text: &str) -> std::io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(text.as_bytes())?;
    encoder.finish()
}

/// What differs between the messages of the two kinds of report.
pub(crate) struct Contents<'a> {
    /// The domain that the report is about.
    pub(crate) domain: &'a str,
    /// The value of From.
    pub(crate) from: String,
    /// Further header fields.
    pub(crate) fields: Vec<String>,
    /// The media type of the message.
    pub(crate) multipart: &'static str,
    /// The lines of the part for people.
    pub(crate) text: [String; 2],
    /// The media type of the attachment, the extension of its name, and its content.
    pub(crate) media_type: &'static str,
    pub(crate) extension: &'static str,
    pub(crate) compressed: Vec<u8>,
}

/// Returns a 7-bit mail message. `now` is in seconds since 1970.
pub(crate) fn compose<Counts>(report: &Report<'_, Counts>, contents: Contents<'_>, to: &[Mailbox], now: i64) -> String {
    let (begin, end) = report.range();
    let id = report.id;
    let submitter = report.submitter;
    let domain = contents.domain;
    let date = Timestamp::from_second(now).unwrap_or(Timestamp::UNIX_EPOCH);
    let date = date.strftime("%a, %d %b %Y %H:%M:%S +0000");
    let to: Vec<String> = to.iter().map(|m| format!("<{m}>")).collect();
    let compressed = BASE64.encode(&contents.compressed);
    let extension = contents.extension;
    // "=_" cannot occur in Base64 or quoted-printable text (RFC 2045 section 6.7).
    let boundary = format!("=_{id}");
    let mut lines = vec![
        format!("From: {}", contents.from),
        format!("To: {}", to.join(",\r\n ")),
        format!("Subject: Report Domain: {domain}"),
        format!(" Submitter: {submitter}"),
        format!(" Report-ID: <{id}@{submitter}>"),
        format!("Date: {date}"),
        format!("Message-ID: <{id}@{submitter}>"),
    ];
    lines.extend(contents.fields);
    lines.extend([
        "Auto-Submitted: auto-generated".to_owned(),
        "MIME-Version: 1.0".to_owned(),
        format!("Content-Type: {};", contents.multipart),
        format!(" boundary=\"{boundary}\""),
        String::new(),
        format!("--{boundary}"),
        "Content-Type: text/plain; charset=us-ascii".to_owned(),
        String::new(),
    ]);
    lines.extend(contents.text);
    lines.extend([
        String::new(),
        format!("--{boundary}"),
        format!("Content-Type: {}", contents.media_type),
        "Content-Transfer-Encoding: base64".to_owned(),
        "Content-Disposition: attachment;".to_owned(),
        format!(" filename=\"{submitter}!{domain}!{begin}!{end}!{id}.{extension}\""),
        String::new(),
    ]);
    let mut rest = compressed.as_str();
    while !rest.is_empty() {
        let (line, more) = rest.split_at(rest.len().min(BASE64_LINE_BYTES));
        lines.push(line.to_owned());
        rest = more;
    }
    lines.push(format!("--{boundary}--"));
    let mut out = String::new();
    for line in lines.iter().flat_map(|line| line.split("\r\n")) {
        out.push_str(&sanitize(line.as_bytes(), MAX_LINE_BYTES));
        out.push_str("\r\n");
    }
    out
}
