//! A person who has logged in with a password that a directory verified.
use crate::{CanonicalAddress, PolicySnapshot, submitter::senders::author_refusal};
use sealane_types::{Mailbox, Reply, ReversePath};
use std::collections::HashSet;

/// A user of a directory. The limits of the user's Submitter document apply in addition to those
/// of this type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryUser {
    name: String,
    /// The user's addresses in canonical form.
    addresses: HashSet<String>,
}

impl DirectoryUser {
    /// Creates a user from the name and the addresses in the user's entry.
    pub fn new(name: String, addresses: &[Mailbox]) -> Self {
        let canonical = |mailbox| CanonicalAddress::without_extensions(mailbox).text();
        let addresses = addresses.iter().map(canonical).collect();
        Self { name, addresses }
    }

    /// Returns the login name as the directory spells it.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the number of the user's addresses.
    pub fn address_count(&self) -> usize {
        self.addresses.len()
    }

    /// Checks MAIL FROM. It fails for any address once `submitter` no longer has a directory.
    pub fn admit_sender(
        &self,
        policy: &PolicySnapshot,
        submitter: &str,
        path: &ReversePath,
    ) -> Result<(), Reply> {
        let is_current = policy.directories.by_submitter.contains_key(submitter);
        if is_current && path.mailbox().is_none_or(|from| self.owns(policy, from)) {
            return Ok(());
        }
        let text = "Not allowed to send as this address";
        Err(Reply::new(550, (5, 7, 1), text))
    }

    /// Checks an address in the header field `field`, which is From or Sender.
    pub fn admit_author(
        &self,
        policy: &PolicySnapshot,
        field: &str,
        author: &Mailbox,
    ) -> Result<(), Reply> {
        match self.owns(policy, author) {
            true => Ok(()),
            false => Err(author_refusal(field, author)),
        }
    }

    /// Whether `mailbox` is an address of the user, perhaps with an extension after "+". Other
    /// delimiters occur in people's names: `ann-marie` need not be an extension of `ann`.
    fn owns(&self, policy: &PolicySnapshot, mailbox: &Mailbox) -> bool {
        let address = policy.canonical(mailbox);
        let whole = address.text();
        let is_extended = |name: &str| {
            let local_part = name.rsplit_once('@').map_or(name, |(local, _)| local);
            let extension = whole.strip_prefix(local_part);
            extension.is_some_and(|extension| extension.starts_with('+'))
        };
        let mut names = address.names();
        names.any(|name| self.addresses.contains(&name) && (name == whole || is_extended(&name)))
    }
}
