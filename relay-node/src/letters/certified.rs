//! Certified delivery, between the queue and the next hop.
//!
//! ```text
//!  a message that asks for it ─► offer ──mail──► recipient, or its relay: `acceptance`
//!        │ waits in the queue                            │
//!        ▼                                               │
//!  delivered once accepted ◄── control plane ◄── answer ◄┘ mail
//! ```
//!
//! Offers and answers are ordinary mail, so any server can relay them, and they are queued and
//! retried like other mail.
mod acceptance;
mod answers;
mod certifier;
mod keys;
mod owed_receipt;
mod receipt;
mod reply;
mod store;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod undelivered;

pub(crate) use acceptance::Acceptance;
pub(crate) use answers::MAX_ANSWER_BYTES;
pub(crate) use certifier::{Certifier, Context};
pub(crate) use sealane_policy::MAX_CERTIFIED_BYTES;
