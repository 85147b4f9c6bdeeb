//! SMTP TLS reports (RFC 8460): parses `_smtp._tls` records, and writes and reads reports. No I/O.
#![forbid(unsafe_code)]

mod json;
mod message;
mod read;
mod record;

pub use message::{compressed, message};
pub use read::{Limit, ReadError, read};
pub use record::{addresses, destinations, web_addresses};

use sealane_records::v1;

/// One day in seconds.
const DAY_SECONDS: i64 = 86_400;

/// A report on one day's TLS sessions with one domain.
#[derive(Debug, Clone, Copy)]
pub struct Report<'a> {
    /// The counts of successful and failed sessions, by policy.
    pub sessions: &'a v1::TlsSessions,
    /// The reported day, in UTC days since 1970.
    pub day: u32,
    /// The report id, which is the same for every copy of the report.
    pub id: &'a str,
    /// Our host or domain name, as the report's submitter.
    pub submitter: &'a str,
}

impl Report<'_> {
    /// Returns the first and last second of the reported day, in seconds since 1970.
    fn range(&self) -> (i64, i64) {
        let begin = i64::from(self.day) * DAY_SECONDS;
        (begin, begin + DAY_SECONDS - 1)
    }

    fn contact(&self) -> String {
        format!("postmaster@{}", self.submitter)
    }
}
