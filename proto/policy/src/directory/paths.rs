//! What rules need to know of the expansions of a message's recipients.
use crate::{CanonicalAddress, Listing, PolicySnapshot};
use sealane_types::{MAX_RECIPIENTS, Mailbox};
use std::collections::BTreeMap;

/// Maximum number of addresses that are recorded for all recipients of a message.
const MAX_PATH_ADDRESSES: usize = 4 * MAX_RECIPIENTS;

/// The addresses that directories put behind the recipients of a message. A rule that names one of
/// them covers the recipient, as it does for an alias.
#[derive(Debug, Default)]
pub struct DirectoryPaths {
    by_recipient: BTreeMap<String, Vec<CanonicalAddress>>,
    /// The addresses that directories have replaced, each with its listing.
    listings: Vec<(Mailbox, Listing)>,
    addresses: usize,
}

impl DirectoryPaths {
    /// The paths of a message that passes no directory.
    pub const NONE: &Self = &Self { by_recipient: BTreeMap::new(), listings: Vec::new(), addresses: 0 };

    pub(super) fn new(named: &Mailbox, path: Vec<CanonicalAddress>, listings: Vec<(Mailbox, Listing)>) -> Self {
        Self { listings, addresses: path.len(), by_recipient: [(named.to_string(), path)].into() }
    }

    /// Returns the paths as if a directory had listed these `mailboxes` as the members of `group`.
    pub fn assumed(group: &Mailbox, mailboxes: Vec<Mailbox>) -> Self {
        Self::new(group, Vec::new(), vec![(group.clone(), Listing { mailboxes, ..Listing::default() })])
    }

    /// Adds the paths of a further recipient. Returns false, and adds nothing, if there is no room.
    #[must_use]
    pub fn try_add(&mut self, other: Self) -> bool {
        let addresses = self.addresses + other.addresses;
        if self.addresses > 0 && addresses > MAX_PATH_ADDRESSES {
            return false;
        }
        self.addresses = addresses;
        self.listings.extend(other.listings);
        // If the directory has changed between two mentions of a recipient, both answers count.
        for (recipient, path) in other.by_recipient {
            self.by_recipient.entry(recipient).or_default().extend(path);
        }
        true
    }

    pub(crate) fn listings(&self) -> &[(Mailbox, Listing)] {
        &self.listings
    }

    /// Like [`crate::ServedDomains::addresses_behind`], with the addresses from directories at the end.
    pub fn addresses_behind(&self, policy: &PolicySnapshot, named: &Mailbox) -> Vec<CanonicalAddress> {
        let mut all = policy.domains().addresses_behind(named);
        if self.addresses > 0 {
            let path = self.by_recipient.get(&named.to_string());
            all.extend(path.into_iter().flatten().cloned());
        }
        all
    }
}
