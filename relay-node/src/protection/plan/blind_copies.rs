//! Decides which recipients get an encrypted copy of their own. An encrypted message names the keys of
//! all who can read it, so a shared one would reveal the recipients of blind copies.
use super::{MessageFacts, OutboundMessage};
use crate::protection::{Addressee, DiscoveredKeys, keys::Keys};
use sealane_policy::Encryption;

impl OutboundMessage {
    /// Whether the header can make a difference to [`Self::apart_from_blind_copies`].
    pub(in crate::protection) fn may_have_encrypted_blind_copies(
        &self,
        keys: &Keys,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> bool {
        let mut recipients = self.recipients.iter();
        recipients.len() > 1 && recipients.any(|r| is_encrypted_for(r, keys, discovered, now))
    }

    /// Splits the message into one for each recipient of an encrypted blind copy, and one for all others.
    pub(in crate::protection) fn apart_from_blind_copies(
        &self,
        keys: &Keys,
        facts: &MessageFacts,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> Vec<Self> {
        let is_apart = |r: &Addressee| {
            !facts.is_encrypted && !facts.shows(r) && is_encrypted_for(r, keys, discovered, now)
        };
        let (apart, others): (Vec<_>, Vec<_>) = self.recipients.iter().cloned().partition(is_apart);
        let others = (!others.is_empty()).then(|| self.to(others));
        let apart = apart.into_iter().map(|recipient| self.to(vec![recipient]));
        others.into_iter().chain(apart).collect()
    }
}

fn is_encrypted_for(
    recipient: &Addressee,
    keys: &Keys,
    discovered: &DiscoveredKeys,
    now: u64,
) -> bool {
    let published = || discovered.first_valid(&recipient.lookup_addresses(), now);
    recipient.owed.encryption != Encryption::Never
        && (keys.has_key_of(recipient, now) || !matches!(published(), Ok((None, None)) | Err(_)))
}
