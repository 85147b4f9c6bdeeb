//! Names that only an organisation's own name server knows, while the public tree is signed.
use super::{
    signed::{options, security_of, tree},
    *,
};
use crate::testing::{signed::SignedTree, split_horizon, txt};
use sealane_tls_policy::{HostSecurity, Tlsa};

/// Returns options for a split-horizon server, on which every name with the label `private` is an
/// unsigned mail host.
async fn company(tree: &SignedTree) -> ResolverOptions {
    let server = split_horizon(tree.address, |name, kind| {
        let is_private = name.split('.').any(|label| label == "private");
        is_private.then(|| match kind {
            RecordType::A => Ok(vec![ip("192.0.2.7")]),
            RecordType::TXT => Ok(vec![txt("text")]),
            _ => Ok(vec![]),
        })
    });
    options(tree, server.await)
}

async fn routed(resolver: &Resolver, host: &str) -> (String, HostSecurity) {
    let route = StaticRoute {
        host: host.to_owned(),
        port: 0,
        implicit_tls: false,
        smtps_relay: false,
        lmtp: false,
        login: None,
    };
    let domain = DomainName::parse("dest.example").unwrap();
    let found = resolver.resolve(&domain, Some(&route)).await;
    let found = found.unwrap_or_else(|e| panic!("{host}: {e}"));
    let hop = &found.hops[0];
    (hop.address.to_string(), found.evidence(&hop.host).security)
}

#[tokio::test]
async fn a_route_is_followed_and_has_dane_only_where_that_is_proven() {
    let tree = tree();
    for dnssec in [Dnssec::Auto, Dnssec::Require] {
        let options = company(&tree).await;
        let resolver = Resolver::new(ResolverOptions { dnssec, ..options }).unwrap();
        for host in [
            "private.mail.svc.cluster.local",
            "private.corp.internal.",
            "private.corp",
            "private",
            "PRIVATE.good.example",
            "a.private.good.example",
        ] {
            let expected = ("192.0.2.7:25".to_owned(), HostSecurity::Insecure);
            assert_eq!(routed(&resolver, host).await, expected, "{host}");
        }
        for (host, expected) in [
            ("mx.expired.example", HostSecurity::Insecure),
            ("localhost", HostSecurity::Insecure),
            ("mx.good.example", HostSecurity::Secure(Tlsa::Usable)),
            ("pinned-mx.good.example", HostSecurity::Secure(Tlsa::Usable)),
            ("secret-mx.good.example", HostSecurity::Secure(Tlsa::Error)),
        ] {
            assert_eq!(routed(&resolver, host).await.1, expected, "{host}");
        }
    }
}

#[tokio::test]
async fn the_hosts_file_takes_precedence_for_a_route() {
    let tree = tree();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "192.0.2.8 Mailbox mx.good.example\n").unwrap();
    let hosts_file = Some(file.path().to_owned());
    let resolver = Resolver::new(ResolverOptions { hosts_file, ..options(&tree, tree.address) }).unwrap();
    for host in ["mailbox", "MAILBOX.", "mx.good.example"] {
        let expected = ("192.0.2.8:25".to_owned(), HostSecurity::Insecure);
        assert_eq!(routed(&resolver, host).await, expected, "{host}");
    }
}

#[tokio::test]
async fn a_forged_address_of_a_route_does_not_hide_its_tlsa_records() {
    let tree = tree();
    let forged =
        |name: &str, kind| (name == "mx.good.example" && kind == RecordType::A).then(|| Ok(vec![ip("192.0.2.66")]));
    let server = split_horizon(tree.address, forged).await;
    let resolver = Resolver::new(options(&tree, server)).unwrap();
    let (_, security) = routed(&resolver, "mx.good.example").await;
    assert_eq!(security, HostSecurity::Secure(Tlsa::Usable));
}

#[tokio::test]
async fn a_private_mail_domain_needs_an_insecure_zone() {
    const DELIVERED: &str = "Insecure, Insecure, ";
    let tree = tree();
    let options = company(&tree).await;
    let default = Resolver::new(options.clone()).unwrap();
    // A cached, validated denial of nearby public names must not make the private names bounce.
    for public in ["none.good.example", "corp"] {
        assert_eq!(security_of(&default, public).await, "NoDomain");
    }
    let own = Resolver::new(ResolverOptions {
        insecure_zones: vec![DomainName::parse("private.good.example").unwrap()],
        ..options
    });
    let own = own.unwrap();
    for (domain, by_default, by_own) in [
        ("private.cluster.local", DELIVERED, "Bogus"),
        ("private.internal", DELIVERED, "Bogus"),
        ("private.lan", DELIVERED, "Bogus"),
        ("private.home.arpa", DELIVERED, "Bogus"),
        ("private.corp", "Bogus", "Bogus"),
        ("a.private.good.example", "Bogus", DELIVERED),
    ] {
        assert_eq!(security_of(&default, domain).await, by_default, "{domain}");
        assert_eq!(security_of(&own, domain).await, by_own, "{domain}");
    }
}

#[tokio::test]
async fn look_ups_that_need_no_proof_are_not_validated() {
    let tree = tree();
    let resolver = Resolver::new(company(&tree).await).unwrap();
    for name in ["private.good.example", "expired.example"] {
        assert_eq!(security_of(&resolver, name).await, "Bogus");
        assert_eq!(resolver.sender_domain(name).await, Ok(SenderDomain::Exists));
    }
    let name = "private.good.example";
    assert_eq!(resolver.texts(name).await, Ok(vec![b"text".to_vec()]));
    let listed = resolver.listed(name, "192.0.2.1".parse().unwrap()).await;
    assert_eq!(listed.unwrap().len(), 1);
}

#[tokio::test]
async fn an_unsigned_zone_needs_to_answer_only_the_queries_of_mail() {
    let tree = tree();
    let picky = |name: &str, kind| {
        let is_known =
            matches!(kind, RecordType::MX | RecordType::A) || (name, kind) == ("plain.example", RecordType::DS);
        (name.ends_with("plain.example") && !is_known).then_some(Err(ResponseCode::ServFail))
    };
    let server = split_horizon(tree.address, picky).await;
    let resolver = Resolver::new(options(&tree, server)).unwrap();
    assert_eq!(security_of(&resolver, "plain.example").await, "Insecure, Insecure, ");
}

#[tokio::test]
async fn without_libunbound_dane_still_holds() {
    let tree = tree();
    let options = company(&tree).await;
    let mut resolver = Resolver::new(options.clone()).unwrap();
    resolver.dns.use_fallback(&options);
    for (domain, expected) in [
        ("dane.good.example", "Secure, Secure(Usable), mx.good.example"),
        ("expired.example", "Bogus"),
        ("private.internal", "Insecure, Insecure, "),
    ] {
        assert_eq!(security_of(&resolver, domain).await, expected);
    }
}
