//! The DNS records that an installation has to publish.
//!
//! [`records`] derives them from the relays' hosts and the policy, and [`zone`] formats them. The
//! crate is pure: `sealane doctor` makes the queries that check them.
#![forbid(unsafe_code)]

mod domain;
mod egress;
mod record;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub use domain::{dkim_algorithm, has_only_aliases, is_obsolete, mta_sts_permits};
pub use egress::{egress_of, is_public, source_address, spf_mechanism, with_overflow};
pub use record::{Data, Purpose, Record, reverse, zone};

use jiff::civil::Date;
use sealane_records::v1;
use sha2::{Digest, Sha256};
use std::net::IpAddr;

/// A host name of the relays. What is not known about it yields no record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    /// The name, in lower case and without a trailing dot.
    pub name: String,
    /// Its public addresses. An empty list yields a placeholder for one.
    pub addresses: Option<Vec<IpAddr>>,
    /// The keys of its certificates.
    pub keys: Vec<PublicKey>,
}

/// The public key of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicKey {
    /// The SubjectPublicKeyInfo, in DER.
    pub spki: Vec<u8>,
    /// Whether renewals are known to keep the key.
    pub is_kept: bool,
}

/// Returns the records of `hosts`, of each of `domains`, and of the names in the policy's `egress`
/// settings. `today` decides which retired DKIM keys still need a record.
pub fn records(hosts: &[Host], domains: &[String], policy: &[v1::Document], today: Date) -> Vec<Record> {
    let policy = domain::Policy::new(policy);
    let of_domain = |name: &String| domain::records(name, hosts, &policy, today);
    let mut all: Vec<Record> = hosts.iter().flat_map(host_records).collect();
    let mut of_sources = policy.sources.records(hosts);
    of_sources.retain(|record| !all.contains(record));
    all.extend(domains.iter().flat_map(of_domain));
    all.extend(of_sources);
    all
}

fn host_records(host: &Host) -> Vec<Record> {
    let name = &host.name;
    let mut all = Vec::new();
    if host.addresses.as_ref().is_some_and(Vec::is_empty) {
        let record = Record::new(Purpose::Address, name, Data::UnknownAddress);
        all.push(record.noting("this machine cannot determine it"));
    }
    for address in host.addresses.iter().flatten() {
        all.push(Record::new(Purpose::Address, name, Data::Address(*address)));
    }
    for address in host.addresses.iter().flatten() {
        let record = Record::new(Purpose::Reverse, &reverse(address), Data::Ptr(name.clone()));
        all.push(record.noting("set by the provider of the address"));
    }
    for key in &host.keys {
        let data = Data::Tlsa(Sha256::digest(&key.spki).into());
        let record = Record::new(Purpose::Dane, &format!("_25._tcp.{name}"), data);
        all.push(record.noting(if key.is_kept {
            "only in a zone with DNSSEC"
        } else {
            "only in a zone with DNSSEC, and only if your renewals keep the key"
        }));
    }
    all
}
