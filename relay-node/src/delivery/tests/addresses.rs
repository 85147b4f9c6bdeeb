//! Tests of which address is tried next for recipients that one address deferred.
use super::{
    BOB,
    bench::{Bench, lease},
    hosts::{by_dns, two},
    valid,
};
use crate::{
    queue::lease::{OutcomeKind, RecipientOutcome},
    resolve::testing::{dns_server, ip, mx},
};
use hickory_resolver::proto::rr::RecordType;
use sealane_config::relay::AddressFamily;
use sealane_test_kit::{
    pki::Authority,
    smtp::{FakeServer, Script, StartTls},
};
use tokio::net::TcpListener;

/// Starts MX servers for `dest.example`, all on one port. Each is given as (MX preference, address,
/// script).
async fn exchanges(all: Vec<(u16, &'static str, Script)>, authority: &Authority) -> (Vec<FakeServer>, Bench) {
    let records: Vec<_> = all.iter().map(|(n, address, _)| (*n, *address)).collect();
    // The port that the first address gets may be in use on another, so retry until one is free on
    // all.
    let listeners = 'port: loop {
        let mut listeners = Vec::new();
        let mut port = 0;
        for (_, address) in &records {
            match TcpListener::bind((*address, port)).await {
                Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => continue 'port,
                bound => listeners.push(bound.unwrap()),
            }
            port = listeners[0].local_addr().unwrap().port();
        }
        break listeners;
    };
    let servers: Vec<_> =
        listeners.into_iter().zip(all).map(|(l, (.., script))| FakeServer::start_on(l, script)).collect();
    let dns = dns_server(move |name, kind| {
        let mut preferences: Vec<_> = records.iter().map(|(n, _)| *n).collect();
        preferences.dedup();
        let own = records.iter().filter(|(n, _)| name == format!("m{n}.dest.example"));
        Ok(match kind {
            RecordType::MX => {
                let exchange = |n| mx(n, &format!("m{n}.dest.example."));
                preferences.into_iter().map(exchange).collect()
            }
            _ => own.map(|(_, a)| ip(a)).filter(|r| r.record_type() == kind).collect(),
        })
    })
    .await;
    let bench = by_dns(dns, servers[0].address.port(), authority).build();
    (servers, bench)
}

fn kinds(mut outcomes: Vec<RecipientOutcome>) -> Vec<OutcomeKind> {
    outcomes.sort_by_key(|o| o.number);
    outcomes.iter().map(|o| o.kind).collect()
}

fn recipients(server: &FakeServer) -> Vec<String> {
    let is_rcpt = |line: &&String| line.starts_with("RCPT");
    server.seen(|s| s.commands.iter().filter(is_rcpt).cloned().collect())
}

#[tokio::test]
async fn a_host_that_defers_over_ipv6_gets_the_message_over_ipv4() {
    let (authority, certificate) = valid();
    let changes: [fn(&mut Script); 9] = [
        |s| s.greeting = "450 4.7.25 no PTR record",
        |s| s.mail = "450 4.7.25 no PTR record",
        |s| s.mail = "421 4.7.0 no PTR record",
        |s| s.rcpt = |_| "450 4.7.25 no PTR record",
        |s| s.rcpt = |_| "452 out of space",
        |s| s.rcpt = |_| "421 4.7.0 no PTR record",
        |s| s.data = "451 4.7.0 no PTR record",
        |s| s.dot = "450 4.7.25 no PTR record",
        |s| s.dot = "421 4.7.0 no PTR record",
    ];
    let offers: [&[&str]; 2] = [&["PIPELINING"], &[]];
    for (n, change) in changes.into_iter().enumerate() {
        for secure in offers {
            let good = Script { secure, ..Script::good(StartTls::Good(certificate.clone())) };
            let mut strict = good.clone();
            change(&mut strict);
            let all = vec![(10, "::1", strict), (10, "127.0.0.1", good)];
            let (servers, bench) = exchanges(all, &authority).await;
            let outcomes = bench.deliver(lease(&[BOB])).await;
            assert_eq!(kinds(outcomes), [OutcomeKind::Delivered], "{n} {secure:?}");
            assert_eq!(servers[0].seen(|s| s.connections), 1);
            assert_eq!(servers[1].seen(|s| s.contents.len()), 1);
        }
    }
}

#[tokio::test]
async fn only_the_deferred_recipients_go_to_the_next_address() {
    use OutcomeKind::{Deferred, Delivered, Failed};
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate.clone()));
    // Without a reply to the final dot the message may have been delivered.
    for (dot, first_outcome) in [(good.dot, Delivered), ("", Deferred)] {
        let first = Script { dot, ..Script::choosy(StartTls::Good(certificate.clone())) };
        let (_first, second, bench) = two(first, good.clone(), &authority).await;
        let message = lease(&[BOB, "later@dest.example", "gone@dest.example"]);
        let outcomes = bench.deliver(message).await;
        assert_eq!(kinds(outcomes), [first_outcome, Delivered, Failed]);
        assert_eq!(recipients(&second), ["RCPT TO:<later@dest.example>"]);
    }
}

#[tokio::test]
async fn a_refusal_at_another_address_of_the_host_is_final_unless_it_is_one_of_policy() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    let first = Script { rcpt: |_| "450 4.7.25 no PTR record", ..good.clone() };
    let second = Script {
        rcpt: |line| match line {
            l if l.contains("gone@") => "550 5.1.1 no such user",
            _ => "550 5.7.1 your address is listed",
        },
        ..good
    };
    let all = vec![(10, "::1", first), (10, "127.0.0.1", second)];
    let (_servers, bench) = exchanges(all, &authority).await;
    let outcomes = bench.deliver(lease(&["gone@dest.example", BOB])).await;
    assert_eq!(kinds(outcomes), [OutcomeKind::Failed, OutcomeKind::Deferred]);
}

#[tokio::test]
async fn two_addresses_each_of_three_hosts_are_tried_and_always_both_families() {
    let (authority, certificate) = valid();
    let greylists = Script { rcpt: |_| "450 4.2.0 greylisted", ..Script::good(StartTls::Good(certificate)) };
    let all = [
        (10, "127.0.0.1"),
        (10, "127.0.0.2"),
        (10, "127.0.0.3"),
        (20, "127.0.0.4"),
        (30, "127.0.0.5"),
        (40, "127.0.0.6"),
        (50, "::1"),
    ];
    let all = all.map(|(preference, address)| (preference, address, greylists.clone()));
    let (servers, bench) = exchanges(all.into(), &authority).await;
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(kinds(outcomes), [OutcomeKind::Deferred]);
    let asked: Vec<_> = servers.iter().map(|s| recipients(s).len()).collect();
    assert_eq!(asked[..3].iter().sum::<usize>(), 2);
    assert_eq!(asked[3..], [1, 1, 0, 1]);
}

#[tokio::test]
async fn with_an_address_family_no_other_address_is_tried() {
    use AddressFamily::{Ipv4, Ipv6};
    use OutcomeKind::{Deferred, Delivered};
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    // The addresses are in the order of their MX preference.
    let cases: [(_, &[&'static str], _, &[usize]); 5] = [
        (None, &["::1", "127.0.0.1"], Delivered, &[1, 0]),
        (Some(Ipv4), &["::1", "127.0.0.1"], Delivered, &[0, 1]),
        (Some(Ipv6), &["127.0.0.1", "::1"], Delivered, &[0, 1]),
        (Some(Ipv4), &["::1"], Deferred, &[0]),
        (Some(Ipv6), &["127.0.0.1"], Deferred, &[0]),
    ];
    for (family, addresses, kind, connections) in cases {
        let all = (10..).zip(addresses).map(|(n, address)| (n, *address, good.clone()));
        let (servers, mut bench) = exchanges(all.collect(), &authority).await;
        bench.engine.options.address_family = family;
        let outcomes = bench.deliver(lease(&[BOB])).await;
        let names_setting = outcomes[0].reply.text.contains("delivery.addressFamily");
        assert_eq!(names_setting, kind == Deferred, "{outcomes:?}");
        assert_eq!(kinds(outcomes), [kind], "{family:?} {addresses:?}");
        let seen: Vec<_> = servers.iter().map(|s| s.seen(|s| s.connections)).collect();
        assert_eq!(seen, connections, "{family:?} {addresses:?}");
    }
}
