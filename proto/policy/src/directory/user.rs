//! A person who has logged in with a password that a directory verified.
use crate::{CanonicalAddress, PolicySnapshot, fold, submitter::senders::author_refusal};
use sealane_records::v1::{self, directory_document::UserSenders};
use sealane_types::{DomainName, Mailbox, Reply, ReversePath};
use std::collections::{HashMap, HashSet};

/// The fields `owners` and `userSenders` of a Directory document, ready for look-ups.
#[derive(Debug, Clone)]
pub(super) struct Ownership {
    /// Login names in lower case, by [`owned_key`].
    owners: HashMap<String, HashSet<String>>,
    unlisted: UserSenders,
}

/// Returns the canonical form of a key of `owners`, if it is `user@domain` or `@domain`.
pub(super) fn owned_key(address: &str) -> Option<String> {
    if let Some(domain) = address.strip_prefix('@') {
        return Some(format!("@{}", DomainName::parse(domain).ok()?));
    }
    let mailbox = Mailbox::parse(address).ok().filter(|m| m.domain().is_some())?;
    Some(CanonicalAddress::without_extensions(&mailbox).text())
}

impl Ownership {
    pub(super) fn new(document: &v1::DirectoryDocument) -> Self {
        let entry = |entry: &v1::DirectoryOwners| {
            let logins: HashSet<String> = entry.logins.iter().map(|login| fold(login)).collect();
            Some((owned_key(&entry.address)?, logins))
        };
        Self { owners: document.owners.iter().filter_map(entry).collect(), unlisted: document.user_senders() }
    }

    /// Returns whether `login` may send as `address`, or `None` if the user's own addresses decide.
    /// The order of look-ups is that of Postfix's `smtpd_sender_login_maps`.
    fn allows(&self, login: &str, address: &CanonicalAddress) -> Option<bool> {
        let mut keys = address.names().chain([format!("@{}", address.domain())]);
        match (keys.find_map(|key| self.owners.get(&key)), self.unlisted) {
            (Some(logins), _) => Some(logins.contains(&fold(login))),
            (None, UserSenders::Own) => None,
            (None, UserSenders::Any) => Some(true),
            (None, UserSenders::Listed) => Some(false),
        }
    }
}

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
    pub fn admit_sender(&self, policy: &PolicySnapshot, submitter: &str, path: &ReversePath) -> Result<(), Reply> {
        let is_current = policy.directories.by_submitter.contains_key(submitter);
        if is_current && path.mailbox().is_none_or(|from| self.may_use(policy, submitter, from)) {
            return Ok(());
        }
        let text = "Not allowed to send as this address";
        Err(Reply::new(550, (5, 7, 1), text))
    }

    /// Checks an address in the header field `field`, which is From or Sender.
    pub fn admit_author(
        &self,
        policy: &PolicySnapshot,
        submitter: &str,
        field: &str,
        author: &Mailbox,
    ) -> Result<(), Reply> {
        if self.may_use(policy, submitter, author) { Ok(()) } else { Err(author_refusal(field, author)) }
    }

    fn may_use(&self, policy: &PolicySnapshot, submitter: &str, mailbox: &Mailbox) -> bool {
        let address = policy.domains().canonical(mailbox);
        let directory = policy.directories.by_submitter.get(submitter);
        let ownership = directory.and_then(|name| policy.directories.ownership.get(name));
        let allowed = ownership.and_then(|ownership| ownership.allows(&self.name, &address));
        allowed.unwrap_or_else(|| self.owns(&address))
    }

    /// Whether `address` is an address of the user, perhaps with an extension after "+". Other
    /// delimiters occur in people's names: `ann-marie` need not be an extension of `ann`.
    fn owns(&self, address: &CanonicalAddress) -> bool {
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
