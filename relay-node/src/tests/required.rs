//! Ways in which required protection could be lost, and the check that stands behind all of them.
use super::{
    asked::{ANN, BOB, MAX, PIA, SITE, in_clear, send, site, submit},
    judges::Judges,
    *,
};
use sealane_mutants::mutant;
use v1::Omission;

fn plan_of(queued: &mut Queued) -> &mut v1::DeliveryPlan {
    queued.enqueue.envelope.as_mut().unwrap().plan.as_mut().unwrap()
}

/// Returns the mailboxes that get `queued` in clear, and those that are stopped.
async fn clear_and_stopped(relay: &Relay, queued: &Queued) -> (Vec<String>, Vec<String>) {
    let (leaving, others) = relay.deliver(queued).await;
    let clear = leaving.iter().filter(|left| left.content.contains("secret"));
    let clear = clear.flat_map(|left| &left.part.envelope.recipients).map(|to| to.mailbox.to_string());
    (clear.collect(), others.into_iter().map(|(to, _)| to).collect())
}

/// Submits a message from `author` to Pia whose header ends with `subject` and the fields of `entity`.
async fn submit_entity(relay: &Relay, author: &str, subject: &str, entity: &str) -> Replies {
    let content = format!("From: {author}\r\nTo: {PIA}\r\nSubject: {subject}\r\n{entity}");
    Box::pin(relay.send(accept::tests::submitter(), author, &[(PIA.to_owned(), "")], &content)).await
}

#[tokio::test]
async fn a_request_outlives_both_its_document_and_unprotect() {
    let relay = Relay::start(|_| {}).await;
    let kim = "kim@law.example";
    let certificates = [PIA, kim].map(|address| Identity::new(address).certificate).concat();
    relay.apply_yaml(&site(&format!("encrypt: {{ except: {BOB}, certificates: {certificates:?} }}")));
    for (to, is_excepted) in [(PIA, false), (kim, false), (BOB, true)] {
        let mut queued = submit(&relay, &[to], "Subject: [secure]").await.queued.unwrap();
        plan_of(&mut queued).unprotect(|_| true);
        let before = relay.policy.borrow().clone().unwrap();
        let after = relay.apply_yaml(SITE);
        let (clear, stopped) = clear_and_stopped(&relay, &queued).await;
        assert_eq!((clear.len(), stopped.len()), (is_excepted.into(), (!is_excepted).into()), "{to}");
        assert_eq!(after.has_to_be_encrypted(queued.enqueue.envelope.as_ref().unwrap(), "alice"), !is_excepted);
        relay.apply(&before);
    }
    assert_eq!(relay.delivery.protector().bugs(), 0);
}

#[tokio::test]
async fn a_users_key_in_an_alias_domain_changes_nothing_for_others() {
    let relay = Relay::start(|_| {}).await;
    let keys = format!("encrypt: {{ lookUp: false, certificates: {:?} }}", Identity::new(PIA).certificate);
    let user = Identity::new("ann@kanzlei.example").entry();
    relay.apply_yaml(&format!(
        "{}---\nkind: Domain\nname: kanzlei.example\naliasOf: law.example\n---\n\
         kind: UserKey\nname: ann@kanzlei.example\nsmime: {user}\n",
        site(&keys)
    ));
    for (author, is_signed) in [("kim@kanzlei.example", false), ("ann@kanzlei.example", true)] {
        for subject in ["[try]", "[secure]"] {
            let queued = submit_entity(&relay, author, subject, "\r\nsecret\r\n").await.queued.unwrap();
            let record = &relay.deliver(&queued).await.0[0].handling[0];
            assert_eq!((record.encryption.is_some(), record.signature.is_some()), (true, is_signed), "{author}");
        }
    }
}

#[tokio::test]
async fn text_behind_signed_ciphertext_is_encrypted_or_refused() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let [ann, pia] = [ANN, PIA].map(Identity::new);
    let signed = judges.sign(&judges.encrypt("\r\nhidden\r\n", &[&pia]), &ann, "");
    let with_text = format!("{signed}secret\r\n");
    relay.apply_yaml(&site("encrypt: { require: '*' }"));
    assert!(submit_entity(&relay, ANN, "x", &signed).await.queued.is_some());
    assert_eq!(submit_entity(&relay, ANN, "x", &with_text).await.end.unwrap().code, 550);
    relay.apply_yaml(&site(&format!("encrypt: {{ require: '*', certificates: {:?} }}", pia.certificate)));
    let queued = submit_entity(&relay, ANN, "x", &with_text).await.queued.unwrap();
    let sent = relay.deliver(&queued).await.0.remove(0).content;
    assert!(!sent.contains("secret") && judges.decrypt(&sent, &pia).unwrap().contains("secret"));
}

#[tokio::test]
async fn asking_for_more_never_fails_where_asking_for_less_encrypts() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    judges.openpgp_key(MAX);
    let max = judges.gpg(&format!("--export {MAX}"), "");
    let keys = format!("certificates: {:?}, openpgpKeys: {max:?}", Identity::new(PIA).certificate);
    let rule = "---\nkind: Content\nname: sealed\nto: '@partner.example'\nencrypted: [smime, openpgp]";
    for (setting, more, subject) in
        [("prefer", "", "x"), ("prefer", "", "[secure]"), ("require", "", "x"), ("prefer", rule, "x")]
    {
        relay.apply_yaml(&site(&format!("encrypt: {{ {setting}: '*', separately: true, {keys} }}\n{more}")));
        let sent = send(&relay, &[PIA, MAX], &format!("Subject: {subject}")).await.unwrap();
        let formats = [PIA, MAX].map(|to| sent[to].1.encryption.clone().unwrap().format);
        assert_eq!(formats, ["smime", "openpgp"], "{setting} {more} {subject}");
    }

    // A route divides the recipients of one domain as well.
    let route =
        format!("kind: Flow\nname: hub\nrules: [{{ name: r, listener: submission, to: {MAX}, route: hub.example }}]");
    relay.apply_yaml(&site(&format!("encrypt: {{ prefer: '*', {keys} }}\n---\n{route}")));
    let queued = submit(&relay, &[PIA, MAX], "Subject: [secure]").await.queued.unwrap();
    assert_eq!(clear_and_stopped(&relay, &queued).await, (Vec::new(), Vec::new()));

    // Only the sender's document has the key, and it asks for less than the author's.
    let host = format!("kind: Protection\nname: host.example\nencrypt: {{ prefer: '*', {keys} }}");
    relay.apply_yaml(&site(&format!("encrypt: {{ require: '*' }}\n---\n{host}")));
    let content = format!("From: {ANN}\r\n\r\nsecret\r\n");
    let replies =
        Box::pin(relay.send(accept::tests::submitter(), "it@host.example", &[(PIA.to_owned(), "")], &content)).await;
    assert_eq!(clear_and_stopped(&relay, &replies.queued.unwrap()).await, (Vec::new(), Vec::new()));
}

#[tokio::test]
async fn a_required_signature_is_made_around_ciphertext_and_rules_out_pickup() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let [ann, pia] = [ANN, PIA].map(Identity::new);
    let encrypted = judges.encrypt("\r\nsecret\r\n", &[&pia]);
    relay.apply_yaml(&site(&format!("{}encrypt: {{ require: '*', otherwise: pickup }}", ann.sign_field())));
    let queued = submit_entity(&relay, ANN, "[sign]", &encrypted).await.queued.unwrap();
    let sent = relay.deliver(&queued).await.0.remove(0).content;
    assert!(judges.verifies(&sent, &ann) && sealane_content::is_encrypted(sent.as_bytes()));
    let refusal = submit(&relay, &[PIA], "Subject: [sign]").await.end.unwrap();
    assert!(refusal.code == 550 && refusal.text.contains("not kept for pick-up"), "{refusal}");

    // An older release has accepted such mail, and it is picked up as that release has promised.
    let mut older = submit(&relay, &[PIA], "Subject: x").await.queued.unwrap();
    plan_of(&mut older).asked_signature = true;
    assert!(relay.deliver(&older).await.1[0].1.reply.text.starts_with("pick-up"));

    relay.apply_yaml(&site(&format!(
        "sign: {{ when: asked }}\n---\nkind: UserKey\nname: {BOB}\nsmime: {}",
        Identity::new(BOB).entry()
    )));
    assert_eq!(submit_entity(&relay, ANN, "[sign]", &encrypted).await.end.unwrap().code, 550);
}

#[tokio::test]
async fn no_signature_is_made_inside_encryption_of_another_format() {
    let relay = Relay::start(|_| {}).await;
    let judges = Judges::new();
    let _fingerprints = [ANN, PIA].map(|address| judges.openpgp_key(address));
    let openpgp = format!("openpgp: {{ key: {:?} }}", judges.gpg(&format!("--export-secret-keys {ANN}"), ""));
    let smime = format!("smime: {}", Identity::new(ANN).entry());
    let certificate = format!("certificates: {:?}", Identity::new(PIA).certificate);
    let key = format!("openpgpKeys: {:?}", judges.gpg(&format!("--export {PIA}"), ""));
    let with = |own: &str, partner: &str| site(&format!("sign: {{ {own} }}\nencrypt: {{ prefer: '*', {partner} }}"));
    let record = async |queued: &Queued| relay.deliver(queued).await.0.pop().map(|mut left| left.handling.remove(0));
    for (own, partner) in [(&openpgp, &certificate), (&smime, &key)] {
        // The first is accepted while the recipient has no key, and the second while the author has both.
        relay.apply_yaml(&with(own, ""));
        let mut early = submit(&relay, &[PIA], "Subject: x").await.queued.unwrap();
        relay.apply_yaml(&with(&format!("{openpgp}, {smime}"), partner));
        let promised = submit(&relay, &[PIA], "Subject: x").await.queued.unwrap();
        relay.apply_yaml(&with(own, partner));
        for queued in [&early, &submit(&relay, &[PIA], "Subject: x").await.queued.unwrap()] {
            let record = record(queued).await.unwrap();
            assert!(record.encryption.is_some() && record.no_signature() == Omission::OtherFormat, "{record:?}");
        }
        assert_eq!(record(&promised).await, None);
        assert_eq!(in_clear(&relay, &[PIA], "Subject: [sign]").await, Err(550));
        plan_of(&mut early).checkable_signature = None;
        assert!(record(&early).await.unwrap().signature.is_some(), "mail of an older release");
    }
}

#[tokio::test]
async fn a_member_of_a_group_is_owed_the_same_while_the_directory_is_down() {
    let relay = Relay::start(|_| {}).await;
    let board = "board@law.example";
    let pat = "pat@far.example";
    for (member, is_copied) in [(BOB, true), (MAX, true), (PIA, false)] {
        let (to, copy) = if is_copied { (vec![pat], member) } else { (vec![pat, member], board) };
        let policy = |recipients: &str| {
            format!(
                "{}kind: Domain\nname: law.example\nrecipients: {recipients}\n---\n\
                 kind: Submitter\nname: alice\nnetworks: 192.0.2.1\nsenders: '*'\n---\n\
                 kind: Flow\nname: f\nrules: [{{ name: r, listener: submission, copyTo: [{copy}, {board}] }}]\n---\n\
                 kind: Protection\nname: law.example\nencrypt: {{ require: {board}, lookUp: false, certificates: {:?} }}",
                DIRECTORY.replace("dc=law", &format!("dc={}", &member[..3])),
                Identity::new(member).certificate
            )
        };
        relay.apply_yaml(&policy("{ directory: corp }"));
        let queued = submit(&relay, &to, "Subject: x").await.queued.unwrap();
        relay.list(BOB, &[BOB]);
        let (clear, stopped) = clear_and_stopped(&relay, &queued).await;
        assert!(clear == [pat] && stopped.contains(&member.to_owned()), "{clear:?} {stopped:?}");
        relay.list(board, &[member]);
        assert_eq!(clear_and_stopped(&relay, &queued).await, (vec![pat.to_owned()], Vec::new()));
        relay.apply_yaml(&policy("any"));
        let (clear, stopped) = clear_and_stopped(&relay, &queued).await;
        assert!(clear == [pat] && stopped.contains(&board.to_owned()), "{clear:?} {stopped:?}");
    }
}

#[tokio::test]
async fn a_copy_for_a_reply_address_is_not_sent() {
    let relay = Relay::start(|_| {}).await;
    let address = "reply=k3xq7w2m=home.example=pat@old.example";
    let rule = format!("kind: Flow\nname: copy\nrules: [{{ name: r, listener: submission, copyTo: '{address}' }}]");
    relay.apply_yaml(&format!("{SITE}\n---\n{rule}"));
    let queued = submit(&relay, &[PIA], "Subject: x").await.queued.unwrap();
    assert_eq!(clear_and_stopped(&relay, &queued).await, (vec![PIA.to_owned()], vec![address.to_owned()]));
}

#[tokio::test]
async fn our_results_field_claims_nothing_that_is_only_planned() {
    let relay = Relay::start(|_| {}).await;
    let [ann, pia] = [ANN, PIA].map(Identity::new);
    relay.apply_yaml(&site(&format!(
        "{}encrypt: {{ prefer: '*', certificates: {:?} }}\n---\n\
         kind: Content\nname: look\nsigned: smime\nencrypted: smime\notherwise: tag\ntrust: {{ rootsPem: {:?} }}",
        ann.sign_field(),
        pia.certificate,
        ann.certificate
    )));
    let mut queued = submit(&relay, &[PIA], "Subject: x").await.queued.unwrap();
    plan_of(&mut queued).unprotect(|_| true);
    relay.apply_yaml(SITE);
    let sent = relay.deliver(&queued).await.0.remove(0).content;
    assert!(sent.contains("secret") && !sent.contains("smime="), "{sent}");
}

#[tokio::test]
async fn only_ciphertext_and_the_stored_exceptions_pass_the_check() {
    let relay = Relay::start(|_| {}).await;
    let pia = Identity::new(PIA);
    let certificates = format!("{}{}", pia.certificate, Identity::new(BOB).certificate);
    let policy = relay.apply_yaml(&site(&format!("encrypt: {{ require: '*', certificates: {certificates:?} }}")));
    let queued = submit(&relay, &[PIA, BOB], "Subject: x").await.queued.unwrap();
    let ciphertext = Judges::new().encrypt("\r\nsecret\r\n", &[&pia]);
    let spared = v1::Handling { no_encryption: Omission::OwnMailbox.into(), ..Default::default() };
    for (number, content, record, expected) in [
        (0, Some(ciphertext.as_str()), None, true),
        (0, Some(&*format!("{ciphertext}secret.\r\n")), None, false),
        (0, Some("\r\nsecret\r\n"), None, false),
        (0, None, None, false),
        (0, Some("\r\nsecret\r\n"), Some(&spared), false),
        (1, Some("\r\nsecret\r\n"), Some(&spared), true),
        (1, Some("\r\nsecret\r\n"), None, false),
    ] {
        let lease = queued.lease(queued.enqueue.envelope.as_ref().unwrap(), &[number]);
        let records = Vec::from_iter(record.cloned());
        let checked = relay.delivery.protector().check_leaving(
            &policy,
            lease.key.id,
            &lease.mail(),
            content.map(str::as_bytes),
            &records,
        );
        assert_eq!(checked.map_err(|failure| failure.is_permanent), expected.then_some(()).ok_or(false), "{content:?}");
    }
    assert_eq!(relay.delivery.protector().bugs(), 5);
}

/// Runs itself again as the mutant whose table always answers "in clear".
#[tokio::test]
async fn with_the_table_forced_to_in_clear_nothing_that_has_to_be_encrypted_leaves() {
    if !mutant!(SendsRequiredUnencrypted) {
        let name = "tests::required::with_the_table_forced_to_in_clear_nothing_that_has_to_be_encrypted_leaves";
        let mut test = std::process::Command::new(std::env::current_exe().unwrap());
        let output = test.args(["--exact", name]).env("SEALANE_MUTANT", "M29").output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        return assert!(text.contains("1 passed"), "{text}");
    }
    let relay = Relay::start(|_| {}).await;
    let keys = format!("certificates: {:?}", Identity::new(PIA).certificate);
    let with = |setting: &str| site(&format!("encrypt: {{ {setting}: '*', {keys} }}"));
    let cases = [
        (with("require"), "x", with("require"), false),
        (with("require"), "x", SITE.to_owned(), false),
        (with("prefer"), "x", with("require"), false),
        (with("prefer"), "[secure]", with("prefer"), true),
        (with("prefer"), "[secure]", SITE.to_owned(), true),
    ];
    for (count, (before, subject, after, is_unprotected)) in (1..).zip(cases) {
        relay.apply_yaml(&before);
        let mut queued = submit(&relay, &[PIA], &format!("Subject: {subject}")).await.queued.unwrap();
        plan_of(&mut queued).unprotect(|_| is_unprotected);
        relay.apply_yaml(&after);
        let (leaving, others) = relay.deliver(&queued).await;
        assert!(leaving.is_empty() && others[0].1.kind == crate::queue::lease::OutcomeKind::Deferred, "case {count}");
        assert_eq!(relay.delivery.protector().bugs(), count);
    }
    relay.apply_yaml(&with("prefer"));
    assert_eq!(in_clear(&relay, &[PIA], "Subject: x").await.unwrap(), "pia", "the table is forced");
}
