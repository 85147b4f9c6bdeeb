//! One recipient of a message that a Protection document applies to.
use sealane_policy::{CanonicalAddress, Encryption, PolicySnapshot, ProtectionRule};
use sealane_smtp::xtext;
use sealane_types::Mailbox;
use std::collections::HashMap;

/// A mailbox that gets a message, and the address by which the client named it.
#[derive(Debug, Clone)]
pub(crate) struct Addressee {
    pub(crate) mailbox: Mailbox,
    pub(crate) named: String,
    /// The aliases that led to the mailbox, and last the mailbox. A rule for any of them applies.
    pub(super) addresses: Vec<CanonicalAddress>,
    /// How many of the first `addresses` only ORCPT connects with the mailbox. Rules for them apply,
    /// but their keys do not count.
    unverified: usize,
    /// The strictest setting of the sender's domains for these addresses.
    pub(super) encryption: Encryption,
}

impl Addressee {
    /// Creates a recipient. `orcpt` is its ORCPT parameter (RFC 3461), or empty if it has none.
    pub(crate) fn new(mailbox: Mailbox, orcpt: &str) -> Self {
        let named = xtext::original_address(orcpt);
        let named = named.unwrap_or_else(|| mailbox.as_given().to_owned());
        Self {
            named: named.to_lowercase(),
            mailbox,
            addresses: Vec::new(),
            unverified: 0,
            encryption: Encryption::Never,
        }
    }

    /// Returns the names under which the policy may have a key for the mailbox, the best first.
    pub(super) fn key_names(&self) -> impl Iterator<Item = String> {
        let canonical = self
            .addresses
            .last()
            .into_iter()
            .flat_map(CanonicalAddress::names);
        std::iter::once(self.mailbox.to_string()).chain(canonical)
    }

    /// Returns the names whose keys may decrypt mail for the mailbox: its own, and those of the
    /// aliases that led to it.
    pub(super) fn own_names(&self) -> Vec<String> {
        let addresses = self.addresses.iter().skip(self.unverified).rev();
        addresses.flat_map(CanonicalAddress::names).collect()
    }

    /// Returns the addresses under which the mailbox's domain may have published a key, the best
    /// first. DNS tells letter case apart (RFC 7929 section 3), so the client's is tried too.
    pub(super) fn lookup_addresses(&self) -> Vec<Mailbox> {
        let local_part = self.mailbox.local_part_unquoted();
        let unquoted = self.mailbox.domain().map(|d| format!("{local_part}@{d}"));
        let canonical = self.addresses.last().into_iter();
        let names = canonical.flat_map(|address| [address.text(), address.base()]);
        let others = unquoted.into_iter().chain(names);
        let mut all = vec![self.mailbox.clone()];
        all.extend(others.filter_map(|name| Mailbox::parse(&name).ok()));
        all.dedup();
        all
    }

    /// Fills in what the policy and these Protection documents say of each recipient.
    pub(super) fn apply_rules(
        all: &mut [Self],
        policy: &PolicySnapshot,
        rules: &[&ProtectionRule],
    ) {
        // All members of an alias were named by the same address, so it is expanded once.
        let mut expanded = HashMap::new();
        for recipient in all {
            let entry = expanded.entry(recipient.named.clone());
            let (aliases, in_directories) = entry.or_insert_with(|| {
                let Ok(named) = Mailbox::parse(&recipient.named) else {
                    return (Vec::new(), Vec::new());
                };
                // Delivery asks no directory, so it assumes that a group there leads to the mailbox.
                let group = policy.redirected(&named);
                let names = match policy.directory_of(&group) {
                    Some(_) => vec![policy.canonical(&named), policy.canonical(&group)],
                    None => Vec::new(),
                };
                (policy.aliases_behind(&named), names)
            });
            // A client may write any address into ORCPT, so an alias counts only if it leads here.
            let on_the_way = aliases
                .iter()
                .filter(|(_, to)| to.contains(&recipient.mailbox));
            recipient.addresses = in_directories.clone();
            recipient.unverified = in_directories.len();
            (recipient.addresses).extend(on_the_way.map(|(alias, _)| alias.clone()));
            recipient
                .addresses
                .push(policy.canonical(&recipient.mailbox));
            let settings = rules
                .iter()
                .map(|rule| rule.encryption(&recipient.addresses));
            recipient.encryption = settings.max().unwrap_or(Encryption::Never);
        }
    }
}
