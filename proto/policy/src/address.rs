//! The one form in which rules compare addresses, and the lists of patterns that they compare with.
use crate::{ServedDomains, domain::aliases};
use sealane_types::{DomainName, Mailbox, parent_patterns};
use std::collections::HashSet;
use unicode_normalization::UnicodeNormalization;

/// An address without quotes, in lower case and NFC, with its domain in A-labels. Rules match only
/// this type, from [`ServedDomains::canonical`], so another spelling cannot evade them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CanonicalAddress {
    /// The whole local part, and then what is left of it without each of its extensions.
    local_parts: Vec<String>,
    /// Empty for bare `postmaster`.
    domain: String,
}

impl CanonicalAddress {
    /// Canonicalises an address without splitting off extensions, as if there were no delimiter.
    pub fn without_extensions(mailbox: &Mailbox) -> Self {
        Self {
            local_parts: vec![fold(&mailbox.local_part_unquoted())],
            domain: mailbox.domain().map(ToString::to_string).unwrap_or_default(),
        }
    }

    /// Returns the address as text: first whole, and then without one extension after the other.
    pub fn names(&self) -> impl Iterator<Item = String> {
        self.local_parts.iter().map(|local| format!("{local}@{}", self.domain))
    }

    /// Returns the address as text, without its extensions.
    pub fn base(&self) -> String {
        self.names().last().unwrap_or_default()
    }

    /// Returns the domain, which is empty for bare `postmaster`.
    pub(crate) fn domain(&self) -> &str {
        &self.domain
    }

    /// Returns the whole address as text, extensions included.
    pub fn text(&self) -> String {
        format!("{}@{}", self.local_parts[0], self.domain)
    }
}

/// Returns a local part in lower case and in Unicode normalization form C (RFC 6532 section 3.1).
pub fn fold(local_part: &str) -> String {
    let lower = local_part.to_lowercase();
    if lower.is_ascii() {
        return lower;
    }
    lower.nfc().collect()
}

impl ServedDomains {
    /// Returns the form of `mailbox` that rules compare. Only a served domain can have a recipient
    /// delimiter, because only its own hosts know what a local part means (RFC 5321 section 2.3.11).
    pub fn canonical(&self, mailbox: &Mailbox) -> CanonicalAddress {
        let mut address = CanonicalAddress::without_extensions(mailbox);
        if let Some(served) = self.get(&address.domain) {
            address.local_parts.extend(served.base_names(mailbox));
        }
        address
    }

    /// Returns every address that mail for `named` passes: itself first, then the aliases and
    /// mailboxes behind it.
    pub fn addresses_behind(&self, named: &Mailbox) -> Vec<CanonicalAddress> {
        let all = aliases::reachable(self, named);
        all.iter().map(|m| self.canonical(m)).collect()
    }
}

/// Returns `@domain` for `*@domain`, and any other pattern as it is. Only what restricts or protects is read
/// in this way. Elsewhere `*` is a local part, because an upgrade must not widen what a stored policy grants.
pub(crate) fn widened(pattern: &str) -> &str {
    let domain = pattern.strip_prefix('*').filter(|rest| rest.starts_with('@'));
    domain.unwrap_or(pattern)
}

/// The patterns of one field of a rule: `user@domain`, `@domain`, `@.domain` or `*`.
#[derive(Debug, Clone, Default)]
pub(crate) struct AddressPatterns {
    /// The patterns in canonical form, hashed so that matching does not depend on their number.
    patterns: HashSet<String>,
}

impl AddressPatterns {
    /// Takes patterns that were checked when their document was applied.
    pub(crate) fn new<S: AsRef<str>>(patterns: &[S]) -> Self {
        let domain = |text: &str| DomainName::parse(text).ok();
        let canonical = |pattern: &str| match pattern.strip_prefix('@') {
            Some(name) => Some(match name.strip_prefix('.') {
                Some(parent) => format!("@.{}", domain(parent)?),
                None => format!("@{}", domain(name)?),
            }),
            None if pattern == "*" => Some(pattern.to_owned()),
            None => {
                let mailbox = Mailbox::parse(pattern).ok()?;
                Some(CanonicalAddress::without_extensions(&mailbox).text())
            }
        };
        let patterns = patterns.iter().filter_map(|p| canonical(p.as_ref()));
        Self { patterns: patterns.collect() }
    }

    /// Like [`Self::new`], for a field that restricts or protects. See [`widened`].
    pub(crate) fn restricting(patterns: &[String]) -> Self {
        Self::new(&Vec::from_iter(patterns.iter().map(|pattern| widened(pattern))))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    pub(crate) fn matches(&self, address: &CanonicalAddress) -> bool {
        let domain = address.domain.as_str();
        let has = |local: &str, domain: &str| self.patterns.contains(&format!("{local}@{domain}"));
        !self.is_empty()
            && (self.patterns.contains("*")
                || has("", domain)
                || parent_patterns(domain).any(|parent| has("", parent))
                || address.local_parts.iter().any(|local| has(local, domain)))
    }

    /// Like [`Self::matches`], but an empty list allows every address and the null reverse-path.
    pub(crate) fn allows(&self, address: Option<&CanonicalAddress>) -> bool {
        self.is_empty() || address.is_some_and(|address| self.matches(address))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
