//! Tests of recipient verification by callout, for domains whose mailboxes only the next hop knows.
use super::*;
use crate::queue::callout::{CalloutClient, CalloutResult};
use sealane_types::Reply;
use std::sync::Mutex;

#[tokio::test(flavor = "multi_thread")]
async fn the_next_hop_is_asked_before_the_250_and_only_about_what_nobody_else_knows() {
    let (call_outs, mut questions) = CalloutClient::new();
    let nodes = vec![(Kind::Durable, 1..=8)];
    let listeners = Listeners::default();
    let login = LoginConfig::default();
    let relay = Relay::changed(nodes, listeners, login, None, |services, _| {
        services.callouts = call_outs;
    })
    .await;
    relay.obey(
        "kind: Domain\nname: served.example\nrecipients: ask\naliases: { sales: [ann@own.example] }\n---\n\
         kind: Domain\nname: old.example\naliasOf: served.example\n---\n\
         kind: Access\nname: a\nrules:\n  - { name: spam, from: '@spam.example', then: reject }\n",
    );
    let asked = Arc::<Mutex<Vec<String>>>::default();
    let received = asked.clone();
    tokio::spawn(async move {
        while let Some(question) = questions.recv().await {
            let mailbox = question.mailbox.to_string();
            let answer = if mailbox.starts_with("gone@") {
                CalloutResult::Rejected(Reply::new(550, (5, 1, 1), "no such user"))
            } else {
                CalloutResult::Accepted
            };
            received.lock().unwrap().push(mailbox);
            question.answer.send(answer).unwrap();
        }
    });
    for (from, to, response) in [
        ("a@b.example", "bob@served.example", "250"),
        ("a@b.example", "Bob@served.example", "250"),
        ("a@b.example", "sales@served.example", "250"),
        ("a@b.example", "gone@old.example", "550 5.1.1 The mailbox"),
        ("a@b.example", "postmaster@served.example", "250"),
        ("a@b.example", "x%y.example@served.example", "550 5.7.1 Relaying"),
        ("a@spam.example", "eve@served.example", "550 5.7.1 Refused by"),
        ("a@b.example", "gone@served.example", "550 5.1.1 The mailbox server says: no such user"),
    ] {
        let mut client = relay.mx().await;
        let (_, text) = client.mail(from, to, &body(9)).await;
        assert!(text.starts_with(response), "{to}: {text}");
    }
    let asked = asked.lock().unwrap();
    assert_eq!(*asked, ["bob@served.example", "gone@served.example"]);
}
