//! Tests of DNSSEC validation against zones that ldns signs and NSD serves.
use super::*;
use crate::testing::signed::{Signed, SignedTree};
use sealane_tls_policy::{HostSecurity, Tlsa};

pub(super) fn tree() -> SignedTree {
    let host = |name: &str| format!("{name}. 60 IN A 192.0.2.1\n");
    let mx = |name: &str, host: &str| format!("{name}. 60 IN MX 10 {host}.\n");
    let srv = |name: &str, host: &str| format!("_smtps-relay._tcp.{name}. 60 IN SRV 0 0 2465 {host}.\n");
    let ee = "3 1 1 0101010101010101010101010101010101010101010101010101010101010101";
    let tlsa = |name: &str, data: &str| format!("_25._tcp.{name}. 60 IN TLSA {data}\n");
    let good = [
        mx("dane.good.example", "mx.good.example"),
        host("mx.good.example"),
        tlsa("mx.good.example", ee),
        mx("bare.good.example", "bare-mx.good.example"),
        host("bare-mx.good.example"),
        mx("pkix.good.example", "pkix-mx.good.example"),
        host("pkix-mx.good.example"),
        tlsa("pkix-mx.good.example", &ee.replacen('3', "1", 1)),
        mx("alias.good.example", "other.good.example"),
        "other.good.example. 60 IN CNAME mx.good.example.\n".to_owned(),
        mx("old.good.example", "old-mx.good.example"),
        "old-mx.good.example. 60 IN CNAME bare-mx.good.example.\n".to_owned(),
        tlsa("old-mx.good.example", ee),
        mx("away.good.example", "away-mx.good.example"),
        "away-mx.good.example. 60 IN CNAME mx.plain.example.\n".to_owned(),
        mx("pinned.good.example", "pinned-mx.good.example"),
        "pinned-mx.good.example. 60 IN CNAME mx.plain.example.\n".to_owned(),
        tlsa("pinned-mx.good.example", ee),
        mx("out.good.example", "mx.plain.example"),
        mx("half.good.example", "mx.expired.example"),
        "half.good.example. 60 IN MX 20 mx.good.example.\n".to_owned(),
        host("implicit.good.example"),
        "null.good.example. 60 IN MX 0 .\n".to_owned(),
        srv("relay.good.example", "mx.good.example"),
        mx("relay.good.example", "bare-mx.good.example"),
        srv("both.good.example", "mx.good.example"),
        mx("both.good.example", "mx.good.example"),
        srv("unproven.good.example", "bare-mx.good.example"),
        mx("unproven.good.example", "mx.good.example"),
        tlsa("mx.good.example", ee).replace("_25", "_2465"),
        mx("secret.good.example", "secret-mx.good.example"),
        host("secret-mx.good.example"),
    ];
    let plain = [
        mx("plain.example", "mx.plain.example"),
        srv("plain.example", "mx.good.example"),
        host("mx.plain.example"),
        tlsa("mx.plain.example", ee),
        mx("in.plain.example", "mx.good.example"),
    ];
    let expired = [mx("expired.example", "mx.expired.example"), host("mx.expired.example")];
    SignedTree::start(&[
        ("example", Signed::Well, String::new()),
        ("good.example", Signed::Well, good.concat()),
        ("plain.example", Signed::Not, plain.concat()),
        ("expired.example", Signed::Expired, expired.concat()),
        ("lost.example", Signed::Lost, String::new()),
        ("_tcp.secret-mx.good.example", Signed::Expired, String::new()),
    ])
}

/// The default settings of a relay, with the tree's root key and this name server.
pub(super) fn options(tree: &SignedTree, server: SocketAddr) -> ResolverOptions {
    ResolverOptions {
        nameservers: vec![server],
        dnssec: Dnssec::Auto,
        anchors: tree.anchors.clone(),
        ..ResolverOptions::default()
    }
}

fn in_tree(tree: &SignedTree, dnssec: Dnssec) -> Resolver {
    let options = options(tree, tree.address);
    Resolver::new(ResolverOptions { dnssec, ..options }).unwrap()
}

/// Resolves a domain, and returns "MX security, first host's security, TLSA base domain" or the
/// error.
pub(super) async fn security_of(r: &Resolver, domain: &str) -> String {
    let domain = DomainName::parse(domain).unwrap();
    match r.resolve(&domain, None).await {
        Ok(found) => {
            let evidence = found.evidence(&found.hops[0].host);
            format!("{:?}, {:?}, {}", found.mx, evidence.security, evidence.base)
        }
        Err(e) => format!("{e:?}"),
    }
}

#[tokio::test]
async fn each_zone_is_secure_insecure_or_bogus_by_itself() {
    let tree = tree();
    for mode in [Dnssec::Auto, Dnssec::Require] {
        let r = in_tree(&tree, mode);
        for (domain, expected) in [
            ("dane.good.example", "Secure, Secure(Usable), mx.good.example"),
            ("bare.good.example", "Secure, Secure(NoData), "),
            ("pkix.good.example", "Secure, Secure(Unusable), pkix-mx.good.example"),
            // RFC 7672 section 2.2.3: TLSA records of the CNAME target come first, then those of
            // the alias.
            ("alias.good.example", "Secure, Secure(Usable), mx.good.example"),
            ("old.good.example", "Secure, Secure(Usable), old-mx.good.example"),
            // Section 2.2.2: the first name of a chain that ends in an unsigned zone.
            ("away.good.example", "Secure, Secure(NoData), "),
            ("pinned.good.example", "Secure, Secure(Usable), pinned-mx.good.example"),
            ("out.good.example", "Secure, Insecure, "),
            ("implicit.good.example", "Secure, Secure(NoData), "),
            ("secret.good.example", "Secure, Secure(Error), secret-mx.good.example"),
            ("null.good.example", "NullMx"),
            ("none.good.example", "NoDomain"),
            ("plain.example", "Insecure, Insecure, "),
            ("in.plain.example", "Insecure, Secure(Usable), mx.good.example"),
            ("expired.example", "Bogus"),
            // One MX host is bogus, so the other is used.
            ("half.good.example", "Secure, Secure(Usable), mx.good.example"),
        ] {
            assert_eq!(security_of(&r, domain).await, expected, "{domain} {mode:?}");
        }
        let lost = security_of(&r, "lost.example").await;
        assert!(lost.starts_with("Temporary"), "{lost}");
        assert!(r.dns.current().is_validating());
    }
}

#[tokio::test]
async fn a_relay_port_needs_signed_records_and_blocking_it_causes_no_downgrade() {
    let tree = tree();
    let r = in_tree(&tree, Dnssec::Auto);
    for (domain, expected) in [
        ("relay.good.example", &["mx.good.example:2465"][..]),
        ("both.good.example", &["mx.good.example:2465", "mx.good.example"]),
        ("unproven.good.example", &["mx.good.example"]),
        ("plain.example", &["mx.plain.example"]),
    ] {
        let found = r.resolve(&DomainName::parse(domain).unwrap(), None).await;
        let found = found.unwrap();
        let keys: Vec<String> = found.hops.iter().map(Hop::evidence_key).collect();
        assert_eq!(keys, expected, "{domain}");
        for hop in found.hops.iter().filter(|hop| hop.smtps_relay) {
            assert!(hop.implicit_tls && hop.address.tcp().unwrap().port() == 2465);
            let evidence = found.evidence(&hop.evidence_key());
            assert_eq!(evidence.security, HostSecurity::Secure(Tlsa::Usable));
        }
    }
    let route = StaticRoute {
        host: "192.0.2.9".into(),
        port: 0,
        implicit_tls: false,
        smtps_relay: false,
        lmtp: false,
        login: None,
    };
    let domain = DomainName::parse("relay.good.example").unwrap();
    let found = r.resolve(&domain, Some(&route)).await.unwrap();
    assert_eq!(found.hops[0].evidence_key(), "192.0.2.9", "a route overrides SRV records");
}

#[tokio::test]
async fn with_dnssec_ignored_every_answer_is_insecure() {
    let tree = tree();
    let r = in_tree(&tree, Dnssec::Ignore);
    for domain in ["dane.good.example", "expired.example", "plain.example"] {
        assert_eq!(security_of(&r, domain).await, "Insecure, Insecure, ");
    }
    assert!(!r.dns.current().is_validating());
}

#[tokio::test]
async fn name_servers_without_signatures_prove_nothing_and_stop_no_mail() {
    let open = |dnssec, server| {
        Resolver::new(ResolverOptions { nameservers: vec![server], dnssec, ..ResolverOptions::default() })
    };
    let server = dns_server(zone).await;
    let r = open(Dnssec::Auto, server).unwrap();
    assert_eq!(security_of(&r, "two.example").await, "Insecure, Insecure, ");
    assert!(!r.dns.current().is_validating());
    let r = open(Dnssec::Require, server).unwrap();
    assert_eq!(security_of(&r, "two.example").await, "Bogus");
}

#[tokio::test]
async fn the_ad_bit_is_trusted_only_from_a_loopback_server() {
    let server = dns_server(|name, kind| {
        Ok(match (name, kind) {
            ("a.checked.example" | "b.example", RecordType::MX) => {
                vec![mx(1, "m.checked.example.")]
            }
            ("m.checked.example", RecordType::A) => vec![ip("192.0.2.1")],
            _ => vec![],
        })
    })
    .await;
    let open = |server| {
        Resolver::new(ResolverOptions {
            nameservers: vec![server],
            dnssec: Dnssec::Server,
            ..ResolverOptions::default()
        })
    };
    let r = open(server).unwrap();
    assert_eq!(security_of(&r, "a.checked.example").await, "Secure, Secure(NoData), ");
    assert_eq!(security_of(&r, "b.example").await, "Insecure, Secure(NoData), ");
    let remote = open("192.0.2.53:53".parse().unwrap()).unwrap_err();
    assert!(remote.to_string().contains("192.0.2.53 is none"), "{remote}");
}
