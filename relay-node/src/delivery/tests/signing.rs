//! Tests of which mail gets a DKIM signature, and that the signature covers what the server
//! receives.
use super::{
    BOB,
    bench::{Setup, lease, pieces},
    valid,
};
use crate::{
    delivery::{prepare::signing::Signing, report::metrics::UnsignedCause},
    memory::body_cache::BodyCache,
    queue::{
        lease::{Lease, OutcomeKind},
        signing::SigningQueue,
    },
};
use sealane_dkim::{Algorithm, Key, Reader, Signer};
use sealane_policy::PolicySnapshot;
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_wire::v1::{self, document::Kind};
use std::sync::Arc;

const ANN: &str = "From: Ann <ann@origin.example>\r\nSubject: x\r\n\r\n";

fn document(kind: Kind) -> v1::Document {
    v1::Document { kind: Some(kind) }
}

/// Returns a policy in which `app` may send from `origin.example`, whose DKIM key is `pem`.
fn policy(pem: &str) -> Vec<v1::Document> {
    policy_for("origin.example", pem)
}

fn policy_for(domain: &str, pem: &str) -> Vec<v1::Document> {
    let key = v1::DkimKey { selector: "s1".into(), private_key: pem.into(), ..Default::default() };
    vec![
        document(Kind::DkimKey(v1::DkimKeyDocument { name: domain.into(), subdomains: false, keys: vec![key] })),
        document(Kind::Submitter(v1::SubmitterDocument {
            name: "app".into(),
            senders: vec![format!("@{domain}")],
            networks: vec!["10.0.0.0/24".into()],
            ..Default::default()
        })),
        document(Kind::Submitter(v1::SubmitterDocument {
            name: "exchange".into(),
            senders: vec![format!("@{domain}")],
            networks: vec!["10.0.1.0/24".into()],
            forwards: true,
            ..Default::default()
        })),
    ]
}

/// Delivers `content` through the signing queue and without it, which must agree on whether it is
/// signed. Returns what the server received, with dot-stuffing undone.
async fn sent(content: &str, change: impl Fn(&mut Lease), secure: &'static [&'static str]) -> String {
    let fetched = Box::pin(sent_once(content, &change, secure, false)).await;
    let cached = Box::pin(sent_once(content, &change, secure, true)).await;
    let is_signed = |sent: &str| sent.starts_with("DKIM-Signature:");
    assert_eq!(is_signed(&fetched), is_signed(&cached), "{fetched}{cached}");
    cached
}

async fn sent_once(
    content: &str,
    change: impl Fn(&mut Lease),
    secure: &'static [&'static str],
    is_cached: bool,
) -> String {
    let key = Key::generate(Algorithm::Ed25519).unwrap();
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script { secure, ..Script::good(StartTls::Good(certificate)) }).await;
    let mut message = lease(&[BOB]);
    message.content.size = content.len() as u64;
    change(&mut message);
    let content: &'static [u8] = content.to_owned().into_bytes().leak();
    let setup = Setup {
        body: pieces(content.chunks(9).collect()),
        documents: policy(&key.to_pem().unwrap()),
        ..Setup::route_to(server.address, &authority.roots)
    };
    let mut bench = setup.build();
    if is_cached {
        bench.engine.signing_queue = Arc::new(signing_queue(&message, content));
    }
    let outcomes = Box::pin(bench.deliver(message)).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
    let sent = server.seen(|s| String::from_utf8(s.contents[0].clone()).unwrap());
    let sent = sent.strip_suffix(".\r\n").unwrap().replace("\r\n..", "\r\n.");
    if let Some(signed) = sent.strip_prefix("DKIM-Signature:") {
        // Ed25519 is deterministic, so signing the received content again must give the same
        // signature.
        let (_, rest) = signed.split_once("\r\n").unwrap();
        let at = rest.find("\r\nFrom:").unwrap();
        let mut reader = Reader::default();
        reader.push(&rest.as_bytes()[at + 2..]);
        let (_, time) = signed.split_once("t=").unwrap();
        let (time, _) = time.split_once(';').unwrap();
        let signer = Signer { domain: "origin.example".into(), selector: "s1".into(), key };
        let again = signer.sign(&reader.finish().unwrap(), time.parse().unwrap());
        assert!(sent.starts_with(&again.unwrap()), "{sent}");
    }
    sent
}

fn by_app(lease: &mut Lease) {
    lease.envelope.submitter = "app".into();
}

#[tokio::test]
async fn forwarded_mail_is_not_signed_even_if_its_author_claims_to_be_ours() {
    for (submitter, sender, forwarded, is_signed) in [
        ("exchange", "ann@origin.example", false, true),
        ("exchange", "eve@far.example", false, false),
        ("exchange", "", false, false),
        ("app", "", false, true),
        // The submitter had `forwards: true` when the message was accepted.
        ("app", "eve@far.example", true, false),
    ] {
        let by_exchange = |lease: &mut Lease| {
            lease.envelope.submitter = submitter.into();
            lease.plan = Some(Arc::new(v1::DeliveryPlan { forwarded, ..Default::default() }));
            lease.envelope.reverse_path = sealane_types::ReversePath::parse(sender).unwrap();
        };
        let got = sent(&format!("{ANN}hello\r\n"), by_exchange, &["8BITMIME"]).await;
        assert_eq!(got.starts_with("DKIM-Signature:"), is_signed, "{got}");
    }
}

#[tokio::test]
async fn the_domain_that_a_flow_rule_wrote_into_from_signs_for_any_submitter() {
    for (author, is_signed) in [("ann@origin.example", true), ("ann@b.example", false)] {
        let rewritten = |lease: &mut Lease| {
            lease.envelope.submitter = "cron".into();
            lease.envelope.flow = Some(Arc::new(v1::FlowDelivery { author: author.into(), ..Default::default() }));
        };
        let got = sent(&format!("{ANN}hello\r\n"), rewritten, &["8BITMIME"]).await;
        assert_eq!(got.starts_with("DKIM-Signature:"), is_signed, "{got}");
    }
}

#[tokio::test]
async fn submitted_mail_is_signed_as_it_is_sent() {
    let plain = format!("{ANN}.hello\r\n");
    let got = sent(&plain, by_app, &["8BITMIME"]).await;
    assert!(got.starts_with("DKIM-Signature: v=1; a=ed25519-sha256;"));
    assert!(got.ends_with(&plain), "{got}");
    // The message is first signed as it is, then converted for a 7-bit server, and so must be
    // signed again.
    let eight_bit = |lease: &mut Lease| {
        by_app(lease);
        lease.content.eight_bit = true;
    };
    let got = sent(&format!("{ANN}für dich\r\n"), eight_bit, &["SIZE"]).await;
    assert!(got.starts_with("DKIM-Signature:") && got.ends_with("f=C3=BCr dich\r\n"), "{got}");
}

#[tokio::test]
async fn nobody_gets_a_signature_for_a_domain_that_is_not_his() {
    let forged = ANN.replace("origin.example", "other.example");
    let two = ANN.replace("Subject", "From: eve@origin.example\r\nSubject");
    let eve = |lease: &mut Lease| lease.envelope.submitter = "eve".into();
    for (content, change) in [
        // Mail from another server, which has no submitter.
        (ANN, (|_| {}) as fn(&mut Lease)),
        (ANN, eve),
        (&forged, by_app),
        (&two, by_app),
    ] {
        assert_eq!(sent(content, change, &["8BITMIME"]).await, content);
    }
    let own = sent(ANN, |lease| lease.envelope.own = true, &["8BITMIME"]).await;
    assert!(own.starts_with("DKIM-Signature:"));
}

/// Returns a signing queue whose cache has `content` as the body of `message`.
fn signing_queue(message: &Lease, content: &[u8]) -> SigningQueue {
    let cache = BodyCache::new(4 << 20);
    let mut body = cache.collect();
    body.push(&bytes::Bytes::copy_from_slice(content));
    cache.keep(message.key.id, &mut body);
    SigningQueue::new(cache)
}

#[tokio::test]
async fn only_a_small_message_with_a_short_header_is_signed_before_its_turn() {
    let pem = Key::generate(Algorithm::Ed25519).unwrap().to_pem().unwrap();
    let set = v1::PolicySet { revision: 1, documents: policy(&pem) };
    let snapshot = PolicySnapshot::from_wire(&set).unwrap();
    let signing = Signing::default();
    for (fields, lines, is_signed) in [(1_000, 9_000, true), (2_000, 1, false), (0, 40_000, false)] {
        let content = "Comments: x\r\n".repeat(fields) + ANN + &"hello\r\n".repeat(lines);
        let mut message = lease(&[BOB]);
        message.content.size = content.len() as u64;
        by_app(&mut message);
        let queue = signing_queue(&message, content.as_bytes());
        let signatures = signing.sign_in_queue(&queue, &message, &snapshot).await;
        assert_eq!(signatures.is_some(), is_signed, "{fields} {lines}");
    }
}

const CAUSES: [UnsignedCause; 7] = [
    UnsignedCause::NoFromAddress,
    UnsignedCause::SeveralFromFields,
    UnsignedCause::InvalidFromDomain,
    UnsignedCause::SenderNotAllowed,
    UnsignedCause::HeaderTooLong,
    UnsignedCause::BinaryContent,
    UnsignedCause::UnusableKey,
];

/// Submits a message with this header as `app`, who has the key `pem` for `bücher.example`. It is
/// deferred once, then delivered. Returns whether it was signed, and the causes that were counted.
async fn submit(header: &str, pem: &str, binary: bool) -> (bool, Vec<UnsignedCause>) {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script {
        secure: &["8BITMIME", "SMTPUTF8", "CHUNKING", "BINARYMIME"],
        ..Script::choosy(StartTls::Good(certificate))
    })
    .await;
    let content = format!("{header}\r\n\r\nhello\r\n").into_bytes().leak();
    let size = content.len() as u64;
    let bench = Setup {
        body: pieces(vec![content]),
        documents: policy_for("xn--bcher-kva.example", pem),
        ..Setup::route_to(server.address, &authority.roots)
    }
    .build();
    for recipient in ["later@dest.example", BOB] {
        let mut message = lease(&[recipient]);
        message.envelope.submitter = "app".into();
        message.envelope.parameters.smtputf8 = true;
        message.content.binary = binary;
        message.content.size = size;
        bench.deliver(message).await;
    }
    let sent = server.seen(|s| String::from_utf8(s.contents[0].clone()).unwrap());
    let signed = sent.starts_with("DKIM-Signature:") && sent.contains("d=xn--bcher-kva.example;");
    let counted = |cause| (0..bench.metrics.unsigned(cause).get()).map(move |_| cause);
    (signed, CAUSES.into_iter().flat_map(counted).collect())
}

#[tokio::test]
async fn every_spelling_of_the_from_domain_is_signed() {
    let pem = Key::generate(Algorithm::Ed25519).unwrap().to_pem().unwrap();
    for from in [
        "ann@bücher.example",
        "Änn <änn@BÜCHER.Example>",
        "ann@bu\u{308}cher.example",
        "ann@bücher\u{3002}example",
        "ann@XN--BCHER-KVA.example.",
        "Ada, Head of Sales <a@bücher.example>",
        "ann@bücher.example, bob@xn--bcher-kva.example",
    ] {
        let found = submit(&format!("From: {from}"), &pem, false).await;
        assert_eq!(found, (true, Vec::new()), "{from}");
    }
}

#[tokio::test]
async fn mail_that_cannot_be_signed_is_counted_once_with_its_cause() {
    use UnsignedCause::*;
    let pem = Key::generate(Algorithm::Ed25519).unwrap().to_pem().unwrap();
    let ann = "From: ann@bücher.example";
    let long = format!("{ann}{}", "\r\nX-Filler: x".repeat(30_000));
    for (header, cause) in [
        ("Subject: x", NoFromAddress),
        ("From: Ann", NoFromAddress),
        (&format!("{ann}\r\n{ann}"), SeveralFromFields),
        ("From: ann@b\u{fffd}cher.example", InvalidFromDomain),
        ("From: ceo@bank.example, Ann <ann@bücher.example>", SenderNotAllowed),
        (&long, HeaderTooLong),
    ] {
        assert_eq!(submit(header, &pem, false).await, (false, vec![cause]));
    }
    assert_eq!(submit(ann, &pem, true).await, (false, vec![BinaryContent]));
    assert_eq!(submit(ann, "", false).await, (false, vec![UnusableKey]));
    // A domain without DKIM keys is not counted as unsigned.
    let other = submit("From: ann@other.example", &pem, false).await;
    assert_eq!(other, (false, Vec::new()));
}
