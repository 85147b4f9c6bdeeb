//! Tests of destinations with several hosts: how one host's response decides which is tried next.
use super::{
    BOB,
    bench::{Bench, Setup, lease, mebibytes, pieces},
    status, valid,
};
use crate::{
    delivery::report::metrics::ConnectionKind,
    queue::lease::{Lease, LeaseClock, OutcomeKind},
    resolve::{
        ResolverOptions,
        testing::{dns_server, exchange_server, ip, mx},
    },
};
use hickory_resolver::proto::{op::ResponseCode, rr::RecordType};
use sealane_runtime::config::ConfigSpan;
use sealane_test_kit::{
    pki::Authority,
    smtp::{FakeServer, Script, StartTls},
};
use sealane_types::DomainName;
use sealane_wire::v1;
use std::{net::SocketAddr, time::Duration};
use tokio::{
    net::{TcpListener, TcpSocket},
    sync::{Semaphore, watch},
    time::{Instant, sleep},
};

const AL: &str = "al@dest.example";
/// The address of a test's second host, which listens on the same port as the first.
const SECOND: &str = "127.0.0.2";

/// The host name of the relay under test. `SISTER` is that of another relay in its cluster.
const US: &str = "relay.sealane.example";
const SISTER: &str = "relay-2.sealane.example";

/// Returns a bench on which `dest.example` has three MX hosts on this port.
async fn exchanges(port: u16, authority: &Authority) -> Bench {
    let records = vec![(10, "127.0.0.1"), (20, SECOND), (30, "127.0.0.3")];
    let dns = exchange_server("dest.example", records).await;
    by_dns(dns, port, authority).build()
}

/// Returns a setup without a static route, which finds hosts through the name server `dns`.
pub(super) fn by_dns(dns: SocketAddr, port: u16, authority: &Authority) -> Setup {
    let resolver = ResolverOptions {
        nameservers: vec![dns],
        allow_private: true,
        exchange_port: port,
        own_names: vec![US.into(), SISTER.into()],
        ..ResolverOptions::default()
    };
    Setup { route: None, resolver, ..Setup::route_to(dns, &authority.roots) }
}

/// Starts a name server with MX hosts for `dest.example`, and for `silent.example`, whose host is
/// at [`SECOND`].
async fn two_domains() -> SocketAddr {
    dns_server(|name, kind| {
        Ok(match (name, kind) {
            ("dest.example", RecordType::A) => vec![ip("127.0.0.1")],
            ("silent.example", RecordType::A) => vec![ip(SECOND)],
            _ => vec![],
        })
    })
    .await
}

/// Starts the MX hosts of `dest.example` with preferences 10 and 20, and returns them with a bench.
pub(super) async fn two(first: Script, second: Script, authority: &Authority) -> (FakeServer, FakeServer, Bench) {
    let first = FakeServer::start(first).await;
    let port = first.address.port();
    let listener = TcpListener::bind((SECOND, port)).await.unwrap();
    let second = FakeServer::start_on(listener, second);
    let bench = exchanges(port, authority).await;
    (first, second, bench)
}

#[tokio::test]
async fn a_dead_host_makes_way_for_the_next() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let records = vec![(10, SECOND), (20, "127.0.0.1")];
    let dns = exchange_server("dest.example", records).await;
    let bench = by_dns(dns, server.address.port(), &authority).build();
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
    assert_eq!(outcomes[0].remote, format!("m20.dest.example [127.0.0.1]:{}", server.address.port()));
    server.seen(|s| assert_eq!(s.names, [Some("m20.dest.example".to_owned())]));
}

#[tokio::test]
async fn a_host_that_defers_all_recipients_makes_way_for_the_next() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    for first in [
        Script { mail: "452 4.3.1 full", ..good.clone() },
        Script { rcpt: |_| "450 4.2.0 greylisted", ..good.clone() },
        Script { data: "451 4.3.0 later", ..good.clone() },
        Script { dot: "452 4.3.1 full", ..good.clone() },
    ] {
        let (first, second, bench) = two(first, good.clone(), &authority).await;
        let outcomes = bench.deliver(lease(&[BOB, AL])).await;
        assert_eq!(outcomes.len(), 2);
        for o in outcomes {
            assert_eq!(o.kind, OutcomeKind::Delivered, "{o:?}");
            assert!(o.remote.starts_with("m20.dest.example "), "{o:?}");
        }
        assert_eq!(first.seen(|s| s.connections), 1);
        assert_eq!(second.seen(|s| s.contents.len()), 1);
    }
}

#[tokio::test]
async fn delivered_rejected_and_unknown_recipients_are_not_tried_at_another_host() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    for (first, expected) in [
        (
            Script {
                rcpt: |line| match line {
                    l if l.contains("al@") => "550 5.1.1 no such user",
                    _ => "250 2.1.5 ok",
                },
                ..good.clone()
            },
            [OutcomeKind::Delivered, OutcomeKind::Failed],
        ),
        (Script { mail: "550 5.7.1 never", ..good.clone() }, [OutcomeKind::Failed; 2]),
        (Script { dot: "", ..good.clone() }, [OutcomeKind::Deferred; 2]),
    ] {
        let (_first, second, bench) = two(first, good.clone(), &authority).await;
        let outcomes = bench.deliver(lease(&[BOB, AL])).await;
        let kinds: Vec<_> = outcomes.iter().map(|o| o.kind).collect();
        assert_eq!(kinds, expected);
        assert_eq!(second.seen(|s| s.connections), 0);
    }
}

#[tokio::test]
async fn a_rejection_by_the_next_host_does_not_override_a_deferral() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    let first = Script { rcpt: |_| "450 4.2.0 greylisted", ..good.clone() };
    let second = Script { rcpt: |_| "554 5.7.1 no relaying", ..good };
    let (_first, second, bench) = two(first, second, &authority).await;
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(outcomes.len(), 1);
    assert_eq!(outcomes[0].kind, OutcomeKind::Deferred);
    assert_eq!(outcomes[0].reply.code, 450);
    assert_eq!(second.seen(|s| s.connections), 1);
}

/// If the preferred host recovers while there is an idle connection to another one, the next
/// message still uses that connection.
#[tokio::test]
async fn an_idle_connection_to_any_host_comes_before_a_new_one() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    let best = TcpSocket::new_v4().unwrap();
    best.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let port = best.local_addr().unwrap().port();
    let listener = TcpListener::bind((SECOND, port)).await.unwrap();
    let second = FakeServer::start_on(listener, good.clone());
    let bench = exchanges(port, &authority).await;
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
    let first = FakeServer::start_on(best.listen(8).unwrap(), good);
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
    assert_eq!(bench.metrics.connections(ConnectionKind::Reused), 1);
    assert_eq!(first.seen(|s| s.connections), 0);
    assert_eq!(second.seen(|s| (s.connections, s.contents.len())), (1, 2));
}

#[tokio::test]
async fn recipients_over_the_limit_get_the_next_transaction_of_the_connection() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script { at_most: 2, ..Script::good(StartTls::Good(certificate)) }).await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    let all = [BOB, AL, "c@dest.example", "d@dest.example", "e@dest.example"];
    let outcomes = bench.deliver(lease(&all)).await;
    let numbers: Vec<_> = outcomes.iter().map(|o| o.number).collect();
    assert_eq!(numbers, [0, 1, 2, 3, 4], "one outcome for each");
    assert!(outcomes.iter().all(|o| o.kind == OutcomeKind::Delivered));
    assert_eq!(server.seen(|s| (s.connections, s.contents.len())), (1, 3));
}

/// The server disconnects after too many unknown recipients, before the valid ones could be
/// delivered to.
#[tokio::test]
async fn rejections_before_a_disconnect_stand_and_the_others_are_delivered() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script {
        rcpt: |line| match line {
            l if l.contains("gone") => "550 5.1.1 no such user",
            _ => "250 2.1.5 ok",
        },
        refusals: 2,
        ..Script::good(StartTls::Good(certificate))
    })
    .await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    let all = ["gone1@dest.example", BOB, "gone2@dest.example", "gone3@dest.example", AL];
    let mut outcomes = bench.deliver(lease(&all)).await;
    outcomes.sort_by_key(|o| o.number);
    let kinds: Vec<_> = outcomes.iter().map(|o| o.kind).collect();
    let gone = OutcomeKind::Failed;
    let taken = OutcomeKind::Delivered;
    assert_eq!(kinds, [gone, taken, gone, gone, taken]);
    assert_eq!(server.seen(|s| (s.connections, s.contents.len())), (2, 1));
}

/// Gives the bench this 8-bit content, and returns a lease for it to `dest.example`.
fn eight_bit(content: &'static str, bench: &mut Bench) -> Lease {
    bench.engine.control.body = pieces(vec![content.as_bytes()]);
    let mut message = lease(&[BOB]);
    message.content.eight_bit = true;
    message.content.size = content.len() as u64;
    message
}

#[tokio::test]
async fn eight_bit_content_goes_to_an_exchange_that_takes_it_as_it_is() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    let seven_bit = Script { secure: &["PIPELINING"], ..good.clone() };
    let (first, second, mut bench) = two(seven_bit, good, &authority).await;
    let content = "DKIM-Signature: x\r\n\r\nfür dich\r\n";
    let message = eight_bit(content, &mut bench);
    // The second round reuses the idle connections.
    for _ in 0..2 {
        let outcomes = bench.deliver(message.clone()).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
        assert!(outcomes[0].remote.starts_with("m20."), "{outcomes:?}");
    }
    first.seen(|s| assert!(!s.commands.iter().any(|c| c.starts_with("MAIL"))));
    let sent = format!("{content}.\r\n");
    second.seen(|s| assert_eq!(s.contents, [sent.as_bytes(), sent.as_bytes()]));
}

#[tokio::test]
async fn where_no_exchange_takes_eight_bits_the_first_one_gets_seven() {
    let (authority, certificate) = valid();
    let seven_bit = Script { secure: &["PIPELINING"], ..Script::good(StartTls::Good(certificate)) };
    let (first, second, mut bench) = two(seven_bit.clone(), seven_bit, &authority).await;
    let message = eight_bit("Subject: x\r\n\r\nfür dich\r\n", &mut bench);
    let outcomes = bench.deliver(message).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
    assert!(outcomes[0].remote.starts_with("m10."), "{outcomes:?}");
    first.seen(|s| assert!(s.contents[0].ends_with(b"\r\n\r\nf=C3=BCr dich\r\n.\r\n")));
    assert_eq!(second.seen(|s| s.contents.len()), 0);
    // Signed content cannot be converted, so it is deferred: the third host is down, but may accept
    // it unchanged later.
    let signed = eight_bit("DKIM-Signature: x\r\n\r\nfür dich\r\n", &mut bench);
    let outcomes = bench.deliver(signed).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Deferred, "{outcomes:?}");
}

/// The silent first host uses up the attempt's initial deadline, which must be restarted for the
/// next host.
#[tokio::test]
async fn a_silent_host_makes_way_for_the_next_where_connections_have_a_rate_too() {
    let (authority, certificate) = valid();
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = silent.local_addr().unwrap().port();
    let listener = TcpListener::bind((SECOND, port)).await.unwrap();
    let _second = FakeServer::start_on(listener, Script::good(StartTls::Good(certificate)));
    let records = vec![(10, "127.0.0.1"), (20, SECOND)];
    let dns = exchange_server("dest.example", records).await;
    let mut setup = by_dns(dns, port, &authority);
    setup.connections_per_minute = Some(600);
    setup.options.greeting_timeout = ConfigSpan(Duration::from_millis(1_100));
    let mut message = lease(&[BOB]);
    message.length = Duration::from_secs(2);
    let clock = LeaseClock::new(Instant::now(), Duration::from_secs(60));
    let outcomes = setup.build().deliver_within(message, clock).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
}

#[tokio::test]
async fn a_host_that_is_slow_to_greet_makes_way_for_another_and_gets_its_time_if_there_is_none() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    let failover_timeout = Duration::from_millis(200);
    let slow = Script { greets_after: 2 * failover_timeout, ..good.clone() };
    let (first, second, mut bench) = two(slow.clone(), good, &authority).await;
    bench.engine.failover_timeout = failover_timeout;
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
    assert_eq!(second.seen(|s| s.contents.len()), 1);
    assert_eq!(first.seen(|s| s.connections), 1);

    // Now the slow host is the only one that listens, so it gets its full timeout.
    let alone = FakeServer::start(slow).await;
    let mut bench = exchanges(alone.address.port(), &authority).await;
    bench.engine.failover_timeout = failover_timeout;
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
    assert_eq!(alone.seen(|s| s.connections), 2);
}

/// A 521 greeting means that the host accepts no mail (RFC 7504 section 3).
#[tokio::test]
async fn a_host_that_accepts_no_mail_is_skipped_and_mail_bounces_if_there_is_no_other() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    for greeting in ["521 no mail here", "554 no SMTP service here"] {
        let closed = Script { greeting, ..good.clone() };
        let (first, _second, bench) = two(closed, good.clone(), &authority).await;
        let outcomes = bench.deliver(lease(&[BOB])).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
        assert!(outcomes[0].remote.starts_with("m20.dest.example "));

        let alone = Setup::route_to(first.address, &authority.roots).build();
        let mut last = lease(&[BOB]);
        last.envelope.recipients[0].attempts = 2;
        let outcomes = alone.deliver(last).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Failed, "{outcomes:?}");
        assert_eq!(outcomes[0].reply.to_string(), greeting);
    }
}

/// Later attempts may come from other relays, whose IP addresses the host might accept.
#[tokio::test]
async fn a_greeting_that_may_be_about_our_address_is_not_final_at_once() {
    let (authority, certificate) = valid();
    for (greeting, kind) in [
        ("521 5.3.2 no mail here", OutcomeKind::Failed),
        ("521 5.7.1 your address is blocked", OutcomeKind::Deferred),
        ("554 your address is blocked", OutcomeKind::Deferred),
    ] {
        let script = Script { greeting, ..Script::good(StartTls::Good(certificate.clone())) };
        let server = FakeServer::start(script).await;
        let bench = Setup::route_to(server.address, &authority.roots).build();
        let outcomes = bench.deliver(lease(&[BOB])).await;
        assert_eq!(outcomes[0].kind, kind, "{outcomes:?}");
    }
}

#[tokio::test]
async fn mail_is_deferred_while_an_mx_after_one_that_accepts_no_mail_is_unresolved() {
    let (authority, certificate) = valid();
    let closed =
        FakeServer::start(Script { greeting: "521 no mail here", ..Script::good(StartTls::Good(certificate)) }).await;
    let dns = dns_server(|name, kind| match (name, kind) {
        ("dest.example", RecordType::MX) => Ok(vec![mx(10, "dummy.example."), mx(20, "real.example.")]),
        ("dummy.example", RecordType::A) => Ok(vec![ip("127.0.0.1")]),
        ("real.example", _) => Err(ResponseCode::ServFail),
        _ => Ok(vec![]),
    })
    .await;
    let bench = by_dns(dns, closed.address.port(), &authority).build();
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Deferred);
    assert_eq!(status(&outcomes[0]), "4.4.3");
    let response = "DNS lookup failed: no name server could answer";
    assert_eq!(outcomes[0].reply.text, response);

    let mut setup = by_dns(dns, closed.address.port(), &authority);
    setup.route = Some(v1::Route { host: "nowhere.example".into(), ..Default::default() });
    let outcomes = setup.build().deliver(lease(&[BOB])).await;
    let response = "DNS lookup failed: the host of the route has no address";
    assert_eq!(outcomes[0].reply.text, response);
}

#[tokio::test]
async fn mail_bounces_if_its_mx_is_our_own_relay_under_another_name() {
    let (authority, certificate) = valid();
    for name in ["Relay.Sealane.Example", SISTER] {
        let us = Script { name, ..Script::good(StartTls::Good(certificate.clone())) };
        let (first, second, bench) = two(us.clone(), us, &authority).await;
        let outcomes = bench.deliver(lease(&[BOB])).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Failed);
        assert_eq!(status(&outcomes[0]), "5.4.6");
        first.seen(|s| assert!(!s.commands.iter().any(|c| c.starts_with("MAIL"))));
        assert_eq!(second.seen(|s| s.connections), 0, "it would come back to us");
        // Over a static route, our own name in the greeting is no loop: the operator may be routing
        // to another cluster with that name.
        let routed = Setup::route_to(first.address, &authority.roots).build();
        let outcomes = routed.deliver(lease(&[BOB])).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
    }
}

#[tokio::test]
async fn mail_is_deferred_while_an_mx_preferred_over_this_relay_is_unresolved() {
    let (authority, certificate) = valid();
    let us = FakeServer::start(Script { name: US, ..Script::good(StartTls::Good(certificate)) }).await;
    let dns = dns_server(|name, kind| match (name, kind) {
        ("dest.example", RecordType::MX) => Ok(vec![mx(10, "primary.example."), mx(20, "backup.example.")]),
        ("backup.example", RecordType::A) => Ok(vec![ip("127.0.0.1")]),
        ("primary.example", _) => Err(ResponseCode::ServFail),
        _ => Ok(vec![]),
    })
    .await;
    let bench = by_dns(dns, us.address.port(), &authority).build();
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Deferred);
    assert_eq!(status(&outcomes[0]), "4.4.3");
    assert_eq!(us.seen(|s| s.connections), 1);
}

#[tokio::test]
async fn a_rejection_during_the_content_is_read() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script {
        midway: Some("552 5.3.4 too large\r\n"),
        ..Script::good(StartTls::Good(certificate))
    })
    .await;
    let mut setup = Setup { body: mebibytes(50).0, ..Setup::route_to(server.address, &authority.roots) };
    setup.options.block_timeout = ConfigSpan(Duration::from_millis(200));
    let mut message = lease(&[BOB]);
    message.content.size = 50 << 20;
    let outcomes = setup.build().deliver(message).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Failed, "{outcomes:?}");
    assert_eq!(status(&outcomes[0]), "5.3.4");
}

/// The concurrency limit is one message and one new connection, and the first connection goes to a
/// host that never greets.
#[tokio::test]
async fn a_host_that_does_not_greet_keeps_no_message_from_others() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let port = server.address.port();
    let silent = TcpListener::bind((SECOND, port)).await.unwrap();
    let mut setup = by_dns(two_domains().await, port, &authority);
    setup.options.credits = Some(1);
    let mut bench = setup.build();
    bench.engine.opening = Semaphore::new(1);
    bench.engine.slow_opening = Duration::from_millis(50);
    let mut stuck = lease(&["eve@silent.example"]);
    stuck.envelope.destination = DomainName::parse("silent.example").unwrap();
    let clock = LeaseClock::new(Instant::now(), stuck.length);
    tokio::select! {
        () = bench.engine.deliver(stuck, clock) => panic!("nobody greets"),
        outcomes = async {
            let _connection = silent.accept().await.unwrap();
            bench.deliver(lease(&[BOB])).await
        } => assert_eq!(outcomes[0].kind, OutcomeKind::Delivered),
    }
}

/// The concurrency limit is one message, and the first message goes to a host that does not reply
/// to the final dot.
#[tokio::test]
async fn a_host_that_stalls_keeps_no_message_from_others() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    let server = FakeServer::start(good.clone()).await;
    let port = server.address.port();
    let never = watch::Sender::new(0);
    let stalls = Script { dot_after: Some(never.subscribe()), ..good };
    let listener = TcpListener::bind((SECOND, port)).await.unwrap();
    let stalled = FakeServer::start_on(listener, stalls);
    let mut setup = by_dns(two_domains().await, port, &authority);
    setup.options.final_timeout = ConfigSpan(Duration::from_secs(60));
    let mut bench = setup.build();
    bench.engine.running = Semaphore::new(1);
    let mut stuck = lease(&["eve@silent.example"]);
    stuck.envelope.destination = DomainName::parse("silent.example").unwrap();
    let clock = LeaseClock::new(Instant::now(), stuck.length);
    tokio::select! {
        () = bench.engine.deliver(stuck, clock) => panic!("nobody answers"),
        outcomes = async {
            while stalled.seen(|s| s.contents.is_empty()) {
                sleep(Duration::from_millis(5)).await;
            }
            bench.deliver(lease(&[BOB])).await
        } => assert_eq!(outcomes[0].kind, OutcomeKind::Delivered),
    }
}
