//! Decides which recipients in one domain can share a content.
//!
//! | a content of their own | because |
//! |---|---|
//! | those who are excepted, or for whom the relay decrypts | they need no key, whatever the others need |
//! | those with another format | they may be unable to read that of the others |
//! | each blind copy that is encrypted | an encrypted message names the keys of all who can read it |
//! | with `separately`, those with each kind of key | under `prefer`, one without it would leave all in clear |
use super::{MessageFacts, OutboundMessage};
use crate::protection::{Addressee, DiscoveredKeys, keys::MessageKeys};
use sealane_policy::Encryption;
use std::collections::BTreeMap;

impl OutboundMessage {
    /// Whether [`Self::parts`] can return several, for any content.
    pub(in crate::protection) fn may_have_parts(
        &self,
        keys: &MessageKeys,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> bool {
        let mut recipients = self.recipients.iter();
        recipients.len() > 1
            && (self.by_form().len() > 1 || recipients.any(|r| is_encrypted_for(r, keys, discovered, now)))
    }

    /// Splits the message into those whose recipients can share a content.
    pub(in crate::protection) fn parts(
        &self,
        keys: &MessageKeys,
        facts: &MessageFacts,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> Vec<Self> {
        if facts.is_encrypted {
            return vec![self.clone()];
        }
        let parts =
            self.by_form().into_iter().flat_map(|part| part.apart_from_blind_copies(keys, facts, discovered, now));
        parts.flat_map(|part| part.by_kind_of_key(keys, discovered, now)).collect()
    }

    fn grouped<K: Ord>(&self, key: impl Fn(&Addressee) -> K) -> Vec<Self> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for recipient in &self.recipients {
            groups.entry(key(recipient)).or_default().push(recipient.clone());
        }
        groups.into_values().map(|group| self.to(group)).collect()
    }

    fn by_form(&self) -> Vec<Self> {
        self.grouped(|r| (r.stays_in_clear.is_some(), r.format))
    }

    fn by_kind_of_key(self, keys: &MessageKeys, discovered: &DiscoveredKeys, now: u64) -> Vec<Self> {
        if self.requires_encryption() || !self.recipients.iter().any(|r| keys.is_separate(r)) {
            return vec![self];
        }
        self.grouped(|r| {
            let chosen = keys.choose(r, discovered, now).ok().filter(|_| r.owed.encryption != Encryption::Never);
            chosen.filter(|chosen| !chosen.is_empty()).map(|chosen| chosen.certificate.is_some())
        })
    }

    /// Splits the message into one for each recipient of an encrypted blind copy, and one for the others.
    /// The remaining blind copies are also set apart if they alone would leave that one in clear.
    fn apart_from_blind_copies(
        &self,
        keys: &MessageKeys,
        facts: &MessageFacts,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> Vec<Self> {
        let is_encrypted = |r: &Addressee| is_encrypted_for(r, keys, discovered, now);
        let is_apart = |r: &Addressee| !facts.shows(r) && is_encrypted(r);
        let (apart, others): (Vec<_>, Vec<_>) = self.recipients.iter().cloned().partition(is_apart);
        // Acceptance stores as required what a Content rule has relied on. Delivery must still split alike.
        let is_only_preferred = others.iter().any(is_encrypted)
            && others.iter().all(|r| r.owed.encryption < Encryption::Required || r.owed.is_required_by_plan_only);
        let (shared, in_clear) = others.into_iter().partition(|r| !is_only_preferred || facts.shows(r));
        let parts = [shared, in_clear].into_iter().chain(apart.into_iter().map(|r| vec![r]));
        parts.filter(|part: &Vec<_>| !part.is_empty()).map(|part| self.to(part)).collect()
    }
}

fn is_encrypted_for(recipient: &Addressee, keys: &MessageKeys, discovered: &DiscoveredKeys, now: u64) -> bool {
    let has_key = || keys.choose(recipient, discovered, now).is_ok_and(|chosen| !chosen.is_empty());
    recipient.owed.encryption != Encryption::Never && (recipient.owed.had_key || has_key())
}
