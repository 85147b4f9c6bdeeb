//! No rule, failing directory or later policy takes protection from a message, and the outcome says what it got.
use super::{judges::Judges, *};
use crate::queue::lease::OutcomeKind;

const ANN: &str = "ann@law.example";
const BOB: &str = "bob@b.example";
const SUBMITTER: &str = "kind: Submitter\nname: alice\nnetworks: 192.0.2.1\nsenders: '*'\n---\n";

fn flow(actions: &str) -> String {
    format!("kind: Flow\nname: f\nrules: [{{ name: r, listener: submission, {actions} }}]\n---\n")
}

fn protection(domain: &str, fields: &str, keys: &[&Identity]) -> String {
    let certificates: String = keys.iter().map(|own| &*own.certificate).collect();
    format!("kind: Protection\nname: {domain}\nencrypt: {{ {fields}, certificates: {certificates:?} }}\n")
}

async fn submit(relay: &Relay, sender: &str, author: &str, to: &str) -> Replies {
    let content = format!("From: {author}\r\nTo: {to}\r\n\r\nsecret\r\n");
    Box::pin(relay.send(accept::tests::submitter(), sender, &[(to.to_owned(), "")], &content)).await
}

/// Returns what leaves for `mailbox`, or its outcome.
async fn fate(relay: &Relay, queued: &Queued, mailbox: &str) -> Result<Leaving, RecipientOutcome> {
    let (leaving, mut others) = relay.deliver(queued).await;
    let is_own = |left: &Leaving| left.part.envelope.recipients[0].mailbox.as_given() == mailbox;
    leaving.into_iter().find(is_own).ok_or_else(|| others.remove(0).1)
}

#[tokio::test]
async fn a_copy_is_encrypted_as_without_the_rewrite() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let bob = Identity::new(BOB);
    let rule = flow(&format!("copyTo: {BOB}, rewriteFrom: it@host.example"));
    let other = protection("host.example", "require: kim@c.example", &[&Identity::new("kim@c.example")]);
    for (sender, setting, other) in
        [(ANN, "require", ""), (ANN, "prefer", ""), ("root@web.example", "require", ""), (ANN, "prefer", &other)]
    {
        let own = protection("law.example", &format!("{setting}: {BOB}"), &[&bob]);
        relay.apply_yaml(&format!("{SUBMITTER}{rule}{own}---\n{other}"));
        let queued = submit(&relay, sender, ANN, "kim@c.example").await.queued.unwrap();
        let copy = fate(&relay, &queued, BOB).await.unwrap().content;
        assert!(copy.contains("From: it@host.example") && !copy.contains("secret"), "{copy}");
        assert!(judges.decrypt(&copy, &bob).unwrap().contains("secret"));
    }
}

#[tokio::test]
async fn an_overlong_from_field_is_refused_although_a_rule_would_replace_it() {
    let relay = Relay::start(|_| {}).await;
    let own = protection("law.example", &format!("require: {BOB}"), &[&Identity::new(BOB)]);
    relay.apply_yaml(&format!("{SUBMITTER}{}{own}", flow("rewriteFrom: it@host.example")));
    let author = format!("{}{ANN}", "(a comment)\r\n ".repeat(5000));
    let reply = submit(&relay, "root@host.example", &author, BOB).await.end.unwrap();
    assert_eq!(reply.code, 552, "{reply}");
}

#[tokio::test]
async fn the_members_behind_a_copy_are_owed_what_the_policy_of_the_acceptance_asked() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let bob = Identity::new(BOB);
    let site = format!(
        "{SUBMITTER}{DIRECTORY}kind: Domain\nname: corp.example\nrecipients: {{ directory: corp }}\n---\n{}",
        flow("copyTo: audit@corp.example")
    );
    relay.apply_yaml(&format!("{site}{}", protection("law.example", "require: '@b.example'", &[&bob])));
    let queued = submit(&relay, ANN, ANN, "kim@c.example").await.queued.unwrap();

    relay.apply_yaml(&site);
    relay.list("audit@corp.example", &[BOB, "eve@e.example"]);
    let waiting = fate(&relay, &queued, BOB).await.err().unwrap();
    assert!(waiting.kind == OutcomeKind::Deferred && waiting.reply.text.contains("has to be encrypted"));
    assert!(fate(&relay, &queued, "eve@e.example").await.is_ok());

    relay.apply_yaml(&format!("{site}{}", protection("law.example", "prefer: x@c.example", &[&bob])));
    relay.list("audit@corp.example", &[BOB]);
    let copy = fate(&relay, &queued, BOB).await.unwrap().content;
    assert!(judges.decrypt(&copy, &bob).is_some(), "{copy}");
}

#[tokio::test]
async fn mail_without_a_sender_has_the_keys_of_its_authors_domain() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let [first, second] = ["a.example", "z.example"].map(|domain| {
        let signer = Identity::new(&format!("ann@{domain}"));
        let bob = Identity::new(BOB);
        let yaml = protection(domain, "require: '*'", &[&bob]) + &signer.sign_field();
        (domain, yaml, signer, bob)
    });
    relay.apply_yaml(&format!("{SUBMITTER}{}---\n{}", first.1, second.1));
    for (domain, _, signer, bob) in [first, second] {
        let queued = submit(&relay, "", &format!("ann@{domain}"), BOB).await.queued.unwrap();
        let sent = fate(&relay, &queued, BOB).await.unwrap().content;
        assert!(judges.verifies(&judges.decrypt(&sent, &bob).unwrap(), &signer), "{domain}");
    }
}

#[tokio::test]
async fn mail_whose_key_is_removed_or_expires_is_deferred_and_never_becomes_a_link() {
    let relay = Relay::start(|_| {}).await;
    let bob = Identity::new(BOB);
    let expired = Identity::with(&[BOB], 2020);
    let kim = Identity::new("kim@c.example");
    for otherwise in ["reject", "pickup"] {
        let fields = format!("require: '*', lookUp: false, otherwise: {otherwise}");
        let apply = |key| relay.apply_yaml(&format!("{SUBMITTER}{}", protection("law.example", &fields, &[key])));
        apply(&bob);
        let queued = submit(&relay, ANN, ANN, BOB).await.queued.unwrap();
        for key in [&kim, &expired] {
            let policy = apply(key);
            assert_eq!(fate(&relay, &queued, BOB).await.err().unwrap().kind, OutcomeKind::Deferred);
            let lease = queued.lease(queued.enqueue.envelope.as_ref().unwrap(), &[0]);
            let outbound = crate::protection::OutboundMessage::new(&policy, &lease.mail()).unwrap();
            let now = sealane_runtime::world::now_ms() / 1000;
            let pickups = super::fakes::protector(None).pickups(&policy, &outbound, None, &Default::default(), now);
            assert!(pickups.is_empty());
        }
    }
}

#[tokio::test]
async fn a_proof_does_not_give_planned_encryption_as_the_outcome() {
    let relay = Relay::start(|_| {}).await;
    let rule = "kind: Content\nname: court\nencrypted: smime\notherwise: tag\n---\n";
    let apply =
        |key| relay.apply_yaml(&format!("{SUBMITTER}{rule}{}", protection("law.example", "prefer: '*'", &[key])));
    let bob = Identity::new(BOB);
    let expired = Identity::with(&[BOB], 2020);
    apply(&bob);
    let queued = submit(&relay, ANN, ANN, BOB).await.queued.unwrap();
    apply(&expired);
    let sent = fate(&relay, &queued, BOB).await.unwrap();
    assert!(sent.content.contains("secret"));
    let proof = queued.statement(0, Some(&sent.handling[0]));
    assert!(proof.contains("\nencryption: not encrypted: the certificate had expired\n"), "{proof}");
    assert!(!proof.contains("smime"), "{proof}");

    let mut old = queued.clone();
    old.enqueue.entry.as_mut().unwrap().content[0].basis = 0;
    let proof = old.statement(0, None);
    assert!(proof.contains("\nplanned: smime encryption, for the rule court\n"), "{proof}");
    assert!(!proof.contains("encrypted"), "{proof}");
}

#[tokio::test]
async fn the_recorded_fingerprints_are_those_that_gpg_knows() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let [ann, bob] = [ANN, BOB].map(|address| judges.openpgp_key(address));
    let own = judges.gpg(&format!("--export-secret-keys {ANN}"), "");
    let partner = judges.gpg(&format!("--export {BOB}"), "");
    relay.apply_yaml(&format!(
        "{SUBMITTER}kind: Protection\nname: law.example\nsign: {{ openpgp: {{ key: {own:?} }} }}\n\
         encrypt: {{ require: '*', openpgpKeys: {partner:?} }}\n"
    ));
    let queued = submit(&relay, ANN, ANN, BOB).await.queued.unwrap();
    let sent = fate(&relay, &queued, BOB).await.unwrap();
    let status = judges.gpg("--status-fd 1 --decrypt in", &sent.content);
    let mut used = status.lines().filter(|line| line.contains("DECRYPTION_KEY"));
    assert!(used.any(|line| line.contains(&bob)) && status.contains("secret"), "{status}");
    let handling = &sent.handling[0];
    assert_eq!(handling.signature_text(), format!("openpgp signed, fingerprint {ann}"));
    assert_eq!(handling.encryption_text(), format!("openpgp encrypted, key from policy, fingerprint {bob}"));
}

#[tokio::test]
async fn rewriting_the_author_does_not_drop_the_encryption_that_their_domain_requires() {
    let relay = Relay::start(|_| {}).await;
    let bob = "bob@b.example";
    let yaml = format!(
        "kind: Submitter\nname: alice\nnetworks: 192.0.2.1\nsenders: '*'\n---\n\
         kind: Flow\nname: cron\nrules: [{{ name: r, listener: submission, rewriteFrom: it@host.example }}]\n---\n\
         kind: Protection\nname: law.example\nencrypt: {{ require: {bob}, certificates: {:?} }}\n",
        Identity::new(bob).certificate
    );
    relay.apply(&Arc::new(PolicySnapshot::new(1, documents(&yaml)).unwrap()));
    for (author, is_protected) in [("ann@law.example", true), ("root@host.example", false)] {
        let client = accept::tests::submitter();
        let to = [(bob.to_owned(), "")];
        let content = format!("From: {author}\r\n\r\nsecret\r\n");
        let replies = Box::pin(relay.send(client, "root@host.example", &to, &content)).await;
        let (leaving, _) = relay.deliver(&replies.queued.unwrap()).await;
        let content = &leaving[0].content;
        assert_eq!(content.contains("secret"), !is_protected, "{content}");
        assert_eq!(content.contains("From: it@host.example"), !is_protected, "{content}");
    }
}

#[tokio::test]
async fn only_a_submitters_own_mail_is_repaired() {
    let relay = Relay::start(|_| {}).await;
    relay.apply_yaml("kind: Submitter\nname: alice\nnetworks: 192.0.2.1\nsenders: '@law.example'\nforwards: true\n");
    for (sender, content, expected) in [
        ("ann@law.example", "Subject: s\r\nHello\r\n", "Subject: s\r\nFrom: ann@law.example\r\n\r\nHello\r\n"),
        ("ann@law.example", "Subject: s\r\n", "Subject: s\r\nFrom: ann@law.example\r\n\r\n"),
        ("eve@far.example", "Subject: s\r\nHello\r\n", "Subject: s\r\nHello\r\n"),
    ] {
        let replies =
            relay.send(accept::tests::submitter(), sender, &[("x@far.example".to_owned(), "")], content).await;
        assert!(replies.queued.unwrap().body.ends_with(expected.as_bytes()), "{sender} {content:?}");
    }
}

#[tokio::test]
async fn a_rule_rewrites_only_the_domain_or_refuses_the_message() {
    let relay = Relay::start(|_| {}).await;
    relay.apply_yaml(
        "kind: Submitter\nname: alice\nnetworks: 192.0.2.1\nsenders: '@.law.example'\nforwards: true\n---\n\
         kind: Flow\nname: f\nrules:\n\
         - { name: hide, listener: submission, rewriteFrom: '@law.example' }\n\
         - { name: no, listener: submission, if: \"subject == 'spam'\", reject: Not here }\n",
    );
    let to = [("x@far.example".to_owned(), "")];
    for (sender, author, expected) in [
        ("www@web.law.example", "Cron <root@db.law.example>", "www@law.example Cron <root@law.example>"),
        ("www@web.law.example", "ann@far.example", "www@law.example ann@far.example"),
        ("ceo@far.example", "ceo@far.example", "ceo@far.example ceo@far.example"),
    ] {
        let content = format!("From: {author}\r\n\r\n");
        let queued = relay.send(accept::tests::submitter(), sender, &to, &content).await.queued.unwrap();
        let (sender, author) = expected.split_once(' ').unwrap();
        assert_eq!(queued.enqueue.envelope.unwrap().reverse_path, sender);
        assert!(queued.body.ends_with(format!("From: {author}\r\n\r\n").as_bytes()), "{expected}");
    }
    let reply =
        relay.send(accept::tests::submitter(), "a@b.law.example", &to, "Subject: Spam\r\n\r\n").await.end.unwrap();
    assert_eq!((reply.code, &*reply.text), (550, "Not here"));
}
