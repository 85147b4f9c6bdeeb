//! Providers: Destination documents that match domains by their MX hosts.
//!
//! MX records are rarely signed, so a provider decides only how fast mail leaves, and what the
//! replies of its hosts mean. It has no route, TLS level or credentials that a forged record could select.
use crate::{
    Destinations, PolicySnapshot,
    document::{FieldError, err, name_is_domain},
    yaml::{ConversionError, names::stored_domain, words::Words, wrong},
};
use sealane_records::v1;
use sealane_types::{DomainName, parent_patterns};
use std::collections::{BTreeMap, BTreeSet};

/// Converts the field `mx` to its stored form: lower case, A-labels and no trailing dot.
pub(crate) fn stored(given: Option<Words>) -> Result<Vec<String>, ConversionError> {
    let Some(given) = given else {
        return Ok(Vec::new());
    };
    if given.is_empty() {
        return wrong("mx", "names no host: write host names or .suffixes");
    }
    let one = |text: &String| -> Result<String, ConversionError> {
        let name = stored_domain(text).or_else(|e| wrong("mx", e))?;
        Ok(name.strip_suffix('.').unwrap_or(&name).to_ascii_lowercase())
    };
    given.into_texts().iter().map(one).collect()
}

/// Validates a Destination as a provider, if it has `mx`.
pub(crate) fn check(x: &v1::DestinationDocument) -> Result<(), FieldError> {
    if x.mx.is_empty() {
        return Ok(());
    }
    if x.name.starts_with(['*', '.', '[']) {
        return err("name", "with mx it names the provider: write a word, such as microsoft");
    }
    for pattern in &x.mx {
        if let Some(parent) = pattern.strip_prefix("*.") {
            return err("mx", format!("{pattern:?}: write \".{parent}\" for all hosts below it"));
        }
        let name = pattern.strip_prefix('.').unwrap_or(pattern);
        name_is_domain("mx", name)?;
    }
    for (field, is_set) in [
        ("route", x.route.is_some()),
        ("tls", x.tls.is_some()),
        ("retry", x.retry.is_some() || x.delay_notice.is_some()),
        ("egress", x.egress.is_some()),
        ("watch", x.watch),
        ("utf8Header", x.sends_utf8_header.is_some()),
    ] {
        if is_set {
            let why = "a Destination with mx has only limits and replies, because MX records can be \
                       forged: put this into a Destination that names the domain";
            return err(field, why);
        }
    }
    Ok(())
}

/// The providers of a policy, indexed by their MX patterns.
#[derive(Debug, Clone, Default)]
pub(crate) struct Providers {
    names: BTreeSet<String>,
    /// The provider of each host name and `.suffix`.
    patterns: BTreeMap<String, String>,
}

impl Providers {
    /// Indexes the `destinations`, which are sorted by name. The first one keeps a pattern that
    /// several list.
    pub(crate) fn new<'a>(destinations: impl Iterator<Item = &'a v1::DestinationDocument>) -> Self {
        let mut out = Self::default();
        for d in destinations.filter(|d| !d.mx.is_empty()) {
            out.names.insert(d.name.clone());
            for pattern in &d.mx {
                let entry = out.patterns.entry(pattern.clone());
                entry.or_insert_with(|| d.name.clone());
            }
        }
        out
    }

    /// Returns the provider with the most specific pattern that matches `host`.
    fn of_host(&self, host: &str) -> Option<&str> {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let mut patterns = std::iter::once(host.as_str()).chain(parent_patterns(&host));
        let found = patterns.find_map(|pattern| self.patterns.get(pattern));
        found.map(String::as_str)
    }
}

impl Destinations {
    /// Returns the names of the providers. [`crate::PolicySnapshot::limits`] takes such a name in
    /// place of a domain.
    pub fn providers(&self) -> impl Iterator<Item = &str> {
        self.providers.names.iter().map(String::as_str)
    }

    /// Returns the provider to which all of these `hosts` belong. One foreign host is enough for
    /// `None`, since it could otherwise occupy the provider's connection slots, or get it paused.
    pub fn provider_of_hosts<'a>(&self, hosts: impl IntoIterator<Item = &'a str>) -> Option<&str> {
        let mut providers = hosts.into_iter().map(|host| self.providers.of_host(host));
        let first = providers.next()??;
        providers.all(|other| other == Some(first)).then_some(first)
    }
}

impl PolicySnapshot {
    /// Whether the MX hosts of `domain` decide about its limits. They do not if its mail goes to a
    /// route first, or if a Destination other than `"*"` gives it limits by its name.
    pub fn may_have_provider(&self, domain: &str) -> bool {
        let names = &self.destinations().providers.names;
        if names.is_empty() || names.contains(domain) {
            return false;
        }
        let has_own_limits = |d: &v1::DestinationDocument| d.limits.is_some() && d.name != "*";
        !DomainName::parse(domain).is_ok_and(|name| name.literal().is_some())
            && self.destinations().key_with(domain, has_own_limits).is_none()
            && self.destination(domain).route.is_none()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
