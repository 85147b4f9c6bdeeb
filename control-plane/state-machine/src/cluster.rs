//! The commands of group 0, the metadata group: cluster membership, replica placement and
//! other cluster-wide state.
//!
//! ```text
//!  nodes (bootstrap, join, change, report) ─► registry ─► placement          holds
//! ```
pub mod acme;
pub mod brakes;
pub(crate) mod holds;
pub(crate) mod nodes;
pub(crate) mod observations;
pub mod placement;
mod registry;
pub(crate) mod reports;
pub mod revocations;
pub(crate) mod sts;
pub(crate) mod throttle;
pub(crate) mod tls_refusals;
pub(crate) mod warm_up;
