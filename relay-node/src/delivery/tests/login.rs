//! Tests of delivery to smarthosts that require authentication.
use super::{
    BOB,
    bench::{Setup, lease},
    status, valid,
};
use crate::queue::lease::{OutcomeKind, RecipientOutcome};
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_wire::v1;

const PASSWORD: &str = "correct horse";

fn login(username: &str, password: &str) -> Option<v1::RouteLogin> {
    Some(v1::RouteLogin { username: username.to_owned(), password: password.to_owned(), oauth: None })
}

/// Starts a smarthost with these EHLO keywords that requires the login `app`, and returns it with a
/// setup that routes to it.
async fn smarthost(secure: &'static [&'static str]) -> (FakeServer, Setup) {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script {
        secure,
        login: Some(("app", PASSWORD)),
        ..Script::good(StartTls::Good(certificate))
    })
    .await;
    let setup = Setup::route_to(server.address, &authority.roots);
    (server, setup)
}

fn logins(server: &FakeServer) -> usize {
    let is_login = |line: &&String| line.starts_with("AUTH ");
    server.seen(|s| s.commands.iter().filter(is_login).count())
}

#[tokio::test]
async fn a_connection_authenticates_once_for_all_its_messages() {
    let offers: [&[&str]; 3] = [&["PIPELINING", "AUTH LOGIN PLAIN"], &["AUTH LOGIN"], &["AUTH=PLAIN LOGIN"]];
    for offer in offers {
        let (server, mut setup) = smarthost(offer).await;
        setup.route.as_mut().unwrap().login = login("app", PASSWORD);
        let bench = setup.build();
        for _ in 0..2 {
            let outcomes = bench.deliver(lease(&[BOB])).await;
            assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
        }
        assert_eq!(server.seen(|s| s.connections), 1);
        assert_eq!(logins(&server), 1);
        assert!(!server.seen(|s| s.clear_text().contains("AUTH")));
    }
}

/// Asserts that the only recipient was deferred, and returns the reason.
fn reason(outcomes: &[RecipientOutcome]) -> &str {
    let [outcome] = outcomes else { panic!("{outcomes:?}") };
    assert_eq!(outcome.kind, OutcomeKind::Deferred, "{outcome:?}");
    assert_eq!((status(outcome).as_str(), outcome.reply.code), ("4.7.0", 0));
    &outcome.reply.text
}

#[tokio::test]
async fn a_missing_login_defers_mail_and_the_reason_names_the_setting() {
    let (_server, setup) = smarthost(&["PIPELINING", "AUTH PLAIN"]).await;
    let outcomes = setup.build().deliver(lease(&[BOB])).await;
    assert_eq!(
        reason(&outcomes),
        "127.0.0.1 wants a login: set route.login in Destination/*; it said: 530 5.7.0 Authentication required"
    );
}

#[tokio::test]
async fn a_host_without_a_common_mechanism_is_not_blamed_on_the_route() {
    let (_server, mut setup) = smarthost(&["AUTH CRAM-MD5 XOAUTH2"]).await;
    setup.route.as_mut().unwrap().login = login("app", PASSWORD);
    let outcomes = setup.build().deliver(lease(&[BOB])).await;
    assert_eq!(reason(&outcomes), "cannot log in at 127.0.0.1: it offers neither AUTH PLAIN nor AUTH LOGIN");
}

#[tokio::test]
async fn a_rejected_login_is_reported_without_the_password_and_backs_off() {
    for offer in [&["AUTH PLAIN"], &["AUTH LOGIN"]] {
        let (server, mut setup) = smarthost(offer).await;
        setup.route.as_mut().unwrap().login = login("app", PASSWORD);
        let mended = setup.policy();
        setup.route.as_mut().unwrap().login = login("app", "battery staple");
        let mut bench = setup.build();
        for _ in 0..3 {
            let outcomes = bench.deliver(lease(&[BOB])).await;
            assert_eq!(
                reason(&outcomes),
                "127.0.0.1 does not take our login: correct route.login in Destination/*; \
                 it said: 535 5.7.8 (its words are not shown: they repeat the login)"
            );
        }
        assert_eq!(logins(&server), 1);
        // Corrected credentials are tried at once, without the backoff.
        bench.engine.policy = mended;
        let outcomes = bench.deliver(lease(&[BOB])).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
    }
}

#[tokio::test]
async fn a_connection_of_one_login_carries_no_mail_of_another() {
    let (authority, certificate) = valid();
    let server =
        FakeServer::start(Script { secure: &["AUTH PLAIN"], ..Script::good(StartTls::Good(certificate)) }).await;
    let as_somebody = |somebody: Option<v1::RouteLogin>| {
        let mut setup = Setup::route_to(server.address, &authority.roots);
        setup.route.as_mut().unwrap().login = somebody;
        setup
    };
    let mut bench = as_somebody(login("app", PASSWORD)).build();
    for (somebody, connections) in [
        (login("app", PASSWORD), 1),
        (login("eve", PASSWORD), 2),
        (login("app", "battery staple"), 3),
        (None, 4),
        (login("app", PASSWORD), 4),
    ] {
        bench.engine.policy = as_somebody(somebody).policy();
        let outcomes = bench.deliver(lease(&[BOB])).await;
        assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
        assert_eq!(server.seen(|s| s.connections), connections);
    }
}
