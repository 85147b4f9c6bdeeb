//! Tests of what the next hop receives when content is signed, encrypted or decrypted for a domain.
use super::{
    BOB,
    bench::{Bench, Setup, lease, pieces},
    status, valid,
};
use crate::{
    memory::body_cache::BodyCache,
    protection::{KeyFinder, Protector},
    queue::lease::{OutcomeKind, RecipientOutcome},
    resolve::{AddressGuard, Resolver, ResolverOptions, sts::WebClient, testing::dns_server},
};
use hickory_resolver::proto::op::ResponseCode;
use sealane_content::{DecryptionKey, Encrypted, Keyring, Recipients, Signed, Trust, check, decrypt, encrypt};
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_wire::v1::{self, document::Kind};
use std::sync::Arc;
use tokio::sync::watch;

/// The message as it is stored in the queue.
const CONTENT: &str = "Received: from a by b\r\nFrom: Ann <ann@origin.example>\r\nTo: bob@dest.example\r\n\
                       Subject: x\r\n\r\nf\u{fc}r dich\r\n.\r\n";

/// A user with an RSA key, which can both sign and decrypt.
struct Person {
    certificate: String,
    key: String,
}

fn person(address: &str) -> Person {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    let mut parameters = rcgen::CertificateParams::default();
    parameters.subject_alt_names = vec![rcgen::SanType::Rfc822Name(address.try_into().unwrap())];
    Person { certificate: parameters.self_signed(&key).unwrap().pem(), key: key.serialize_pem() }
}

fn smime(person: &Person) -> Option<v1::SmimeKey> {
    Some(v1::SmimeKey { certificate_pem: person.certificate.clone(), key_pem: person.key.clone() })
}

/// `app` may send from `origin.example`. So may `exchange`, which forwards outsiders' mail too.
fn documents(protection: v1::ProtectionDocument) -> Vec<v1::Document> {
    let submitter = v1::SubmitterDocument {
        name: "app".into(),
        senders: vec!["@origin.example".into()],
        networks: vec!["10.0.0.0/24".into()],
        ..Default::default()
    };
    let exchange = v1::SubmitterDocument { name: "exchange".into(), forwards: true, ..submitter.clone() };
    let domain = v1::DomainDocument { name: "dest.example".into(), ..Default::default() };
    let kinds =
        [Kind::Submitter(submitter), Kind::Submitter(exchange), Kind::Domain(domain), Kind::Protection(protection)];
    kinds.map(|kind| v1::Document { kind: Some(kind) }).to_vec()
}

struct Sent {
    outcome: RecipientOutcome,
    /// The content that the server received, with dot-stuffing undone, or `None` if it received
    /// none.
    content: Option<Vec<u8>>,
    commands: usize,
}

/// Delivers a message from `submitter`. `change` can adjust the bench before the attempt.
async fn send(
    protection: v1::ProtectionDocument,
    submitter: &str,
    to: &str,
    content: &[u8],
    change: impl FnOnce(&mut Bench),
) -> Sent {
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let mut message = lease(&[to]);
    let sender = match submitter {
        "exchange" => "eve@far.example",
        _ => "ann@origin.example",
    };
    message.envelope.reverse_path = sealane_types::ReversePath::parse(sender).unwrap();
    message.envelope.submitter = submitter.into();
    message.content.eight_bit = !content.is_ascii();
    message.content.binary = content.contains(&0);
    message.content.size = content.len() as u64;
    let content: &'static [u8] = content.to_vec().leak();
    let setup = Setup {
        body: pieces(content.chunks(99).collect()),
        documents: documents(protection),
        ..Setup::route_to(server.address, &authority.roots)
    };
    let mut bench = setup.build();
    change(&mut bench);
    let mut outcomes = Box::pin(bench.deliver(message)).await;
    server.seen(|s| Sent {
        outcome: outcomes.remove(0),
        content: s.contents.first().map(|sent| {
            let sent = String::from_utf8(sent.clone()).unwrap();
            let sent = sent.strip_suffix(".\r\n").unwrap();
            sent.replace("\r\n..", "\r\n.").into_bytes()
        }),
        commands: s.commands.len(),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_message_leaves_signed_and_encrypted_for_its_recipient() {
    let ann = person("ann@origin.example");
    let bob = person(BOB);
    let protection = v1::ProtectionDocument {
        name: "origin.example".into(),
        smime: smime(&ann),
        require: vec!["@dest.example".into()],
        recipients_pem: bob.certificate.clone(),
        ..Default::default()
    };
    let sent = send(protection.clone(), "app", BOB, CONTENT.as_bytes(), |_| {}).await;
    assert_eq!(sent.outcome.kind, OutcomeKind::Delivered, "{:?}", sent.outcome);
    assert_eq!(sent.outcome.protection, "smime signed; smime encrypted, key from policy");
    let content = sent.content.unwrap();
    assert!(content.starts_with(b"Received: from a by b\r\nFrom: Ann <ann@origin.example>\r\n"));
    let key = DecryptionKey::from_pem(bob.certificate.as_bytes(), bob.key.as_bytes()).unwrap();
    let (_, open) = decrypt(&content, Some(&key), None).unwrap();
    let trust = Trust::default().with_roots(ann.certificate.as_bytes()).unwrap();
    let now = sealane_runtime::world::now_ms() / 1000;
    let findings = check(&open, &trust, now);
    assert_eq!(findings[0].signed, Signed::Pass, "{findings:?}");
    assert!(String::from_utf8(open).unwrap().contains("\r\nf=C3=BCr dich\r\n.\r\n"));

    // Forwarded mail must be encrypted too, but nobody vouches for its From field.
    let sent = send(protection.clone(), "exchange", BOB, CONTENT.as_bytes(), |_| {}).await;
    assert_eq!(sent.outcome.protection, "smime encrypted, key from policy");

    // Mail from unauthenticated clients is not changed.
    let sent = send(protection, "", BOB, CONTENT.as_bytes(), |_| {}).await;
    assert_eq!(sent.content.unwrap(), CONTENT.as_bytes());
    assert_eq!(sent.outcome.protection, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn binary_content_is_text_once_it_is_signed_and_every_host_takes_it() {
    let ann = person("ann@origin.example");
    let protection = v1::ProtectionDocument { name: "origin.example".into(), smime: smime(&ann), ..Default::default() };
    let content = b"From: ann@origin.example\r\nMIME-Version: 1.0\r\nContent-Type: application/octet-stream\r\n\
                    Content-Transfer-Encoding: binary\r\n\r\na\0b\nc";
    let sent = send(protection, "app", BOB, content, |_| {}).await;
    let outcome = &sent.outcome;
    assert_eq!(outcome.kind, OutcomeKind::Delivered, "{outcome:?}");
    assert_eq!(outcome.protection, "smime signed");
    let trust = Trust::default().with_roots(ann.certificate.as_bytes()).unwrap();
    let now = sealane_runtime::world::now_ms() / 1000;
    let findings = check(&sent.content.unwrap(), &trust, now);
    assert_eq!(findings[0].signed, Signed::Pass, "{findings:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_is_not_attempted_while_the_memory_to_rewrite_it_is_in_use() {
    let protection = v1::ProtectionDocument {
        name: "origin.example".into(),
        smime: smime(&person("ann@origin.example")),
        ..Default::default()
    };
    let (authority, certificate) = valid();
    let server = FakeServer::start(Script::good(StartTls::Good(certificate))).await;
    let setup = Setup {
        body: pieces(vec![CONTENT.as_bytes()]),
        documents: documents(protection),
        ..Setup::route_to(server.address, &authority.roots)
    };
    let kept = BodyCache::new(64 << 10);
    let mut bench = setup.build();
    let protector = Protector::new(
        "relay.example".into(),
        KeyFinder::finding_nothing(),
        kept.clone(),
        watch::channel(None).1,
        Default::default(),
    );
    bench.engine.protector = Arc::new(protector);
    let mut message = lease(&[BOB]);
    message.envelope.reverse_path = sealane_types::ReversePath::parse("ann@origin.example").unwrap();
    message.envelope.submitter = "app".into();
    message.content.size = CONTENT.len() as u64;
    let others = kept.reserve(64 << 10);
    assert!(Box::pin(bench.deliver(message.clone())).await.is_empty());
    assert_eq!(*bench.control.given_back.lock().unwrap(), [message.key]);
    drop(others);
    let outcomes = Box::pin(bench.deliver(message)).await;
    assert_eq!(outcomes[0].kind, OutcomeKind::Delivered, "{outcomes:?}");
    assert!(kept.reserve(64 << 10).is_some(), "all of it came back");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recipient_may_have_an_openpgp_key() {
    let keys = include_bytes!("../../../../proto/mail/content/src/tests/openpgp/keys.asc");
    assert!(Keyring::read(keys).is_err(), "most of them only sign");
    let clerk = include_str!("../../../../proto/mail/content/src/tests/openpgp/clerk.asc");
    let protection = v1::ProtectionDocument {
        name: "origin.example".into(),
        require: vec!["*".into()],
        recipient_keys: clerk.into(),
        ..Default::default()
    };
    let sent = send(protection, "app", "clerk@law.example", CONTENT.as_bytes(), |_| {}).await;
    assert_eq!(sent.outcome.protection, "openpgp encrypted, key from policy");
    let findings = check(&sent.content.unwrap(), &Trust::default(), 0);
    assert_eq!(findings[0].encrypted, Encrypted::Yes);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_must_be_encrypted_never_leaves_in_clear() {
    let required = v1::ProtectionDocument {
        name: "origin.example".into(),
        require: vec!["@dest.example".into()],
        ..Default::default()
    };
    let preferred = v1::ProtectionDocument { require: Vec::new(), prefer: vec!["*".into()], ..required.clone() };
    let none = send(required.clone(), "app", BOB, CONTENT.as_bytes(), |_| {}).await;
    assert_eq!((none.outcome.kind, status(&none.outcome).as_str()), (OutcomeKind::Failed, "5.7.5"));
    assert!(none.outcome.reply.text.contains("bob@dest.example has no known certificate or key"));
    assert_eq!((none.content, none.commands), (None, 0));

    let broken = dns_server(|_, _| Err(ResponseCode::ServFail)).await;
    let resolver = || {
        let resolver = Resolver::new(ResolverOptions { nameservers: vec![broken], ..ResolverOptions::default() });
        let guard = AddressGuard { allow_private: false };
        let web = WebClient::new(rustls::RootCertStore::empty(), guard, 1);
        let (members, stop) = crate::tests::fakes::no_cluster();
        let finder = KeyFinder::new(Arc::new(resolver.unwrap()), web, members, stop);
        Arc::new(Protector::new(
            "relay.example".into(),
            finder,
            BodyCache::new(1 << 20),
            watch::channel(None).1,
            Default::default(),
        ))
    };
    let unknown = send(required, "app", BOB, CONTENT.as_bytes(), |b| b.engine.protector = resolver()).await;
    assert_eq!((unknown.outcome.kind, status(&unknown.outcome).as_str()), (OutcomeKind::Deferred, "4.7.5"));
    assert!(unknown.outcome.reply.text.contains("cannot be looked up now"));
    assert_eq!((unknown.content, unknown.commands), (None, 0));
    let clear = send(preferred, "app", BOB, CONTENT.as_bytes(), |b| b.engine.protector = resolver()).await;
    assert_eq!(clear.content.unwrap(), CONTENT.as_bytes());
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_for_a_domain_is_decrypted_where_it_wants_that() {
    let court = person(BOB);
    let other = person(BOB);
    let protection = |decrypt| v1::ProtectionDocument {
        name: "dest.example".into(),
        smime: smime(&court),
        decrypt,
        ..Default::default()
    };
    let now = sealane_runtime::world::now_ms() / 1000;
    let encrypted_of = |person: &Person, content: &[u8]| {
        let known = Recipients::from_pem(person.certificate.as_bytes()).unwrap();
        encrypt(content, &[known.find(BOB, now).unwrap()]).unwrap()
    };
    let image = b"DKIM-Signature: x\r\nContent-Type: image/png\r\nContent-Transfer-Encoding: binary\r\n\r\n\x89\n\0";
    let image = encrypted_of(&court, image);
    let open = send(protection(true), "", BOB, &image, |_| {}).await;
    let open = String::from_utf8(open.content.unwrap()).unwrap();
    let expected = "Content-Type: image/png\r\nContent-Transfer-Encoding: base64\r\n\r\niQoA\r\n";
    assert!(open.ends_with(expected), "byte for byte: {open}");
    let encrypted = |person: &Person| encrypted_of(person, CONTENT.as_bytes());
    let content = encrypted(&court);
    let open = send(protection(true), "", BOB, &content, |_| {}).await;
    assert_eq!(open.outcome.protection, "smime decrypted");
    let open = String::from_utf8(open.content.unwrap()).unwrap();
    assert!(open.starts_with("Decrypted-By: relay.example; smime\r\nReceived: from a by b\r\n"));
    assert!(open.ends_with("\r\n\r\nf\u{fc}r dich\r\n.\r\n"), "{open}");
    for (decrypts, content) in [(false, content), (true, encrypted(&other)), (true, CONTENT.as_bytes().to_vec())] {
        let sent = send(protection(decrypts), "", BOB, &content, |_| {}).await;
        assert_eq!(sent.content.unwrap(), content, "as it came");
    }
}
