//! What an explanation knows of one recipient's keys. It looks where a relay does: in the policy, among the learnt
//! certificates, and at what the recipient's domain publishes.
use super::Given;
use crate::{
    Encryption, MailboxKeys, Owed, PolicySnapshot,
    decision::{Formats, KeyFormat, KeyState},
};
use sealane_records::v1::{LearntKey, Omission, ProtectionDocument};
use sealane_types::Mailbox;

/// The places in which a relay would look for a key, and of which nothing is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeySources {
    Learnt,
    Published,
    Both,
}

/// The keys of one recipient.
#[derive(Debug, Default)]
pub(super) struct KnownKeys {
    /// The formats of the valid keys that it is known to have.
    formats: Formats,
    /// The fingerprints of those that would be chosen, as far as the policy has them.
    chosen: Vec<Vec<u8>>,
    pub(super) has_had_key: bool,
    pub(super) unknown: Option<KeySources>,
    /// The keys with which the relay decrypts for it, if it does.
    decrypting: Option<MailboxKeys>,
}

impl KnownKeys {
    pub(super) fn of(policy: &PolicySnapshot, mailbox: &Mailbox, owed: &Owed, given: &Given<'_>) -> Self {
        let Some(keys) = given.keys else {
            return Self { unknown: Some(KeySources::Both), ..Self::default() };
        };
        let names = Vec::from_iter(policy.domains().canonical(mailbox).names());
        let decrypting = policy.decrypting_for(mailbox, owed).map(|own| keys.decrypting(own.document(), &names));
        let mut known = Self { decrypting, ..Self::default() };
        let spellings = [vec![mailbox.to_string()], names].concat();
        let mut is_listed = false;
        for rule in owed.documents.iter().filter_map(|name| policy.protections().of(name)) {
            let found = keys.recipient(rule.document(), &spellings);
            is_listed |= found.is_listed;
            known.formats.smime |= found.has_valid_smime;
            known.formats.openpgp |= found.has_valid_openpgp;
            known.chosen.extend(found.chosen);
        }
        if known.formats == Formats::NONE && owed.encryption != Encryption::Never {
            // A published key must not replace one that has expired in the policy.
            let looks_up = !is_listed && policy.deciding_rule(owed).is_some_and(|rule| rule.looks_up());
            let address = policy.domains().canonical(mailbox).text();
            let learning = learning_document(policy, mailbox, owed);
            let mut sources =
                learning.map(|own| own.name.as_str()).into_iter().chain(looks_up.then_some(LearntKey::PUBLISHED));
            known.has_had_key = (is_listed && !keys.is_lapse_accepted(&address))
                || sources.any(|source| keys.has_had_key(source, &address));
            let has_learnt = learning.map_or(Some(false), |document| keys.has_learnt(document, &address));
            known.look_further(has_learnt, looks_up, given.has_published_key);
        }
        known
    }

    /// `stated` is what a case says of the keys outside the policy, wherever they come from.
    fn look_further(&mut self, has_learnt: Option<bool>, looks_up: bool, stated: Option<bool>) {
        let sources = match (has_learnt, looks_up) {
            (Some(true), _) => return self.formats = Formats::only(KeyFormat::Smime),
            (Some(false), false) => return,
            (Some(false), true) => KeySources::Published,
            (None, false) => KeySources::Learnt,
            (None, true) => KeySources::Both,
        };
        match stated {
            Some(true) => self.formats = sources.formats(),
            Some(false) => {}
            None => self.unknown = Some(sources),
        }
    }

    /// Returns the state of its key if it has, or has not, one that is not known. Also returns whether the relay would
    /// then spare the encryption, because it would decrypt the message itself.
    pub(super) fn assuming(&self, has_key: bool) -> (KeyState, bool) {
        let formats = self.unknown.filter(|_| has_key).map_or(self.formats, KeySources::formats);
        let is_missing = formats == Formats::NONE;
        let chosen = Some(&self.chosen[..]).filter(|chosen| is_missing || !chosen.is_empty());
        let is_own_mailbox = self.decrypting.as_ref().is_some_and(|own| own.make_encryption_futile(chosen));
        (
            if is_missing { KeyState::Missing(Omission::NoRecipientKey) } else { KeyState::Found(formats) },
            is_own_mailbox,
        )
    }
}

impl KeySources {
    /// Returns the formats that a key from there may have.
    fn formats(self) -> Formats {
        if self == Self::Learnt { Formats::only(KeyFormat::Smime) } else { Formats::ALL }
    }
}

/// Returns the document whose learnt certificates count for `mailbox`.
fn learning_document<'a>(policy: &'a PolicySnapshot, mailbox: &Mailbox, owed: &Owed) -> Option<&'a ProtectionDocument> {
    let mut documents = owed.documents.iter().filter_map(|name| Some(policy.protections().of(name)?.document()));
    documents.find(|document| document.learning.is_some()).filter(|_| policy.is_outsider(mailbox))
}
