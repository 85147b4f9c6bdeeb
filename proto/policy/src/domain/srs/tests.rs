use super::*;
use crate::{
    ListenerRole,
    domain::tests::{documents, explained, inbound_at, mailbox},
    hide_private_keys, to_yaml,
};

const DAY: u64 = 86_400_000;
const NOW: u64 = 20_000 * DAY + 5;

const POLICY: &[&str] = &[
    "kind: Domain, name: a.example, srs: true, recipients: [ann], \
     aliases: { team: [ann@a.example, bob@far.example], '*': ann@a.example }",
    "kind: Domain, name: plain.example, recipients: [ann], \
     aliases: { out: bob@far.example, via: team@a.example, both: [ann@a.example, bob@far.example] }",
    "kind: Domain, name: old.example, aliasOf: a.example",
    "kind: Submitter, name: exchange, networks: 10.0.0.1, listener: mx, forwards: true, \
     senders: ['@plain.example', '@a.example']",
];

fn with_secret(byte: u8) -> PolicySnapshot {
    let mut all = documents(POLICY);
    assert!(complete_address_secrets(&mut all, &[], || [byte; 32]));
    PolicySnapshot::new(1, all).unwrap()
}

fn rewritten(policy: &PolicySnapshot, sender: &str) -> String {
    let address = policy.domains().srs_sender("a.example", &mailbox(sender), NOW);
    address.unwrap().to_string()
}

#[test]
fn the_address_has_the_known_format_and_does_not_change_between_versions() {
    // The hash is from Python's hmac and base64, and the timestamp from Mail::SRS.
    let policy = with_secret(1);
    let srs0 = rewritten(&policy, "Eve@origin.example");
    assert_eq!(srs0, "SRS0=XIWDSGCS=RA=origin.example=Eve@a.example");
    for forwarded in [
        "SRS0=Ab+d=2X=origin.example=eve@first.example",
        "SRS1=xyzw=first.example==Ab+d=2X=origin.example=eve@second.example",
    ] {
        let expected = "SRS1=RAX6BEGOYU=first.example==Ab+d=2X=origin.example=eve@a.example";
        assert_eq!(rewritten(&policy, forwarded), expected);
    }
}

#[test]
fn a_bounce_returns_to_the_sender_in_any_letter_case() {
    let policy = with_secret(1);
    for sender in [
        "Eve@origin.example",
        "list+bob=far.example@origin.example",
        "\"a b@c\"@origin.example",
        "a%b@origin.example",
        "jürgen@xn--bcher-kva.example",
        "srs1=malformed@origin.example",
        "SRS0+x=y@first.example",
    ] {
        let address = rewritten(&policy, sender);
        assert_eq!(inbound_at(&policy, &address, NOW), sender);
        for changed in [address.to_lowercase(), address.to_uppercase()] {
            let returned = inbound_at(&policy, &changed, NOW);
            assert_eq!(returned.to_lowercase(), sender.to_lowercase());
        }
    }
}

#[test]
fn an_address_expires_after_21_days_and_never_returns() {
    let policy = with_secret(1);
    for sender in ["eve@origin.example", "SRS0=x@first.example"] {
        let address = rewritten(&policy, sender);
        for (now, expected) in [
            (NOW - 2 * DAY, "5.1.1"),
            (NOW - DAY, sender),
            (NOW + 21 * DAY, sender),
            (NOW + 22 * DAY, "5.1.1"),
            (NOW + 1024 * DAY, "5.1.1"),
        ] {
            assert_eq!(inbound_at(&policy, &address, now), expected, "{now}");
        }
    }
}

#[test]
fn a_forged_address_is_refused_in_spite_of_a_catch_all() {
    let policy = with_secret(1);
    let good = rewritten(&policy, "bob@origin.com");
    let hash = good.split('=').nth(1).unwrap();
    for forged in [
        good.replace("=bob", "=eve"),
        good.replace("origin.com=bob", "origin.co=mbob"),
        good.replace(hash, ""),
        good.replace(hash, &hash[..4]),
        good.replace("=bob@a.", "=eve@old."),
        rewritten(&with_secret(2), "bob@origin.com"),
        "SRS0=@a.example".to_owned(),
        "SRS1=first.example==x@a.example".to_owned(),
        "SRS1=äö=first.example==x@a.example".to_owned(),
    ] {
        for role in [ListenerRole::Mx, ListenerRole::Submission] {
            let refused = policy.admit_recipient(role, &mailbox(&forged), NOW);
            assert_eq!(refused.unwrap_err().code, 550, "{forged}");
        }
    }
}

#[test]
fn no_changed_byte_leads_to_another_mailbox() {
    let policy = with_secret(1);
    for sender in ["eve@origin.example", "SRS0=x@first.example"] {
        let good = rewritten(&policy, sender);
        for at in 0..good.find('@').unwrap() {
            for other in ["", "=", "0", "1", "A", ".", "%"] {
                let changed = format!("{}{other}{}", &good[..at], &good[at + 1..]);
                let found = inbound_at(&policy, &changed, NOW);
                let harmless = [sender, "ann@a.example", "5.1.1", "5.7.1"];
                assert!(harmless.contains(&found.as_str()), "{changed}: {found}");
            }
        }
    }
}

#[test]
fn an_srs1_sender_cannot_choose_an_internal_host_or_an_unknown_local_mailbox() {
    let policy = with_secret(1);
    for (sender, expected) in [
        ("SRS1=h=plain.example==x%y@evil.example", "5.1.1"),
        ("SRS1=h=a.example==h=TT=victim.example=x@evil.example", "5.1.1"),
        ("SRS1=h=localhost==x@evil.example", "SRS1=h=localhost==x@evil.example"),
    ] {
        let address = rewritten(&policy, sender);
        assert_eq!(inbound_at(&policy, &address, NOW), expected, "{address}");
    }
}

#[test]
fn mail_that_passed_us_twice_still_returns() {
    let policy = with_secret(1);
    let first = rewritten(&policy, "eve@origin.example");
    let opaque = &first["SRS0".len()..first.find('@').unwrap()];
    let second = rewritten(&policy, &format!("SRS1=h=a.example={opaque}@far.example"));
    assert_eq!(inbound_at(&policy, &second, NOW), "eve@origin.example");
    // Our own DSN to such a sender expands it in the same way.
    let readers = policy.domains().mailboxes(&mailbox(&second)).unwrap();
    assert_eq!(readers, [mailbox("eve@origin.example")]);
}

#[test]
fn a_sender_that_does_not_fit_is_not_rewritten() {
    let policy = with_secret(1);
    let long = |bytes| format!("{}@origin.example", "x".repeat(bytes));
    assert_eq!(rewritten(&policy, &long(212)).len(), 254);
    for sender in [long(213), "a@[192.0.2.1]".into(), "a@localhost".into()] {
        let result = policy.domains().srs_sender("a.example", &mailbox(&sender), NOW);
        assert_eq!(result, Err(NotRewritten::UnfitSender), "{sender}");
    }
}

#[test]
fn without_its_secret_a_domain_neither_makes_nor_accepts_addresses() {
    let policy = PolicySnapshot::new(1, documents(POLICY)).unwrap();
    let sender = mailbox("eve@origin.example");
    let made = policy.domains().srs_sender("a.example", &sender, NOW);
    assert_eq!(made, Err(NotRewritten::NoSecret));
    let guessed = address::rewrite(&sender, "a.example", "", NOW).unwrap();
    assert_eq!(inbound_at(&policy, guessed.as_given(), NOW), "5.1.1");
    // `policy explain` has no secret either, and says what it leaves open.
    let output = explained(&policy, "", "", guessed.as_given());
    assert_eq!(output.decided_by.to_string(), "Domain/a.example: srs");
    assert_eq!(output.not_asked, ["the hash and the age of the SRS address"]);
    assert_eq!(output.deliveries[0].mailbox, "eve@origin.example");
}

#[test]
fn only_an_outsiders_mail_to_other_sites_is_rewritten() {
    let policy = with_secret(1);
    let eve = "eve@origin.example";
    let ours = Some("a.example");
    let cases: [(_, _, _, &[_]); 9] = [
        ("", eve, "team@a.example", &[None, ours]),
        ("", eve, "team@old.example", &[None, ours]),
        ("", eve, "via@plain.example", &[None, ours]),
        ("", eve, "out@plain.example", &[None]),
        ("", eve, "both@plain.example", &[None, None]),
        ("", "", "team@a.example", &[None, None]),
        ("", "ann@plain.example", "team@a.example", &[None, None]),
        ("10.0.0.1", eve, "bob@far.example", &[ours]),
        ("10.0.0.1", "ann@a.example", "bob@far.example", &[None]),
    ];
    for (client, from, to, expected) in cases {
        let output = explained(&policy, client, from, to);
        let domains = output.deliveries.iter().map(|d| d.srs_domain.as_deref());
        assert_eq!(domains.collect::<Vec<_>>(), expected, "{output}");
    }
}

#[test]
fn the_secret_is_made_once_then_kept_and_never_shown() {
    let mut stored = documents(POLICY);
    complete_address_secrets(&mut stored, &[], || [0xab; 32]);
    assert!(!format!("{stored:?}{}", to_yaml(&stored)).contains("abab"));
    let mut shown = stored.clone();
    shown.iter_mut().for_each(hide_private_keys);
    assert_eq!(shown, documents(POLICY));
    assert!(complete_address_secrets(&mut shown, &stored, || [2; 32]));
    assert_eq!(shown, stored);
    assert!(!complete_address_secrets(&mut shown, &[], || [2; 32]));
}

#[test]
fn mail_to_an_srs_address_keeps_its_sender() {
    let policy = with_secret(1);
    let to = mailbox(&rewritten(&policy, "eve@origin.example"));
    let victim = ReversePath::parse("victim@far.example").unwrap();
    for submitter in [None, Some("exchange")] {
        assert_eq!(policy.srs_domain(submitter, &victim, &to), None);
    }
}

#[test]
fn a_directory_behind_an_alias_domain_forwards_with_srs() {
    let all = documents(&[
        "kind: Domain, name: a.example, srs: true, recipients: { directory: corp }",
        "kind: Domain, name: old.example, aliasOf: a.example",
    ]);
    let policy = PolicySnapshot::new(1, all).unwrap();
    let eve = ReversePath::parse("eve@origin.example").unwrap();
    let domain = policy.srs_domain(None, &eve, &mailbox("staff@old.example"));
    assert_eq!(domain.unwrap().as_str(), "a.example");
}
