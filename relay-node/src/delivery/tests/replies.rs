//! Tests of how a server's replies, or their absence, map to the outcome of each recipient.
use super::{
    BOB,
    bench::{Setup, lease},
    status, valid,
};
use crate::queue::lease::OutcomeKind;
use sealane_runtime::config::ConfigSpan;
use sealane_test_kit::{
    pki::Authority,
    smtp::{FakeServer, Script, StartTls},
};
use std::time::Duration;
use tokio::net::TcpListener;

#[tokio::test]
async fn recipients_are_settled_one_by_one() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::choosy(StartTls::Good(certificate))).await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    let mut outcomes = bench.deliver(lease(&[BOB, "later@dest.example", "gone@dest.example"])).await;
    outcomes.sort_by_key(|o| o.number);
    let got: Vec<_> = outcomes.iter().map(|o| (o.number, o.kind, o.reply.code, o.tls_caused)).collect();
    assert_eq!(
        got,
        [
            (0, OutcomeKind::Delivered, 250, false),
            (1, OutcomeKind::Deferred, 450, false),
            (2, OutcomeKind::Failed, 550, false)
        ]
    );
    server.seen(|s| assert_eq!(s.contents.len(), 1));
}

#[tokio::test]
async fn replies_to_mail_data_and_dot_hold_for_every_recipient() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    for (script, kind, code) in [
        (Script { mail: "451 4.3.0 later", ..good.clone() }, OutcomeKind::Deferred, 451),
        (Script { mail: "550 5.7.1 never", ..good.clone() }, OutcomeKind::Failed, 550),
        (Script { data: "451 4.3.0 later", ..good.clone() }, OutcomeKind::Deferred, 451),
        (Script { data: "554 5.7.1 never", ..good.clone() }, OutcomeKind::Failed, 554),
        (Script { dot: "452 4.3.1 full", ..good.clone() }, OutcomeKind::Deferred, 452),
        (Script { dot: "554 5.6.0 bad content", ..good.clone() }, OutcomeKind::Failed, 554),
    ] {
        let server = FakeServer::start(script).await;
        let outcomes =
            Setup::route_to(server.address, &authority.roots).build().deliver(lease(&[BOB, "al@dest.example"])).await;
        let got: Vec<_> = outcomes.iter().map(|o| (o.kind, o.reply.code)).collect();
        assert_eq!(got, [(kind, code), (kind, code)]);
    }
}

#[tokio::test]
async fn a_connection_lost_behind_the_dot_is_temporary() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script { dot: "", ..Script::good(StartTls::Good(certificate)) }).await;
    let outcomes = Setup::route_to(server.address, &authority.roots).build().deliver(lease(&[BOB])).await;
    assert_eq!((outcomes[0].kind, outcomes[0].tls_caused), (OutcomeKind::Deferred, false));
    assert_eq!(status(&outcomes[0]), "4.4.2");
    server.seen(|s| assert_eq!(s.connections, 1, "not sent twice within one attempt"));
}

#[tokio::test]
async fn nobody_listening_is_temporary_and_not_tls_caused() {
    let closed = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let outcomes = Setup::route_to(closed, &Authority::new().roots).build().deliver(lease(&[BOB])).await;
    assert_eq!(
        (status(&outcomes[0]).as_str(), outcomes[0].kind, outcomes[0].tls_caused),
        ("4.4.1", OutcomeKind::Deferred, false)
    );
}

#[tokio::test]
async fn a_silent_server_is_abandoned_after_the_timeout() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut setup = Setup::route_to(silent.local_addr().unwrap(), &Authority::new().roots);
    setup.options.greeting_timeout = ConfigSpan(Duration::from_millis(50));
    let outcomes = setup.build().deliver(lease(&[BOB])).await;
    assert_eq!((status(&outcomes[0]).as_str(), outcomes[0].kind), ("4.4.2", OutcomeKind::Deferred));
}

#[tokio::test]
async fn endless_and_malformed_replies_are_temporary() {
    let (authority, certificate) = valid();
    let good = Script::good(StartTls::Good(certificate));
    for script in [
        Script { dot: "999 what", ..good.clone() },
        Script { dot: "hello there", ..good.clone() },
        Script { data: "250 2.0.0 not 354", ..good.clone() },
        Script { mail: "220 \u{7}\u{1b}[2J", ..good.clone() },
    ] {
        let server = FakeServer::start(script).await;
        let outcomes = Setup::route_to(server.address, &authority.roots).build().deliver(lease(&[BOB])).await;
        assert!(outcomes[0].kind != OutcomeKind::Failed, "{:?}", outcomes[0]);
        assert!(outcomes[0].reply.text.bytes().all(|b| (0x20..0x7f).contains(&b) || b == b'\n'));
    }
}
