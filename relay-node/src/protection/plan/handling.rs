//! The record of what a plan does for each recipient, and of why it does not sign or encrypt.
use super::{MessageFacts, OutboundMessage, Plan};
use crate::protection::{Addressee, DiscoveredKeys, addressee::Learnt, keys::MessageKeys};
use sealane_policy::{Encryption, PolicySnapshot};
use sealane_wire::v1::{self, Omission};

impl OutboundMessage {
    /// Returns the record for each recipient, in their order.
    pub(in crate::protection) fn handling(
        &self,
        policy: &PolicySnapshot,
        plan: &Plan,
        keys: &MessageKeys,
        facts: &MessageFacts,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> Vec<v1::Handling> {
        let no_signature = match plan.signature {
            Some(_) => Omission::Unspecified,
            None if plan.is_exempt => Omission::Exempt,
            None => self.why_unsigned(policy, facts),
        };
        let record = |(index, recipient): (usize, &Addressee)| {
            let encryption = plan.keys.get(index).cloned();
            let no_encryption = match encryption {
                Some(_) => Omission::Unspecified,
                None if facts.is_encrypted => Omission::ArrivedEncrypted,
                None if facts.is_exempt_for(policy, recipient) => Omission::Exempt,
                None => why_in_clear(recipient, keys, discovered, now),
            };
            v1::Handling {
                signature: plan.signature.clone(),
                no_signature: no_signature.into(),
                encryption,
                no_encryption: no_encryption.into(),
                ..Default::default()
            }
        };
        self.recipients.iter().enumerate().map(record).collect()
    }

    fn why_unsigned(&self, policy: &PolicySnapshot, facts: &MessageFacts) -> Omission {
        if self.signers.is_empty() {
            Omission::NotAsked
        } else if facts.is_protected {
            Omission::ArrivedProtected
        } else if self.is_outsiders_mail {
            Omission::Forwarded
        } else if !matches!(facts.from, Ok(Some(_))) {
            Omission::NoAuthor
        } else if facts.from.iter().flatten().any(|from| !policy.may_send_as(&self.submitter, from)) {
            Omission::AuthorNotAllowed
        } else {
            Omission::NoSigningKey
        }
    }
}

fn why_in_clear(recipient: &Addressee, keys: &MessageKeys, discovered: &DiscoveredKeys, now: u64) -> Omission {
    if recipient.owed.encryption == Encryption::Never {
        return recipient.stays_in_clear.unwrap_or(Omission::NotAsked);
    }
    match keys.choose(recipient, discovered, now) {
        Ok(chosen) if !chosen.is_empty() => Omission::SharedContent,
        _ if keys.has_expired_certificate(recipient, now) => Omission::ExpiredCertificate,
        _ if keys.lists(recipient) || recipient.learnt == Learnt::Invalid => Omission::InvalidKey,
        Ok(_) => Omission::NoRecipientKey,
        Err(_) => Omission::FailedLookup,
    }
}
