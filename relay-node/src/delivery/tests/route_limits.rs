//! Tests of what is counted for a route's host, and of what is still counted for a domain.
use super::{
    bench::{Bench, Setup, lease},
    valid,
};
use crate::{
    delivery::limits::slots::Scope,
    queue::{
        callout::CalloutResult,
        lease::{Lease, OutcomeKind},
    },
};
use futures_util::future::join_all;
use sealane_policy::{PolicySnapshot, parse_with_passwords};
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_types::{DomainName, Mailbox};
use sealane_wire::v1;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::{net::TcpListener, sync::watch};

async fn server() -> (FakeServer, Setup) {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let setup = Setup::route_to(server.address, &authority.roots);
    (server, setup)
}

fn entry(address: SocketAddr, limits: &str) -> String {
    let host = address.ip();
    let port = address.port();
    format!("{{ host: {host}, port: {port}, limits: {{ {limits} }} }}")
}

/// Starts a server to which all mail is routed. Only the route of `dest.example` gives its limits.
async fn limited(host: &str, domain: &str) -> (FakeServer, Bench) {
    let (server, setup) = server().await;
    let route = entry(server.address, host);
    let setup = setup.with_destination(&format!("route: {route}\nlimits: {{ {domain} }}"));
    (server, setup.build())
}

/// Replaces the bench's policy, whose Destination `"*"` gives every domain limits.
fn replace_policy(bench: &mut Bench, yaml: &str) {
    let policy = PolicySnapshot::new(2, parse_with_passwords(yaml, "t").unwrap().0);
    bench.engine.policy = watch::channel(Some(Arc::new(policy.unwrap()))).1;
}

fn to(domain: &str) -> Lease {
    let mut lease = lease(&[&format!("bob@{domain}")]);
    lease.envelope.destination = DomainName::parse(domain).unwrap();
    lease
}

async fn deliver_all(bench: &Bench, leases: Vec<Lease>) {
    let count = leases.len();
    let outcomes = join_all(leases.into_iter().map(|lease| bench.deliver(lease))).await;
    let kinds: Vec<_> = outcomes.iter().flatten().map(|o| o.kind).collect();
    assert_eq!(kinds, vec![OutcomeKind::Delivered; count]);
}

#[tokio::test]
async fn all_domains_and_callouts_share_the_connections_of_a_limited_host() {
    let (server, bench) = limited("connections: 1", "").await;
    let leases = (0..8).map(|n| to(&format!("d{n}.example")));
    let mailbox = Mailbox::parse("bob@other.example").unwrap();
    let callout = bench.engine.call_out(mailbox);
    let ((), answer) = tokio::join!(deliver_all(&bench, leases.collect()), callout);
    assert_eq!(answer, CalloutResult::Accepted);
    assert_eq!(server.seen(|s| s.connections), 1);
}

#[tokio::test]
async fn the_limits_of_a_domain_hold_at_a_limited_host() {
    for (limits, connections) in [
        ("connections: 1", 1),
        ("connections: 1, connectionsPerMinute: 1", 1),
        ("connections: 1, messagesPerConnection: 2", 2),
    ] {
        let (server, bench) = limited("connections: 4", limits).await;
        deliver_all(&bench, vec![to("dest.example"); 4]).await;
        assert_eq!(server.seen(|s| s.connections), connections, "{limits}");
    }
}

#[tokio::test]
async fn a_domain_that_waits_for_its_rate_leaves_the_host_to_others() {
    for limits in ["messagesPerMinute: 1", "connectionsPerMinute: 1, messagesPerConnection: 1"] {
        let (server, bench) = limited("connections: 1", limits).await;
        deliver_all(&bench, vec![to("dest.example")]).await;
        let other = async {
            let wants_token = |need: &v1::ShareNeed| need.need().tokens != Default::default();
            let needs = || bench.engine.slots.request(Scope::All).needs();
            let mut polls = tokio::time::interval(Duration::from_millis(5));
            while !needs().iter().any(wants_token) {
                polls.tick().await;
            }
            deliver_all(&bench, vec![to("other.example")]).await;
        };
        tokio::select! {
            outcomes = bench.deliver(to("dest.example")) => panic!("{limits}: {outcomes:?}"),
            () = other => assert_eq!(server.seen(|s| s.contents.len()), 2),
        }
    }
}

#[tokio::test]
async fn a_message_token_of_the_domain_outlasts_a_failed_connection() {
    let (server, setup) = server().await;
    let refusing = tokio::net::TcpSocket::new_v4().unwrap();
    refusing.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let first = entry(refusing.local_addr().unwrap(), "connections: 1");
    let lines = format!("route: [{first}, '{}']\nlimits: {{ messagesPerMinute: 1 }}", server.address);
    let bench = setup.with_destination(&lines).build();
    deliver_all(&bench, vec![to("dest.example")]).await;
}

#[tokio::test]
async fn default_limits_of_a_domain_do_not_apply_at_a_limited_host() {
    let (server, setup) = server().await;
    let mut bench = setup.build();
    let route = entry(server.address, "connections: 50");
    let yaml = format!("kind: Destination\nname: '*'\nroute: {route}\n");
    replace_policy(&mut bench, &yaml);
    deliver_all(&bench, vec![to("dest.example")]).await;
    let needs = bench.engine.slots.request(Scope::All).needs();
    let names: Vec<_> = needs.into_iter().map(|need| need.destination).collect();
    assert_eq!(names, [server.address.to_string()]);
}

#[tokio::test]
async fn mail_that_a_flow_rule_routes_does_not_wait_for_the_domains_silent_server() {
    let (_new, mut setup) = server().await;
    let old = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut moved = to("dest.example");
    moved.envelope.flow = Some(Arc::new(v1::FlowDelivery {
        routes: vec![v1::FlowRoute { rule: "f/moved".into(), recipients: vec![0], route: setup.route.clone() }],
        ..Default::default()
    }));
    setup.slots = 1;
    let mut bench = setup.build();
    let address = old.local_addr().unwrap();
    let yaml = format!("kind: Destination\nname: '*'\nroute: '{address}'\n");
    replace_policy(&mut bench, &yaml);
    let overtake = async {
        let _silent = old.accept().await.unwrap();
        deliver_all(&bench, vec![moved]).await;
    };
    tokio::select! {
        outcomes = bench.deliver(to("dest.example")) => panic!("{outcomes:?}"),
        () = overtake => {}
    }
}

#[tokio::test]
async fn a_warm_up_counts_all_domains_of_a_host_and_keeps_what_a_domain_has_had() {
    let (server, mut setup) = server().await;
    let warm_up = v1::WarmUp {
        begins: u32::try_from(sealane_runtime::world::now_ms() / 86_400_000).unwrap(),
        // Give two days the same limit, in case the test runs across midnight.
        per_day: vec![2, 2],
        otherwise: None,
    };
    setup.egress =
        Some(v1::Egress { address: "127.0.0.9".into(), warm_up: Some(warm_up.into()), ..Default::default() });
    let bench = setup.build();
    bench.control.warmed.lock().unwrap().insert("full.example".into(), 2);
    for domain in ["full.example", "a.example", "b.example", "c.example"] {
        bench.deliver(to(domain)).await;
    }
    assert_eq!(server.seen(|s| s.contents.len()), 2);
    let spent = bench.control.spent.lock().unwrap();
    let domains: Vec<_> = spent.iter().map(|s| s.destination.as_str()).collect();
    assert_eq!(domains, ["full.example", "c.example"]);
}
