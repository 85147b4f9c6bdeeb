//! Tests of the routes and copies that Flow rules have recorded with a message.
use super::{
    BOB,
    bench::{Setup, lease},
    status, valid,
};
use crate::queue::lease::OutcomeKind;
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_types::Notify;
use sealane_wire::v1;
use std::sync::Arc;

/// Starts a server with these EHLO keywords, and returns it with a setup that routes to it.
async fn server(secure: &'static [&'static str]) -> (FakeServer, Setup) {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script { secure, ..Script::good(StartTls::Good(certificate)) }).await;
    let setup = Setup::route_to(server.address, &authority.roots);
    (server, setup)
}

fn envelopes(server: &FakeServer) -> Vec<String> {
    let is_envelope = |line: &&String| line.starts_with("MAIL ") || line.starts_with("RCPT ");
    let trimmed = |line: &String| line.trim_end().to_owned();
    server.seen(|s| s.commands.iter().filter(is_envelope).map(trimmed).collect())
}

const MAIL: &str = "MAIL FROM:<sender@origin.example>";

#[tokio::test]
async fn each_recipient_of_a_lease_takes_its_own_route() {
    let (usual, setup) = server(&["DSN"]).await;
    let (tenant, to_tenant) = server(&["DSN"]).await;
    let route = |rule: &str, recipient, route| v1::FlowRoute { rule: rule.into(), recipients: vec![recipient], route };
    let mut message = lease(&["ann@dest.example", BOB, "eve@dest.example"]);
    message.envelope.flow = Some(Arc::new(v1::FlowDelivery {
        routes: vec![route("f/moved", 0, to_tenant.route), route("f/gone", 2, None)],
        ..Default::default()
    }));
    let mut outcomes = setup.build().deliver(message).await;
    outcomes.sort_by_key(|outcome| outcome.number);
    let kinds: Vec<_> = outcomes.iter().map(|outcome| outcome.kind).collect();
    let delivered = OutcomeKind::Delivered;
    let deferred = OutcomeKind::Deferred;
    assert_eq!(kinds, [delivered, delivered, deferred]);
    assert_eq!(status(&outcomes[2]), "4.3.5");
    assert_eq!(envelopes(&usual), [MAIL, "RCPT TO:<bob@dest.example>"]);
    assert_eq!(envelopes(&tenant), [MAIL, "RCPT TO:<ann@dest.example>"]);
}

#[tokio::test]
async fn a_copy_travels_apart_and_no_later_host_can_bounce_it() {
    let copy = "RCPT TO:<archive@dest.example>";
    let never = format!("{copy} NOTIFY=NEVER");
    for (offers, mail, rcpt) in [(&["DSN"], MAIL, never.as_str()), (&["PIPELINING"], "MAIL FROM:<>", copy)] {
        let (server, setup) = server(offers).await;
        let mut message = lease(&[BOB, "archive@dest.example"]);
        message.envelope.recipients[1].notify = Notify::NEVER;
        message.envelope.flow = Some(Arc::new(v1::FlowDelivery { copies: vec![1], ..Default::default() }));
        assert_eq!(setup.build().deliver(message).await.len(), 2);
        let expected = [MAIL, "RCPT TO:<bob@dest.example>", mail, rcpt];
        assert_eq!(envelopes(&server), expected);
    }
}
