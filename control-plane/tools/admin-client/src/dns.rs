//! Derives the inputs of [`sealane_dns_records::records`] from the policy and the ACME state.
use jiff::{Timestamp, civil::Date, tz::TimeZone};
use sealane_dns_records::{Host, PublicKey};
use sealane_wire::v1::{self, document::Kind};

/// Returns the current date in UTC, by which DKIM keys are retired.
pub fn today() -> Date {
    Timestamp::now().to_zoned(TimeZone::UTC).date()
}

/// Normalizes a domain to the form in which the policy stores it: lower case, with A-labels.
pub fn stored(domain: &str) -> String {
    let key = sealane_policy::stored_key(&format!("DkimKey/{domain}"));
    let name = key.strip_prefix("DkimKey/").unwrap_or(&key);
    name.trim_end_matches('.').to_ascii_lowercase()
}

/// Returns the domains that the policy serves or signs for, in order. A pattern for subdomains has
/// no records of its own.
pub fn domains(policy: &v1::PolicySet) -> Vec<String> {
    let name = |document: &v1::Document| match &document.kind {
        Some(Kind::Domain(d)) => Some(d.name.clone()),
        Some(Kind::DkimKey(d)) => Some(d.name.clone()),
        _ => None,
    };
    let mut names: Vec<String> = policy.documents.iter().filter_map(name).collect();
    names.retain(|name| !name.starts_with('.'));
    names.sort();
    names.dedup();
    names
}

/// Whether a Domain or DkimKey document applies to `domain`, which must be in its [`stored`] form.
pub fn has_records(policy: &v1::PolicySet, domain: &str) -> bool {
    let covers = |document: &v1::Document| match &document.kind {
        Some(Kind::Domain(d)) => d.name.starts_with('.') && domain.ends_with(d.name.as_str()),
        _ => false,
    };
    domains(policy).iter().any(|name| name == domain) || policy.documents.iter().any(covers)
}

/// Returns what is known about the hosts in `names` or, if that is empty, about all known hosts.
///
/// `local` is the host of this machine's relay. The cluster knows the names of other relays only if
/// they use ACME.
pub fn hosts(mut names: Vec<String>, local: Option<&Host>, acme: Option<&v1::AcmeState>) -> Vec<Host> {
    if names.is_empty() {
        let announced = acme.iter().flat_map(|state| &state.hosts);
        names.extend(announced.filter(|h| h.is_hostname).map(|h| h.name.clone()));
        let unlisted = local.filter(|own| !names.contains(&own.name));
        names.extend(unlisted.map(|own| own.name.clone()));
    }
    let shared_key = acme.filter(|state| !state.public_key.is_empty());
    let shared_key = shared_key.map(|state| PublicKey { spki: state.public_key.to_vec(), is_kept: true });
    let host = |name: String| {
        let mut host = match local {
            Some(own) if own.name == name => own.clone(),
            _ => Host { name, ..Host::default() },
        };
        host.keys.extend(shared_key.clone());
        host
    };
    names.into_iter().map(host).collect()
}
