//! SMTP TLS reports (RFC 8460).
mod json;
mod read;
mod record;

pub(crate) use read::MAX_DOMAINS;
pub use read::read;
pub use record::destinations;

use crate::{
    Report,
    mail::{Contents, compose, gzip},
};
use sealane_records::v1::TlsSessions;
use sealane_types::Mailbox;
use std::io;

/// The media type of a [`compressed`] report (section 6.5).
pub const MEDIA_TYPE: &str = "application/tlsrpt+gzip";

/// Returns the gzipped report.
pub fn compressed(report: &Report<'_, TlsSessions>) -> io::Result<Vec<u8>> {
    gzip(&json::text(report))
}

/// Returns the report as a 7-bit mail message. `now` is in seconds since 1970.
pub fn message(report: &Report<'_, TlsSessions>, to: &[Mailbox], now: i64) -> io::Result<String> {
    let submitter = report.submitter;
    let domain = &report.counts.domain;
    let contents = Contents {
        domain,
        from: format!("TLS reports <tls-reports@{submitter}>"),
        fields: vec![
            format!("TLS-Report-Domain: {domain}"),
            format!("TLS-Report-Submitter: {submitter}"),
            // The report may be about a bad certificate that would block its delivery (RFC 8689
            // section 5).
            "TLS-Required: No".to_owned(),
        ],
        multipart: "multipart/report; report-type=\"tlsrpt\"",
        text: [
            format!("This is a report about TLS sessions with the mail servers of {domain}."),
            format!("It comes from {submitter}, which sent mail there. {domain} asks for such reports in DNS."),
        ],
        media_type: MEDIA_TYPE,
        extension: "json.gz",
        compressed: compressed(report)?,
    };
    Ok(compose(report, contents, to, now))
}
