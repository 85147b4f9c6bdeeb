//! Flow rules, from the envelope to what is committed.
use super::*;
use sealane_evidence::{Covered, Keys, SigningKey, Status, StoredField, record, verify};

const KEYS: &str = include_str!("../../../../proto/mail/content/src/tests/openpgp/keys.asc");
const SIGNED: &str = include_str!("../../../../proto/mail/content/src/tests/openpgp/cleartext.asc");

fn key() -> Arc<SigningKey> {
    Arc::new(SigningKey::new("mail.example/trace", &[1; 32]).unwrap())
}

fn flow(rules: &[&str]) -> Kind {
    let rules: String = rules.iter().map(|r| format!("  - {{ {r} }}\n")).collect();
    let yaml = format!("kind: Flow\nname: f\nrules:\n{rules}");
    let read = sealane_policy::parse_yaml(yaml, "t", &mut || [1; 16]).unwrap();
    read[0].wire().kind.clone().unwrap()
}

pub(super) async fn start(documents: Vec<Kind>) -> Fixture {
    Fixture::with(documents, with_trace_key).await
}

pub(super) fn with_trace_key(services: &mut Services) {
    services.trace_key = watch::channel(Some(key())).1;
}

/// A message as the queue got it.
pub(super) struct Queued {
    envelope: v1::Envelope,
    pub(super) entry: v1::EntryRecord,
    pub(super) content: String,
}

/// Finishes a transaction, and asserts that the trace covers the message as it is queued.
pub(super) async fn queued(fixture: &Fixture, transaction: Transaction) -> Queued {
    assert_eq!(finish(transaction).await, 250);
    let (enqueue, stored) = fixture.kept.lock().unwrap().pop().unwrap();
    let envelope = enqueue.envelope.unwrap();
    let entry = enqueue.entry.unwrap();
    let trace = entry.relay_trace.as_ref().unwrap();
    let below = &stored[StoredField::find(&stored).unwrap().range().end..];
    assert_eq!(Covered::from_record(trace), Some(Covered::new(below, true)));
    let id = sealane_types::MessageId::from_slice(&enqueue.id).unwrap();
    let text = record::text(&key(), &id.to_string(), &entry, &envelope);
    assert_eq!(trace.hashes[..32], sealane_evidence::sha256(text.as_bytes()));
    let content = String::from_utf8(stored).unwrap();
    Queued { envelope, entry, content }
}

async fn send(fixture: &Fixture, client: Arc<Client>, to: &[&str], content: &str) -> Queued {
    let mut transaction = fixture.mail(client).await;
    for to in to {
        assert_eq!(rcpt(&mut transaction, to).await, Ok(()));
    }
    transaction.data("ESMTPS").await.unwrap();
    write(&mut transaction, content.to_owned()).await;
    queued(fixture, transaction).await
}

#[tokio::test]
async fn every_matching_rule_acts_in_one_commit_and_is_recorded() {
    let rules = flow(&[
        "name: archive, listener: [mx, submission], copyTo: [archive@vault.example]",
        "name: external, subjectPrefix: '[EXTERN] '",
        "name: privacy, submitter: alice, removeHeaders: Received, addHeaders: { X-Org: clinic }",
        "name: look, if: \"subject.contains('wire transfer')\", hold: look first",
        "name: cron, listener: submission, rewriteFrom: it@clinic.example",
        "name: moved, to: ann@served.example, route: tenant.example",
    ]);
    let fixture = start(vec![rules]).await;
    let to = ["bob@served.example", "Ann@served.example"];
    let subject = "=?utf-8?q?Wire_transfer?=\r\n\r\ntext\r\n";
    let content = format!("Received: by inner\r\nFrom: A <a@h>\r\nSubject: {subject}");

    let inbound = send(&fixture, mx_client(), &to, &content).await;
    let expected = content.replace("Subject: ", "Subject: [EXTERN] ");
    assert!(inbound.content.ends_with(&expected), "{}", inbound.content);
    assert!(!inbound.content.contains("vault"));
    let rules = ["f/archive", "f/external", "f/look", "f/moved"];
    assert_eq!(inbound.entry.flow_rules(), rules);
    assert_eq!(inbound.entry.hold, "rule f/look: look first");
    let copy = &inbound.envelope.recipients[2];
    assert_eq!(copy.mailbox, "archive@vault.example");
    assert_eq!(copy.notify, sealane_types::Notify::NEVER.bits());
    let delivery = inbound.envelope.flow.unwrap();
    assert_eq!(delivery.copies, [2]);
    assert_eq!(delivery.routes[0].recipients, [1]);

    let outbound = send(&fixture, submitter(), &to, &content).await;
    let expected = format!("X-Org: clinic\r\nFrom: A <it@clinic.example>\r\nSubject: {subject}");
    assert!(outbound.content.ends_with(&expected), "{}", outbound.content);
    assert_eq!(outbound.content.matches("Received: ").count(), 1);
    assert_eq!(outbound.envelope.reverse_path, "it@clinic.example");
    let original = outbound.entry.original_sender();
    assert_eq!(original, Some("alice@served.example"));
    assert_eq!(outbound.entry.hold, "");
}

#[tokio::test]
async fn a_client_is_hidden_from_the_recipient_on_the_listeners_that_a_rule_names() {
    let rules = flow(&[
        "name: checks, via: mx, hold: look",
        "name: privacy, via: submission, hideClient: true, removeHeaders: Received",
    ]);
    let fixture = start(vec![rules, tagging_rule()]).await;
    let implicit_tls = Arc::new(Client { listener: Listener::Submissions, ..Arc::into_inner(submitter()).unwrap() });
    let content = "Received: by client.example (192.0.2.1)\r\nFrom: a@served.example\r\n\r\ntext\r\n";
    for (client, rules, mentions) in
        [(mx_client(), "f/checks", 2), (submitter(), "f/privacy", 0), (implicit_tls, "", 2)]
    {
        let Queued { entry, content, .. } = send(&fixture, client, &["bob@served.example"], content).await;
        assert_eq!(entry.flow_rules().concat(), rules);
        for name in ["192.0.2.1", "client.example"] {
            assert_eq!(content.matches(name).count(), mentions, "{content}");
        }
        assert!(content.contains("Authentication-Results:"), "{content}");
        assert_eq!([entry.peer, entry.helo], ["192.0.2.1:4000", "client.example"]);
        let keys = Keys::from(key().public().clone());
        assert_eq!(verify(content.as_bytes(), &keys).status(), Status::Verified);
    }
}

#[tokio::test]
async fn a_rule_asks_for_certified_delivery_under_the_same_limits_as_the_field() {
    let rules = flow(&["name: c, if: \"subject.startsWith('[certified]')\", certified: true"]);
    let fixture = start(vec![rules]).await;
    let to = ["bob@elsewhere.example"];
    for (header, expected) in [
        ("Subject: [certified] Notice", v1::CertifiedMail::Request),
        ("Subject: Re: [certified] Notice", v1::CertifiedMail::Unspecified),
        ("Subject: [certified]\r\nIn-Reply-To: <certified.x@y>", v1::CertifiedMail::Answer),
    ] {
        let sent = send(&fixture, submitter(), &to, &format!("{header}\r\n\r\ntext\r\n")).await;
        assert_eq!(sent.envelope.certified(), expected, "{header}");
    }
    let mut large = fixture.data(submitter(), to[0]).await;
    write(&mut large, format!("Subject: [certified]\r\n\r\n{}", lines(10 << 20))).await;
    assert_eq!(finish(large).await, 552);
}

#[tokio::test]
async fn signed_mail_is_marked_as_a_possible_answer_only_after_the_rules_and_stays_unchanged() {
    use v1::CertifiedMail::{Answer, Request, Unspecified};
    let rules = flow(&["name: c, if: \"subject == 'certify'\", certified: true"]);
    let fixture = start(vec![rules]).await;
    let served = "bob@served.example";
    let signed = "multipart/signed; boundary=b";
    for (to, subject, kind, expected) in [
        (served, "a", signed, Answer),
        (served, "certify", signed, Request),
        (served, "a", "text/plain", Unspecified),
        ("bob@elsewhere.example", "a", signed, Unspecified),
    ] {
        let content =
            format!("From: alice@served.example\r\nSubject: {subject}\r\nContent-Type: {kind}\r\n\r\n--b--\r\n");
        let sent = send(&fixture, submitter(), &[to], &content).await;
        assert_eq!(sent.envelope.certified(), expected, "{to} {content}");
        assert!(sent.content.ends_with(&content), "{}", sent.content);
    }
}

#[tokio::test]
async fn a_large_message_streams_behind_its_edited_header_and_is_judged_by_its_size() {
    let rules = flow(&[
        "name: tag, subjectPrefix: '[X] '",
        "name: big, if: \"size > 10000000 && subject == 'a'\", copyTo: big@vault.example",
    ]);
    let fixture = start(vec![rules]).await;
    let mut transaction = fixture.data(mx_client(), "bob@served.example").await;
    write(&mut transaction, format!("Subject: a\r\n\r\n{}", lines(10 << 20))).await;
    let in_use = fixture.acceptor.metrics.body_bytes().get();
    assert!(in_use < 6 << 20, "{in_use} bytes");
    let large = queued(&fixture, transaction).await;
    assert!(large.content.contains("\r\nSubject: [X] a\r\n\r\nxxx"));
    assert_eq!(large.entry.flow_rules(), ["f/tag", "f/big"]);

    let small = send(&fixture, mx_client(), &["bob@served.example"], "Subject: a\r\n").await;
    assert_eq!(small.entry.flow_rules(), ["f/tag"]);
    assert_eq!(small.envelope.flow, None);
}

#[tokio::test]
async fn an_edit_that_depends_on_the_size_waits_for_the_end() {
    let rules = flow(&["name: big, if: 'size > 3000000', addHeaders: { X-Big: 'yes' }"]);
    let fixture = start(vec![rules]).await;
    for (bytes, expected) in [(1 << 10, false), (3 << 20, true)] {
        let content = format!("Subject: a\r\n\r\n{}", lines(bytes));
        let queued = send(&fixture, mx_client(), &["bob@served.example"], &content).await;
        assert_eq!(queued.content.contains("\r\nX-Big: yes\r\n"), expected);
        assert_eq!(queued.entry.flow.is_some(), expected);
    }
}

#[tokio::test]
async fn a_recipient_is_deferred_if_its_rule_needs_dns_and_gets_no_answer() {
    let rules = flow(&["name: r, to: ann@served.example, clientName: a.example, hold: x"]);
    let fixture = start(vec![rules]).await;
    let mut transaction = fixture.mail(mx_client()).await;
    assert_eq!(rcpt(&mut transaction, "ann@served.example").await, Err(451));
    assert_eq!(rcpt(&mut transaction, "bob@served.example").await, Ok(()));
}

#[tokio::test]
async fn only_a_valid_and_demanded_signature_keeps_its_author() {
    let demand = Kind::Content(v1::ContentDocument {
        name: "signed".into(),
        to: vec!["court@served.example".into()],
        signed: vec![Protection::Openpgp.into()],
        openpgp_keys: KEYS.into(),
        otherwise: Otherwise::Tag.into(),
        ..Default::default()
    });
    let rules = flow(&["name: r, rewriteFrom: it@clinic.example, subjectPrefix: '[X] '"]);
    let fixture = start(vec![demand, rules]).await;
    let signed = format!("From: ed25519@law.example\nSubject: a\n\n{SIGNED}").replace('\n', "\r\n");

    let kept = send(&fixture, mx_client(), &["court@served.example"], &signed).await;
    assert!(kept.content.ends_with(&signed.replace("Subject: ", "Subject: [X] ")));
    assert_eq!(kept.entry.content[0].signed, "pass");
    assert_eq!(kept.entry.withheld_actions(), ["rewriteFrom"]);
    assert_eq!(kept.envelope.reverse_path, "alice@served.example");

    let damaged = signed.replace("Dear", "dear");
    for (to, content) in [("court@served.example", &damaged), ("bob@served.example", &signed)] {
        let rewritten = send(&fixture, mx_client(), &[to], content).await;
        assert!(rewritten.content.contains("From: it@clinic.example\r\n"));
    }
}

/// Returns a Content rule that demands S/MIME, and a message whose signature covers its header.
pub(super) fn signed_over_header() -> (Kind, String) {
    let pair = rcgen::KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::default();
    let address = "ann@law.example".try_into().unwrap();
    parameters.subject_alt_names = vec![rcgen::SanType::Rfc822Name(address)];
    let certificate = parameters.self_signed(&pair).unwrap().pem();
    let private = pair.serialize_pem();
    let key = sealane_content::SigningKey::from_pem(certificate.as_bytes(), private.as_bytes());
    let plain = b"From: ann@law.example\r\nTo: court@served.example\r\nSubject: a\r\n\r\ntext\r\n";
    let now = sealane_runtime::world::now_ms() / 1000;
    let signed = sealane_content::sign(plain, &key.unwrap(), now).unwrap();
    let signed = String::from_utf8(signed).unwrap();

    let demand = Kind::Content(v1::ContentDocument {
        name: "signed".into(),
        signed: vec![Protection::Smime.into()],
        roots_pem: certificate,
        ..Default::default()
    });
    (demand, signed)
}

#[tokio::test]
async fn a_demanded_signature_over_the_header_keeps_its_subject() {
    let (demand, signed) = signed_over_header();
    let rules = flow(&["name: r, subjectPrefix: '[X] ', removeHeaders: [To, X-Mailer]"]);
    let fixture = start(vec![demand, rules]).await;
    let sent = format!("X-Mailer: m\r\n{signed}");
    let queued = send(&fixture, mx_client(), &["court@served.example"], &sent).await;
    assert!(queued.content.ends_with(&signed) && !queued.content.contains("X-Mailer"));
    let withheld = queued.entry.withheld_actions();
    assert_eq!(withheld, ["removeHeaders", "subjectPrefix"]);
}

#[tokio::test]
async fn a_request_in_a_header_field_goes_with_the_field() {
    let content = "TLS-Required: No\r\nMT-Priority: 4\r\n\r\ntext\r\n";
    for (removed, expected) in [("X-A", (true, 4)), ("tls-required", (false, 4)), ("MT-Priority", (true, 0))] {
        let rule = format!("name: r, listener: submission, removeHeaders: {removed}");
        let fixture = start(vec![flow(&[&rule])]).await;
        let envelope = send(&fixture, submitter(), &["bob@b.example"], content).await.envelope;
        assert_eq!((envelope.tls_optional, envelope.priority), expected, "{removed}");
        assert_eq!(envelope.plan, None, "plain mail stores no plan");
    }
}

#[tokio::test]
async fn a_loop_ends_although_every_round_removes_the_received_fields() {
    let fixture = start(vec![flow(&["name: r, removeHeaders: Received"])]).await;
    let mut content = "Subject: x\r\n\r\ntext\r\n".to_owned();
    for _ in 0..=100 {
        content = send(&fixture, mx_client(), &["bob@served.example"], &content).await.content;
    }
    let mut transaction = fixture.mail(mx_client()).await;
    assert_eq!(rcpt(&mut transaction, "bob@served.example").await, Ok(()));
    transaction.data("ESMTPS").await.unwrap();
    write(&mut transaction, content).await;
    assert_eq!(finish(transaction).await, 554);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_alias_that_is_named_again_and_again_exhausts_only_its_own_budget() {
    let rule = |n| format!("name: r{n}, if: \"to == 'x{n}@b.example' && header('X') == 'x'\", hold: x");
    let rules: Vec<_> = (0..10).map(rule).collect();
    let all = v1::Alias { local_part: "all".into(), mailboxes: (0..1000).map(|n| format!("m{n}@b.example")).collect() };
    let domain = Kind::Domain(v1::DomainDocument {
        name: "list.example".into(),
        recipient_delimiter: "+".into(),
        aliases: vec![all],
        ..Default::default()
    });
    let rules: Vec<_> = rules.iter().map(String::as_str).collect();
    let fixture = start(vec![domain, flow(&rules)]).await;
    let mut transaction = fixture.mail(mx_client()).await;
    let mut replies = Vec::new();
    for n in 0..30 {
        replies.push(rcpt(&mut transaction, &format!("all+{n}@list.example")).await);
    }
    assert_eq!(replies[..18], [Ok(()); 18]);
    assert_eq!(replies[18..], [Err(452); 12]);
    assert_eq!(rcpt(&mut transaction, "ann@served.example").await, Ok(()));
    transaction.data("ESMTPS").await.unwrap();
    let repeated: String = (0..100).map(|n| format!("X: {n}\r\n")).collect();
    write(&mut transaction, format!("{repeated}\r\n")).await;
    assert_eq!(finish(transaction).await, 552);
    send(&fixture, mx_client(), &["all+30@list.example"], "X: x\r\n\r\n").await;
}
