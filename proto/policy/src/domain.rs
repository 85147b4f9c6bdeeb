//! The served domains: which Domain document applies to an address, and where the address leads.
pub(crate) mod aliases;
mod check;
pub(crate) mod dmarc;
pub(crate) mod letters;
mod lint;
mod look_up;
pub(crate) mod manifest;
pub(crate) mod mta_sts;
mod reports;
pub(crate) mod served;
pub(crate) mod srs;
mod yaml;

pub(crate) use check::check;
pub(crate) use lint::hints;
pub(crate) use yaml::YamlDomain;

use crate::{
    PolicySnapshot,
    domain::served::{RecipientRefusal, ServedDomain},
};
use sealane_records::v1;
use sealane_types::{DomainName, Mailbox, parent_patterns};
use std::{borrow::Cow, collections::BTreeMap, iter};

/// Maximum number of addresses in a [path](ServedDomains::path). It ends a circle of `aliasOf`.
const MAX_PATH: usize = 8;

/// The Domain documents of a policy. Every look-up of a domain goes through [`Self::get`].
#[derive(Debug, Clone, Default)]
pub struct ServedDomains {
    by_name: BTreeMap<String, ServedDomain>,
    /// Whether any document is for subdomains. If none is, a look-up takes one step.
    has_subdomains: bool,
}

impl ServedDomains {
    pub(crate) fn add(&mut self, document: v1::DomainDocument) {
        self.has_subdomains |= document.name.starts_with('.');
        let served = ServedDomain::new(document);
        self.by_name.insert(served.name.clone(), served);
    }

    /// Gives each alias domain the settings of its target. Call this when all have been added.
    pub(crate) fn inherit(&mut self) {
        let inherited = |alias: &ServedDomain| {
            let target = self.get(alias.alias_of.as_ref()?.as_str())?;
            Some((alias.name.clone(), alias.inheriting(target)))
        };
        let aliases: Vec<_> = self.by_name.values().filter_map(inherited).collect();
        self.by_name.extend(aliases);
    }

    /// Returns the most specific document for a lower-case domain: its own, or else the one for the
    /// subdomains of its nearest parent.
    pub(crate) fn get(&self, domain: &str) -> Option<&ServedDomain> {
        let own = self.by_name.get(domain);
        if own.is_some() || !self.has_subdomains {
            return own;
        }
        parent_patterns(domain).find_map(|parent| self.by_name.get(parent))
    }

    /// Returns the document for the domain of `mailbox`.
    pub(crate) fn of(&self, mailbox: &Mailbox) -> Option<&ServedDomain> {
        self.get(mailbox.domain()?.as_str())
    }

    /// Returns all documents with their names, in the order of the names.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &ServedDomain)> {
        self.by_name.iter()
    }

    /// Returns the first domain by name. A document for subdomains names no domain, and an alias
    /// domain counts only if there is no other.
    pub fn home(&self) -> Option<&str> {
        let named = || self.by_name.values().filter(|d| !d.name.starts_with('.'));
        let home = named().find(|d| d.alias_of.is_none());
        Some(&home.or_else(|| named().next())?.name)
    }

    /// Returns `mailbox`, and then each address that [replaces](ServedDomain::redirect) the one
    /// before it.
    pub(crate) fn path<'m>(&self, mailbox: &'m Mailbox) -> impl Iterator<Item = Cow<'m, Mailbox>> {
        let next = |from: &Cow<'m, Mailbox>| self.of(from)?.redirect(from).map(Cow::Owned);
        iter::successors(Some(Cow::Borrowed(mailbox)), next).take(MAX_PATH)
    }

    /// Returns `domain`, and then the domains that it is an alias of.
    pub(crate) fn with_targets<'a>(&'a self, domain: &'a DomainName) -> impl Iterator<Item = &'a DomainName> {
        let target = |from: &&'a DomainName| self.get(from.as_str())?.alias_of.as_ref();
        iter::successors(Some(domain), target).take(MAX_PATH)
    }

    /// Returns the last address of the [path](Self::path) of `mailbox`.
    pub(crate) fn follow<'m>(&self, mailbox: &'m Mailbox) -> Cow<'m, Mailbox> {
        self.path(mailbox).last().unwrap_or(Cow::Borrowed(mailbox))
    }

    /// Checks whether the MX listener accepts `mailbox`. Every served domain on its path must agree.
    pub(crate) fn accepts(&self, mailbox: &Mailbox) -> Result<(), RecipientRefusal> {
        for (steps, address) in (1..).zip(self.path(mailbox)) {
            match self.of(&address) {
                None if steps == 1 => return Err(RecipientRefusal::Relaying),
                None => {}
                Some(_) if steps == MAX_PATH => return Err(RecipientRefusal::Unknown),
                Some(served) if served.is_dmarc_address(&address) => return Ok(()),
                Some(served) => served.accepts(&address)?,
            }
        }
        Ok(())
    }
}

impl ServedDomains {
    /// Returns the address that gets the mail of an alias domain's address or of an SRS address.
    /// Any other address is returned as it is. Entries of `aliases` are not expanded.
    pub fn redirected<'m>(&self, mailbox: &'m Mailbox) -> Cow<'m, Mailbox> {
        self.follow(mailbox)
    }

    /// Returns the key, "Domain/name", of the document that serves a lower-case domain. If none
    /// does, it is the key that a document for this domain would have.
    pub fn key(&self, domain: &str) -> String {
        let served = self.get(domain);
        format!("Domain/{}", served.map_or(domain, |served| &served.name))
    }

    /// Like [`Self::key`], for the domain of a mailbox.
    pub fn key_of(&self, mailbox: &Mailbox) -> String {
        self.key(mailbox.domain().map_or("", DomainName::as_str))
    }

    /// Whether `mailbox` is in a served domain.
    pub fn is_local(&self, mailbox: &Mailbox) -> bool {
        self.of(mailbox).is_some()
    }
}

impl PolicySnapshot {
    /// Whether `mailbox` belongs to another organisation: its domain is not served, and the policy
    /// has neither DKIM keys nor a Protection document for it.
    pub fn is_outsider(&self, mailbox: &Mailbox) -> bool {
        mailbox.domain().is_some_and(|domain| {
            !self.domains().serves(domain)
                && self.protections().of(domain).is_none()
                && self.dkim_keys().of(domain.as_str()).is_none()
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
pub(crate) mod tests;
