//! Outbound delivery: from a lease to its delivery result.
//!
//! ```text
//!  control plane ──lease──▶ run ──▶ engine: deliver ──result──▶ control plane
//!                                     │ pick-up   keep what cannot be encrypted (crate::pickup)
//!                                     │ resolve   find the next hop's addresses (crate::resolve)
//!                                     │ slot      take a connection slot           [slots.rs]
//!                                     │ decide    what TLS must prove (sealane_tls_policy)
//!                                     │ rewrite   sign, encrypt or decrypt content [rewrite.rs]
//!                                     │ trace     sign the trace over what is sent [trace.rs]
//!                                     │ connect   TCP, STARTTLS, handshake, verify [connect.rs]
//!                                     │ converse  MAIL RCPT DATA, final dot        [converse.rs]
//!                                     ▼ report    one outcome per recipient        [result.rs]
//! ```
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

mod account;
mod addresses;
mod call_out;
mod connect;
mod connection;
mod control;
mod converse;
mod dead_hosts;
mod driver;
mod egress;
mod engine;
mod extensions;
mod facts;
mod flow;
mod lease;
mod lease_clock;
mod ledger;
mod line_ends;
mod login;
mod metrics;
mod oauth;
mod outgoing;
mod pieces;
mod pool;
mod queue_control;
mod quota_task;
mod result;
mod rewrite;
mod run;
mod signing;
mod slots;
mod srs;
mod survey;
#[cfg(test)]
mod tests;
mod trace;
mod warm_up;

pub(crate) use call_out::{CalloutClient, CalloutResult};
pub use control::{Body, BodyError, ControlPlane, Renewal};
pub use engine::DeliveryEngine;
pub use lease::{Lease, LeaseKey, LeasedRecipient};
pub use lease_clock::LeaseClock;
pub use metrics::{ConnectionKind, DeliveryMetrics, OutcomeKind};
pub use queue_control::QueueControl;
pub(crate) use result::HopFailure;
pub use result::{DeliveryResult, RecipientOutcome};
pub use run::{DeliveryContext, run};
pub use sealane_config::relay::DeliveryOptions;
pub(crate) use signing::{EarlySignatures, EarlySigner, SigningJob};
