//! Why a report could not be read.
use crate::{
    attachment::{MAX_DEPTH, MAX_FORWARDS, MAX_PARTS},
    dmarc::{MAX_RECORDS, MAX_REPORTS, MAX_XML_DEPTH},
    tls::MAX_DOMAINS,
};

/// Why no report could be read from a message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The message contains no report.
    #[error("it has no part that holds a report")]
    NoReport,
    /// The report cannot be decompressed.
    #[error("its report cannot be decompressed: {0}")]
    Decompression(String),
    /// The report does not have the form that its RFC gives.
    #[error("its report is invalid: {0}")]
    Invalid(String),
    /// No report was found within the limits.
    #[error(transparent)]
    Limit(#[from] Limit),
}

/// A limit that a message exceeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Limit {
    /// The size of the whole message.
    #[error("it is larger than 16 MiB")]
    Size,
    /// The number of MIME parts, at all levels together.
    #[error("it has more than {MAX_PARTS} parts")]
    Parts,
    /// The nesting depth of MIME parts.
    #[error("it has more than {MAX_DEPTH} levels of parts")]
    Depth,
    /// The nesting depth of forwarded messages.
    #[error("it was forwarded as an attachment more than {MAX_FORWARDS} times")]
    Forwards,
    /// The size of a header field that describes the report.
    #[error("it has a header field of more than 2 KiB")]
    Field,
    /// The number of domains in a report.
    #[error("its report is about more than {MAX_DOMAINS} domains")]
    Domains,
    /// The size of the decompressed report, whose limit in MiB is given.
    #[error("its report is larger than {0} MiB")]
    Unpacked(usize),
    /// The number of records in a DMARC report.
    #[error("its report has more than {MAX_RECORDS} records")]
    Records,
    /// The nesting depth of XML elements.
    #[error("its report has more than {MAX_XML_DEPTH} levels of elements")]
    XmlDepth,
    /// The number of DMARC reports in one message.
    #[error("it has more than {MAX_REPORTS} reports")]
    Reports,
}
