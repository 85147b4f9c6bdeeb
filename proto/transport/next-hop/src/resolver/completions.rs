//! Remembers the hosts of routes that a search domain has completed, although they look complete.
//!
//! With `ndots:5`, as in a pod, `smtp.provider.example` is tried below each search domain first. A wildcard there
//! then gets the mail.
use sealane_types::is_within;
use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

const MAX_HOSTS: usize = 16;
/// How long a host is remembered after its last look-up, because its route may have left the policy.
const LIFETIME: Duration = Duration::from_secs(3600);

/// By host, the name that was found for it, and when.
#[derive(Debug, Default)]
pub(super) struct Completions(Mutex<BTreeMap<String, (String, Instant)>>);

impl Completions {
    /// Notes that the look-up of `host` has found the name `found`, with this `search` list.
    pub(super) fn note(&self, host: &str, found: &str, search: &[String]) {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        // A pod's list has `svc.` followed by the domain of its cluster.
        let mut cluster_domains = search.iter().filter_map(|domain| domain.strip_prefix("svc."));
        let is_intended =
            found == host || !host.contains('.') || cluster_domains.any(|domain| is_within(found, domain));
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.remove(&host);
        if !is_intended && all.len() < MAX_HOSTS {
            all.insert(host, (found.to_owned(), Instant::now()));
        }
    }

    pub(super) fn list(&self) -> Vec<(String, String)> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (_, at)| at.elapsed() < LIFETIME);
        all.iter().map(|(host, (found, _))| (host.clone(), found.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_name_with_a_dot_below_a_foreign_search_domain_is_noted() {
        let search = ["mail.svc.k8s.local", "svc.k8s.local", "k8s.local", "corp.example"].map(String::from);
        let completions = Completions::default();
        for (host, found) in [
            ("imap", "imap.corp.example"),
            ("dovecot.office", "dovecot.office.svc.k8s.local"),
            ("dovecot.office.svc", "dovecot.office.svc.k8s.local"),
            ("MX.Other.example", "mx.other.example"),
            ("smtp.provider.example", "smtp.provider.example.corp.example"),
        ] {
            completions.note(host, found, &search);
        }
        let expected = ("smtp.provider.example".to_owned(), "smtp.provider.example.corp.example".to_owned());
        assert_eq!(completions.list(), [expected]);
        completions.note("smtp.provider.example.", "smtp.provider.example", &search);
        assert_eq!(completions.list(), []);
    }
}
