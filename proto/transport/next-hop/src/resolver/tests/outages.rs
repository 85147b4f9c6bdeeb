//! Validation while name servers fail or stay silent.
use super::{
    signed::{options, security_of, tree},
    *,
};
use crate::testing::{split_horizon, txt};
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::{collections::BTreeSet, sync::atomic::AtomicBool};
use tokio::sync::{Notify, watch};

const DANE: &str = "Secure, Secure(Usable), mx.good.example";

#[tokio::test]
async fn a_name_server_that_never_answers_the_probe_stops_no_mail() {
    let probed = Arc::new(Notify::new());
    let notify = probed.clone();
    let server = dns_server(move |name, kind| match kind {
        RecordType::DNSKEY => {
            notify.notify_one();
            Err(SILENCE)
        }
        _ => zone(name, kind),
    });
    let resolver = Resolver::new(ResolverOptions {
        nameservers: vec![server.await],
        dnssec: Dnssec::Auto,
        // The probe outlasts the deadlines of the look-ups, so one that waited for it would fail.
        query_timeout: Duration::from_secs(3600),
        ..ResolverOptions::default()
    });
    let resolver = resolver.unwrap();
    probed.notified().await;
    let sender = resolver.sender_domain("two.example").await;
    assert_eq!(sender, Ok(SenderDomain::Exists));
    assert_eq!(security_of(&resolver, "two.example").await, "Insecure, Insecure, ");
    assert!(!resolver.dns.current().is_validating());
}

#[tokio::test]
async fn the_first_look_up_is_validated_although_the_first_name_server_is_down() {
    let tree = tree();
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let resolver = Resolver::new(ResolverOptions {
        nameservers: vec![silent.local_addr().unwrap(), tree.address],
        query_timeout: Duration::from_millis(300),
        ..options(&tree, tree.address)
    });
    assert_eq!(security_of(&resolver.unwrap(), "dane.good.example").await, DANE);
}

#[tokio::test]
async fn a_first_name_server_that_is_down_does_not_cost_each_query_its_timeout() {
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let resolver = Resolver::new(ResolverOptions {
        nameservers: vec![silent.local_addr().unwrap(), dns_server(zone).await],
        // The MX query alone would miss this deadline if it waited for its timeout.
        deadline: ResolverOptions::default().query_timeout,
        ..ResolverOptions::default()
    });
    let found = resolve(&resolver.unwrap(), "implicit.example").await;
    assert_eq!(found.unwrap(), ["implicit.example 192.0.2.3:25"]);
}

#[tokio::test]
async fn a_first_name_server_that_is_only_slow_keeps_its_timeout() {
    // It answers the third datagram, later than a server that is down would be given up.
    let count = AtomicUsize::new(0);
    let slow = dns_server(move |name, _| match name {
        "slow.corp" if count.fetch_add(1, Ordering::SeqCst) < 2 => Err(SILENCE),
        _ => Ok(vec![txt("private")]),
    });
    let public = dns_server(|_, _| Err(ResponseCode::NXDomain));
    let resolver = Resolver::new(ResolverOptions {
        nameservers: vec![slow.await, public.await],
        query_timeout: Duration::from_secs(3),
        ..ResolverOptions::default()
    });
    let found = resolver.unwrap().texts("slow.corp").await;
    assert_eq!(found, Ok(vec![b"private".to_vec()]));
}

#[tokio::test]
async fn the_first_look_up_after_a_name_server_has_come_up_is_validated() {
    let tree = tree();
    for failure in [ResponseCode::ServFail, SILENCE] {
        let failing = Arc::new(AtomicBool::new(true));
        let fails = failing.clone();
        let server = split_horizon(tree.address, move |_, _| fails.load(Ordering::SeqCst).then_some(Err(failure)));
        let resolver = Resolver::new(options(&tree, server.await)).unwrap();
        let why = resolver.why_not_validated().await.unwrap();
        assert!(why.starts_with("the query for the root's keys failed"), "{why}");
        failing.store(false, Ordering::SeqCst);
        assert_eq!(security_of(&resolver, "dane.good.example").await, DANE, "{failure}");
    }
}

#[tokio::test]
async fn a_root_with_other_keys_than_the_anchors_leaves_validation_off() {
    let tree = tree();
    let resolver = Resolver::new(ResolverOptions { anchors: Arc::default(), ..options(&tree, tree.address) });
    let resolver = resolver.unwrap();
    let found = security_of(&resolver, "dane.good.example").await;
    assert_eq!(found, "Insecure, Insecure, ");
    let why = resolver.why_not_validated().await.unwrap();
    assert!(why.contains("trust anchors"), "{why}");
}

#[tokio::test]
async fn domains_whose_name_servers_are_silent_delay_no_other() {
    let count = 100;
    let tree = tree();
    let (asked, mut silenced) = watch::channel(BTreeSet::new());
    let server = split_horizon(tree.address, move |name, _| {
        name.starts_with("silent-").then(|| {
            asked.send_if_modified(|names| names.insert(name.to_owned()));
            Err(SILENCE)
        })
    });
    let resolver = Resolver::new(options(&tree, server.await)).unwrap();
    let domains: Vec<String> = (0..count).map(|n| format!("silent-{n}.example")).collect();
    let mut silent = FuturesUnordered::from_iter(domains.iter().map(|d| security_of(&resolver, d)));
    let other = async {
        drop(silenced.wait_for(|names| names.len() == count).await);
        security_of(&resolver, "dane.good.example").await
    };
    tokio::select! {
        first = silent.next() => panic!("a silent domain came first: {first:?}"),
        found = other => assert_eq!(found, DANE),
    }
}
