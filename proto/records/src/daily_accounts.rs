//! The daily accounts, and whose mail each of them counts.
use crate::v1::{BookAccount, MessageRecord};

// The name of a submitter has no control characters, so these keys are never one.
const UNAUTHENTICATED: &[u8] = b"\x01";
const CLUSTER: &[u8] = b"\x02";

/// Whose mail an account counts. Every message has exactly one holder.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum AccountHolder {
    /// The Submitter of this name.
    Submitter(String),
    /// All clients that are not submitters.
    Unauthenticated,
    /// The cluster itself, which writes bounces, reports and other mail.
    Cluster,
}

impl AccountHolder {
    /// Returns the holder whose account is stored under `key`.
    pub fn from_key(key: &[u8]) -> Self {
        match key {
            UNAUTHENTICATED => Self::Unauthenticated,
            CLUSTER => Self::Cluster,
            name => Self::Submitter(String::from_utf8_lossy(name).into_owned()),
        }
    }

    /// Returns the submitter's name, if the holder is one.
    pub fn submitter(&self) -> Option<&str> {
        match self {
            Self::Submitter(name) => Some(name),
            Self::Unauthenticated | Self::Cluster => None,
        }
    }
}

impl MessageRecord {
    /// Returns the key of the message's [`AccountHolder`]. It is never empty, and that of a
    /// submitter is its name.
    pub fn account_key(&self) -> &[u8] {
        // The messages that the cluster writes name no peer.
        match self.entry.as_ref().filter(|entry| !entry.peer.is_empty()) {
            None => CLUSTER,
            Some(entry) if entry.submitter.is_empty() => UNAUTHENTICATED,
            Some(entry) => entry.submitter.as_bytes(),
        }
    }
}

impl BookAccount {
    /// Whether every recipient that was waiting or accepted has an outcome or is still waiting.
    pub fn is_balanced(&self) -> bool {
        let sum = |counts: &[u64]| counts.iter().copied().map(u128::from).sum::<u128>();
        let outcomes = [self.delivered, self.bounced, self.deleted];
        sum(&[self.waiting_before, self.accepted]) == sum(&outcomes) + sum(&[self.waiting_after])
    }

    /// Adds every count of `other`, which is for the same day, to this account.
    pub fn add_counts(&mut self, other: &Self) {
        for (count, added) in [
            (&mut self.waiting_before, other.waiting_before),
            (&mut self.accepted, other.accepted),
            (&mut self.delivered, other.delivered),
            (&mut self.bounced, other.bounced),
            (&mut self.deleted, other.deleted),
            (&mut self.waiting_after, other.waiting_after),
            (&mut self.withdrawn, other.withdrawn),
            (&mut self.restored, other.restored),
            (&mut self.waiting_messages, other.waiting_messages),
            (&mut self.waiting_bytes, other.waiting_bytes),
        ] {
            *count = count.saturating_add(added);
        }
    }
}
