//! Tests of how a message is protected at delivery, when keys and permissions may have changed
//! since it was accepted.
use super::{DiscoveredKeys, Lookup, MessageFacts, OutboundMessage, ProtectionFailure, RecipientKeys};
use crate::tests::fakes;
use sealane_content::{ContentFormat, Recipients, SigningKey, encrypt, sign};
use sealane_policy::{Entitlements, FinalRecipient, Mail, PolicySnapshot};
use sealane_types::{Mailbox, ReversePath};

const CLERK: &str = "clerk@law.example";
const CLERKS_KEY: &str = include_str!("../../../proto/mail/content/src/tests/openpgp/clerk.asc");
const PLAIN: &[u8] = b"From: ann@shop.example\r\nTo: clerk@law.example\r\n\r\nDear clerk\r\n";
/// A day in 2033, in seconds since the Unix epoch. `END` is the expiry of the certificates,
/// 2040-01-01.
const NOW: u64 = 2_000_000_000;
const END: u64 = 2_208_988_800;

/// A certificate from 2020 to [`END`], and its key.
fn person(address: &str) -> (String, String) {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::default();
    parameters.subject_alt_names = vec![rcgen::SanType::Rfc822Name(address.try_into().unwrap())];
    parameters.not_before = rcgen::date_time_ymd(2020, 1, 1);
    parameters.not_after = rcgen::date_time_ymd(2040, 1, 1);
    let certificate = parameters.self_signed(&key).unwrap();
    (certificate.pem(), key.serialize_pem())
}

/// `protection` and `rule` are fields of the Protection of shop.example and of a Content document.
fn policy(protection: &str, rule: &str) -> PolicySnapshot {
    let mut yaml = format!(
        "kind: Submitter\nname: shop\nnetworks: 10.0.0.1\nsenders: ann@shop.example\n---\n\
         kind: Domain\nname: shop.example\naliases: {{lawyer: [{CLERK}]}}\n---\n\
         kind: Protection\nname: shop.example\n{protection}\n"
    );
    if !rule.is_empty() {
        yaml += &format!("---\nkind: Content\nname: court\n{rule}\n");
    }
    let documents = sealane_policy::parse_yaml(&yaml, "t", &mut || [9; 16]).unwrap();
    PolicySnapshot::new(1, documents.iter().map(|d| d.wire().clone())).unwrap()
}

/// Returns the formats in which a message to the clerk is signed and encrypted at delivery.
fn leaves(
    policy: &PolicySnapshot,
    message: &[u8],
    orcpt: &str,
    known: &DiscoveredKeys,
    now: u64,
) -> Result<(Option<ContentFormat>, Option<ContentFormat>), ProtectionFailure> {
    let to = FinalRecipient::new(0, Mailbox::parse(CLERK).unwrap(), orcpt);
    let from = ReversePath::parse("ann@shop.example").unwrap();
    let outbound = OutboundMessage::new(policy, &Mail::new("shop", &from, vec![to])).unwrap();
    let protector = fakes::protector(None);
    let plan = protector.plan(policy, &outbound, &MessageFacts::of(message), known, now)?;
    protector.make(policy, &plan, message.to_vec(), now)?;
    Ok((plan.sign, plan.encryption.as_ref().map(RecipientKeys::kind)))
}

fn assert_trouble(failure: &ProtectionFailure, class: u8, words: &str) {
    assert_eq!(failure.status(), (class, 7, 5), "{failure:?}");
    assert!(failure.text.contains(words), "{failure:?}");
}

#[test]
fn prefer_is_require_where_a_rule_demands_encryption() {
    let (certificate, _) = person(CLERK);
    let given = format!("encrypt: {{prefer: '*', certificates: {certificate:?}}}");
    let looked_up = "encrypt: {prefer: '*'}";
    let alias = "rfc822;lawyer@shop.example";
    let outsider = "rfc822;x@b.example";
    for (rule, orcpt, is_required) in [
        ("to: '@law.example'", "", true),
        ("otherwise: hold", "", true),
        ("to: lawyer@shop.example", alias, true),
        ("otherwise: tag", "", false),
        ("to: '@b.example'", "", false),
        ("to: '@b.example'", outsider, false),
    ] {
        let rule = format!("encrypted: smime\n{rule}");
        let send = |protection: &str, known: DiscoveredKeys, now| {
            leaves(&policy(protection, &rule), PLAIN, orcpt, &known, now)
        };
        let valid = send(&given, DiscoveredKeys::default(), NOW);
        assert_eq!(valid, Ok((None, Some(ContentFormat::Smime))), "{rule}");
        let expired = send(&given, DiscoveredKeys::default(), END + 1);
        let unknown = send(looked_up, DiscoveredKeys::failed(CLERK), NOW);
        for (outcome, class) in [(expired, 5), (unknown, 4)] {
            if is_required {
                assert_trouble(&outcome.unwrap_err(), class, "Content rule court: mail to");
            } else {
                assert_eq!(outcome, Ok((None, None)), "{rule}");
            }
        }
    }
}

#[test]
fn a_rule_for_a_group_of_a_directory_applies_to_its_members() {
    let served = "---\nkind: Domain\nname: ad.example\nrecipients: { directory: corp }";
    let policy = policy(&format!("encrypt: {{require: board@ad.example}}\n{served}"), "");
    let to = FinalRecipient::new(0, Mailbox::parse(CLERK).unwrap(), "rfc822;Board@ad.example");
    let from = ReversePath::parse("ann@shop.example").unwrap();
    let mail = Mail::new("shop", &from, vec![to]);
    assert!(OutboundMessage::new(&policy, &mail).is_some());
}

#[test]
fn the_relay_encrypts_only_in_a_way_that_the_rule_takes() {
    let (certificate, _) = person(CLERK);
    let send = |more: &str| {
        let protection = format!("encrypt: {{prefer: '*', certificates: {certificate:?}{more}}}");
        let policy = policy(&protection, "encrypted: openpgp");
        leaves(&policy, PLAIN, "", &DiscoveredKeys::default(), NOW)
    };
    let both = send(&format!(", openpgpKeys: {CLERKS_KEY:?}"));
    assert_eq!(both, Ok((None, Some(ContentFormat::Openpgp))));
    assert_trouble(&send("").unwrap_err(), 5, "a kind that rule court takes");
}

#[test]
fn what_its_sender_encrypted_needs_no_key_at_the_relay() {
    let clerk = person(CLERK).0;
    let (certificate, key) = person("ann@shop.example");
    let clerk = Recipients::from_pem(clerk.as_bytes()).unwrap();
    let key = SigningKey::from_pem(certificate.as_bytes(), key.as_bytes()).unwrap();
    let policy = policy("encrypt: {prefer: '*'}", "encrypted: smime");
    let send = |message: &[u8]| leaves(&policy, message, "", &DiscoveredKeys::default(), NOW);
    let encrypted = encrypt(PLAIN, &[clerk.find(CLERK, NOW).unwrap()]).unwrap();
    let signed = |message: &[u8]| sign(message, &key, NOW).unwrap();
    assert_eq!(send(&encrypted), Ok((None, None)));
    assert_eq!(send(&signed(&encrypted)), Ok((None, None)));
    assert!(send(&signed(PLAIN)).is_err());
}

#[test]
fn mail_that_the_relay_may_not_sign_is_deferred_where_a_rule_rejects_it() {
    let (certificate, key) = person("ann@shop.example");
    let protection = format!("sign: {{smime: {{certificate: {certificate:?}, key: {key:?}}}}}");
    let send = |message: &[u8], otherwise: &str| {
        let rule = format!("signed: smime\notherwise: {otherwise}\ntrust: {{rootsPem: {certificate:?}}}");
        let policy = policy(&protection, &rule);
        leaves(&policy, message, "", &DiscoveredKeys::default(), NOW)
    };
    assert_eq!(send(PLAIN, "reject"), Ok((Some(ContentFormat::Smime), None)));
    let foreign = b"From: ceo@shop.example\r\n\r\nDear clerk\r\n";
    let waits = send(foreign, "reject").unwrap_err();
    assert_trouble(&waits, 4, "mail to clerk@law.example has to be signed");
    assert_eq!(send(foreign, "hold"), Ok((None, None)), "it was released");
}

#[test]
fn a_certificate_signs_only_while_it_is_valid() {
    let (certificate, key) = person("ann@shop.example");
    let protection = format!("sign: {{smime: {{certificate: {certificate:?}, key: {key:?}}}}}");
    let policy = policy(&protection, "");
    let send = |message: &[u8], now| leaves(&policy, message, "", &DiscoveredKeys::default(), now);
    assert_eq!(send(PLAIN, END), Ok((Some(ContentFormat::Smime), None)));
    for (now, why) in [(END + 1, "expired on 2040-01-01"), (0, "is not valid before 2020-01-01")] {
        let words = format!("the certificate of ann@shop.example {why}");
        assert_trouble(&send(PLAIN, now).unwrap_err(), 4, &words);
    }
    let foreign = b"From: ceo@shop.example\r\n\r\nDear clerk\r\n";
    assert_eq!(send(foreign, END + 1), Ok((None, None)), "it is not signed");
}

#[test]
fn no_spelling_of_sender_or_recipient_lets_required_mail_leave_in_clear() {
    let yaml = "kind: Submitter\nname: shop\nnetworks: 10.0.0.1\nsenders: ['@a.example', '@b.example', '@c.example']\n\
                ---\nkind: Domain\nname: b.example\naliases: {bank: [teller@bank.example], top: [bank@b.example]}\n\
                ---\nkind: Protection\nname: a.example\nencrypt: {require: nobody@court.example}\n---\n\
                kind: Protection\nname: b.example\nencrypt: {require: [judge@court.example, bank@b.example]}\n";
    let documents = sealane_policy::parse_yaml(yaml, "t", &mut || [9; 16]).unwrap();
    let policy = PolicySnapshot::new(1, documents.iter().map(|d| d.wire().clone())).unwrap();
    let protector = fakes::protector(None);
    for from in ["ann@b.example", "\"Ann\"@B.example.", ""] {
        for (mailbox, orcpt, is_required) in [
            ("judge@court.example", "", true),
            ("\"Judge\"@court.example", "", true),
            ("teller@bank.example", "rfc822;top@b.example", true),
            ("teller@bank.example", "", false),
            ("clerk@court.example", "rfc822;bank@b.example", false),
        ] {
            let to = FinalRecipient::new(0, Mailbox::parse(mailbox).unwrap(), orcpt);
            let from = ReversePath::parse(from).unwrap();
            let outbound = OutboundMessage::new(&policy, &Mail::new("shop", &from, vec![to]));
            assert_eq!(outbound.is_some(), is_required, "{from} {mailbox} {orcpt}");
            if let Some(outbound) = outbound {
                let plan =
                    protector.plan(&policy, &outbound, &MessageFacts::of(PLAIN), &DiscoveredKeys::default(), NOW);
                assert_trouble(&plan.unwrap_err(), 5, "has to be encrypted");
            }
        }
    }
}

#[test]
fn a_given_key_is_found_for_every_spelling_of_its_mailbox() {
    let (certificate, _) = person(CLERK);
    let served = "---\nkind: Domain\nname: law.example\nrecipientDelimiter: '+'";
    let from = ReversePath::parse("ann@shop.example").unwrap();
    for (keys, kind) in [
        (format!("certificates: {certificate:?}"), ContentFormat::Smime),
        (format!("openpgpKeys: {CLERKS_KEY:?}"), ContentFormat::Openpgp),
    ] {
        let policy = policy(&format!("encrypt: {{prefer: '*', {keys}}}\n{served}"), "");
        // Use a new protector: it caches keys by policy revision, which is the same for both
        // policies.
        let protector = fakes::protector(None);
        for (to, expected) in
            [("\"Clerk\"@law.example", Some(kind)), ("clerk+x@law.example", Some(kind)), ("clerks@law.example", None)]
        {
            let recipient = FinalRecipient::new(0, Mailbox::parse(to).unwrap(), "");
            let outbound = OutboundMessage::new(&policy, &Mail::new("shop", &from, vec![recipient])).unwrap();
            let plan = protector.plan(&policy, &outbound, &MessageFacts::of(PLAIN), &DiscoveredKeys::default(), NOW);
            assert_eq!(plan.unwrap().encryption.map(|e| e.kind()), expected, "{to}");
        }
    }
}

#[tokio::test]
async fn a_published_key_is_found_for_every_spelling_of_its_mailbox() {
    let from = ReversePath::parse("ann@shop.example").unwrap();
    let owner = Mailbox::parse(CLERK).unwrap();
    for (to, has_delimiter, is_found) in [
        (CLERK, false, true),
        ("\"clerk\"@law.example", false, true),
        ("Clerk@LAW.example.", false, true),
        ("\"Clerk+x y\"@law.example", true, true),
        ("clerk+x+y@law.example", true, true),
        // In a domain that we do not serve, this spelling may be a different mailbox.
        ("clerk+x@law.example", false, false),
        ("clerks@law.example", true, false),
    ] {
        let mut documents = "encrypt: {prefer: '*'}".to_owned();
        if has_delimiter {
            documents += "\n---\nkind: Domain\nname: law.example\nrecipientDelimiter: '+'";
        }
        let policy = policy(&documents, "");
        let protector = fakes::protector(None);
        let recipient = FinalRecipient::new(0, Mailbox::parse(to).unwrap(), "");
        let mut messages = [OutboundMessage::new(&policy, &Mail::new("shop", &from, vec![recipient])).unwrap()];
        let known = protector.look_up(&policy, &mut messages, Lookup::Delivery).await;
        let known = known.with_published(&owner, CLERKS_KEY.as_bytes());
        let plan = protector.plan(&policy, &messages[0], &MessageFacts::of(PLAIN), &known, NOW);
        assert_eq!(plan.unwrap().encryption.is_some(), is_found, "{to}");
    }
}

/// Returns `sign` with a list of these people's keys.
fn users(people: &[&(String, String)]) -> String {
    let entry = |(certificate, key): &&(String, String)| format!("{{certificate: {certificate:?}, key: {key:?}}}");
    let entries: Vec<String> = people.iter().map(entry).collect();
    format!("sign: {{smime: [{}]}}", entries.join(", "))
}

#[test]
fn the_canonical_from_address_chooses_the_certificate() {
    let ann = person("Ann@shop.example");
    let bob = person("bob@shop.example");
    let send = |protection: &str, from: &str| {
        let message = format!("From: {from}\r\n\r\nDear clerk\r\n");
        leaves(&policy(protection, ""), message.as_bytes(), "", &DiscoveredKeys::default(), NOW)
    };
    let both = users(&[&bob, &ann]);
    for from in ["ann@shop.example", "\"ANN\"@Shop.example", "Lee, Ann <ann@shop.example>"] {
        assert_eq!(send(&both, from), Ok((Some(ContentFormat::Smime), None)), "{from}");
    }
    // The submitter may send only as Ann.
    assert_eq!(send(&both, "bob@shop.example"), Ok((None, None)));
    assert_eq!(send(&users(&[&bob]), "ann@shop.example"), Ok((None, None)));
}

#[test]
fn an_ambiguous_from_is_refused_only_where_the_domain_signs() {
    let signs = users(&[&person("ann@shop.example")]);
    for from in [
        "ann@shop.example, bob@shop.example",
        "Ann :-( <ann@shop.example>",
        "ann@shop.example\r\nFrom: ann@shop.example",
    ] {
        let message = format!("From: {from}\r\n\r\nDear clerk\r\n");
        let send =
            |protection: &str| leaves(&policy(protection, ""), message.as_bytes(), "", &DiscoveredKeys::default(), NOW);
        assert_trouble(&send(&signs).unwrap_err(), 5, "cannot be signed, because");
        assert_eq!(send("encrypt: {prefer: '*'}"), Ok((None, None)), "{from}");
    }
}

#[test]
fn the_key_of_a_user_decrypts_for_nobody_else() {
    let [ann, eve, team] = ["ann", "eve", "team"].map(|name| person(&format!("{name}@shop.example")));
    let yaml = format!(
        "kind: Domain\nname: shop.example\nrecipientDelimiter: '+'\naliases: {{team: [ann@shop.example]}}\n---\n\
         kind: Protection\nname: shop.example\ndecrypt: true\n{}\n",
        users(&[&ann, &eve, &team])
    );
    let documents = sealane_policy::parse_yaml(&yaml, "t", &mut || [9; 16]).unwrap();
    let policy = PolicySnapshot::new(1, documents.iter().map(|d| d.wire().clone())).unwrap();
    let known = Recipients::from_pem(format!("{}{}", ann.0, team.0).as_bytes()).unwrap();
    let protector = fakes::protector(None);
    for (owner, mailboxes, named, expected) in [
        ("ann", &["ann"][..], "ann", true),
        ("ann", &["Ann+x"], "ann+x", true),
        ("team", &["ann"], "team", true),
        ("ann", &["eve"], "eve", false),
        ("ann", &["ann", "eve"], "ann", false),
        // A client may write any address into ORCPT.
        ("ann", &["eve"], "ann", false),
        ("team", &["eve"], "team", false),
    ] {
        let certificate = known.find(&format!("{owner}@shop.example"), NOW).unwrap();
        let message = encrypt(PLAIN, &[certificate]).unwrap();
        let recipients = mailboxes.iter().map(|name| {
            let mailbox = Mailbox::parse(&format!("{name}@shop.example")).unwrap();
            FinalRecipient::new(0, mailbox, &format!("rfc822;{}@shop.example", named.replace('+', "+2B")))
        });
        let sender = ReversePath::NULL;
        let mail = Mail::new("", &sender, recipients.collect());
        let listed = protector.listed_keys(&policy, &message);
        let mut entitlements = Entitlements::new(&policy, &mail, false, &listed);
        for address in entitlements.open_addresses() {
            entitlements.expanded(&policy, &address, &policy.domains().mailboxes(&address).unwrap());
        }
        let opened = protector.decrypt(&policy, &entitlements, &message).unwrap().ok();
        assert_eq!(opened.is_some(), expected, "{owner} {mailboxes:?} {named}");
    }
}

#[test]
fn only_recipients_whose_missing_key_would_stop_the_message_pick_it_up() {
    let (certificate, _) = person(CLERK);
    let pickups = |fields: &str, rule: &str, known: DiscoveredKeys, now| {
        let protection = format!("encrypt: {{{fields}, certificates: {certificate:?}}}");
        let policy = policy(&protection, rule);
        let to = [CLERK, "bob@law.example", "eve@law.example"];
        let to = to.map(|to| FinalRecipient::new(0, Mailbox::parse(to).unwrap(), ""));
        let from = ReversePath::parse("ann@shop.example").unwrap();
        let outbound = OutboundMessage::new(&policy, &Mail::new("shop", &from, to.to_vec())).unwrap();
        let protector = fakes::protector(None);
        Vec::from_iter(protector.pickups(&policy, &outbound, None, &known, now))
    };
    let all = "require: '*', otherwise: pickup";
    for (fields, rule, now, expected) in [
        (all, "", NOW, &[1, 2][..]),
        (all, "", END + 1, &[0, 1, 2][..]),
        (all, "encrypted: smime\nto: bob@law.example", NOW, &[2][..]),
        ("require: '*'", "", NOW, &[][..]),
        ("require: bob@law.example, prefer: '*', otherwise: pickup", "", NOW, &[1][..]),
        // The clerk's copy is encrypted, and the others could not read it.
        ("require: clerk@law.example, otherwise: pickup", "", NOW, &[1, 2][..]),
    ] {
        let found = pickups(fields, rule, DiscoveredKeys::default(), now);
        assert_eq!(found, expected, "{fields} {rule}");
    }
    assert_eq!(pickups(all, "", DiscoveredKeys::failed("bob@law.example"), NOW), [2]);
}
