//! Derives from the policy which domains send mail, and from where.
use sealane_admin_client::dns::{domains, stored};
use sealane_dns_records::{Host, is_public, source_address, with_overflow};
use sealane_policy::PolicySnapshot;
use sealane_types::DomainName;
use sealane_wire::v1::{self, document::Kind};
use std::{collections::BTreeSet, net::IpAddr};

/// Where receivers see mail come from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    /// A public address, with its EHLO name. The name is empty if it is not known.
    Address(IpAddr, String),
    /// An EHLO name, whose addresses in DNS are assumed to be the ones that receivers see.
    Host(String),
    /// A proxy or a private address, which has no EHLO name of its own.
    Translated(String),
    /// Relays whose host names are not known.
    UnnamedRelays,
    SmartHost,
}

/// Returns the domains that the policy serves or signs for, and those that submitters may use.
/// Patterns for subdomains have no name to look up.
pub(super) fn sending_domains(policy: &v1::PolicySet) -> Vec<String> {
    let mut all: BTreeSet<String> = domains(policy).into_iter().collect();
    for document in &policy.documents {
        if let Some(Kind::Submitter(submitter)) = &document.kind {
            let named = submitter
                .senders
                .iter()
                .filter_map(|s| s.rsplit_once('@'))
                .filter(|(_, domain)| DomainName::parse(domain).is_ok());
            all.extend(named.map(|(_, domain)| stored(domain)));
        }
    }
    all.into_iter().collect()
}

/// The sources of all mail that a policy sends to other organisations' MX hosts.
pub(super) struct Sources<'a> {
    /// The sources of a connection for which no `egress` names an address or a proxy.
    relays: BTreeSet<Source>,
    submitters: Vec<&'a v1::SubmitterDocument>,
    /// The Destination documents whose mail may go to MX hosts.
    direct: Vec<&'a v1::DestinationDocument>,
    /// The Destination document `*`.
    default: Option<&'a v1::DestinationDocument>,
}

fn uses_mx(route: &v1::Route) -> bool {
    route.entries().any(|entry| entry.mx)
}

impl<'a> Sources<'a> {
    pub(super) fn new(documents: &'a [v1::Document], hosts: &[Host], relays: &[v1::RelayReport]) -> Self {
        let mut submitters = Vec::new();
        let mut destinations = Vec::new();
        for document in documents {
            match &document.kind {
                Some(Kind::Submitter(d)) => submitters.push(d),
                Some(Kind::Destination(d)) => destinations.push(d),
                _ => {}
            }
        }
        let default = destinations.iter().copied().find(|d| d.name == "*");
        let default_route = default.and_then(|d| d.route.as_ref());
        destinations.retain(|d| d.route.as_ref().or(default_route).is_none_or(uses_mx));
        Self { relays: relay_sources(hosts, relays), submitters, direct: destinations, default }
    }

    /// Returns the sources that the mail of `domain` may have.
    pub(super) fn of(&self, domain: &str, policy: &PolicySnapshot) -> BTreeSet<Source> {
        let mut all = BTreeSet::new();
        let default_route = self.default.and_then(|d| d.route.as_ref());
        if default_route.is_some_and(|route| route.entries().any(|entry| !entry.mx)) {
            all.insert(Source::SmartHost);
            if self.direct.is_empty() {
                return all;
            }
        }
        let users = self.submitters.iter().filter(|s| policy.submitters().may_send_from(&s.name, domain));
        let own: Vec<Option<&v1::Egress>> = users.map(|s| s.egress.as_ref()).collect();
        for egress in own.iter().flatten() {
            self.add(egress, &mut all);
        }
        // A submitter's `egress` replaces that of every Destination.
        if own.is_empty() || own.iter().any(Option::is_none) {
            for egress in self.direct.iter().filter_map(|d| d.egress.as_ref()) {
                self.add(egress, &mut all);
            }
            match self.default.and_then(|d| d.egress.as_ref()) {
                Some(egress) => self.add(egress, &mut all),
                None => all.extend(self.relays.iter().cloned()),
            }
        }
        all
    }

    fn add(&self, egress: &v1::Egress, all: &mut BTreeSet<Source>) {
        for egress in with_overflow(egress) {
            let source = named_source(egress);
            // Without `otherwise`, relays that lack the address send the mail above its limit.
            let overflows = egress.warm_up.as_ref().is_some_and(|w| w.otherwise.is_none());
            if source.is_none() || overflows {
                all.extend(self.relays.iter().cloned());
            }
            all.extend(source);
        }
    }
}

fn host_name(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

/// Returns the source of an `egress` that names an address or a proxy.
fn named_source(egress: &v1::Egress) -> Option<Source> {
    let name = host_name(&egress.hostname);
    let translated = match source_address(egress) {
        Some(address) if is_public(&address) => return Some(Source::Address(address, name)),
        Some(address) => format!("the private address {address}"),
        None if egress.proxy.is_empty() => return None,
        None => format!("the proxy {}", egress.proxy),
    };
    Some(if name.is_empty() { Source::Translated(translated) } else { Source::Host(name) })
}

fn relay_sources(hosts: &[Host], relays: &[v1::RelayReport]) -> BTreeSet<Source> {
    let mut all = BTreeSet::new();
    for host in hosts {
        let addresses = host.addresses.as_deref().unwrap_or_default();
        all.extend(addresses.iter().map(|a| Source::Address(*a, host.name.clone())));
        // A machine without a public IPv4 address may still reach IPv4 hosts through NAT.
        if !addresses.iter().any(IpAddr::is_ipv4) {
            all.insert(Source::Host(host.name.clone()));
        }
    }
    let reported = relays.iter().map(|relay| host_name(&relay.hostname)).filter(|name| DomainName::parse(name).is_ok());
    let unlisted = reported.filter(|name| hosts.iter().all(|host| host.name != *name));
    all.extend(unlisted.map(Source::Host));
    if all.is_empty() {
        all.insert(Source::UnnamedRelays);
    }
    all
}
