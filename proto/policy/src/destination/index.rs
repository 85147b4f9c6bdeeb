//! The Destination documents of a policy. Each setting comes from the most specific one that has it.
use super::{DelayNotice, RetrySchedule, providers::Providers};
use sealane_records::v1;
use sealane_types::parent_patterns;
use std::collections::BTreeMap;

/// The destinations of one policy revision.
#[derive(Debug, Clone, Default)]
pub struct Destinations {
    pub(crate) documents: BTreeMap<String, v1::DestinationDocument>,
    pub(super) providers: Providers,
}

impl Destinations {
    pub(crate) fn new(documents: BTreeMap<String, v1::DestinationDocument>) -> Self {
        Self { providers: Providers::new(documents.values()), documents }
    }

    /// Returns the names of the Destination documents that have `watch` set.
    pub fn watched(&self) -> impl Iterator<Item = &str> {
        let watched = self.documents.values().filter(|d| d.watch);
        watched.map(|d| d.name.as_str())
    }

    /// Returns the name of the most specific watched destination that matches `domain`.
    pub fn watched_as(&self, domain: &str) -> Option<&str> {
        let domain = domain.to_ascii_lowercase();
        let found = self.matching(&domain).find(|d| d.watch)?;
        self.documents.get(&found.name).map(|d| d.name.as_str())
    }

    /// Returns the most specific Destination for `domain` that satisfies `has`, as "Kind/name".
    pub(crate) fn key_with(&self, domain: &str, has: impl Fn(&v1::DestinationDocument) -> bool) -> Option<String> {
        let domain = domain.to_ascii_lowercase();
        let found = self.matching(&domain).find(|d| has(d))?;
        Some(format!("Destination/{}", found.name))
    }

    /// Returns the Destination documents that match a lower-case domain, most specific first.
    pub(crate) fn matching(&self, domain: &str) -> impl Iterator<Item = &v1::DestinationDocument> {
        let names = std::iter::once(domain).chain(parent_patterns(domain)).chain(["*"]);
        names.filter_map(move |name| self.documents.get(name))
    }

    /// Returns the retry schedule for `domain`.
    pub fn retry(&self, domain: &str) -> RetrySchedule {
        let domain = domain.to_ascii_lowercase();
        let default = RetrySchedule::default();
        match self.matching(&domain).find_map(|d| d.retry.as_ref()) {
            None => default,
            Some(r) => RetrySchedule {
                delays_ms: if r.delays_ms.is_empty() { default.delays_ms } else { r.delays_ms.clone() },
                lifetime_ms: r.lifetime_ms,
                tls_lifetime_ms: r.tls_lifetime_ms,
            },
        }
    }

    /// Returns whether mail for `domain` with a UTF-8 header is sent to hosts without SMTPUTF8, if a
    /// document has `utf8Header`.
    pub fn sends_utf8_header(&self, domain: &str) -> Option<bool> {
        let domain = domain.to_ascii_lowercase();
        self.matching(&domain).find_map(|d| d.sends_utf8_header)
    }

    /// Returns when senders get delay notifications, from the same document as [`Self::retry`].
    pub fn delay_notice(&self, domain: &str) -> DelayNotice {
        let domain = domain.to_ascii_lowercase();
        let found = self.matching(&domain).find(|d| d.retry.is_some());
        let notice = found.and_then(|d| d.delay_notice.as_ref());
        notice.map_or_else(DelayNotice::default, |n| DelayNotice { after_ms: n.after_ms, tls_after_ms: n.tls_after_ms })
    }

    /// Returns the document that sets the TLS requirement for `domain`, as "Kind/name", if any.
    pub fn tls_document(&self, domain: &str) -> Option<String> {
        let domain = domain.to_ascii_lowercase();
        let found = self.matching(&domain).find(|d| d.tls.is_some())?;
        Some(format!("Destination/{}", found.name))
    }
}
