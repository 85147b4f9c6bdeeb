//! DMARC aggregate reports (RFC 9990).
mod read;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod write;
mod xml;

pub(crate) use read::MAX_REPORTS;
pub use read::{read, read_file};
pub(crate) use xml::{MAX_RECORDS, MAX_XML_DEPTH};

use crate::{
    Limit, ReadError, Report,
    mail::{Contents, compose, gzip},
};
use sealane_records::v1::{DmarcCounts, unread_reports::Cause};
use sealane_types::Mailbox;
use std::io;

/// Returns the report as a 7-bit mail message. `now` is in seconds since 1970.
pub fn message(report: &Report<'_, DmarcCounts>, to: &[Mailbox], now: i64) -> io::Result<String> {
    let submitter = report.submitter;
    let domain = &report.counts.domain;
    let contents = Contents {
        domain,
        from: format!("DMARC reports <dmarc-reports@{submitter}>"),
        fields: vec!["Precedence: bulk".to_owned()],
        multipart: "multipart/mixed",
        text: [
            format!("This is a DMARC aggregate report about mail in the name of {domain}."),
            format!("It comes from {submitter}, which received that mail. {domain} asks for such reports in DNS."),
        ],
        media_type: "application/gzip",
        extension: "xml.gz",
        compressed: gzip(&write::text(report))?,
    };
    Ok(compose(report, contents, to, now))
}

/// Whether a message with this Subject is an aggregate report of either kind. Some reporters write
/// words before the form that the RFCs give.
pub fn is_report_subject(subject: &[u8]) -> bool {
    const WORDS: &[u8] = b"Report Domain:";
    const MAX_START: usize = 32;
    let mut starts = subject.windows(WORDS.len()).take(MAX_START);
    starts.any(|start| start.eq_ignore_ascii_case(WORDS))
}

/// Returns the cause under which a message that could not be read is counted.
pub fn cause(error: &ReadError) -> Cause {
    match error {
        ReadError::NoReport => Cause::NoReport,
        ReadError::Decompression(_) => Cause::Damaged,
        ReadError::Invalid(_) | ReadError::Limit(Limit::XmlDepth) => Cause::Invalid,
        ReadError::Limit(_) => Cause::TooLarge,
    }
}
