//! Tests of Content rules in SMTP sessions. The sample message was signed with GnuPG.
use super::*;
use sealane_wire::v1::content_document::{Otherwise, Protection};

const KEY: &str = include_str!("../../../../proto/mail/content/src/tests/openpgp/keys.asc");
const SIGNED: &str = include_str!("../../../../proto/mail/content/src/tests/openpgp/cleartext.asc");

fn message(fields: &str, text: &str) -> Vec<u8> {
    format!("From: ed25519@law.example\n{fields}\n{text}").replace('\n', "\r\n").into_bytes()
}

impl Relay {
    /// Installs a policy under which mail for court.example must be signed.
    fn demands_signatures(&self, otherwise: Otherwise) {
        let domain = |name: &str| Document::Domain(v1::DomainDocument { name: name.into(), ..Default::default() });
        let rule = v1::ContentDocument {
            name: "court".into(),
            to: vec!["@court.example".into()],
            signed: vec![Protection::Openpgp.into()],
            openpgp_keys: KEY.into(),
            otherwise: otherwise.into(),
            ..Default::default()
        };
        self.follow([domain("court.example"), domain("served.example"), Document::Content(rule)]);
    }

    /// Removes and returns the content of the most recently queued message.
    fn stored(&self) -> Vec<u8> {
        self.kept.lock().unwrap().pop().unwrap().1
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unsigned_and_damaged_mail_gets_550_and_signed_mail_is_not_changed() {
    let relay = Relay::start(Kind::Durable).await;
    relay.demands_signatures(Otherwise::Reject);
    let mut client = relay.mx().await;
    let forged = "Authentication-Results: relay.example; openpgp=pass\n";
    let damaged = SIGNED.replace("Dear", "dear");
    for (text, status) in [("Dear court\n", "5.7.1"), (damaged.as_str(), "5.7.7")] {
        let message = message(forged, text);
        client.send(b"MAIL FROM:<x@law.example>\r\nRCPT TO:<clerk@court.example>\r\nDATA\r\n").await;
        for expected in [250, 250, 354] {
            assert_eq!(client.reply().await.0, expected);
        }
        client.send(&message).await;
        client.send(b".\r\n").await;
        let (code, text) = client.reply().await;
        assert!(code == 550 && text.contains(status), "{text}");
    }
    assert!(relay.kept.lock().unwrap().is_empty());

    let sent = message("", SIGNED);
    let (code, text) = client.mail("x@law.example", "clerk@court.example", &sent).await;
    assert_eq!(code, 250, "{text}");
    let (enqueue, stored) = relay.kept.lock().unwrap().pop().unwrap();
    let found = &enqueue.entry.unwrap().content[0];
    assert_eq!([&found.rule, &found.signed, &found.signer], ["court", "pass", "ed25519@law.example"]);
    assert!(stored.ends_with(&sent), "byte for byte");
    let front = String::from_utf8_lossy(&stored[..stored.len() - sent.len()]).into_owned();
    let result =
        "\r\nAuthentication-Results: relay.example;\r\n\topenpgp=pass\r\n\tpolicy.signer=\"ed25519@law.example\"\r\n";
    assert!(front.starts_with("Received: ") && front.ends_with(result), "{front}");
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_that_no_rule_is_about_loses_results_under_our_name_only() {
    let relay = Relay::start(Kind::Durable).await;
    relay.demands_signatures(Otherwise::Reject);
    let mut client = relay.mx().await;
    let long = "0123456789abcdef\n".repeat(200_000);
    for text in ["", "Dear bob\n", &long] {
        let forged = message("Authentication-Results: relay.example; openpgp=pass\n", text);
        let (code, reply) = client.mail("x@law.example", "bob@served.example", &forged).await;
        assert_eq!(code, 250, "{reply}");
        let stored = relay.stored();
        assert!(stored.ends_with(&message("", text)));
        assert!(!String::from_utf8_lossy(&stored).contains("Authentication-Results"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_that_tags_lets_everything_pass_up_to_the_size_that_can_be_checked() {
    let relay = Relay::start(Kind::Durable).await;
    relay.demands_signatures(Otherwise::Tag);
    let mut client = relay.mx().await;
    for bytes in [100, 1_900_000] {
        let sent = message("", &"0123456789abcdef\n".repeat(bytes / 18));
        let (code, text) = client.mail("x@law.example", "clerk@court.example", &sent).await;
        assert_eq!(code, 250, "{text}");
        let stored = relay.stored();
        assert!(stored.ends_with(&sent));
        let front = String::from_utf8_lossy(&stored[..stored.len() - sent.len()]).into_owned();
        assert!(front.ends_with("Authentication-Results: relay.example;\r\n\topenpgp=none\r\n"), "{front}");
    }
    // This message is too large to be staged, because the body budget is only 8 MiB here.
    let sent = message("", &"0123456789abcdef\n".repeat(200_000));
    let (code, text) = client.mail("x@law.example", "clerk@court.example", &sent).await;
    assert!(code == 552 && text.contains("2 MiB that can be checked"), "{text}");
    assert_eq!(relay.figure(IN_USE), 0, "all memory is given back");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_that_holds_takes_the_mail_with_the_reason_and_asks_for_no_lease() {
    let relay = Relay::start(Kind::Durable).await;
    relay.demands_signatures(Otherwise::Hold);
    let mut client = relay.mx().await;
    let damaged = SIGNED.replace("Dear", "dear");
    for (text, hold) in [
        ("Dear court\n", "rule court: not signed with OpenPGP"),
        (damaged.as_str(), "rule court: OpenPGP: inline: the content was changed, or the signature is forged"),
        (SIGNED, ""),
    ] {
        let sent = message("", text);
        let (code, reply) = client.mail("x@law.example", "clerk@court.example", &sent).await;
        assert_eq!(code, 250, "{reply}");
        let (enqueue, _) = relay.kept.lock().unwrap().pop().unwrap();
        assert_eq!(enqueue.entry.unwrap().hold, hold);
        assert_eq!(enqueue.lease, hold.is_empty());
    }
}

const IN_USE: &str = "sealane_relay_body_bytes ";

/// Returns a certificate for `address` and `key`, in PEM. The tests use it for the submitter alice,
/// and with an RSA key for bob.
fn certificate(address: &str, key: &rcgen::KeyPair) -> String {
    let mut parameters = rcgen::CertificateParams::default();
    parameters.subject_alt_names = vec![rcgen::SanType::Rfc822Name(address.try_into().unwrap())];
    parameters.self_signed(key).unwrap().pem()
}

#[tokio::test(flavor = "multi_thread")]
async fn what_users_submit_is_kept_as_it_is_and_refused_if_it_could_not_leave() {
    let relay = Relay::start(Kind::Durable).await;
    let own = rcgen::KeyPair::generate().unwrap();
    let rsa = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    let signer = certificate("alice@own.example", &own);
    let demands = |name: &str, signed, encrypted| {
        Document::Content(v1::ContentDocument {
            name: name.into(),
            to: vec![format!("@{name}.example")],
            signed,
            encrypted,
            roots_pem: signer.clone(),
            ..Default::default()
        })
    };
    relay.follow([
        Document::Submitter(v1::SubmitterDocument {
            name: "alice".into(),
            password_verifier: hash_password("secret", &[1; 16]).unwrap(),
            senders: vec!["alice@own.example".into()],
            ..Default::default()
        }),
        Document::Protection(v1::ProtectionDocument {
            name: "own.example".into(),
            smime: Some(v1::SmimeKey { certificate_pem: signer.clone(), key_pem: own.serialize_pem() }),
            require: vec!["@court.example".into()],
            recipients_pem: certificate("bob@court.example", &rsa),
            ..Default::default()
        }),
        demands("signed", vec![Protection::Smime.into()], vec![]),
        demands("court", vec![], vec![Protection::Smime.into()]),
    ]);
    let mut client = relay.alice().await;
    for (from, to, refusal) in [
        ("alice@own.example", "carol@x.example", ""),
        // The rules are satisfied by the signing and encryption that the relay will apply at
        // delivery.
        ("alice@own.example", "carol@signed.example", ""),
        ("alice@own.example", "bob@court.example", ""),
        // The relay does not sign for an author other than the submitter, so the rule is not met.
        ("ceo@own.example", "carol@signed.example", "5.7.1"),
        ("alice@own.example", "eve@court.example", "5.7.5"),
    ] {
        let sent = format!("From: {from}\r\nTo: {to}\r\nDate: x\r\nMessage-ID: <x@x>\r\n\r\nGr\u{fc}\u{df}e\r\n");
        let envelope = format!("MAIL FROM:<alice@own.example>\r\nRCPT TO:<{to}>\r\nDATA\r\n");
        client.send(envelope.as_bytes()).await;
        for expected in [250, 250, 354] {
            assert_eq!(client.reply().await.0, expected);
        }
        client.send(sent.as_bytes()).await;
        client.send(b".\r\n").await;
        let (code, text) = client.reply().await;
        if refusal.is_empty() {
            assert_eq!(code, 250, "{to}: {text}");
            assert!(relay.stored().ends_with(sent.as_bytes()), "byte for byte");
        } else {
            assert!(code == 550 && text.contains(refusal), "{to}: {text}");
            assert!(refusal == "5.7.1" || text.contains(to), "{text}");
            assert!(relay.kept.lock().unwrap().is_empty());
        }
    }
}
