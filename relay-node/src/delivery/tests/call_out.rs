//! Tests of callouts, which verify a recipient with the next hop before mail is accepted.
use super::{
    bench::{Setup, lease},
    valid,
};
use crate::queue::{callout::CalloutResult, lease::OutcomeKind};
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_types::Mailbox;

fn mailbox(local: &str) -> Mailbox {
    Mailbox::parse(&format!("{local}@dest.example")).unwrap()
}

#[tokio::test]
async fn a_callout_verifies_mailboxes_and_sends_no_mail() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::choosy(StartTls::Good(certificate))).await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    assert_eq!(bench.engine.call_out(mailbox("bob")).await, CalloutResult::Accepted);
    match bench.engine.call_out(mailbox("gone")).await {
        CalloutResult::Rejected(reply) => assert_eq!(reply.to_string(), "550 5.1.1 no such user"),
        other => panic!("{other:?}"),
    }
    let later = bench.engine.call_out(mailbox("later")).await;
    assert!(matches!(later, CalloutResult::Unknown(_)), "{later:?}");
    // The callouts' connection is reused for real mail.
    let result = bench.deliver(lease(&["bob@dest.example"])).await;
    assert_eq!(result[0].kind, OutcomeKind::Delivered);
    server.seen(|seen| {
        assert_eq!(seen.contents.len(), 1);
        assert_eq!(seen.connections, 1);
    });
}

#[tokio::test]
async fn a_host_without_the_tls_that_mail_needs_is_not_asked() {
    let (authority, _) = valid();
    let server = FakeServer::start(Script::good(StartTls::NotOffered)).await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    let result = bench.engine.call_out(mailbox("bob")).await;
    assert!(matches!(result, CalloutResult::Unknown(_)), "{result:?}");
    server.seen(|seen| assert!(!seen.clear_text().contains("BOB@")));
}
