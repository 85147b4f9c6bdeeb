//! Decides which recipients pick a message up, because it cannot be encrypted for them.
use super::OutboundMessage;
use crate::protection::{Addressee, DiscoveredKeys, keys::MessageKeys};
use sealane_policy::{Encryption, PolicySnapshot};
use std::collections::BTreeSet;

/// Whether the recipient is known to have no key. A look-up that has failed does not show that.
fn lacks_key(r: &Addressee, keys: &MessageKeys, discovered: &DiscoveredKeys, now: u64) -> bool {
    keys.choose(r, discovered, now).is_ok_and(|chosen| chosen.is_empty())
}

impl OutboundMessage {
    /// Whether a document of any recipient has `encrypt.otherwise: pickup`.
    pub(crate) fn allows_pickup(&self, policy: &PolicySnapshot) -> bool {
        let documents = self.recipients.iter().flat_map(|r| &r.owed.documents);
        documents.filter_map(|domain| policy.protections().of(domain)).any(|rule| rule.document().pickup)
    }

    /// Returns the indexes of the recipients whose missing key would make the message fail.
    ///
    /// A recipient whose key cannot be looked up now is not among them, and neither is one to whom a
    /// Content rule applies, since a web page has no signature or encryption for the rule to accept. Nor is
    /// one who had a key at acceptance: that mail is deferred.
    pub(in crate::protection) fn pickups(
        &self,
        keys: &MessageKeys,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> BTreeSet<usize> {
        let may_pick_up = |r: &Addressee| {
            keys.has_pickup(r)
                && r.stays_in_clear.is_none()
                && !r.owed.had_key
                && r.owed.content_rules.is_empty()
                && lacks_key(r, keys, discovered, now)
        };
        let all = self.recipients.iter().enumerate();
        let (keyless, others): (Vec<_>, Vec<_>) = all.partition(|(_, r)| may_pick_up(r));
        // The remaining recipients share one content. If one of them requires encryption, it cannot
        // be sent to anybody without a key.
        let is_required = |r: &Addressee| r.owed.encryption == Encryption::Required;
        let is_encrypted = others.iter().any(|(_, r)| is_required(r));
        let pickups = keyless.into_iter().filter(|(_, r)| is_encrypted || is_required(r));
        pickups.map(|(n, _)| n).collect()
    }

    /// Whether the message is mailed to all recipients unencrypted, and no Content rule applies to them.
    pub(in crate::protection) fn may_be_shown(
        &self,
        keys: &MessageKeys,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> bool {
        self.recipients.iter().all(|r| {
            r.owed.content_rules.is_empty()
                && match r.owed.encryption {
                    Encryption::Required => false,
                    Encryption::Preferred => lacks_key(r, keys, discovered, now),
                    Encryption::Never => true,
                }
        })
    }

    /// Returns the message without the recipients at these indexes, or `None` if none remains.
    pub(crate) fn without(&self, indexes: &BTreeSet<usize>) -> Option<Self> {
        let mut rest = self.clone();
        let all = std::mem::take(&mut rest.recipients).into_iter().enumerate();
        rest.recipients = all.filter(|(n, _)| !indexes.contains(n)).map(|(_, r)| r).collect();
        (!rest.recipients.is_empty()).then_some(rest)
    }
}
