//! MTA-STS (RFC 8461): what a domain says of its mail exchanges, by a web server that a CA vouches
//! for.
//!
//! ```text
//!  TXT record ──► is there a new policy? ──► fetch ──► policy ──► memory of this process ──► the cluster's memory
//! ```
//!
//! A policy that is enforced holds until its `max_age` is over, whatever becomes of the record and
//! the web server meanwhile: otherwise who can hide these could hide the policy (RFC 8461 section
//! 10.2).
mod fetch;
mod keeper;
mod policy;
mod record;

pub use fetch::{FetchError, WebClient};
pub use keeper::{FetchFailure, Keeps, NobodyKeeps, StsPolicies, StsTrouble};
pub use policy::{Mode, PolicyFault, StsPolicy};

/// Where web servers with policies listen.
pub const HTTPS: u16 = 443;
