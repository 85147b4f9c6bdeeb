//! Takes from forwarded mail the senders that would pass SPF for its From field: our SRS addresses, that of a tenant,
//! and an address of ours that a forwarder passes on.
use super::{Draft, redirect::outside};
use crate::{PolicySnapshot, domain::srs::original_at_provider};
use sealane_records::v1::{self, CertifiedMail};
use sealane_types::Mailbox;

const HOLD: &str = "the tenant forwards mail in our name, and its original sender cannot be restored";

impl Draft {
    /// Whether any recipient gets an SRS address as its sender, or another one that depends on the From field.
    pub fn has_srs(&self) -> bool {
        !self.srs.is_empty() || self.tenants_srs_domain.is_some() || !self.sent_in_our_name.is_empty()
    }

    /// Whether a message with this address in its From field may keep its SRS addresses.
    pub fn allows_srs_for(&self, policy: &PolicySnapshot, author: &Mailbox) -> bool {
        let own = self.sender.mailbox().and_then(Mailbox::domain).filter(|_| !self.sent_in_our_name.is_empty());
        self.srs.keys().chain(&self.tenants_srs_domain).chain(own).all(|domain| policy.allows_srs_for(author, domain))
    }

    /// Lets a message leave with its original sender, or with `<>` if that is ours, unless a Flow rule has chosen another one.
    /// Returns the reason to hold the message if it keeps the address that a tenant has given it.
    #[must_use]
    pub fn withhold_srs(&self, policy: &PolicySnapshot, envelope: &mut v1::Envelope) -> Option<&'static str> {
        envelope.srs.clear();
        if envelope.reverse_path != self.sender.to_string() {
            return None;
        }
        if !self.sent_in_our_name.is_empty() {
            // A colleague's mail and a forgery of it look alike. The first passes DMARC by its DKIM signature.
            let recipients =
                if envelope.is_redirected() { outside(policy, envelope) } else { self.sent_in_our_name.clone() };
            envelope.srs.push(v1::SrsForward { domain: String::new(), recipients });
        }
        let domain = self.tenants_srs_domain.as_ref()?;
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
