//! Delivers to every domain of a generated DNSSEC-signed tree, and compares the results with the
//! Unbound daemon's verdicts.
use super::{
    BOB,
    bench::{Setup, lease},
};
use crate::{
    queue::lease::OutcomeKind,
    resolve::{
        Dnssec, ResolverOptions,
        testing::internet::{Internet, Outcome},
    },
};
use sealane_test_kit::{
    pki::Authority,
    smtp::{FakeServer, Script, StartTls},
};
use sealane_types::DomainName;
use std::collections::BTreeMap;

#[tokio::test]
async fn mail_is_delivered_exactly_where_unbounds_verdicts_allow_it() {
    let certificate = Authority::new().server(&["other.example"]);
    let server = FakeServer::start(Script::good(StartTls::Good(certificate.clone()))).await;
    let internet = Internet::start(server.address.port(), certificate.pin);
    let bench = Setup {
        route: None,
        // Do not pool connections: those to a thousand destinations would need as many file
        // descriptors.
        messages_per_connection: 1,
        resolver: ResolverOptions {
            nameservers: vec![internet.unbound.address],
            dnssec: Dnssec::default(),
            anchors: internet.tree.anchors.clone(),
            allow_private: true,
            exchange_port: server.address.port(),
            ..ResolverOptions::default()
        },
        ..Setup::route_to(server.address, &Authority::new().roots)
    }
    .build();

    let mut counts = BTreeMap::new();
    let mut differences = Vec::new();
    for domain in &internet.domains {
        let mut lease = lease(&[BOB]);
        lease.envelope.destination = DomainName::parse(domain).unwrap();
        let result = bench.deliver(lease).await.remove(0);
        let verification = result.tls.as_ref().map(|tls| tls.verification.to_string());
        let outcome = match result.kind {
            OutcomeKind::Delivered if verification.is_some_and(|v| v.starts_with("dane")) => Outcome::DeliveredWithDane,
            OutcomeKind::Delivered => Outcome::DeliveredWithoutDane,
            OutcomeKind::Failed => Outcome::Bounced,
            _ => Outcome::Deferred,
        };
        let (expected, _) = internet.expected(domain).await;
        *counts.entry(expected).or_insert(0) += 1;
        if outcome != expected {
            differences.push(format!("{domain}: {outcome:?}, not {expected:?}: {result:?}"));
        }
    }
    println!("{counts:?}");
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(counts.len() == 4 && counts.values().all(|n| *n >= 100), "{counts:?}");
    let delivered = counts[&Outcome::DeliveredWithDane] + counts[&Outcome::DeliveredWithoutDane];
    assert_eq!(server.seen(|seen| seen.contents.len()), delivered);
}
