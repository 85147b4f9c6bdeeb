//! Tests of the envelope sender of forwarded mail.
use super::{
    BOB,
    bench::{Setup, lease},
    valid,
};
use sealane_policy::{ListenerRole, PolicySnapshot};
use sealane_runtime::world;
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_types::Mailbox;
use sealane_wire::v1::{self, document::Kind};

fn forwarder(secret: &str) -> Vec<v1::Document> {
    let domain = v1::DomainDocument {
        name: "ours.example".into(),
        srs: Some(v1::Srs { secret: secret.into() }),
        ..Default::default()
    };
    let kind = Some(Kind::Domain(domain));
    vec![v1::Document { kind }]
}

/// Delivers to Ann, who was named directly, and to Bob, for whom ours.example forwards. Returns the
/// paths of all MAIL and RCPT commands.
async fn paths(documents: Vec<v1::Document>) -> Vec<String> {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let setup = Setup { documents, ..Setup::route_to(server.address, &authority.roots) };
    let mut message = lease(&["ann@dest.example", BOB]);
    message.srs = vec![v1::SrsForward { domain: "ours.example".into(), recipients: vec![1] }];
    assert_eq!(setup.build().deliver(message).await.len(), 2);
    let path = |line: &String| Some(line.split_once('<')?.1.split_once('>')?.0.to_owned());
    server.seen(|s| s.commands.iter().filter_map(path).collect())
}

#[tokio::test]
async fn only_the_forwarded_recipient_gets_a_sender_that_leads_back() {
    let documents = forwarder(&"ab".repeat(32));
    let paths = paths(documents.clone()).await;
    assert_eq!(paths[..2], ["sender@origin.example", "ann@dest.example"]);
    assert_eq!(paths[3..], [BOB]);
    assert!(paths[2].ends_with("=origin.example=sender@ours.example"));
    let policy = PolicySnapshot::new(1, documents).unwrap();
    let address = Mailbox::parse(&paths[2]).unwrap();
    let bounce = policy.admit_recipient(ListenerRole::Mx, &address, world::now_ms());
    assert_eq!(bounce.unwrap().mailboxes[0].as_given(), paths[0]);
}

#[tokio::test]
async fn without_a_secret_forwarded_mail_keeps_its_sender() {
    for documents in [forwarder(""), Vec::new()] {
        assert_eq!(paths(documents).await[2..], ["sender@origin.example", BOB]);
    }
}
