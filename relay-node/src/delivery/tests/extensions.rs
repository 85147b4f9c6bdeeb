//! Tests of delivering messages that need SMTP extensions to servers with and without them.
use super::{
    BOB,
    bench::{Setup, lease},
    status, valid,
};
use crate::{
    delivery::send::extensions::needs_smtputf8,
    queue::lease::{Lease, OutcomeKind, RecipientOutcome},
};
use sealane_runtime::world;
use sealane_smtp::client::Capabilities;
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_types::{Mailbox, Notify, ReversePath};
use sealane_wire::v1;

/// Delivers `message` to a server that also offers these extensions. Returns the outcome and the
/// commands that the server received.
async fn deliver(message: Lease, offers: &'static [&'static str]) -> (RecipientOutcome, Vec<String>) {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script { secure: offers, ..Script::good(StartTls::Good(certificate)) }).await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    let outcome = bench.deliver(message).await.remove(0);
    let commands = server.seen(|s| s.commands.clone());
    (outcome, commands)
}

#[tokio::test]
async fn a_host_that_offers_dsn_takes_over_the_success_dsn() {
    for (notify, offers, passed_on) in
        [("SUCCESS", &["DSN"][..], true), ("SUCCESS", &["SIZE"], false), ("FAILURE", &["SIZE"], true)]
    {
        let mut message = lease(&[BOB]);
        message.envelope.recipients[0].notify = Notify::parse(notify).unwrap();
        let (outcome, commands) = deliver(message, offers).await;
        assert_eq!(outcome.kind, OutcomeKind::Delivered);
        assert_eq!(outcome.dsn_passed_on, passed_on, "{notify} {offers:?}");
        let asked = commands.iter().any(|c| c.ends_with(&format!("NOTIFY={notify}")));
        assert_eq!(asked, offers == ["DSN"]);
    }
}

#[tokio::test]
async fn a_requiretls_message_bounces_if_no_host_offers_requiretls() {
    let message = || {
        let mut lease = lease(&[BOB]);
        lease.envelope.parameters.require_tls = true;
        lease
    };
    let (outcome, commands) = deliver(message(), &["SIZE"]).await;
    let got = (outcome.kind, status(&outcome), outcome.tls_caused);
    assert_eq!(got, (OutcomeKind::Failed, "5.7.30".to_owned(), true));
    assert!(outcome.remote.contains("[127.0.0.1]"), "{outcome:?}");
    assert!(!commands.iter().any(|c| c.starts_with("MAIL")));
    let (outcome, commands) = deliver(message(), &["REQUIRETLS"]).await;
    assert_eq!(outcome.kind, OutcomeKind::Delivered);
    assert!(commands.iter().any(|c| c.ends_with("> REQUIRETLS")));
    // A DSN is delivered even to a server without REQUIRETLS (RFC 8689 section 5).
    let mut report = message();
    report.envelope.reverse_path = ReversePath::parse("").unwrap();
    assert_eq!(deliver(report, &["SIZE"]).await.0.kind, OutcomeKind::Delivered);
}

#[tokio::test]
async fn smtputf8_mail_is_not_downgraded_for_a_host_without_smtputf8() {
    let message = || {
        let mut message = lease(&[BOB]);
        message.envelope.recipients[0].mailbox = Mailbox::parse("j\u{fc}rgen@dest.example").unwrap();
        message.envelope.parameters.smtputf8 = true;
        message.content.eight_bit = true;
        message
    };
    let (outcome, commands) = deliver(message(), &["8BITMIME"]).await;
    assert_eq!((outcome.kind, status(&outcome).as_str()), (OutcomeKind::Failed, "5.6.7"));
    assert!(!commands.iter().any(|c| c.starts_with("MAIL")));
    let (outcome, commands) = deliver(message(), &["8BITMIME", "SMTPUTF8"]).await;
    assert_eq!(outcome.kind, OutcomeKind::Delivered, "{outcome:?}");
    let to = "RCPT TO:<j\u{fc}rgen@dest.example>".to_owned();
    assert!(commands.contains(&to), "{commands:?}");
}

#[test]
fn smtputf8_is_left_out_only_for_an_ascii_envelope_and_a_host_without_it() {
    let international = "j\u{fc}rgen@dest.example";
    for (from, to, is_offered, expected) in [
        (BOB, BOB, false, false),
        (BOB, BOB, true, true),
        (international, BOB, false, true),
        (BOB, international, false, true),
    ] {
        let mut message = lease(&[to]);
        message.envelope.parameters.smtputf8 = true;
        message.envelope.reverse_path = ReversePath::parse(from).unwrap();
        let mut offers = Capabilities::default();
        offers.smtputf8 = is_offered;
        assert_eq!(needs_smtputf8(&message.envelope, offers, true), expected, "{from} {to}");
    }
}

/// A message in DELIVERBY mode `R` is relayed only to a server that can meet its deadline (RFC 2852
/// section 4.1.4).
#[tokio::test]
async fn rfc2852_4_1_4_return_mode_mail_goes_only_to_hosts_that_can_meet_the_deadline() {
    for (notify, offers, taken, passed_on) in [
        (false, &["DELIVERBY"][..], true, true),
        (false, &["DELIVERBY 99999"], false, true),
        (false, &["SIZE"], false, true),
        (true, &["DELIVERBY"], true, true),
        // This server lacks DELIVERBY and would not report lateness, so we send a "relayed" DSN.
        (true, &["SIZE"], true, false),
    ] {
        let mut message = lease(&[BOB]);
        message.envelope.parameters.deliver_by =
            Some(v1::DeliverBy { at_ms: world::now_ms() + 3_600_000, notify, trace: false });
        let (outcome, commands) = deliver(message, offers).await;
        let asked = commands.iter().any(|c| c.contains(" BY=3"));
        assert_eq!(asked, taken && offers != ["SIZE"], "{commands:?}");
        if taken {
            assert_eq!(outcome.kind, OutcomeKind::Delivered, "{outcome:?}");
            assert_eq!(outcome.dsn_passed_on, passed_on, "{notify} {offers:?}");
        } else {
            let found = (outcome.kind, status(&outcome));
            assert_eq!(found, (OutcomeKind::Failed, "5.4.7".to_owned()));
        }
    }
}

/// A priority is passed on as an MT-PRIORITY parameter, or else as a header field (RFC 6710 section
/// 4.2, RFC 6758 section 3).
#[tokio::test]
async fn rfc6710_4_2_a_priority_goes_on_as_a_parameter_or_in_the_header() {
    for (offer, in_header, parameter, field) in [
        ("MT-PRIORITY", false, true, false),
        ("CHUNKING", false, false, true),
        ("SIZE", false, false, true),
        ("SIZE", true, false, false),
    ] {
        let (authority, certificate) = valid();
        let secure: &'static [&'static str] = vec![offer].leak();
        let server = FakeServer::start(Script { secure, ..Script::good(StartTls::Good(certificate)) }).await;
        let bench = Setup::route_to(server.address, &authority.roots).build();
        let mut message = lease(&[BOB]);
        message.envelope.parameters.priority = -4;
        message.content.priority_in_header = in_header;
        let outcome = bench.deliver(message).await.remove(0);
        assert_eq!(outcome.kind, OutcomeKind::Delivered, "{outcome:?}");
        server.seen(|s| {
            let response = s.commands.iter().any(|c| c.ends_with("> MT-PRIORITY=-4"));
            let there = s.contents[0].starts_with(b"MT-Priority: -4\r\nSubject: x\r\n");
            assert_eq!((response, there), (parameter, field), "{offer}");
        });
    }
}

/// Delivery respects the server's MAILMAX and RCPTMAX (RFC 9422 sections 4.1 and 4.2).
#[tokio::test]
async fn rfc9422_4_a_host_gets_no_more_at_once_than_it_takes() {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script {
        secure: &["PIPELINING", "LIMITS RCPTMAX=2 MAILMAX=2"],
        rcpt: |line| {
            if line.contains("no") { "550 5.1.1 no" } else { "250 ok" }
        },
        ..Script::good(StartTls::Good(certificate))
    })
    .await;
    let bench = Setup::route_to(server.address, &authority.roots).build();
    // The first two recipients are rejected, and the others are still delivered to.
    let names = ["no1", "no2", "a", "b", "c"].map(|name| format!("{name}@dest.example"));
    let outcomes = bench.deliver(lease(&names.each_ref().map(String::as_str))).await;
    let count = |kind| outcomes.iter().filter(|o| o.kind == kind).count();
    assert_eq!((count(OutcomeKind::Failed), count(OutcomeKind::Delivered)), (2, 3), "{outcomes:?}");
    server.seen(|s| {
        assert_eq!((s.contents.len(), s.connections), (2, 2));
        let mail = s.commands.iter().filter(|c| c.starts_with("MAIL"));
        assert_eq!(mail.count(), 3, "{:?}", s.commands);
    });
}
