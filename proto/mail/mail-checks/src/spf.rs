//! The Sender Policy Framework (RFC 7208): whether a domain lets a client send its mail.
//!
//! ```text
//!  TXT records ──▶ record: syntax ──▶ evaluation: check_host(), DNS, limits ──▶ SpfResult
//!                     └──────────────────┴──▶ macros: from a domain-spec to a name
//! ```
//!
//! mail-auth has an evaluator too. This one is ours because that one disagrees with about a quarter
//! of the public RFC 7208 test suite, on ordinary records as well (nested `include`, `ptr`, two
//! records, void lookups), and because it sends its queries through a resolver of its own.
//! `tests/senders/spf_suite.rs` runs that suite against this module.
//!
//! The `exp` modifier is checked for syntax only. Nothing shows the explanation, so it is not
//! fetched.
mod evaluation;
mod macros;
mod record;

pub(crate) use evaluation::check_host;

use std::net::IpAddr;

/// Whether a TXT record is a well-formed SPF record.
pub(crate) fn is_valid_record(txt: &[u8]) -> bool {
    record::terms(txt).is_some_and(|terms| record::Record::parse(terms).is_ok())
}

/// The result of an evaluation (RFC 7208 section 2.6).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpfResult {
    None,
    Neutral,
    Pass,
    Fail,
    SoftFail,
    TempError,
    PermError,
}

impl SpfResult {
    /// The keyword in Authentication-Results (RFC 8601 section 2.7.2).
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Neutral => "neutral",
            Self::Pass => "pass",
            Self::Fail => "fail",
            Self::SoftFail => "softfail",
            Self::TempError => "temperror",
            Self::PermError => "permerror",
        }
    }
}

/// The arguments that stay the same through `include` and `redirect` (RFC 7208 section 4.1).
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sender<'a> {
    /// The client's address. An IPv4 client must not be given as an IPv4-mapped IPv6 address.
    pub(crate) ip: IpAddr,
    /// The local part of the reverse-path, or "postmaster" if it has none.
    pub(crate) local_part: &'a str,
    /// The domain of the reverse-path, or the EHLO name for the null one. In A-labels.
    pub(crate) domain: &'a str,
    /// The argument of EHLO.
    pub(crate) helo: &'a str,
}

/// A record that breaks the grammar of RFC 7208.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct SyntaxError;

/// Whether `label` can end a domain name: letters, digits and inner hyphens, and not only digits
/// (`toplabel` in RFC 7208 section 7.1).
fn is_top_label(label: &str) -> bool {
    label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
        && !label.bytes().all(|b| b.is_ascii_digit())
        && !label.starts_with('-')
        && !label.ends_with('-')
}
