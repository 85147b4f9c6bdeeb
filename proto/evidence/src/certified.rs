//! Certified delivery: a receipt counts only if its signer can read the message (Riordan and
//! Schneier, 1998).
//!
//! ```text
//!  offer     a sealed message, and what it is          signed by the sender's cluster
//!  answer    accepted or refused, before it is read    signed by the recipient or its domain
//!  entry     each step in the log: the last one is the key that opens the message
//!  proof     all of it in one file, and what it proves
//!  letter    the mails that bring offers and answers
//! ```
mod answer;
mod letter;
mod offer;
mod proof;

pub use answer::{DomainAnswer, has_number, verb, word};
pub use letter::{ANSWERS, FIELD, Letter, answered, attachment};
pub use offer::{Offer, Secret};
pub use proof::{Assurance, Finding, Flaw, Logged, Outcome, Proof, verify};

use crate::hex;
use sealane_types::MessageId;

/// The name of a delivery: the message, and the number of its recipient from 1.
pub fn tx(id: MessageId, recipient: u32) -> String {
    format!("{id}-{}", u64::from(recipient) + 1)
}

/// The other way round. The number of the recipient is that within the envelope, from 0.
pub fn parse_tx(text: &str) -> Option<(MessageId, u32)> {
    let (id, number) = text.trim().split_once('-')?;
    let number = number.parse::<u32>().ok()?.checked_sub(1)?;
    Some((id.parse().ok()?, number))
}

/// What the log has of a step. All versions write the same octets: they are leaves of one tree.
///
/// | step | value |
/// |---|---|
/// | `offer`, `expire` | SHA-256 of the offer |
/// | `accept`, `refuse` | SHA-256 of the answer |
/// | `release` | the key |
pub fn entry(tx: &str, step: &str, value: &[u8], at_ms: u64) -> String {
    let (value, at) = (hex(value), at_ms / 1000);
    format!("sealane-certified/v1\ntx: {tx}\nstep: {step}\nvalue: {value}\nat: {at}\n")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
