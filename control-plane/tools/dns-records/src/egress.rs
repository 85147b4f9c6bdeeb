//! The sources of outgoing mail that the policy names, and the records that vouch for them.
use crate::{Data, Host, Purpose, Record, host_records};
use sealane_records::v1::{self, document::Kind};
use std::{
    collections::{BTreeMap, BTreeSet},
    iter::once,
    net::IpAddr,
};

/// Maximum number of terms that query DNS in an SPF record (RFC 7208 section 4.6.4).
const MAX_DNS_TERMS: usize = 10;

/// Whether an address is routable on the Internet.
pub fn is_public(address: &IpAddr) -> bool {
    match address {
        IpAddr::V4(a) => {
            // 100.64.0.0/10 is the shared address space for carrier-grade NAT (RFC 6598).
            let [first, second, ..] = a.octets();
            let shared = first == 100 && (64..128).contains(&second);
            !(a.is_private() || a.is_loopback() || a.is_link_local() || shared)
        }
        // Global unicast addresses are allocated only from 2000::/3 (RFC 4291 section 2.4).
        IpAddr::V6(a) => a.octets().first().is_some_and(|o| o & 0xe0 == 0x20),
    }
}

/// Returns the `egress` of a Submitter or Destination document.
pub fn egress_of(document: &v1::Document) -> Option<&v1::Egress> {
    match document.kind.as_ref()? {
        Kind::Submitter(d) => d.egress.as_ref(),
        Kind::Destination(d) => d.egress.as_ref(),
        _ => None,
    }
}

/// Returns `egress`, followed by the one that takes the mail above its warm-up limit.
pub fn with_overflow(egress: &v1::Egress) -> impl Iterator<Item = &v1::Egress> {
    let warm_up = egress.warm_up.as_ref();
    once(egress).chain(warm_up.and_then(|warm_up| warm_up.otherwise.as_deref()))
}

/// Returns the source address that `egress` names, if any.
pub fn source_address(egress: &v1::Egress) -> Option<IpAddr> {
    let address: IpAddr = egress.address.parse().ok()?;
    Some(address.to_canonical())
}

/// Returns the SPF mechanism that allows `address`.
pub fn spf_mechanism(address: &IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("ip4:{address}"),
        IpAddr::V6(address) => format!("ip6:{address}"),
    }
}

/// Whether a document sends all mail without a route of its own through a smart host.
fn is_default_smart_host(document: &v1::Document) -> bool {
    let Some(Kind::Destination(d)) = &document.kind else {
        return false;
    };
    d.name == "*" && d.route.iter().any(|route| route.entries().any(|entry| !entry.mx))
}

/// The sources that the `egress` settings of a policy name.
#[derive(Default)]
pub(crate) struct Sources {
    addresses: BTreeSet<IpAddr>,
    /// The public addresses of each EHLO name.
    named: BTreeMap<String, BTreeSet<IpAddr>>,
    /// The EHLO names of proxies and private addresses. Their records stand for the addresses that
    /// receivers see.
    translated: BTreeSet<String>,
    /// Whether a proxy or a private address has no such name.
    has_unknown: bool,
    /// Whether the default route leads to a smart host.
    has_smart_host: bool,
}

impl Sources {
    pub(crate) fn new(documents: &[v1::Document]) -> Self {
        let mut sources = Self { has_smart_host: documents.iter().any(is_default_smart_host), ..Self::default() };
        let all = documents.iter().filter_map(egress_of);
        all.flat_map(with_overflow).for_each(|e| sources.add(e));
        sources
    }

    fn add(&mut self, egress: &v1::Egress) {
        let address = source_address(egress);
        if address.is_none() && egress.proxy.is_empty() {
            return;
        }
        self.addresses.extend(address);
        let name = egress.hostname.trim_end_matches('.').to_ascii_lowercase();
        match (address.filter(is_public), name.is_empty()) {
            (Some(_), true) => {}
            (Some(public), false) => _ = self.named.entry(name).or_default().insert(public),
            (None, true) => self.has_unknown = true,
            (None, false) => _ = self.translated.insert(name),
        }
    }

    /// Returns the SPF record that allows these sources and `hosts`.
    pub(crate) fn spf(&self, domain: &str, hosts: &[Host]) -> Record {
        let mut names: Vec<&String> = hosts.iter().map(|host| &host.name).collect();
        let is_new = |name: &&String| hosts.iter().all(|host| host.name != **name);
        names.extend(self.translated.iter().filter(is_new));
        // Addresses come first, so that they match before a look-up can fail or reach a limit.
        let addresses = self.addresses.iter().map(spf_mechanism);
        let terms = addresses.chain(names.iter().map(|name| format!("a:{name}")));
        let terms: String = terms.map(|term| term + " ").collect();
        let note = if names.len() > MAX_DNS_TERMS {
            "SPF allows only 10 look-ups: replace the a: terms with ip4: and ip6:"
        } else if self.has_smart_host {
            "incomplete: your mail leaves through a smart host, so add the include: term of its provider"
        } else if self.has_unknown {
            "add the public address of each proxy and NAT, and all other servers that send your mail"
        } else {
            "add all other servers that send your mail"
        };
        Record::new(Purpose::Spf, domain, Data::Txt(format!("v=spf1 {terms}-all"))).noting(note)
    }

    /// Returns the address and PTR records of the EHLO names. Some may be among those of `hosts`.
    pub(crate) fn records(&self, hosts: &[Host]) -> Vec<Record> {
        let is_known = |name: &String| self.named.contains_key(name) || hosts.iter().any(|host| host.name == *name);
        let named = self.named.iter().map(|(name, addresses)| (name, addresses.iter().copied().collect()));
        let translated = self.translated.iter().filter(|name| !is_known(name));
        let all = named.chain(translated.map(|name| (name, Vec::new())));
        all.flat_map(|(name, addresses)| {
            host_records(&Host { name: name.clone(), addresses: Some(addresses), keys: Vec::new() })
        })
        .collect()
    }
}
