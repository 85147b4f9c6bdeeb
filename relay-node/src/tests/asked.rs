//! Protection that a sender asks for, the exceptions from it, and the formats that a partner gets.
use super::{judges::Judges, *};
use v1::Omission;

pub(super) const ANN: &str = "ann@law.example";
pub(super) const BOB: &str = "bob@law.example";
pub(super) const PIA: &str = "pia@partner.example";
pub(super) const MAX: &str = "max@partner.example";
pub(super) const SITE: &str = "\
kind: Domain
name: law.example
aliases: { desk: [max@partner.example] }
---
kind: Submitter
name: alice
networks: 192.0.2.1
senders: '*'
---
kind: Flow
name: ask
rules:
  - { name: must, if: \"subject.contains('[secure]')\", encrypt: required }
  - { name: may, if: \"subject.contains('[try]')\", encrypt: preferred }
  - { name: sign, if: \"subject.contains('[sign]')\", sign: required }
";

pub(super) fn site(protection: &str) -> String {
    format!("{SITE}---\nkind: Protection\nname: law.example\n{protection}\n")
}

/// Submits a message from Ann whose header shows all `recipients`, and has these further `fields`.
pub(super) async fn submit(relay: &Relay, recipients: &[&str], fields: &str) -> Replies {
    let content = format!("From: {ANN}\r\nTo: {}\r\n{fields}\r\n\r\nsecret\r\n", recipients.join(", "));
    let recipients: Vec<_> = recipients.iter().map(|to| ((*to).to_owned(), "")).collect();
    Box::pin(relay.send(accept::tests::submitter(), ANN, &recipients, &content)).await
}

/// Returns what each of the `recipients` gets, or the code of the refusal.
pub(super) async fn send(
    relay: &Relay,
    recipients: &[&str],
    fields: &str,
) -> Result<BTreeMap<String, (String, v1::Handling)>, u16> {
    let replies = submit(relay, recipients, fields).await;
    let queued = replies.queued.ok_or_else(|| replies.end.unwrap().code)?;
    let (leaving, others) = relay.deliver(&queued).await;
    assert!(others.is_empty(), "{others:?}");
    let mut all = BTreeMap::new();
    for left in leaving {
        for (index, to) in left.part.envelope.recipients.iter().enumerate() {
            let handling = left.handling.get(index).cloned().unwrap_or_default();
            all.insert(to.mailbox.as_given().to_owned(), (left.content.clone(), handling));
        }
    }
    Ok(all)
}

/// Returns the local parts of those who get the message in clear, or the code of the refusal.
pub(super) async fn in_clear(relay: &Relay, recipients: &[&str], fields: &str) -> Result<String, u16> {
    let all = send(relay, recipients, fields).await?;
    let clear = all.iter().filter(|(_, (content, _))| content.contains("secret"));
    Ok(clear.map(|(to, _)| &to[..3]).collect::<Vec<_>>().join(" "))
}

#[tokio::test]
async fn unprotect_leaves_the_encryption_that_the_sender_has_asked_for() {
    let relay = Relay::start(|_| {}).await;
    let pia = Identity::new(PIA);
    relay.apply_yaml(&site(&format!("encrypt: {{ lookUp: false, certificates: {:?} }}", pia.certificate)));
    let mut queued = submit(&relay, &[PIA], "Subject: [secure]").await.queued.unwrap();
    let plan = queued.enqueue.envelope.as_mut().unwrap().plan.as_mut();
    plan.unwrap().unprotect(|_| true);
    assert!(!relay.deliver(&queued).await.0[0].content.contains("secret"));
}

#[tokio::test]
async fn a_rule_adds_encryption_and_without_a_document_refuses_the_mail() {
    let relay = Relay::start(|_| {}).await;
    let pia = Identity::new(PIA);
    relay.apply_yaml(SITE);
    for (subject, expected) in
        [("hello", Ok("pia")), ("[try]", Ok("pia")), ("[Secure]", Err(550)), ("[sign]", Err(550))]
    {
        assert_eq!(
            in_clear(&relay, &[PIA], &format!("Subject: {subject}")).await,
            expected.map(str::to_owned),
            "{subject}"
        );
    }
    let keys = format!("certificates: {:?}, lookUp: false", pia.certificate);
    for (settings, recipients, subject, expected) in [
        ("", &[PIA][..], "hello", Ok("pia")),
        ("", &[PIA], "[secure]", Ok("")),
        ("", &[PIA], "[try]", Ok("")),
        ("", &[MAX], "[try]", Ok("max")),
        ("", &[MAX], "[secure]", Err(550)),
        ("", &[PIA, BOB], "[secure]", Err(550)),
        ("require: '*'", &[MAX], "[try]", Err(550)),
        ("except: '@law.example'", &[PIA, BOB], "[secure]", Ok("bob")),
        ("except: '@partner.example'", &[MAX], "[secure]", Err(550)),
        ("require: '*', except: '@law.example'", &[PIA, BOB], "hello", Ok("bob")),
        ("require: '*', except: '@law.example'", &["desk@law.example"], "hello", Err(550)),
        ("require: '*', except: max@partner.example", &[PIA, MAX], "hello", Ok("max")),
        ("prefer: '*'", &[PIA, MAX], "hello", Ok("max pia")),
        ("prefer: '*', separately: true", &[PIA, MAX], "hello", Ok("max")),
    ] {
        relay.apply_yaml(&site(&format!("encrypt: {{ {keys}, {settings} }}")));
        let found = in_clear(&relay, recipients, &format!("Subject: {subject}")).await;
        assert_eq!(found, expected.map(str::to_owned), "{settings} {recipients:?} {subject}");
    }
}

#[tokio::test]
async fn what_was_asked_for_outlives_its_rule_and_its_document() {
    let relay = Relay::start(|_| {}).await;
    let pia = Identity::new(PIA);
    let whole = site(&format!("encrypt: {{ certificates: {:?} }}", pia.certificate));
    relay.apply_yaml(&whole);
    let queued = submit(&relay, &[PIA], "Subject: [secure]").await.queued.unwrap();
    relay.apply_yaml("kind: Domain\nname: law.example");
    assert!(relay.deliver(&queued).await.0.is_empty());
    relay.apply_yaml(&whole.replace("[secure]", "[other]"));
    assert!(!relay.deliver(&queued).await.0[0].content.contains("secret"));
}

#[tokio::test]
async fn a_signature_on_request_is_made_or_the_mail_is_refused() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let [ann, bob] = [ANN, BOB].map(Identity::new);
    let with = |user: &str, key: &Identity| {
        site(&format!("sign: {{ when: asked }}\n---\nkind: UserKey\nname: {user}\nsmime: {}", key.entry()))
    };
    relay.apply_yaml(&with(ANN, &ann));
    for (subject, is_signed) in [("hello", false), ("[sign]", true)] {
        let sent = send(&relay, &[PIA], &format!("Subject: {subject}")).await.unwrap();
        assert_eq!(judges.verifies(&sent[PIA].0, &ann), is_signed, "{subject}");
    }
    relay.apply_yaml(&with(BOB, &bob));
    assert_eq!(in_clear(&relay, &[PIA], "Subject: [sign]").await, Err(550));
}

#[tokio::test]
async fn an_invitation_is_exempt_from_signatures_and_from_prefer_but_never_from_require() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let [ann, pia] = [ANN, PIA].map(Identity::new);
    let with = |setting: &str| {
        site(&format!(
            "{}exempt: [invitations, automaticReplies]\nencrypt: {{ {setting}: '*', certificates: {:?} }}",
            ann.sign_field(),
            pia.certificate
        ))
    };
    for fields in ["Content-Type: text/calendar; method=REQUEST", "Auto-Submitted: auto-replied"] {
        relay.apply_yaml(&with("prefer"));
        let (content, handling) = &send(&relay, &[PIA], fields).await.unwrap()[PIA];
        assert!(content.contains("secret") && !content.contains("pkcs7"), "{content}");
        assert_eq!(handling.no_encryption(), Omission::Exempt);
        assert_eq!(in_clear(&relay, &[PIA], &format!("{fields}\r\nSubject: [try]")).await.unwrap(), "");

        relay.apply_yaml(&with("require"));
        let sent = send(&relay, &[PIA], fields).await.unwrap();
        assert!(judges.decrypt(&sent[PIA].0, &pia).unwrap().contains("secret"));
    }
}

#[tokio::test]
async fn mail_that_the_relay_would_decrypt_for_its_mailbox_is_not_encrypted_on_the_way() {
    let relay = Relay::start(|_| {}).await;
    let bob = Identity::new(BOB);
    let with = |decrypts: bool, known: &Identity| {
        site(&format!(
            "decrypt: {decrypts}\nencrypt: {{ require: '*', lookUp: false, certificates: {:?} }}\n---\nkind: UserKey\n\
             name: {BOB}\nsmime: {}",
            known.certificate,
            bob.entry()
        ))
    };
    for known in [&bob, &Identity::new(PIA)] {
        relay.apply_yaml(&with(true, known));
        let (content, handling) = &send(&relay, &[BOB], "Subject: [secure]").await.unwrap()[BOB];
        assert!(content.contains("secret"));
        assert_eq!(handling.no_encryption(), Omission::OwnMailbox);
        assert_eq!(in_clear(&relay, &["kim@law.example"], "Subject: x").await, Err(550));
    }
    // In the second case, only Bob's own mail program has the key.
    for (decrypts, known) in [(false, &bob), (true, &Identity::new(BOB))] {
        relay.apply_yaml(&with(decrypts, known));
        assert_eq!(in_clear(&relay, &[BOB], "Subject: x").await.unwrap(), "");
    }
}

fn rsa(judges: &Judges, address: &str) -> Identity {
    let command = format!(
        "openssl req -x509 -newkey rsa:2048 -noenc -keyout - -subj /CN=x -addext basicConstraints=CA:FALSE -addext \
         subjectAltName=email:{address}"
    );
    let both = judges.run(&command, "").unwrap();
    let (key, certificate) = both.split_at(both.find("-----BEGIN CERTIFICATE").unwrap());
    Identity { certificate: certificate.to_owned(), key: key.to_owned() }
}

#[tokio::test]
async fn only_the_partners_that_are_named_get_newer_algorithms_and_a_hidden_subject() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let [ann, pia, max] = [ANN, PIA, MAX].map(|address| rsa(&judges, address));
    relay.apply_yaml(&site(&format!(
        "{}encrypt: {{ require: '*', hideSubject: {PIA}, certificates: {:?} }}\n\
         algorithms: {{ aesGcm: {PIA}, rsaOaep: {PIA}, rsaPss: {PIA} }}",
        ann.sign_field(),
        format!("{}{}", pia.certificate, max.certificate)
    )));
    let sent = send(&relay, &[PIA, MAX], "Subject: Diagnosis").await.unwrap();
    let printed = |message: &str| judges.run("openssl cms -cmsout -print -in in", message).unwrap();
    for (address, key, is_named) in [(PIA, &pia, true), (MAX, &max, false)] {
        let outer = &sent[address].0;
        let inner = judges.decrypt(outer, key).unwrap();
        assert!(judges.verifies(&inner, &ann) && inner.contains("Subject: Diagnosis"), "{inner}");
        let both = printed(outer) + &printed(&inner);
        let found = ["aes-256-gcm", "rsaesOaep", "rsassaPss"].map(|name| both.contains(name));
        assert_eq!((found, !outer.contains("Diagnosis")), ([is_named; 3], is_named), "{address}");
        assert!(both.contains("S/MIME Capabilities"));
    }
}

#[tokio::test]
async fn a_recipient_with_both_kinds_of_key_gets_the_kind_of_the_signature() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let pia = Identity::new(PIA);
    let _fingerprints = [ANN, PIA].map(|address| judges.openpgp_key(address));
    let own = judges.gpg(&format!("--export-secret-keys {ANN}"), "");
    let partner = judges.gpg(&format!("--export {PIA}"), "");
    let encrypt = format!("encrypt: {{ require: '*', certificates: {:?}, openpgpKeys: {partner:?} }}", pia.certificate);
    for (sign, expected) in [
        (format!("sign: {{ openpgp: {{ key: {own:?} }} }}\n"), "application/pgp-encrypted"),
        (Identity::new(ANN).sign_field(), "application/pkcs7-mime"),
    ] {
        relay.apply_yaml(&site(&format!("{sign}{encrypt}")));
        assert!(send(&relay, &[PIA], "Subject: x").await.unwrap()[PIA].0.contains(expected));
    }
}
