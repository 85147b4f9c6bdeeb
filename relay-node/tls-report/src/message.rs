//! Packages a report for mail (RFC 8460 section 5.3) and for HTTPS (section 5.4).
use crate::{Report, json};
use data_encoding::BASE64;
use flate2::{Compression, write::GzEncoder};
use jiff::Timestamp;
use sealane_types::{Mailbox, sanitize};
use std::io::Write;

/// Maximum bytes of any line, and of a Base64 line (RFC 2045 section 6.8).
const MAX_LINE_BYTES: usize = 900;
const BASE64_LINE_BYTES: usize = 76;

fn gzip(text: &str) -> std::io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(text.as_bytes())?;
    encoder.finish()
}

/// Returns the gzipped report, of the media type `application/tlsrpt+gzip`.
pub fn compressed(report: &Report<'_>) -> std::io::Result<Vec<u8>> {
    gzip(&json::text(report))
}

/// Returns the report as a 7-bit mail message. `now` is in seconds since 1970.
pub fn message(report: &Report<'_>, to: &[Mailbox], now: i64) -> std::io::Result<String> {
    let (begin, end) = report.range();
    let (id, submitter, domain) = (report.id, report.submitter, &report.sessions.domain);
    let date = Timestamp::from_second(now).unwrap_or(Timestamp::UNIX_EPOCH);
    let date = date.strftime("%a, %d %b %Y %H:%M:%S +0000");
    let to: Vec<String> = to.iter().map(|m| format!("<{m}>")).collect();
    let compressed = BASE64.encode(&compressed(report)?);
    // "=_" cannot occur in Base64 or quoted-printable text (RFC 2045 section 6.7).
    let boundary = format!("=_{id}");
    let mut lines = vec![
        format!("From: TLS reports <tls-reports@{submitter}>"),
        format!("To: {}", to.join(",\r\n ")),
        format!("Subject: Report Domain: {domain}"),
        format!(" Submitter: {submitter}"),
        format!(" Report-ID: <{id}@{submitter}>"),
        format!("Date: {date}"),
        format!("Message-ID: <{id}@{submitter}>"),
        format!("TLS-Report-Domain: {domain}"),
        format!("TLS-Report-Submitter: {submitter}"),
        // The report may be about a bad certificate that would block its delivery (RFC 8689 section
        // 5).
        "TLS-Required: No".to_owned(),
        "Auto-Submitted: auto-generated".to_owned(),
        "MIME-Version: 1.0".to_owned(),
        "Content-Type: multipart/report; report-type=\"tlsrpt\";".to_owned(),
        format!(" boundary=\"{boundary}\""),
        String::new(),
        format!("--{boundary}"),
        "Content-Type: text/plain; charset=us-ascii".to_owned(),
        String::new(),
        format!("This is a report about TLS sessions with the mail servers of {domain}."),
        format!(
            "It comes from {submitter}, which sent mail there. {domain} asks for such reports in DNS."
        ),
        String::new(),
        format!("--{boundary}"),
        "Content-Type: application/tlsrpt+gzip".to_owned(),
        "Content-Transfer-Encoding: base64".to_owned(),
        "Content-Disposition: attachment;".to_owned(),
        format!(" filename=\"{submitter}!{domain}!{begin}!{end}!{id}.json.gz\""),
        String::new(),
    ];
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
    Ok(out)
}
