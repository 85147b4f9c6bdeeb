//! Outbound delivery: from a lease to its delivery result.
//!
//! ```text
//!  control plane ──lease──▶ run ──▶ engine ──result──▶ control plane
//!                                     │ plan      ask directories, split the lease, divert to pick-up
//!                                     │ limits    wait for a turn, a source address and a connection slot
//!                                     │ prepare   decrypt and inspect, protect, re-encode, trace, sign
//!                                     │ send      connect, verify TLS, log in, MAIL RCPT DATA
//!                                     ▼ report    one outcome per recipient
//! ```
//!
//! The engine resolves the next hop with `crate::resolve`, and `sealane_tls_policy` decides what its TLS
//! must prove.
//!
//! Invariants:
//!
//! - before TLS, a server receives only EHLO or LHLO, STARTTLS and QUIT, and there is no
//!   plaintext fallback. Only a Unix socket does without TLS;
//! - the final dot is sent only while the lease is valid by the monotonic clock;
//! - every recipient of a lease gets exactly one outcome, unless the lease is lost or returned
//!   unused;
//! - memory is bounded by `bodyBudget`: an attempt holds one piece of content at a time, which is
//!   charged to the budget until it is sent.

mod call_out;
pub(crate) mod direct;
mod engine;
mod limits;
mod plan;
mod prepare;
pub(crate) mod probe;
mod queue_control;
mod report;
mod routes;
mod run;
mod send;
mod tenant_test;
#[cfg(test)]
pub(crate) mod tests;

pub use engine::DeliveryEngine;
pub(crate) use engine::Services;
pub use queue_control::QueueControl;
pub use report::metrics::{ConnectionKind, DeliveryMetrics};
pub(crate) use run::{Channels, run};
pub use sealane_config::relay::DeliveryOptions;
pub(crate) use send::oauth::RefreshTokens;
