//! What the Domain documents say of a domain or a recipient.
use super::{
    ServedDomains,
    aliases::{self, TooManyMailboxes},
    dmarc::DmarcRule,
};
use sealane_types::{DomainName, Mailbox};

impl ServedDomains {
    /// Whether mail for this domain is accepted on the MX listener.
    pub fn serves(&self, domain: &DomainName) -> bool {
        self.get(domain.as_str()).is_some()
    }

    /// Whether an admitted recipient must be verified by a callout. Pass the address to which it is
    /// [redirected](Self::redirected).
    pub fn asks_next_hop(&self, mailbox: &Mailbox) -> bool {
        let served = mailbox.domain().and_then(|d| self.get(d.as_str()));
        served.is_some_and(|served| served.asks_next_hop(mailbox))
    }

    /// Expands a recipient into distinct mailboxes. An address that is no alias expands to itself.
    pub fn mailboxes(&self, recipient: &Mailbox) -> Result<Vec<Mailbox>, TooManyMailboxes> {
        aliases::resolve(self, recipient)
    }

    /// Returns a key that is equal for identical mailboxes.
    pub fn identity(&self, mailbox: &Mailbox) -> String {
        aliases::identity(self, mailbox)
    }

    /// Returns the handling of mail to `mailbox` that fails DMARC. Bare `postmaster` belongs to the
    /// first served domain.
    pub fn dmarc(&self, mailbox: &Mailbox) -> DmarcRule {
        let domain = mailbox.domain().map(DomainName::as_str).or(self.home());
        let served = domain.and_then(|domain| self.get(domain));
        served.map(|s| s.dmarc.clone()).unwrap_or_default()
    }

    /// Whether a served domain accepts certified mail for its users.
    pub fn accepts_certified(&self, domain: &DomainName) -> bool {
        let served = self.get(domain.as_str());
        served.is_some_and(|s| s.accepts_certified)
    }
}
