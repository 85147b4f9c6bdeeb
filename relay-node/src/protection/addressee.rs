//! One recipient of a message that a Protection document applies to.
use sealane_policy::{CanonicalAddress, FinalRecipient, Owed, PolicySnapshot};
use sealane_types::Mailbox;

/// A mailbox that gets a message, and what it is owed.
#[derive(Debug, Clone)]
pub(crate) struct Addressee {
    /// Its index in the envelope.
    pub(crate) number: u32,
    pub(super) mailbox: Mailbox,
    /// The address by which the client named it, in lower case.
    pub(super) named: String,
    pub(super) address: CanonicalAddress,
    pub(super) owed: Owed,
    /// Whether the relay decrypts for this mailbox what would be encrypted for it.
    pub(crate) is_own_mailbox: bool,
    pub(super) learnt: Learnt,
    /// Whether any relay has found a key of it in DNS or WKD. It is known only after a look-up.
    pub(super) has_published: bool,
    /// Whether an administrator has accepted that its keys in the policy are invalid. Likewise.
    pub(super) is_lapse_accepted: bool,
}

/// What the look-up of a learnt certificate has found. A certificate is in DER.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum Learnt {
    /// There is none, or an administrator has blocked it.
    #[default]
    Nothing,
    /// The certificate has expired, is revoked, or has lost its path to a root.
    Invalid,
    Usable(Vec<u8>),
    /// It is not known whether the certificate is revoked, for this reason.
    Unchecked(Vec<u8>, String),
    /// The control plane did not answer.
    Unreachable,
}

impl Addressee {
    pub(super) fn new(policy: &PolicySnapshot, recipient: &FinalRecipient, owed: Owed) -> Self {
        Self {
            is_own_mailbox: false,
            learnt: Learnt::Nothing,
            has_published: false,
            is_lapse_accepted: false,
            number: recipient.number,
            mailbox: recipient.mailbox.clone(),
            named: recipient.named().as_given().to_lowercase(),
            address: policy.domains().canonical(&recipient.mailbox),
            owed,
        }
    }

    /// Whether its key is a learnt one, if any. Delivery may find that to be revoked, which no operator can mend.
    pub(crate) fn relies_on_learning(&self) -> bool {
        !matches!(self.learnt, Learnt::Nothing | Learnt::Invalid)
    }

    /// Returns the names under which the policy may have a key for the mailbox, the best first.
    pub(super) fn key_names(&self) -> impl Iterator<Item = String> {
        std::iter::once(self.mailbox.to_string()).chain(self.address.names())
    }

    /// Returns the addresses under which the mailbox's domain may have published a key, the best
    /// first. DNS tells letter case apart (RFC 7929 section 3), so the client's is tried too.
    pub(super) fn lookup_addresses(&self) -> Vec<Mailbox> {
        let local_part = self.mailbox.local_part_unquoted();
        let unquoted = self.mailbox.domain().map(|d| format!("{local_part}@{d}"));
        let others = unquoted.into_iter().chain([self.address.text(), self.address.base()]);
        let mut all = vec![self.mailbox.clone()];
        all.extend(others.filter_map(|name| Mailbox::parse(&name).ok()));
        all.dedup();
        all
    }
}
