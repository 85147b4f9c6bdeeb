//! Obtains the listeners' certificate by ACME (RFC 8555), with the challenge TLS-ALPN-01 (RFC 8737).
//!
//! ```text
//!  control plane ◄── sync, every 5 s ── driver ──► the certificate of all listeners
//!     ▲    ▲                              │ holds the lease
//!     │    └── challenges, result ────── order ──► CA
//!     └── look-up ── responder ◄── ingress::https ◄┘ validation, at any relay
//! ```
//!
//! The control plane decides who orders, when, and for which names (`acme` in `sealane-state-machine`). A
//! relay only acts, so its restart loses neither a key nor a back-off.
mod driver;
mod http;
mod keys;
mod metrics;
mod order;
mod problem;
mod responder;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub(crate) use driver::{Driver, initial_tls};
pub(crate) use metrics::AcmeMetrics;
pub(crate) use responder::ChallengeResponder;
