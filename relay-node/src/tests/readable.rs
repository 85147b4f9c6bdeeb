//! Whose keys decrypt for whom, and the signatures around and inside the encryption.
use super::{judges::Judges, *};
use crate::queue::lease::OutcomeKind;

const PLAIN: &str = "Content-Type: text/plain\r\n\r\nsecret\r\n";
const PIA: &str = "pia@partner.example";
const ANN: &str = "ann@law.example";
const DOMAINS: &str = "\
kind: Domain
name: law.example
aliases: { desk: [kim@other.example, eve@far.example] }
---
kind: Domain
name: kanzlei.example
aliasOf: law.example
---
kind: Domain
name: other.example
---
kind: Domain
name: corp.example
recipients: { directory: corp }
---
";

fn decrypting(domain: &str, users: &[&Identity]) -> String {
    let entries: Vec<_> = users.iter().map(|user| user.entry()).collect();
    format!("kind: Protection\nname: {domain}\ndecrypt: true\nsign: {{ smime: [{}] }}\n", entries.join(", "))
}

async fn receive(relay: &Relay, recipients: &[(&str, &str)], entity: &str) -> Replies {
    let recipients: Vec<_> = recipients.iter().map(|(to, orcpt)| ((*to).to_owned(), *orcpt)).collect();
    let content = format!("From: {PIA}\r\nSubject: Hello\r\n{entity}");
    Box::pin(relay.send(accept::tests::mx_client(), PIA, &recipients, &content)).await
}

/// Returns the mailboxes that can read the message as it is delivered. All must get it.
async fn readers(relay: &Relay, replies: Replies) -> String {
    let (leaving, others) = relay.deliver(&replies.queued.unwrap()).await;
    assert!(others.is_empty(), "{others:?}");
    let readable = leaving.iter().filter(|left| left.content.contains("secret"));
    let recipients = readable.flat_map(|left| &left.part.envelope.recipients);
    recipients.map(|to| to.mailbox.as_given()).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn a_key_decrypts_for_the_mailboxes_that_its_address_leads_to_and_for_no_other() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let [ann, desk, alias, second] =
        [ANN, "desk@law.example", "bob@kanzlei.example", "a.lee@corp.example"].map(Identity::new);
    let both = Identity::with(&["joe@law.example", "joe@other.example"], 4000);
    let documents = [
        decrypting("law.example", &[&ann, &desk, &both]),
        decrypting("kanzlei.example", &[&alias]),
        decrypting("corp.example", &[&second]),
    ];
    relay.apply_yaml(&format!("{DOMAINS}{DIRECTORY}{}", documents.join("---\n")));
    for (address, mailbox) in [("a.lee", "lee"), ("lee", "lee"), ("max", "max")] {
        relay.list(&format!("{address}@corp.example"), &[&format!("{mailbox}@corp.example")]);
    }
    let forged = "rfc822;a.lee@corp.example";
    for (key, recipients, expected) in [
        (&second, &[("a.lee@corp.example", "")][..], "lee@corp.example"),
        (&second, &[("lee@corp.example", "")], "lee@corp.example"),
        (&second, &[("max@corp.example", forged)], ""),
        (&alias, &[("bob@kanzlei.example", "")], "bob@law.example"),
        (&alias, &[("bob@law.example", "")], "bob@law.example"),
        (&alias, &[("ann@kanzlei.example", "")], ""),
        (&desk, &[("desk@law.example", "")], "kim@other.example"),
        (&desk, &[("max@other.example", "rfc822;desk@law.example")], ""),
        (&both, &[("joe@other.example", "")], "joe@other.example"),
        (&ann, &[(ANN, ""), ("bob@law.example", "")], ANN),
    ] {
        let replies = receive(&relay, recipients, &judges.encrypt(PLAIN, &[key])).await;
        assert_eq!(readers(&relay, replies).await, expected, "{recipients:?}");
    }

    let own = format!("kind: Protection\nname: law.example\ndecrypt: true\n{}", ann.sign_field());
    relay.apply_yaml(&format!("{DOMAINS}{DIRECTORY}{own}"));
    for (recipient, expected) in [
        (("desk@law.example", ""), "kim@other.example"),
        (("bob@law.example", ""), "bob@law.example"),
        (("max@other.example", "rfc822;desk@law.example"), ""),
    ] {
        let replies = receive(&relay, &[recipient], &judges.encrypt(PLAIN, &[&ann])).await;
        assert_eq!(readers(&relay, replies).await, expected, "{recipient:?}");
    }
}

#[tokio::test]
async fn up_to_three_signatures_around_the_encryption_are_opened_and_count_as_encrypted() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let ann = Identity::new(ANN);
    let pia = Identity::new(PIA);
    let submitter = "kind: Submitter\nname: alice\nnetworks: 192.0.2.1\nsenders: '*'\n---\n";
    let own = decrypting("law.example", &[&ann]);
    relay.apply_yaml(&format!("{DOMAINS}{DIRECTORY}{submitter}{own}encrypt: {{ require: '*' }}"));
    for options in ["", "-nodetach"] {
        let mut entity = judges.encrypt(&judges.sign(PLAIN, &pia, ""), &[&ann]);
        for signatures in 1..=4 {
            entity = judges.sign(&entity, &pia, options);
            let queued = receive(&relay, &[(ANN, "")], &entity).await.queued.unwrap();
            let content = relay.deliver(&queued).await.0.remove(0).content;
            let is_opened = content.contains("secret") && judges.verifies(&content, &pia);
            assert_eq!(is_opened, signatures < 4, "{signatures} {options}");

            let client = accept::tests::submitter();
            let to = [(PIA.to_owned(), "")];
            let content = format!("From: {ANN}\r\n{entity}");
            let replies = Box::pin(relay.send(client, ANN, &to, &content)).await;
            assert_eq!(replies.queued.is_some(), signatures < 4, "{:?}", replies.end);
            if let Some(queued) = replies.queued {
                assert!(relay.deliver(&queued).await.0[0].content.ends_with(&entity));
            }
        }
    }
}

#[tokio::test]
async fn what_is_not_both_opened_and_verified_goes_into_the_same_quarantine() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let [ann, pia, forger, stranger] = [ANN, PIA, PIA, ANN].map(Identity::new);
    let site = format!("{DOMAINS}{DIRECTORY}{}", decrypting("law.example", &[&ann]));
    let rule = format!(
        "---\nkind: Content\nname: partner\nto: {ANN}\nsigned: smime\ntrust: {{ rootsPem: {:?} }}\n",
        pia.certificate
    );
    let signed = judges.sign(PLAIN, &pia, "");
    let good = judges.encrypt(&signed, &[&ann]);
    relay.apply_yaml(&format!("{site}{rule}"));
    assert_eq!(receive(&relay, &[(ANN, "")], &good).await.end.unwrap().code, 550);

    relay.apply_yaml(&format!("{site}{rule}signedInside: true"));
    assert_eq!(receive(&relay, &[(ANN, "")], PLAIN).await.end.unwrap().code, 550);
    assert_eq!(readers(&relay, receive(&relay, &[(ANN, "")], &signed).await).await, ANN);
    let queued = receive(&relay, &[(ANN, "")], &good).await.queued.unwrap();
    let sent = relay.deliver(&queued).await.0.remove(0);
    assert!(sent.content.contains("smime=pass") && judges.verifies(&sent.content, &pia));
    assert_eq!(sent.handling[0].decryption.as_ref().unwrap().content[0].signer, PIA);

    let mut replies = Vec::new();
    for (entity, reason) in [
        (judges.encrypt(PLAIN, &[&ann]), "not signed"),
        (judges.sign(&judges.encrypt(PLAIN, &[&ann]), &pia, ""), "not signed"),
        (judges.encrypt(&judges.sign(PLAIN, &forger, ""), &[&ann]), "S/MIME: "),
        (judges.encrypt(&signed.replace("secret", "forged"), &[&ann]), "S/MIME: the content was changed"),
        (judges.encrypt(&signed, &[&stranger]), "not decrypted"),
    ] {
        let queued = receive(&relay, &[(ANN, ""), ("bob@law.example", "")], &entity).await.queued.unwrap();
        let (leaving, mut held) = relay.deliver(&queued).await;
        assert_eq!((leaving.len(), held.len()), (1, 1), "the rule is not about Bob");
        let (mailbox, outcome) = held.remove(0);
        let is_reason = |why: &String| why.starts_with(&format!("rule partner: {reason}"));
        assert!(
            mailbox == ANN && matches!(&outcome.deferral, Deferral::Quarantine(why) if is_reason(why)),
            "{outcome:?}"
        );
        replies.push(outcome.reply);
    }
    assert!(replies.iter().all(|reply| *reply == replies[0]));

    relay.apply_yaml(&site);
    let (_, held) = relay.deliver(&queued).await;
    assert!(matches!(held[0].1.deferral, Deferral::Quarantine(_)), "the rule is gone");
}

#[tokio::test]
async fn a_signature_that_gpg_made_inside_the_encryption_is_verified() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let _fingerprints = [ANN, PIA].map(|address| judges.openpgp_key(address));
    let own = judges.gpg(&format!("--export-secret-keys {ANN}"), "");
    let partner = judges.gpg(&format!("--export {PIA}"), "");
    relay.apply_yaml(&format!(
        "{DOMAINS}{DIRECTORY}kind: Protection\nname: law.example\ndecrypt: true\n\
         sign: {{ openpgp: {{ key: {own:?} }} }}\n---\nkind: Content\nname: partner\nsigned: openpgp\n\
         signedInside: true\ntrust: {{ openpgpKeys: {partner:?} }}\n"
    ));
    for (signer, is_delivered) in [(PIA, true), (ANN, false)] {
        let armored = judges.gpg(&format!("-u {signer} -r {ANN} --sign --encrypt in"), PLAIN);
        let entity = format!(
            "Content-Type: multipart/encrypted; protocol=\"application/pgp-encrypted\"; boundary=b\r\n\r\n\
             --b\r\nContent-Type: application/pgp-encrypted\r\n\r\nVersion: 1\r\n\
             --b\r\nContent-Type: application/octet-stream\r\n\r\n{armored}--b--\r\n"
        );
        let queued = receive(&relay, &[(ANN, "")], &entity).await.queued.unwrap();
        let (leaving, _) = relay.deliver(&queued).await;
        assert_eq!(leaving.iter().any(|left| left.content.contains("openpgp=pass")), is_delivered);
        assert_eq!(leaving.len(), usize::from(is_delivered));
    }
}

#[tokio::test]
async fn encrypted_mail_waits_for_the_keys_that_a_restore_has_left_out() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let ann = Identity::new(ANN);
    let of_domain = format!("kind: Protection\nname: law.example\ndecrypt: true\n{}", ann.sign_field());
    for own in [decrypting("law.example", &[&ann]), of_domain] {
        let whole = documents(&format!("{DOMAINS}{DIRECTORY}{own}"));
        let mut restored = whole.clone();
        restored.iter_mut().for_each(sealane_policy::hide_private_keys);
        relay.apply_documents(restored);
        assert_eq!(readers(&relay, receive(&relay, &[(ANN, "")], PLAIN).await).await, ANN);
        let replies = receive(&relay, &[(ANN, "")], &judges.encrypt(PLAIN, &[&ann])).await;
        let (leaving, others) = relay.deliver(replies.queued.as_ref().unwrap()).await;
        assert!(leaving.is_empty() && others[0].1.kind == OutcomeKind::Deferred, "{others:?}");
        relay.apply_documents(whole);
        assert_eq!(readers(&relay, replies).await, ANN);
    }
}

#[tokio::test]
async fn only_the_archives_that_the_document_names_get_their_copy_decrypted() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let ann = Identity::new(ANN);
    let vault = Identity::new("vault@far.example");
    let site = format!(
        "{DOMAINS}{DIRECTORY}kind: Submitter\nname: alice\nnetworks: 192.0.2.1\nsenders: '*'\n---\n\
         kind: Flow\nname: f\nrules: [{{ name: r, listener: [mx, submission], \
         copyTo: [archive@law.example, boss@law.example, vault@far.example] }}]\n---\n{}",
        decrypting("law.example", &[&ann])
    );
    let entity = judges.encrypt(PLAIN, &[&ann]);
    let named = "decryptCopiesTo: [archive@law.example, vault@far.example]\n";
    for (setting, to, expected) in [
        ("", ANN, ANN),
        (named, ANN, "vault@far.example ann@law.example archive@law.example"),
        (named, "archive@law.example", "vault@far.example"),
    ] {
        relay.apply_yaml(&format!("{site}{setting}"));
        assert_eq!(readers(&relay, receive(&relay, &[(to, "")], &entity).await).await, expected);
    }

    let require = format!("encrypt: {{ require: '@far.example', certificates: {:?} }}", vault.certificate);
    relay.apply_yaml(&format!("{site}{named}{require}"));
    let client = accept::tests::submitter();
    let to = [(ANN.to_owned(), "")];
    let content = format!("From: bob@law.example\r\n{entity}");
    let replies = Box::pin(relay.send(client, "bob@law.example", &to, &content)).await;
    let copy = relay.deliver(&replies.queued.unwrap()).await.0.remove(0).content;
    assert!(!copy.contains("secret") && judges.decrypt(&copy, &vault).unwrap().contains("secret"));
}
