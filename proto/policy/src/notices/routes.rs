//! The routes whose health the relays watch: those of the served domains, and those of Destination documents.
use crate::{Destination, PolicySnapshot, host_key};
use aws_lc_rs::digest::{Context, SHA256};
use prost::Message;
use sealane_types::DomainName;
use std::collections::BTreeMap;

/// Maximum number of watched entries of routes. Further ones show their faults only when mail waits for them.
const MAX_ROUTES: usize = 256;

/// One entry of a route.
#[derive(Debug, Clone, PartialEq)]
pub struct WatchedRoute {
    /// The first document that has the route, as "Kind/name".
    pub document: String,
    /// A domain whose mail takes it.
    pub domain: DomainName,
    /// The settings of the entry. They have no fallbacks.
    pub entry: Destination,
}

/// Returns the name under which attempts at an entry of a route for `domain` are observed. Entries share it if they have
/// the same host, user name and TLS settings. Before the last space, it describes the entry to people.
pub fn route_name(domain: &DomainName, entry: &Destination) -> String {
    let mut digest = Context::new(&SHA256);
    digest.update(&entry.tls.encode_to_vec());
    let place = match &entry.route {
        Some(route) => {
            digest.update(&[route.implicit_tls, route.lmtp, route.client_certificate.is_some()].map(u8::from));
            digest.update(route.client_certificate().as_bytes());
            host_key(route)
        }
        None => format!("the MX hosts of {domain}"),
    };
    format!("{place} {}", data_encoding::HEXLOWER.encode(&digest.finish().as_ref()[..4]))
}

/// Returns a domain to which the document with this name applies, and most likely no other.
fn example_domain(name: &str) -> Option<DomainName> {
    match name {
        "*" => DomainName::parse("probe.invalid"),
        subdomains if subdomains.starts_with('.') => DomainName::parse(&format!("probe{subdomains}")),
        domain => DomainName::parse(domain),
    }
    .ok()
}

impl PolicySnapshot {
    /// Returns the watched routes by their [names](route_name).
    pub fn watched_routes(&self) -> &BTreeMap<String, WatchedRoute> {
        self.watched_routes.get_or_init(|| {
            let served = self.domains().iter().map(|(_, domain)| domain.name.as_str());
            let others = self.destinations().documents.keys().map(String::as_str);
            let mut all = BTreeMap::new();
            for name in served.chain(others) {
                let Some(domain) = example_domain(name) else { continue };
                let Some(document) = self.route_document(domain.as_str()) else { continue };
                // Only a served domain that exists has MX hosts that are the site's concern.
                let watches_mx = self.domains().serves(&domain) && domain.as_str() == name;
                for entry in self.destination(domain.as_str()).entries() {
                    if all.len() < MAX_ROUTES && (entry.route.is_some() || watches_mx) {
                        all.entry(route_name(&domain, entry)).or_insert_with(|| WatchedRoute {
                            document: document.clone(),
                            domain: domain.clone(),
                            entry: Destination { fallbacks: Vec::new(), ..entry.clone() },
                        });
                    }
                }
            }
            all
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use crate::notices::tests::policy;

    #[test]
    fn a_host_is_watched_once_for_each_tls_requirement_and_no_strangers_mx_host_is() {
        let policy = policy(
            "kind: Domain\nname: a.example\nroute: [box.example, mx]\n---\n\
             kind: Domain\nname: b.example\nroute: box.example\n---\n\
             kind: Destination\nname: '*'\nroute: [smart.example, mx]\n---\n\
             kind: Destination\nname: .bank.example\ntls: { level: secure }",
        );
        let routes = policy.watched_routes().iter();
        let found: Vec<_> = routes.map(|(name, route)| (name.rsplit_once(' ').unwrap().0, &*route.document)).collect();
        let smart = ("smart.example:25", "Destination/*");
        let served = "Domain/a.example";
        assert_eq!(found, [("box.example:25", served), smart, smart, ("the MX hosts of a.example", served)]);
    }
}
