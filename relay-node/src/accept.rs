//! Accepting a message, independently of the transport that brings it.
//!
//! ```text
//!  transport ─▶ Transaction:  mail ─▶ rcpt … ─▶ data ─▶ write … ─▶ finish
//!                  ├ envelope   the client, the sender and the accepted recipients
//!                  ├ checks     one ordered list, consulted at every step
//!                  ├ body       the content in memory, and the budget that it is charged to
//!                  │  ├ header     what is read from the header, removed from it and added to it
//!                  │  └ submit     to the queue: durable, refused, or unknown
//!                  ├ idempotency the key by which the queue recognises a retry
//!                  ├ accounting the log record and the metrics of each message
//!                  └ refusal_log what was refused, on its way to the control plane
//! ```
//!
//! A transport describes its [`Client`] and drives one [`Transaction`] per message. All
//! transactions of a process share one [`Acceptor`]. SMTP drives its transactions through a [`TenantStage`], which
//! buffers a mailbox provider's message until its header shows whether it is a tenant's.
//!
//! Invariants:
//! - this module knows no socket and imports no transport;
//! - memory is reserved from the budget before content is read;
//! - only `submit` makes a `Durable`, without which no transport reports success;
//! - bodies appear in no log and no span.

mod acceptor;
mod accounting;
mod body;
mod brakes;
mod checks;
mod client;
pub(crate) mod crl_answers;
mod envelope;
mod header;
mod idempotency;
mod long_lines;
mod quotas;
mod refusal_log;
mod refused;
mod submit;
mod tenant;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
pub(crate) mod tests;
mod transaction;

pub use acceptor::Acceptor;
pub(crate) use acceptor::Services;
pub(crate) use body::RequestMemory;
#[cfg(test)]
pub(crate) use checks::Checks;
pub(crate) use checks::{Inspector, future_release_offer, trust, with_author};
pub(crate) use client::{Client, PickupSession};
pub(crate) use header::{LoopMarks, labels};
pub(crate) use idempotency::IdempotencyKey;
pub use quotas::{QuotaUsage, WaitingMail};
pub(crate) use refusal_log::{RefusalLog, RefusedMail};
pub(crate) use refused::{RecipientRefused, Refused, RefusingRule};
pub use submit::Handover;
pub(crate) use tenant::{TenantStage, TenantWatch};
pub(crate) use transaction::Transaction;
