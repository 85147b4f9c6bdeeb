#![allow(clippy::unwrap_used, reason = "tests")]
use super::*;
use crate::testing::{SILENCE, dns_server, ip, mx};
use hickory_resolver::proto::{
    op::ResponseCode,
    rr::{RData, RecordType},
};
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};
use tokio::net::UdpSocket;

fn zone(name: &str, kind: RecordType) -> Result<Vec<RData>, ResponseCode> {
    let a = kind == RecordType::A;
    Ok(match (name, kind) {
        ("two.example", RecordType::MX) => vec![mx(20, "b.two.example."), mx(10, "A.two.example.")],
        ("a.two.example", RecordType::A) => vec![ip("192.0.2.1")],
        ("a.two.example", RecordType::AAAA) => vec![ip("2001:db8::1")],
        ("b.two.example", RecordType::A) => vec![ip("192.0.2.2")],
        ("implicit.example", RecordType::A) => vec![ip("192.0.2.3")],
        ("null.example", RecordType::MX) => vec![mx(0, ".")],
        ("inner.example", RecordType::MX) => {
            vec![mx(10, "meta.inner.example."), mx(20, "loop.inner.example.")]
        }
        ("meta.inner.example", RecordType::A) => vec![ip("169.254.169.254")],
        ("loop.inner.example", RecordType::AAAA) => vec![ip("::ffff:127.0.0.1")],
        ("mixed.example", RecordType::MX) => {
            vec![mx(10, "meta.inner.example."), mx(20, "b.two.example.")]
        }
        ("own.example", RecordType::MX) => vec![mx(10, "relay.sealane.example.")],
        ("relay.sealane.example", RecordType::A) => vec![ip("192.0.2.9")],
        ("slow.example", RecordType::MX) => vec![
            mx(10, "a.silent.example."),
            mx(20, "a.two.example."),
            mx(30, "b.silent.example."),
            mx(40, "b.two.example."),
        ],
        ("mute.example", RecordType::MX) => vec![mx(10, "a.silent.example.")],
        (host, _) if host.ends_with(".silent.example") => return Err(SILENCE),
        ("dead.example", RecordType::MX) => vec![mx(10, "gone.dead.example.")],
        ("gone.dead.example", _) => return Err(ResponseCode::NXDomain),
        ("half.example", RecordType::MX) => {
            vec![mx(10, "broken.example."), mx(20, "b.two.example.")]
        }
        ("worse.example", RecordType::MX) => {
            vec![mx(10, "gone.dead.example."), mx(20, "b.two.example."), mx(30, "broken.example.")]
        }
        ("stuck.example", RecordType::MX) => vec![mx(10, "broken.example.")],
        ("broken.example", _) => return Err(ResponseCode::ServFail),
        ("refused.example", _) => return Err(ResponseCode::Refused),
        ("odd_name.example", RecordType::MX) => vec![mx(10, "mx_1.odd_name.example.")],
        ("mx_1.odd_name.example", RecordType::A) => vec![ip("192.0.2.4")],
        ("many.example", RecordType::MX) => (0..30).map(|i| mx(i, &format!("m{i}.many.example."))).collect(),
        (m, _) if a && m.ends_with(".many.example") => (1..=5).map(|i| ip(&format!("192.0.2.{i}"))).collect(),
        ("nothing.example" | "null.example" | "two.example" | "dead.example", _) => vec![],
        (other, _) if other.ends_with("nx.example") => return Err(ResponseCode::NXDomain),
        _ => vec![],
    })
}

async fn resolver(allow_private: bool) -> Resolver {
    let server = dns_server(zone).await;
    Resolver::new(ResolverOptions {
        nameservers: vec![server],
        allow_private,
        own_names: vec!["relay.sealane.example".into()],
        query_timeout: Duration::from_secs(2),
        ..ResolverOptions::default()
    })
    .unwrap()
}

async fn resolve(resolver: &Resolver, domain: &str) -> Result<Vec<String>, ResolveError> {
    let resolved = resolver.resolve(&DomainName::parse(domain).unwrap(), None).await?;
    Ok(resolved.hops.into_iter().map(|h| format!("{} {}", h.host, h.address)).collect())
}

#[tokio::test]
async fn exchanges_come_in_order_of_preference_with_all_addresses() {
    let r = resolver(false).await;
    let expected = ["a.two.example [2001:db8::1]:25", "a.two.example 192.0.2.1:25", "b.two.example 192.0.2.2:25"];
    assert_eq!(resolve(&r, "two.example").await.unwrap(), expected);
}

#[tokio::test]
async fn a_domain_without_mx_is_its_own_exchange() {
    assert_eq!(resolve(&resolver(false).await, "implicit.example").await.unwrap(), ["implicit.example 192.0.2.3:25"]);
}

#[tokio::test]
async fn permanent_and_temporary_failures_are_told_apart() {
    let r = resolver(false).await;
    for (domain, status) in [
        ("null.example", (5, 1, 10)),
        ("nx.example", (5, 1, 2)),
        ("broken.example", (4, 4, 3)),
        ("refused.example", (4, 4, 3)),
        ("stuck.example", (4, 4, 3)),
        ("nothing.example", (5, 4, 4)),
        ("dead.example", (5, 4, 4)),
        ("own.example", (5, 4, 6)),
        ("relay.sealane.example", (5, 4, 6)),
        ("inner.example", (5, 4, 4)),
        ("[127.0.0.1]", (5, 4, 4)),
        ("[IPv6:::1]", (5, 4, 4)),
    ] {
        assert_eq!(resolve(&r, domain).await.unwrap_err().status(), status, "{domain}");
    }
}

#[tokio::test]
async fn a_silent_server_is_temporary() {
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let r = Resolver::new(ResolverOptions {
        nameservers: vec![silent.local_addr().unwrap()],
        deadline: Duration::from_millis(200),
        ..ResolverOptions::default()
    })
    .unwrap();
    assert_eq!(resolve(&r, "two.example").await.unwrap_err().status(), (4, 4, 3));
}

#[tokio::test]
async fn names_that_are_not_answered_in_time_hide_no_others() {
    let r = Resolver::new(ResolverOptions {
        nameservers: vec![dns_server(zone).await],
        query_timeout: Duration::from_secs(60),
        deadline: Duration::from_secs(1),
        ..ResolverOptions::default()
    })
    .unwrap();
    let expected = ["a.two.example [2001:db8::1]:25", "a.two.example 192.0.2.1:25", "b.two.example 192.0.2.2:25"];
    assert_eq!(resolve(&r, "slow.example").await.unwrap(), expected);
    let mute = resolve(&r, "mute.example").await.unwrap_err();
    assert_eq!(mute.status(), (4, 4, 3));
}

#[tokio::test]
async fn private_addresses_are_skipped_and_the_rest_is_used() {
    assert_eq!(resolve(&resolver(false).await, "mixed.example").await.unwrap(), ["b.two.example 192.0.2.2:25"]);
    assert_eq!(resolve(&resolver(true).await, "inner.example").await.unwrap().len(), 2);
}

#[tokio::test]
async fn one_broken_exchange_does_not_stop_the_others() {
    assert_eq!(resolve(&resolver(false).await, "half.example").await.unwrap(), ["b.two.example 192.0.2.2:25"]);
}

#[tokio::test]
async fn temporary_lookup_failures_of_other_exchanges_are_reported() {
    let r = resolver(false).await;
    let failed = Some((4, 4, 3));
    for (domain, better, worse) in [
        ("half.example", failed, None),
        // An MX host that does not exist is not reported as a failure.
        ("worse.example", None, failed),
        ("mixed.example", None, None),
    ] {
        let found = r.resolve(&DomainName::parse(domain).unwrap(), None).await;
        let found = found.unwrap();
        let status = |error: Option<ResolveError>| error.map(|e| e.status());
        assert_eq!(status(found.better_mx_failure), better, "{domain}");
        assert_eq!(status(found.worse_mx_failure), worse, "{domain}");
    }
}

#[tokio::test]
async fn names_may_have_underscores() {
    let r = resolver(false).await;
    let expected = ["mx_1.odd_name.example 192.0.2.4:25"];
    assert_eq!(resolve(&r, "odd_name.example").await.unwrap(), expected);
    let route = StaticRoute {
        host: "mx_1.odd_name.example".to_owned(),
        port: 587,
        implicit_tls: false,
        smtps_relay: false,
        lmtp: false,
        login: None,
    };
    let domain = DomainName::parse("two.example").unwrap();
    let hops = r.resolve(&domain, Some(&route)).await.unwrap().hops;
    assert_eq!(hops[0].address.to_string(), "192.0.2.4:587");
}

/// Resolves through two name servers. Returns the number of queries to the second, and the result.
async fn with_a_second_server(
    first: impl Fn(&str, RecordType) -> Result<Vec<RData>, ResponseCode> + Send + 'static,
    second: impl Fn(&str, RecordType) -> Result<Vec<RData>, ResponseCode> + Send + 'static,
) -> (usize, Result<Vec<String>, ResolveError>) {
    let asked = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&asked);
    let counting = move |name: &str, kind| {
        count.fetch_add(1, Ordering::SeqCst);
        second(name, kind)
    };
    let r = Resolver::new(ResolverOptions {
        nameservers: vec![dns_server(first).await, dns_server(counting).await],
        query_timeout: Duration::from_millis(300),
        ..ResolverOptions::default()
    })
    .unwrap();
    let found = resolve(&r, "implicit.example").await;
    (asked.load(Ordering::SeqCst), found)
}

#[tokio::test]
async fn after_a_definitive_answer_the_next_name_server_is_not_queried() {
    let expected = vec!["implicit.example 192.0.2.3:25".to_owned()];
    let nobody = |_: &str, _| Err(ResponseCode::NXDomain);
    for _ in 0..5 {
        assert_eq!(with_a_second_server(zone, nobody).await, (0, Ok(expected.clone())));
    }
    let no_domain = Err(ResolveError::NoDomain);
    assert_eq!(with_a_second_server(nobody, zone).await, (0, no_domain));
}

#[tokio::test]
async fn a_failing_name_server_fails_over_to_the_next() {
    let expected = vec!["implicit.example 192.0.2.3:25".to_owned()];
    for code in [ResponseCode::ServFail, ResponseCode::Refused, ResponseCode::FormErr, ResponseCode::NotImp, SILENCE] {
        let (_, found) = with_a_second_server(move |_, _| Err(code), zone).await;
        assert_eq!(found, Ok(expected.clone()), "{code}");
    }
}

#[tokio::test]
async fn work_is_bounded() {
    assert_eq!(resolve(&resolver(false).await, "many.example").await.unwrap().len(), MAX_ADDRESSES);
}

#[tokio::test]
async fn a_route_may_name_private_addresses_and_fails_only_temporarily() {
    let r = resolver(false).await;
    let domain = DomainName::parse("two.example").unwrap();
    let route = |host: &str| StaticRoute {
        host: host.to_owned(),
        port: 2600,
        implicit_tls: true,
        smtps_relay: false,
        lmtp: false,
        login: None,
    };
    let found = r.resolve(&domain, Some(&route("127.0.0.1"))).await;
    let hops = found.unwrap().hops;
    assert_eq!((hops[0].address.to_string().as_str(), hops[0].implicit_tls), ("127.0.0.1:2600", true));
    let found = r.resolve(&domain, Some(&route("meta.inner.example."))).await;
    let hops = found.unwrap().hops;
    assert_eq!(hops[0].address.to_string(), "169.254.169.254:2600");
    assert_eq!(r.resolve(&domain, Some(&route("nx.example."))).await.unwrap_err().status(), (4, 4, 3));
}

mod differential;
mod outages;
mod private_names;
mod signed;
