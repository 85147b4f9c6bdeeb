//! DNS lookups about SMTP clients and senders: reverse names, sender domains and blocklists.
use super::{Resolver, with_deadline};
use crate::{
    ResolveError,
    dns::{self, Missing},
    dnssec::Validate,
};
use futures_util::future::join_all;
use hickory_resolver::proto::rr::{RData, RecordType};
use std::{
    net::{IpAddr, Ipv4Addr},
    time::Duration,
};
use tokio::time::Instant;

/// Timeout for all queries of one check, during which an SMTP client waits for its reply.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of PTR names that are checked for one address (RFC 8601 section 2.7.3).
const MAX_PTR_NAMES: usize = 10;

/// Whether a domain can have sent mail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SenderDomain {
    /// It has MX records or an address.
    Exists,
    /// It has neither MX records nor an address.
    Missing,
    /// It publishes a null MX (RFC 7505).
    NoMail,
}

/// Maps NXDOMAIN and NODATA to `None`, and other failures to errors.
fn optional<T>(answer: Result<T, Missing>) -> Result<Option<T>, ResolveError> {
    match answer {
        Ok(found) => Ok(Some(found)),
        Err(Missing::NoDomain | Missing::NoData { .. }) => Ok(None),
        Err(Missing::Bogus) => Err(ResolveError::Bogus),
        Err(Missing::Temporary(why)) => Err(ResolveError::Temporary(why)),
    }
}

/// Returns an address as DNS labels in reverse order (RFC 5782 sections 2.1 and 2.4).
fn reversed(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(a) => {
            let [a, b, c, d] = a.octets();
            format!("{d}.{c}.{b}.{a}")
        }
        IpAddr::V6(a) => {
            let digits = format!("{:032x}", a.to_bits());
            let labels: Vec<String> = digits.chars().rev().map(String::from).collect();
            labels.join(".")
        }
    }
}

impl Resolver {
    /// Returns the client's forward-confirmed reverse DNS names, in lower case. PTR names that do
    /// not resolve back to the address are dropped, because they can be forged.
    pub async fn confirmed_names(&self, client: IpAddr) -> Result<Vec<String>, ResolveError> {
        let until = Instant::now() + CHECK_TIMEOUT;
        let client = client.to_canonical();
        let zone = if client.is_ipv4() { "in-addr" } else { "ip6" };
        let name = format!("{}.{zone}.arpa.", reversed(client));
        let claimed = dns::lookup(&self.dns, &name, RecordType::PTR, Validate::No, |data| match data {
            RData::PTR(name) => Some(dns::name_to_string(&name.0)),
            _ => None,
        });
        let Some((claimed, _)) = optional(with_deadline(until, claimed).await)? else {
            return Ok(Vec::new());
        };
        let claimed = claimed.value.into_iter().take(MAX_PTR_NAMES);
        let checked = join_all(claimed.map(|name| async move {
            let absolute = format!("{name}.");
            let found = with_deadline(until, dns::addresses(&self.dns, &absolute, Validate::No)).await;
            let mut all = optional(found)?.into_iter().flat_map(|f| f.value.all);
            let is_confirmed = all.any(|a| a.to_canonical() == client);
            Ok::<_, ResolveError>(is_confirmed.then_some(name))
        }))
        .await;
        let mut names = Vec::new();
        let mut failed = None;
        for one in checked {
            match one {
                Ok(name) => names.extend(name),
                Err(e) => failed = Some(e),
            }
        }
        match failed {
            Some(e) if names.is_empty() => Err(e),
            _ => Ok(names),
        }
    }

    /// Whether mail can come from this domain (RFC 2505 section 2.9).
    pub async fn sender_domain(&self, domain: &str) -> Result<SenderDomain, ResolveError> {
        let until = Instant::now() + CHECK_TIMEOUT;
        match with_deadline(until, dns::exchanges(&self.dns, domain, Validate::No)).await {
            Ok(found) if found.value.iter().all(|mx| mx.host.is_empty()) => {
                return Ok(SenderDomain::NoMail);
            }
            Ok(_) => return Ok(SenderDomain::Exists),
            Err(Missing::NoDomain) => return Ok(SenderDomain::Missing),
            Err(Missing::NoData { .. }) => {}
            failed => drop(optional(failed)?),
        }
        let name = format!("{domain}.");
        let found = optional(with_deadline(until, dns::addresses(&self.dns, &name, Validate::No)).await)?;
        Ok(match found {
            Some(_) => SenderDomain::Exists,
            None => SenderDomain::Missing,
        })
    }

    /// Returns a DNS blocklist's A records for the client, or none if it is not listed (RFC 5782).
    pub async fn listed(&self, zone: &str, client: IpAddr) -> Result<Vec<Ipv4Addr>, ResolveError> {
        let until = Instant::now() + CHECK_TIMEOUT;
        let name = format!("{}.{zone}.", reversed(client));
        let answers = dns::lookup(&self.dns, &name, RecordType::A, Validate::No, |data| match data {
            RData::A(a) => Some(a.0),
            _ => None,
        });
        let found = optional(with_deadline(until, answers).await)?;
        Ok(found.map_or_else(Vec::new, |(found, _)| found.value))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{
        ResolverOptions,
        testing::{dns_server, ip, mx},
    };
    use hickory_resolver::proto::{
        op::ResponseCode,
        rr::{Name, rdata::PTR},
    };

    fn zone(name: &str, kind: RecordType) -> Result<Vec<RData>, ResponseCode> {
        let ptr = |host: &str| RData::PTR(PTR(Name::from_ascii(host).unwrap()));
        Ok(match (name, kind) {
            ("7.2.0.192.in-addr.arpa", RecordType::PTR) => {
                vec![ptr("Mail.a.example."), ptr("bank.example."), ptr("gone.example.")]
            }
            ("mail.a.example", RecordType::A) => vec![ip("192.0.2.7")],
            ("bank.example", RecordType::A) => vec![ip("192.0.2.1")],
            ("8.2.0.192.in-addr.arpa", RecordType::PTR) => vec![ptr("broken.example.")],
            ("9.2.0.192.in-addr.arpa", _) | ("broken.example", _) => {
                return Err(ResponseCode::ServFail);
            }
            ("mail.example", RecordType::MX) => vec![mx(10, "a.example.")],
            ("null.example", RecordType::MX) => vec![mx(0, ".")],
            ("7.2.0.192.bl.example", RecordType::A) => vec![ip("127.0.0.2"), ip("127.0.0.4")],
            (v6, RecordType::A) if v6.ends_with(".8.b.d.0.1.0.0.2.bl.example") => {
                vec![ip("127.0.0.3")]
            }
            _ if name.ends_with("gone.example") || name.ends_with("bl.example") => {
                return Err(ResponseCode::NXDomain);
            }
            _ => vec![],
        })
    }

    async fn resolver() -> Resolver {
        let options = ResolverOptions { nameservers: vec![dns_server(zone).await], ..ResolverOptions::default() };
        Resolver::new(options).unwrap()
    }

    #[tokio::test]
    async fn only_forward_confirmed_ptr_names_count() {
        let resolver = resolver().await;
        let names = async |a: &str| resolver.confirmed_names(a.parse().unwrap()).await;
        assert_eq!(names("192.0.2.7").await.unwrap(), ["mail.a.example"]);
        assert_eq!(names("::ffff:192.0.2.7").await.unwrap(), ["mail.a.example"]);
        assert_eq!(names("192.0.2.6").await.unwrap(), [""; 0]);
        assert!(names("192.0.2.8").await.is_err());
        assert!(names("192.0.2.9").await.is_err());
    }

    #[tokio::test]
    async fn a_domain_has_mail_if_it_has_exchanges_or_an_address() {
        let resolver = resolver().await;
        for (domain, expected) in [
            ("mail.example", Some(SenderDomain::Exists)),
            ("bank.example", Some(SenderDomain::Exists)),
            ("null.example", Some(SenderDomain::NoMail)),
            ("gone.example", Some(SenderDomain::Missing)),
            ("empty.example", Some(SenderDomain::Missing)),
            ("broken.example", None),
        ] {
            assert_eq!(resolver.sender_domain(domain).await.ok(), expected, "{domain}");
        }
    }

    #[tokio::test]
    async fn blocklists_are_queried_for_ipv4_and_ipv6_clients() {
        let resolver = resolver().await;
        for (client, answers) in [("192.0.2.7", 2), ("::ffff:192.0.2.7", 2), ("192.0.2.1", 0), ("2001:db8::1", 1)] {
            let found = resolver.listed("bl.example", client.parse().unwrap()).await;
            assert_eq!(found.unwrap().len(), answers, "{client}");
        }
    }
}
