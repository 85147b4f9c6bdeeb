//! Resolves a destination to an ordered list of next hops, with the TLS policies that its domain
//! publishes.
//!
//! ```text
//!  destination ─► route, literal or MX ─► hosts ─► addresses ─► TLSA records     (DNSSEC: secure, insecure or bogus)
//!        └──────► MTA-STS policy                                  └──► sealane_tls_policy::decide
//! ```
//!
//! Hops come from a static route, an address literal, or the domain's MX records (RFC 5321 section
//! 5.1), including the implicit MX and the null MX (RFC 7505). Relay ports announced by signed SRV
//! records come before the MX hosts. There are at most [`MAX_EXCHANGES`] hosts and
//! [`MAX_ADDRESSES`] addresses, under one deadline. Each attempt resolves once, so it connects to
//! exactly the addresses that were checked.
#![forbid(unsafe_code)]

mod address_guard;
mod crl;
mod dns;
mod dnssec;
mod exchange;
mod facts;
mod hop;
mod name_servers;
mod post;
mod reported;
mod resolver;
mod srv;
pub mod sts;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod tlsa;

pub use address_guard::AddressGuard;
pub use dns::Missing;
pub use dnssec::{Dnssec, PRIVATE_ZONES, TrustAnchors, anchors, zone};
pub use facts::hop_facts;
pub use hop::{Egress, Endpoint, Hop, HopSource, StaticRoute};
pub use post::{PostError, WebAddress};
pub use reported::{PolicyKind, ReportedPolicy};
pub use resolver::{PublishedKeys, Resolved, Resolver, ResolverOptions, SenderDomain, WkdError};
pub use tlsa::{DANE_EE, DANE_TA, HostEvidence, TlsaRecord};

use sealane_tls_policy::Row;

/// Maximum number of MX records that are used, in order of preference.
pub const MAX_EXCHANGES: usize = 10;
/// Maximum number of addresses that are tried for one destination.
pub const MAX_ADDRESSES: usize = 20;

/// Why a destination has no next hop. Each variant gives its enhanced status code.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ResolveError {
    /// RFC 7505: the domain takes no mail. 5.1.10.
    #[error("the domain accepts no mail (null MX)")]
    NullMx,
    /// The domain does not exist. 5.1.2.
    #[error("the domain does not exist")]
    NoDomain,
    /// The domain exists, but has no usable address. 5.4.4.
    #[error("{0}")]
    NoRoute(&'static str),
    /// The most preferred MX is this relay. 5.4.6.
    #[error("the mail exchange of the domain is this relay")]
    Loop,
    /// The signatures of the domain are missing or wrong: 4.4.3.
    #[error("the domain's DNSSEC signatures are missing or wrong")]
    Bogus,
    /// SERVFAIL, a timeout, REFUSED or a malformed response: 4.4.3. The text is not sanitised.
    #[error("DNS lookup failed: {0}")]
    Temporary(String),
}

impl ResolveError {
    /// Enhanced status; class 5 is permanent.
    pub fn status(&self) -> (u8, u16, u16) {
        match self {
            Self::NullMx => (5, 1, 10),
            Self::NoDomain => (5, 1, 2),
            Self::NoRoute(_) => (5, 4, 4),
            Self::Loop => (5, 4, 6),
            Self::Bogus | Self::Temporary(_) => (4, 4, 3),
        }
    }

    /// Returns the matching row of the decision table in `sealane_tls_policy`, if there is one.
    pub fn row(&self) -> Option<Row> {
        match self {
            Self::Bogus | Self::Temporary(_) => Some(Row::D1),
            Self::NoDomain => Some(Row::D2),
            Self::NullMx => Some(Row::D3),
            Self::NoRoute(_) | Self::Loop => None,
        }
    }
}
