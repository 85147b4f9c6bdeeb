//! Certified delivery, between the queue and the next hop.
//!
//! ```text
//!  a message that asks for it ─► offer ──mail──► recipient, or its relay: `acceptance`
//!        │ waits in the queue                            │
//!        ▼                                               │
//!  delivered once accepted ◄── control plane ◄── answer ◄┘ mail
//! ```
//!
//! Offers and answers are ordinary mail. So they pass every server, and wait in the queue when
//! something fails.
mod acceptance;
mod answers;
mod certifier;
mod keys;
mod letters;
mod store;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub(crate) use acceptance::Acceptance;
pub(crate) use certifier::{Certifier, Context};

/// Octets of the longest message that can be certified: its offer has to pass other servers.
pub(crate) const MOST_OCTETS: u64 = 10 << 20;
/// Recipients of one: each gets an offer of its own.
pub(crate) const MOST_RECIPIENTS: usize = 20;
