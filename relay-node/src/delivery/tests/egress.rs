//! Tests of source addresses, IP warm-up and SOCKS5 proxies.
use super::{
    BOB,
    bench::{Setup, lease},
    valid,
};
use crate::queue::lease::{OutcomeKind, RecipientOutcome};
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_wire::v1;
use std::net::SocketAddr;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

/// Delivers one message with these egress settings.
async fn deliver(egress: v1::Egress) -> (RecipientOutcome, FakeServer) {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let setup = Setup { egress: Some(egress), ..Setup::route_to(server.address, &authority.roots) };
    let outcome = setup.build().deliver(lease(&[BOB])).await.remove(0);
    (outcome, server)
}

#[tokio::test]
async fn a_destination_may_have_an_address_and_a_name_of_its_own() {
    let (outcome, server) =
        deliver(v1::Egress { address: "127.0.0.9".into(), hostname: "out.example".into(), ..Default::default() }).await;
    assert_eq!(outcome.kind, OutcomeKind::Delivered, "{outcome:?}");
    server.seen(|s| {
        assert_eq!(s.peers[0].ip().to_string(), "127.0.0.9");
        assert_eq!(s.commands[0], "EHLO out.example");
    });
}

#[tokio::test]
async fn the_egress_of_a_submitter_overrides_that_of_the_destination() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let from = |address: &str| v1::Egress { address: address.into(), ..Default::default() };
    let shop = v1::SubmitterDocument {
        name: "shop".into(),
        senders: vec!["*".into()],
        networks: vec!["10.0.0.1/32".into()],
        egress: Some(from("127.0.0.8")),
        ..Default::default()
    };
    let setup = Setup {
        egress: Some(from("127.0.0.9")),
        documents: vec![v1::Document { kind: Some(v1::document::Kind::Submitter(shop)) }],
        ..Setup::route_to(server.address, &authority.roots)
    };
    let bench = setup.build();
    for submitter in ["shop", "", "shop"] {
        let mut lease = lease(&[BOB]);
        lease.envelope.submitter = submitter.into();
        let outcome = bench.deliver(lease).await.remove(0);
        assert_eq!(outcome.kind, OutcomeKind::Delivered, "{outcome:?}");
    }
    // A connection from one source address is not reused for mail that needs the other.
    server.seen(|s| {
        let peers: Vec<String> = s.peers.iter().map(|p| p.ip().to_string()).collect();
        assert_eq!(peers, ["127.0.0.8", "127.0.0.9"]);
    });
}

/// Sends three messages while 127.0.0.9 has a warm-up limit of one per day. Returns the source
/// addresses that the server saw, and the number of leases returned.
async fn warm_up(otherwise: Option<v1::Egress>) -> (Vec<String>, usize) {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let day = u32::try_from(sealane_runtime::world::now_ms() / 86_400_000).unwrap();
    let warm_up = v1::WarmUp {
        begins: day,
        // Give two days the same limit, in case the test runs across midnight.
        per_day: vec![1, 1],
        otherwise: otherwise.map(Into::into),
    };
    let egress = v1::Egress { address: "127.0.0.9".into(), warm_up: Some(warm_up.into()), ..Default::default() };
    let setup = Setup { egress: Some(egress), ..Setup::route_to(server.address, &authority.roots) };
    let bench = setup.build();
    for _ in 0..3 {
        bench.deliver(lease(&[BOB])).await;
    }
    let peers = server.seen(|s| s.peers.iter().map(|p| p.ip().to_string()).collect());
    let spent = bench.control.spent.lock().unwrap();
    assert!(spent.iter().all(|s| s.destination == "dest.example"));
    (peers, spent.len())
}

#[tokio::test]
async fn mail_beyond_a_warm_up_limit_uses_another_address_or_relay() {
    let other = v1::Egress { address: "127.0.0.8".into(), ..Default::default() };
    let (peers, given_back) = warm_up(Some(other)).await;
    assert_eq!((peers, given_back), (vec!["127.0.0.9".into(), "127.0.0.8".into()], 0));
    // 192.0.2.77 is reserved for documentation, so no machine has it.
    let away = v1::Egress { address: "192.0.2.77".into(), ..Default::default() };
    for otherwise in [None, Some(away)] {
        let (peers, given_back) = warm_up(otherwise).await;
        assert_eq!((peers, given_back), (vec!["127.0.0.9".into()], 2));
    }
}

#[tokio::test]
async fn a_missing_source_address_defers_the_message_with_the_reason() {
    // 192.0.2.77 is reserved for documentation, so no machine has it.
    let (outcome, server) = deliver(v1::Egress { address: "192.0.2.77".into(), ..Default::default() }).await;
    assert_eq!(outcome.kind, OutcomeKind::Deferred);
    assert_eq!(outcome.reply.text, "relay node without the address 192.0.2.77");
    assert_eq!(server.seen(|s| s.connections), 0);
}

/// Starts a SOCKS5 proxy for one connection, which answers with the reply code `reply_code`. Its
/// task returns the requested target address.
async fn proxy(reply_code: u8) -> (SocketAddr, tokio::task::JoinHandle<SocketAddr>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let serving = tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let mut hello = [0; 3];
        client.read_exact(&mut hello).await.unwrap();
        assert_eq!(hello, [5, 1, 0]);
        client.write_all(&[5, 0]).await.unwrap();
        let mut request = [0; 10];
        client.read_exact(&mut request).await.unwrap();
        assert_eq!(request[..4], [5, 1, 0, 1]);
        let ip: [u8; 4] = request[4..8].try_into().unwrap();
        let port = u16::from_be_bytes([request[8], request[9]]);
        let to = SocketAddr::from((ip, port));
        let reply = [5, reply_code, 0, 1, 127, 0, 0, 1, 0, 0];
        client.write_all(&reply).await.unwrap();
        if reply_code == 0 {
            let mut server = TcpStream::connect(to).await.unwrap();
            // Relay in the background, because the connection stays open in the pool.
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
        }
        to
    });
    (address, serving)
}

#[tokio::test]
async fn a_proxy_may_have_the_address() {
    let (address, serving) = proxy(0).await;
    let (outcome, server) = deliver(v1::Egress { proxy: address.to_string(), ..Default::default() }).await;
    assert_eq!(outcome.kind, OutcomeKind::Delivered, "{outcome:?}");
    assert_eq!(serving.await.unwrap(), server.address);
}

#[tokio::test]
async fn a_proxy_that_does_not_connect_says_why() {
    for (reply_code, status, text) in [(5, "4.4.1", "connection refused"), (2, "4.3.5", "SOCKS5 reply 2")] {
        let (address, _serving) = proxy(reply_code).await;
        let (outcome, _) = deliver(v1::Egress { proxy: address.to_string(), ..Default::default() }).await;
        assert_eq!(super::status(&outcome), status);
        assert!(outcome.reply.text.contains(text), "{outcome:?}");
        // Only such a failure pauses the other mail through the proxy.
        let reply = v1::RecipientReport::from(outcome).reply.unwrap();
        assert_eq!(reply.origin(), v1::reply::Origin::Unreachable);
    }
}
