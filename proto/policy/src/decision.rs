//! Decides what is done to a message for its recipients, once the planner has said what they are owed and the keys are
//! known. Relays and `policy explain` both call it.
//!
//! ```text
//!  recipients in one domain ─► parts ─► pickups ─► facts of the shared content ─► table ─► treatment, or a failure
//! ```
//!
//! Only the module `table` chooses between encrypting, refusing and sending in clear. The others collect its facts, and
//! put its results into words.
mod facts;
mod failure;
mod parts;
mod table;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub use failure::ProtectionFailure;
pub use table::{Arrival, Formats, KeyFormat};

use crate::{CanonicalAddress, Encryption, Owed, PolicySnapshot, ProtectionPlan};
use sealane_records::v1::Omission;
use sealane_types::DomainName;
use table::{Decision, Signing};

/// What the content of a message says about its protection. The default is ordinary mail.
#[derive(Debug, Clone, Copy, Default)]
pub struct Content {
    pub arrival: Arrival,
    pub is_invitation: bool,
    pub is_automatic_reply: bool,
}

/// A message that has a plan.
#[derive(Debug, Clone, Copy)]
pub struct Message<'a> {
    pub policy: &'a PolicySnapshot,
    /// Its `owed` is not read, because each [`Reader`] has its own.
    pub plan: &'a ProtectionPlan,
    pub content: Content,
    /// Whether it is being delivered. A client is not kept waiting for what only delays a delivery.
    pub is_queued: bool,
}

/// A recipient, and what is known of its keys.
#[derive(Debug, Clone)]
pub struct Reader<'a> {
    /// Its position in the caller's list.
    pub index: usize,
    /// The address by which the client named it, for texts.
    pub named: &'a str,
    pub address: &'a CanonicalAddress,
    pub owed: &'a Owed,
    pub key: KeyState,
    /// Whether it is known to have had a key, which no administrator has removed.
    pub has_had_key: bool,
    /// Whether the header shows it, so that it is no blind copy.
    pub is_shown: bool,
    /// Whether the relay would only decrypt the message again for this mailbox.
    pub is_own_mailbox: bool,
}

/// The result of the search for a recipient's keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyState {
    /// It has a valid key in each of these formats, and in at least one.
    Found(Formats),
    /// It has a learnt certificate that may be revoked. The text says why that is not known.
    Unchecked(String),
    /// It is known to have no valid key.
    Missing(Omission),
    /// The look-up has failed, for this reason.
    Unanswered(String),
    /// The control plane has not said whether a certificate was learnt.
    Unreachable,
}

/// What can sign a message.
#[derive(Debug, Clone, Copy)]
pub struct Author<'a> {
    /// The result of [`ProtectionPlan::signer`].
    pub signer: &'a DomainName,
    /// The formats of the keys that may sign, or why none may.
    pub keys: Result<Formats, Omission>,
    /// Why mail programs would disagree on the From address, if they would.
    pub ambiguity: Option<&'static str>,
}

/// What is done to the content that some recipients share. An omission says why something is not done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Treatment {
    pub encryption: Result<KeyFormat, Omission>,
    pub signature: Result<KeyFormat, Omission>,
}

impl KeyState {
    fn formats(&self) -> Formats {
        match self {
            Self::Found(formats) => *formats,
            Self::Unchecked(_) => Formats::only(KeyFormat::Smime),
            Self::Missing(_) | Self::Unanswered(_) | Self::Unreachable => Formats::NONE,
        }
    }
}

impl Reader<'_> {
    /// Returns why it gets a content in clear, whatever the others in its domain are owed.
    fn exception(&self) -> Option<Omission> {
        if self.is_own_mailbox {
            Some(Omission::OwnMailbox)
        } else {
            (self.owed.is_excepted && self.owed.encryption == Encryption::Never).then_some(Omission::Excepted)
        }
    }

    /// Returns the encryption that it is owed, now that its keys are known.
    pub fn encryption(&self) -> Encryption {
        if self.is_own_mailbox { Encryption::Never } else { self.owed.encryption }
    }
}

impl Message<'_> {
    /// Decides what is done to the content for `readers`, who are one of the [parts](Self::parts) without its
    /// [pick-ups](Self::pickups).
    pub fn decide(&self, readers: &[&Reader<'_>], author: &Author<'_>) -> Result<Treatment, ProtectionFailure> {
        let signing = self.signing_formats(readers, author);
        let facts = self.encryption_facts(readers, signing);
        let encryption = match table::encryption(facts) {
            Decision::Encrypt(format) => Ok(format),
            Decision::AlreadyEncrypted => Err(Omission::ArrivedEncrypted),
            Decision::InClear(reason) => Err(reason),
            // The key has gone since the pick-ups were chosen. The next attempt chooses them again.
            Decision::PickUp => return Err(self.unencrypted(readers, table::Obstacle::NoKey, facts.need, false)),
            Decision::Defer(obstacle) => return Err(self.unencrypted(readers, obstacle, facts.need, false)),
            Decision::Refuse(obstacle) => return Err(self.unencrypted(readers, obstacle, facts.need, true)),
        };
        let signature = match table::signature(self.signature_facts(readers, author, signing, encryption.ok())) {
            Signing::Sign(format) => Ok(format),
            Signing::Unsigned(Omission::NoSigningKey) => Err(author.keys.err().unwrap_or(Omission::NoSigningKey)),
            Signing::Unsigned(reason) => Err(reason),
            Signing::Defer => return Err(self.signature_awaited(readers, author)),
            Signing::Refuse(fault) => return Err(self.signature_refused(author, fault)),
        };
        Ok(Treatment { encryption, signature })
    }

    /// Returns what is recorded for one recipient of a content that is not encrypted for the reason `shared`.
    pub fn why_unencrypted(&self, reader: &Reader<'_>, shared: Omission) -> Omission {
        match &reader.key {
            _ if shared == Omission::ArrivedEncrypted => shared,
            _ if self.is_exempt(reader) => Omission::Exempt,
            _ if reader.encryption() == Encryption::Never => reader.exception().unwrap_or(Omission::NotAsked),
            KeyState::Found(_) | KeyState::Unchecked(_) => Omission::SharedContent,
            KeyState::Missing(why) => *why,
            KeyState::Unanswered(_) | KeyState::Unreachable => Omission::FailedLookup,
        }
    }
}
