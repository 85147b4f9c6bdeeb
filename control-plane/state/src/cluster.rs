//! The commands of group 0, the metadata group: cluster membership, replica placement, policy and
//! other cluster-wide state.
//!
//! ```text
//!  nodes (bootstrap, join, change, report) ─► registry ─► placement          policy          holds
//! ```
pub mod acme;
pub(crate) mod holds;
pub(crate) mod nodes;
pub mod placement;
pub(crate) mod policy;
mod policy_history;
pub mod policy_owners;
pub mod policy_secrets;
mod registry;
pub mod revocations;
pub mod revoked_api_keys;
pub(crate) mod sts;
pub mod suppressions;
pub(crate) mod throttle;
pub(crate) mod tls_refusals;
pub(crate) mod tls_reports;
pub(crate) mod warm_up;
