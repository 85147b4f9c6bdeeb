//! MTA-STS (RFC 8461): a TLS policy for a domain's MX hosts, fetched over HTTPS.
//!
//! ```text
//!  TXT record ──► new policy id? ──► fetch ──► policy ──► this process's cache ──► the cluster's store
//! ```
//!
//! An enforced policy stays in effect until its `max_age` expires, even if the TXT record or the
//! web server disappears. Otherwise an attacker could disable it by blocking them (RFC 8461 section
//! 10.2).
mod cache;
mod fetch;
mod policy;
mod record;

pub use cache::{FetchFailure, NoPolicyStore, StsPolicies, StsPolicyStore, StsProblems};
pub use fetch::{FetchError, WebClient};
pub use policy::{Mode, PolicyError, StsPolicy};

/// The port from which policies are fetched.
pub const HTTPS: u16 = 443;
