//! Aggregate reports that mail servers send each other once a day: on TLS (RFC 8460) and on DMARC
//! (RFC 9990). No I/O.
//!
//! ```text
//!  counts ─▶ tls::message, dmarc::message ─▶ mail ─▶ a message with a gzipped attachment
//!  a message ─▶ attachment: find, unpack ─▶ tls::read, dmarc::read ─▶ records
//! ```
//!
//! Anybody can send a report, so every size is bounded, and all text is made printable.
//!
//! mail-auth has the format of DMARC reports too. We use quick-xml directly, because that reader has no
//! limit on parts, depth or rows, goes by media types, and refuses several public samples of real
//! reporters.
#![forbid(unsafe_code)]

mod attachment;
pub mod dmarc;
mod entity;
mod error;
mod mail;
mod names;
pub mod tls;
mod uri;

pub use error::{Limit, ReadError};
pub use names::registered_domain;
pub use uri::{addresses, web_addresses};

use sealane_types::DAY_SECONDS;

/// A report on one day and one domain, whose `counts` depend on its kind.
#[derive(Debug)]
pub struct Report<'a, Counts> {
    /// What was counted.
    pub counts: &'a Counts,
    /// The reported day, in UTC days since 1970.
    pub day: u32,
    /// The report id, of letters and digits. It is the same for every copy of the report.
    pub id: &'a str,
    /// Our host or domain name, as the report's submitter.
    pub submitter: &'a str,
}

impl<Counts> Report<'_, Counts> {
    /// Returns the first and last second of the reported day, in seconds since 1970.
    fn range(&self) -> (i64, i64) {
        let begin = i64::from(self.day) * DAY_SECONDS.cast_signed();
        (begin, begin + DAY_SECONDS.cast_signed() - 1)
    }

    fn contact(&self) -> String {
        format!("postmaster@{}", self.submitter)
    }
}
