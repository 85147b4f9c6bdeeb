//! Tests of domains that share the connection slots of their provider.
use super::{
    bench::{Bench, Setup, lease},
    hosts::by_dns,
    valid,
};
use crate::{
    delivery::limits::slots::Scope,
    queue::lease::{Lease, OutcomeKind},
    resolve::testing::{dns_server, ip, mx},
};
use hickory_resolver::proto::rr::RecordType;
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_types::DomainName;

/// Starts a server that is the MX host of every domain. It bears a name of the provider "big",
/// and for `mixed.example` also a foreign one.
async fn provider(secure: &'static [&'static str]) -> (FakeServer, Bench) {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script { secure, ..Script::good(StartTls::Good(certificate)) }).await;
    let dns = dns_server(|name, kind| {
        Ok(match (name, kind) {
            ("mixed.example", RecordType::MX) => {
                vec![mx(10, "mx.big.example."), mx(20, "backup.example.")]
            }
            (_, RecordType::MX) => vec![mx(10, "mx.big.example.")],
            (_, RecordType::A) => vec![ip("127.0.0.1")],
            _ => vec![],
        })
    })
    .await;
    let yaml = "kind: Destination\nname: big\nmx: .big.example\n";
    let setup = Setup {
        documents: sealane_policy::parse_with_passwords(yaml, "t").unwrap().0,
        ..by_dns(dns, server.address.port(), &authority)
    };
    (server, setup.build())
}

fn to(domain: &str, assumed_provider: Option<&str>) -> Lease {
    let mut lease = lease(&[&format!("bob@{domain}")]);
    lease.envelope.destination = DomainName::parse(domain).unwrap();
    lease.assumed_provider = assumed_provider.map(str::to_owned);
    lease
}

#[tokio::test]
async fn a_lease_that_assumes_another_provider_is_returned_without_a_connection() {
    let (server, bench) = provider(&[]).await;
    assert!(bench.deliver(to("a.example", Some(""))).await.is_empty());
    assert!(bench.deliver(to("mixed.example", Some("big"))).await.is_empty());
    assert_eq!(*bench.control.providers.lock().unwrap(), ["big", ""]);
    assert_eq!(server.seen(|s| s.connections), 0);
}

#[tokio::test]
async fn the_domains_of_a_provider_use_its_slots_even_if_the_lease_cannot_be_returned() {
    let (_server, bench) = provider(&[]).await;
    for lease in [to("a.example", Some("big")), to("b.example", None)] {
        assert_eq!(bench.deliver(lease).await[0].kind, OutcomeKind::Delivered);
    }
    let needs = bench.engine.slots.request(Scope::All).needs();
    let names: Vec<_> = needs.into_iter().map(|need| need.destination).collect();
    assert_eq!(names, ["big"]);
}

#[tokio::test]
async fn rfc9422_a_providers_connection_for_one_domain_carries_no_other() {
    let (server, bench) = provider(&["LIMITS RCPTDOMAINMAX=1"]).await;
    for (domain, connections) in [("a.example", 1), ("a.example", 1), ("b.example", 2)] {
        let outcomes = bench.deliver(to(domain, Some("big"))).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
        assert_eq!(server.seen(|s| s.connections), connections);
    }
}
