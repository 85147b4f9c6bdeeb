//! Takes SRS addresses from forwarded mail for whose From field they would pass SPF: ours, and that of a tenant.
use super::Draft;
use crate::{PolicySnapshot, domain::srs::original_at_provider};
use sealane_records::v1::{self, CertifiedMail};
use sealane_types::Mailbox;

const HOLD: &str = "the tenant forwards mail in our name, and its original sender cannot be restored";

impl Draft {
    /// Whether any recipient gets an SRS address as its sender.
    pub fn has_srs(&self) -> bool {
        !self.srs.is_empty() || self.tenants_srs_domain.is_some()
    }

    /// Whether a message with this address in its From field may keep its SRS addresses.
    pub fn allows_srs_for(&self, policy: &PolicySnapshot, author: &Mailbox) -> bool {
        self.srs.keys().chain(&self.tenants_srs_domain).all(|domain| policy.allows_srs_for(author, domain))
    }

    /// Lets a message leave with its original sender, unless a Flow rule has chosen another one. Returns the reason
    /// to hold the message if it keeps the address that a tenant has given it.
    #[must_use]
    pub fn withhold_srs(&self, policy: &PolicySnapshot, envelope: &mut v1::Envelope) -> Option<&'static str> {
        envelope.srs.clear();
        let is_unchanged = |_: &_| envelope.reverse_path == self.sender.to_string();
        let domain = self.tenants_srs_domain.as_ref().filter(is_unchanged)?;
        // A forger chooses the original sender too. Certified mail needs a sender of ours, who gets the answers.
        let original = self.sender.mailbox().and_then(original_at_provider).filter(|original| {
            policy.allows_srs_for(original, domain) && envelope.certified() != CertifiedMail::Request
        });
        let Some(original) = original else {
            return Some(HOLD);
        };
        envelope.reverse_path = original.to_string();
        None
    }
}
