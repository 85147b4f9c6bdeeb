//! Tests that the Relay-Trace field covers the content that the next hop receives.
use super::{
    BOB,
    bench::{Setup, lease, pieces},
    valid,
};
use crate::{
    queue::lease::{Lease, OutcomeKind},
    tests::fakes,
};
use sealane_evidence::{Covered, Hop, Keys, SigningKey, Status, field::Seal, hex, merkle, verify};
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_wire::v1;
use std::sync::Arc;

const HEADER: &str = "From: ann@origin.example\r\nSubject: x\r\n\r\n";

fn key() -> Arc<SigningKey> {
    Arc::new(SigningKey::new("mail.example/trace", &[1; 32]).unwrap())
}

/// Returns a stored message whose trace field was written after `arrived` bytes had been received,
/// and its lease.
fn queued(content: &str, arrived: usize) -> (String, Lease) {
    let mut lease = lease(&[BOB]);
    let id = lease.key.id.to_string();
    let seal = Seal::new(key(), v1::EntryRecord::default(), v1::Envelope::default());
    let begun = Covered::new(&content.as_bytes()[..arrived], arrived == content.len());
    let field = seal.field(&id, &begun);
    let stored = format!("Received: from a by b;\r\n\tnow\r\n{field}{content}");
    lease.content.relay_trace = Some(seal.kept(&id, &Covered::new(content.as_bytes(), true)));
    lease.content.size = stored.len() as u64;
    lease.content.eight_bit = !content.is_ascii();
    lease.content.long_lines = content.lines().any(|line| line.len() > 998);
    (stored, lease)
}

/// Delivers to a server with these extensions. Returns what it received, and the verification
/// result of our trace field.
async fn delivered(stored: &str, lease: Lease, secure: &'static [&'static str]) -> (String, Hop) {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script { secure, ..Script::good(StartTls::Good(certificate)) }).await;
    let stored: &'static [u8] = stored.as_bytes().to_vec().leak();
    let setup =
        Setup { body: pieces(stored.chunks(1000).collect()), ..Setup::route_to(server.address, &authority.roots) };
    let mut bench = setup.build();
    let protector = fakes::protector(Some(key()));
    bench.engine.protector = Arc::new(protector);
    let outcomes = Box::pin(bench.deliver(lease)).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
    let sent = server.seen(|s| String::from_utf8(s.contents[0].clone()).unwrap());
    let sent = sent.strip_suffix(".\r\n").unwrap_or(&sent).to_owned();
    let mut verdict = verify(sent.as_bytes(), &Keys::from(key().public().clone()));
    (sent, verdict.hops.remove(0))
}

fn text() -> String {
    format!("{HEADER}{}", "a line of text\r\n".repeat(200))
}

#[tokio::test]
async fn a_provisional_field_is_completed_from_the_record() {
    let content = text();
    for extensions in [&["8BITMIME"][..], &["8BITMIME", "CHUNKING"]] {
        for arrived in [10, HEADER.len() + 1, 2000, content.len()] {
            let (stored, lease) = queued(&content, arrived);
            let (sent, hop) = delivered(&stored, lease, extensions).await;
            assert_eq!(hop.status, Status::Verified, "{arrived}: {hop:?}");
            assert_eq!(sent.len(), stored.len());
            assert!(sent.ends_with(&content));
            assert_eq!(sent == stored, arrived == content.len());
        }
    }
}

#[tokio::test]
async fn an_end_that_changed_in_the_queue_is_not_signed() {
    let (stored, lease) = queued(&format!("{}pay 100\r\n", text()), 2000);
    let (_, hop) = delivered(&stored.replace("pay 100", "pay 900"), lease, &[]).await;
    assert_eq!(hop.status, Status::Broken);
}

#[tokio::test]
async fn mail_of_older_nodes_keeps_its_partial_field() {
    let (stored, lease) = queued(&text(), 2000);
    let of_older_relay = lease
        .content
        .relay_trace
        .clone()
        .map(|trace| v1::RelayTrace { covers: (2000 - HEADER.len()).to_string(), ..trace });
    // An older control plane sends no record.
    for relay_trace in [of_older_relay, None] {
        let mut lease = lease.clone();
        lease.content.relay_trace = relay_trace;
        let (sent, hop) = delivered(&stored, lease, &[]).await;
        assert_eq!((&sent, hop.status), (&stored, Status::Partial));
    }
}

#[tokio::test]
async fn re_encoded_mail_verifies_and_names_its_leaf_in_the_log() {
    let long_line = format!("{HEADER}{}\r\n", "x".repeat(1500));
    let long_field = format!("References:{}\r\n{HEADER}x\r\n", " <a@b>".repeat(300));
    let eight_bit = format!("Content-Disposition: inline; filename=\"ü\"\r\n{HEADER}für\r\n");
    for content in [long_line, long_field, eight_bit] {
        for arrived in [10, content.len()] {
            let (stored, lease) = queued(&content, arrived);
            let leaf = merkle::leaf(&lease.content.relay_trace.as_ref().unwrap().hashes);
            let (sent, hop) = delivered(&stored, lease, &["SIZE"]).await;
            assert!(sent.is_ascii() && sent.lines().all(|line| line.len() <= 998));
            assert_eq!(hop.status, Status::Verified, "{hop:?} {sent}");
            assert_eq!(hop.tags["leaf"], hex(&leaf));
        }
    }
}
