//! Delivery: from a lease to a report.
//!
//! ```text
//!  control plane ──lease──▶ run ──▶ Courier::deliver ──report──▶ control plane
//!                                     │ resolve   which addresses (crate::resolve)
//!                                     │ place     this relay's share of the destination [places.rs]
//!                                     │ decide    what TLS must prove (sealane_tls_policy)
//!                                     │ remake    sign, encrypt, decrypt for a domain  [remade.rs]
//!                                     │ trace     the signed field over what is sent [trace.rs]
//!                                     │ connect   TCP, STARTTLS, handshake, judge  [connect.rs]
//!                                     │ converse  MAIL RCPT DATA, final dot        [converse.rs]
//!                                     ▼ report    one outcome per recipient        [report.rs]
//! ```
//!
//! Invariants:
//! - a server without TLS hears EHLO, STARTTLS and QUIT, nothing else; there is no retry without
//!   TLS;
//! - the final dot is sent only while the lease holds by the monotonic clock;
//! - every recipient of a lease gets exactly one outcome, or the lease is lost and nothing is said;
//! - memory is bounded by `bodyBudget`: one piece of content per attempt, which is paid for until
//!   it is sent.

mod account;
mod addresses;
mod call_out;
mod connect;
mod connection;
mod control;
mod converse;
mod courier;
mod dead_hosts;
mod driver;
mod egress;
mod facts;
mod lease;
mod lease_clock;
mod ledger;
mod line_ends;
mod login;
mod metrics;
mod options;
mod outgoing;
mod pieces;
mod places;
mod pool;
mod queue_control;
mod remade;
mod report;
mod run;
mod shares;
mod signing;
mod survey;
#[cfg(test)]
mod tests;
mod trace;
mod warm_up;
mod wishes;

pub(crate) use call_out::{Answer, CallOuts};
pub use control::{Body, BodyError, ControlPlane, Renewal};
pub use courier::Courier;
pub use lease::{Lease, LeaseKey, LeasedRecipient};
pub use lease_clock::LeaseClock;
pub use metrics::{ConnectionKind, DeliveryMetrics, OutcomeKind};
pub use options::DeliveryOptions;
pub use queue_control::QueueControl;
pub(crate) use report::HopFailure;
pub use report::{RecipientOutcome, Report};
pub use run::{DeliveryContext, run};
