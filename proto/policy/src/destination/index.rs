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

    /// Returns the retry schedule for a lower-case domain.
    ///
    /// The short TLS lifetime is meant for other sites, whose faults nobody here can mend. A domain that `is_served`
    /// has one only if a document other than `*` chooses it. A stored document does not show whether the default was
    /// chosen, so that counts as no choice.
    pub(crate) fn retry(&self, domain: &str, is_served: bool) -> RetrySchedule {
        let mut schedule = RetrySchedule::default();
        let mut is_chosen = false;
        if let Some((name, given)) = self.matching(domain).find_map(|d| Some((&d.name, d.retry.as_ref()?))) {
            is_chosen = name != "*" && given.tls_lifetime_ms != schedule.tls_lifetime_ms;
            if !given.delays_ms.is_empty() {
                schedule.delays_ms.clone_from(&given.delays_ms);
            }
            schedule.lifetime_ms = given.lifetime_ms;
            schedule.tls_lifetime_ms = given.tls_lifetime_ms;
        }
        if is_served && !is_chosen {
            schedule.tls_lifetime_ms = schedule.lifetime_ms;
        }
        schedule
    }

    /// Returns whether mail for `domain` with a UTF-8 header is sent to hosts without SMTPUTF8, if a
    /// document has `utf8Header`.
    pub fn sends_utf8_header(&self, domain: &str) -> Option<bool> {
        let domain = domain.to_ascii_lowercase();
        self.matching(&domain).find_map(|d| d.sends_utf8_header)
    }

    /// Returns when senders get delay notifications, from the same document as the retry schedule.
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

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::{PolicySnapshot, parse_with_passwords};
    use sealane_types::HOUR_MS;

    #[test]
    fn a_served_domain_has_a_tls_lifetime_only_if_its_own_destination_chooses_one() {
        let served =
            "kind: Domain\nname: a.example\nrecipients: any\n---\nkind: Domain\nname: .a.example\nrecipients: any";
        // The hours are those of the served domain, of its served subdomain, and of another site.
        for (destination, hours) in [
            ("name: '*'", [120, 120, 24]),
            ("name: '*'\nretry: { lifetime: 3d, tlsLifetime: 2h }", [72, 72, 2]),
            ("name: a.example\nretry: { lifetime: 10d }", [240, 120, 24]),
            ("name: a.example\nretry: { tlsLifetime: 2h }", [2, 120, 24]),
        ] {
            let text = format!("{served}\n---\nkind: Destination\n{destination}\n");
            let policy = PolicySnapshot::new(1, parse_with_passwords(&text, "t").unwrap().0).unwrap();
            let found = ["A.example", "x.a.example", "b.example"].map(|d| policy.retry(d).tls_lifetime_ms / HOUR_MS);
            assert_eq!(found, hours, "{destination}");
        }
    }
}
