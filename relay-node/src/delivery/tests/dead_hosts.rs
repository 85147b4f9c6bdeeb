//! Tests that an unresponsive host costs its timeout only once, and is reported to operators.
use super::{
    BOB,
    bench::{Setup, lease},
    hosts::two,
    valid,
};
use crate::{delivery::ConnectionKind, queue::lease::OutcomeKind};
use sealane_runtime::config::ConfigSpan;
use sealane_test_kit::{
    pki::Authority,
    smtp::{FakeServer, Script, StartTls},
};
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

const SHORT: Duration = Duration::from_millis(100);

#[tokio::test]
async fn a_host_that_timed_out_is_not_dialled_again_until_a_retry() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let no_handshake = FakeServer::start(Script::good(StartTls::Garbage(b""))).await;
    // Linux drops SYNs while the accept queue is full.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let full = socket.listen(0).unwrap();
    let _queued = TcpStream::connect(full.local_addr().unwrap()).await.unwrap();
    for (address, why) in [
        (silent.local_addr().unwrap(), "no reply within the deadline"),
        (no_handshake.address, "TLS handshake timed out"),
        (full.local_addr().unwrap(), "connection timed out"),
    ] {
        let mut setup = Setup::route_to(address, &Authority::new().roots);
        let options = &mut setup.options;
        *match why {
            "connection timed out" => &mut options.connect_timeout,
            "TLS handshake timed out" => &mut options.tls_timeout,
            _ => &mut options.greeting_timeout,
        } = ConfigSpan(SHORT);
        let bench = setup.build();
        for _ in 0..2 {
            let outcome = bench.deliver(lease(&[BOB])).await.remove(0);
            assert_eq!(outcome.kind, OutcomeKind::Deferred);
            let text = &outcome.reply.text;
            assert!(text.starts_with("host considered dead for "), "{text}");
            assert!(text.contains(why), "{text}");
            assert!(outcome.remote.starts_with("127.0.0.1 "), "{outcome:?}");
        }
        assert_eq!(bench.metrics.connections(ConnectionKind::Failed), 1, "{why}");
        bench.engine.forget_failures();
        bench.deliver(lease(&[BOB])).await;
        let dialled = bench.metrics.connections(ConnectionKind::Failed);
        assert_eq!(dialled, 2, "after a retry: {why}");
    }
}

#[tokio::test]
async fn a_host_that_refused_the_connection_is_used_as_soon_as_it_is_back() {
    let (authority, certificate) = valid();
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let bench = Setup::route_to(socket.local_addr().unwrap(), &authority.roots).build();
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Deferred);
    let script = Script::good(StartTls::Good(certificate));
    let _server = FakeServer::start_on(socket.listen(8).unwrap(), script);
    let outcomes = bench.deliver(lease(&[BOB])).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
}

#[tokio::test]
async fn a_silent_first_exchange_delays_one_message_only() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    let silent = Script { greets_after: Duration::from_secs(3600), ..good.clone() };
    let (first, second, mut bench) = two(silent, good, &authority).await;
    bench.engine.failover_timeout = 5 * SHORT;
    for _ in 0..3 {
        let outcomes = bench.deliver(lease(&[BOB])).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
        // Empty the pool, because a pooled connection to the second MX host would be preferred
        // anyway.
        drop(bench.engine.idle_all());
    }
    assert_eq!(first.seen(|s| s.connections), 1);
    assert_eq!(second.seen(|s| s.contents.len()), 3);
}

#[tokio::test]
async fn the_control_plane_learns_of_a_silent_host_before_the_attempt_ends() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = silent.local_addr().unwrap();
    let mut bench = Setup::route_to(address, &Authority::new().roots).build();
    bench.engine.slow_opening = SHORT;
    let mut stalls = bench.control.stalls.subscribe();
    let stall = tokio::select! {
        outcomes = bench.deliver(lease(&[BOB])) => panic!("{outcomes:?}"),
        stalls = stalls.wait_for(|all| all.len() > 1) => stalls.unwrap()[1].clone(),
    };
    assert_eq!(stall.destination, "dest.example");
    let remote = format!("127.0.0.1 [127.0.0.1]:{}", address.port());
    assert_eq!(stall.reply.unwrap().remote, remote);
}

#[tokio::test]
async fn a_retry_replaces_a_connection_that_a_repaired_host_leaves_hanging() {
    let (authority, certificate) = valid();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut bench = Setup::route_to(listener.local_addr().unwrap(), &authority.roots).build();
    bench.engine.slow_opening = SHORT;
    let repair = async {
        let (hanging, _) = listener.accept().await.unwrap();
        let server = FakeServer::start_on(listener, Script::good(StartTls::Good(certificate)));
        bench.engine.forget_failures();
        (hanging, server)
    };
    let (outcomes, _kept) = tokio::join!(bench.deliver(lease(&[BOB])), repair);
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
}
