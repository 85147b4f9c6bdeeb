//! Tests of connection reuse, and of which destination's connection slot a connection occupies.
use super::{
    BOB,
    bench::{Setup, lease},
    valid,
};
use crate::{
    delivery::{DeliveryOptions, report::metrics::ConnectionKind},
    queue::lease::OutcomeKind,
};
use sealane_runtime::config::ConfigSpan;
use sealane_test_kit::smtp::{FakeServer, Farewell, Script, StartTls};
use sealane_types::DomainName;
use std::time::Duration;
use tokio::{sync::watch, time::sleep};

#[tokio::test]
async fn connections_are_reused_up_to_the_limit() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let bench = Setup { messages_per_connection: 2, ..Setup::route_to(server.address, &authority.roots) }.build();
    for _ in 0..5 {
        assert_eq!(bench.deliver(lease(&[BOB])).await[0].kind, OutcomeKind::Delivered);
    }
    assert_eq!(server.seen(|s| (s.connections, s.contents.len())), (3, 5));
    assert_eq!(bench.metrics.connections(ConnectionKind::Opened), 3);
    assert_eq!(bench.metrics.connections(ConnectionKind::Reused), 2);
}

#[tokio::test]
async fn a_connection_that_was_closed_while_idle_costs_no_attempt() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script { close_after: 1, ..Script::good(StartTls::Good(certificate)) }).await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    for _ in 0..3 {
        assert_eq!(bench.deliver(lease(&[BOB])).await[0].kind, OutcomeKind::Delivered);
    }
    assert_eq!(server.seen(|s| s.contents.len()), 3);
}

#[tokio::test]
async fn a_pooled_connection_that_the_host_ends_is_replaced_within_the_attempt() {
    let (authority, certificate) = valid();
    let offers: [&[&str]; 2] = [&["PIPELINING"], &[]];
    for (verb, reply) in [
        ("MAIL", "451 4.4.1 Connection timed out\r\n"),
        ("MAIL", "421 4.4.2 idle too long\r\n"),
        ("MAIL", "554 5.4.2 idle too long\r\n"),
        ("MAIL", "221 2.0.0 bye\r\n"),
        ("MAIL", ""),
        ("RCPT", "451 4.7.0 Timeout waiting for client input\r\n"),
        ("RCPT", ""),
        ("DATA", "452 session too long\r\n"),
        ("DATA", ""),
    ] {
        for secure in offers {
            let server = FakeServer::start(Script {
                secure,
                farewell: Some(Farewell::At(verb, reply)),
                ..Script::good(StartTls::Good(certificate.clone()))
            })
            .await;
            let bench = Setup::route_to(server.address, &authority.roots).build();
            for _ in 0..2 {
                let outcomes = bench.deliver(lease(&[BOB])).await;
                let case = format!("{verb} {reply} {secure:?}: {outcomes:?}");
                assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{case}");
            }
            assert_eq!(server.seen(|s| (s.connections, s.contents.len())), (2, 2));
        }
    }
}

#[tokio::test]
async fn a_reply_that_arrives_while_idle_is_not_taken_for_the_reply_to_mail() {
    let (authority, certificate) = valid();
    for reply in ["451 4.4.1 Connection timed out\r\n", "554 idle too long\r\n"] {
        let now = watch::Sender::new(false);
        let server = FakeServer::start(Script {
            farewell: Some(Farewell::Idle(now.clone(), reply)),
            ..Script::good(StartTls::Good(certificate.clone()))
        })
        .await;
        let bench = Setup::route_to(server.address, &authority.roots).build();
        bench.deliver(lease(&[BOB])).await;
        now.send_replace(true);
        now.subscribe().wait_for(|now| !now).await.unwrap();
        // Yield, so that the runtime notices that the socket is readable.
        tokio::task::yield_now().await;
        let outcomes = bench.deliver(lease(&[BOB])).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
        assert_eq!(bench.metrics.connections(ConnectionKind::Reused), 0);
    }
}

#[tokio::test]
async fn a_deferral_on_a_pooled_connection_that_stays_open_stands() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::choosy(StartTls::Good(certificate))).await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    bench.deliver(lease(&[BOB])).await;
    let outcomes = bench.deliver(lease(&["later@dest.example"])).await;
    assert_eq!(outcomes[0].reply.code, 450);
    assert_eq!(server.seen(|s| s.connections), 1);
}

#[tokio::test]
async fn a_421_ends_the_connection() {
    let (authority, certificate) = valid();
    let server =
        FakeServer::start(Script { dot: "421 4.3.2 going down", ..Script::good(StartTls::Good(certificate)) }).await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    for _ in 0..2 {
        assert_eq!(bench.deliver(lease(&[BOB])).await[0].kind, OutcomeKind::Deferred);
    }
    assert_eq!(server.seen(|s| s.connections), 2);
}

/// Two domains share a host and have one connection slot each. One connection serves both, and
/// occupies the slot of the domain that it is delivering to.
#[tokio::test]
async fn a_connection_occupies_a_slot_of_the_destination_it_serves() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let bench = Setup { slots: 1, ..Setup::route_to(server.address, &authority.roots) }.build();
    let mut other = lease(&["eve@other.example"]);
    other.envelope.destination = DomainName::parse("other.example").unwrap();
    for lease in [lease(&[BOB]), other, lease(&[BOB])] {
        let outcomes = bench.deliver(lease).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
    }
    assert_eq!(server.seen(|s| s.connections), 1);
    assert_eq!(bench.metrics.connections(ConnectionKind::Reused), 2);
}

/// If the only connection slot is held by a retired connection, that is closed before a new one
/// opens.
#[tokio::test]
async fn a_retired_connection_is_closed_to_free_its_slot() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let bench =
        Setup { slots: 1, messages_per_connection: 1, ..Setup::route_to(server.address, &authority.roots) }.build();
    for _ in 0..3 {
        let outcomes = bench.deliver(lease(&[BOB])).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Delivered);
    }
    server.seen(|s| {
        assert_eq!(s.connections, 3);
        let quits = s.commands.iter().filter(|c| *c == "QUIT").count();
        assert_eq!(quits, 2, "each before the next connection");
    });
}

#[tokio::test]
async fn idle_connections_say_quit_when_their_time_is_over() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let mut setup = Setup::route_to(server.address, &authority.roots);
    setup.options.idle = ConfigSpan(Duration::from_millis(1));
    let bench = setup.build();
    bench.deliver(lease(&[BOB])).await;
    sleep(Duration::from_millis(5)).await;
    for connection in bench.engine.idle_over() {
        connection.quit(&DeliveryOptions::default()).await;
    }
    server.seen(|s| assert_eq!(s.commands.last().map(String::as_str), Some("QUIT")));
    assert!(bench.engine.idle_all().is_empty());
}
