//! Certified delivery. The recipient signs a receipt for an encrypted message, and the receipt is
//! valid only if the decryption key is then published in the log (Riordan and Schneier, 1998).
//!
//! The modules and their formats:
//!
//! ```text
//!  offer     describes an encrypted message             signed by the sender's cluster
//!  answer    accepts or refuses it, before reading      signed by the recipient or its domain
//!  mailbox   the answer on the pick-up page             vouched for by the sender's cluster
//!  entry     logs each step; the last one publishes the decryption key
//!  proof     holds all of these in one file, for verification
//!  letter    finds offers and answers in mails
//!  reply     reads what a person wrote in an answer
//!  bounce    recognises the DSN of an offer
//! ```
mod answer;
mod bounce;
mod letter;
mod mailbox;
mod offer;
mod proof;
mod reply;

pub use answer::{DomainAnswer, has_offer_id, verb, word};
pub use bounce::{FailedRecipient, OfferDsn, TOKEN_FIELD, bounce_token};
pub use letter::{FIELD, OFFER_FILE, OFFER_ID_PREFIX, SEALED_FILE, answered, attachment, read_offer};
pub use mailbox::MailboxAnswer;
pub use offer::{Offer, Secret};
pub use proof::{Assurance, Finding, Logged, Outcome, Proof, ProofError, verify};
pub use reply::ReplyText;

use crate::hex;
use sealane_types::MessageId;

/// Formats a delivery's transaction id: the message id, a hyphen, and the recipient's number
/// counted from 1. `recipient` is the zero-based index in the envelope.
pub fn tx(id: MessageId, recipient: u32) -> String {
    format!("{id}-{}", u64::from(recipient) + 1)
}

/// Parses a transaction id into the message id and the zero-based index of the recipient.
pub fn parse_tx(text: &str) -> Option<(MessageId, u32)> {
    let (id, number) = text.trim().split_once('-')?;
    let number = number.parse::<u32>().ok()?.checked_sub(1)?;
    Some((id.parse().ok()?, number))
}

/// Formats the log entry for one step of a delivery. The format must never change, because all
/// versions hash these bytes into the same Merkle tree.
///
/// | step | value |
/// |---|---|
/// | `offer`, `expire`, `lapse`, `withdraw`, `undeliverable` | SHA-256 of the offer |
/// | `accept`, `refuse` | SHA-256 of the answer |
/// | `release` | the key |
/// | `restore` | when the backup was made, in seconds since 1970 (u64 BE) |
pub fn entry(tx: &str, step: &str, value: &[u8], at_ms: u64) -> String {
    let value = hex(value);
    let at = at_ms / 1000;
    format!("sealane-certified/v1\ntx: {tx}\nstep: {step}\nvalue: {value}\nat: {at}\n")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
