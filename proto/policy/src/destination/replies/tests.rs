use crate::{PolicySnapshot, parse_with_passwords, to_yaml};
use sealane_records::v1::{
    self, Outcome,
    reply::{Bounce, Origin, Scope, Stage},
};

const POLICY: &str = "\
kind: Destination
name: '*'
replies: [{ words: [one, two, three, four], cause: policy }]
---
kind: Destination
name: big
mx: .big.example
replies: [{ words: [one, two, three], cause: blocked, scope: source-address }]
---
kind: Destination
name: .example
replies: [{ code: [421, 45x], words: [one, two], cause: rate-limit, scope: sender }]
---
kind: Destination
name: b.example
replies:
  - { stage: [rcpt, unknown], code: 550, status: none, words: User  Unknown, cause: unknown-recipient, bounce: suppress }
  - { status: 5.2.x, words: 'gone*', unless: today, cause: unknown-recipient }
  - { code: 4xx, words: one, cause: greylisted }
";

fn snapshot(yaml: &str) -> PolicySnapshot {
    PolicySnapshot::new(1, parse_with_passwords(yaml, "t").unwrap().0).unwrap()
}

/// Returns the report of a reply within TLS, which has no enhanced status.
fn refused(stage: Stage, code: u32, text: &str) -> v1::RecipientReport {
    let outcome = match code {
        500.. => Outcome::Failed,
        _ => Outcome::Deferred,
    };
    v1::RecipientReport {
        outcome: outcome.into(),
        reply: Some(v1::Reply {
            code,
            text: text.into(),
            remote: "mx.big.example [192.0.2.1]:25".into(),
            origin: Origin::Host.into(),
            stage: stage.into(),
            ..Default::default()
        }),
        tls: Some(v1::TlsFacts::default()),
        ..Default::default()
    }
}

fn with(mut r: v1::RecipientReport, change: impl Fn(&mut v1::Reply)) -> v1::RecipientReport {
    change(r.reply.as_mut().unwrap());
    r
}

fn classified(policy: &str, domain: &str, all: Vec<v1::RecipientReport>) -> Vec<v1::Reply> {
    let mut report = v1::Report { destination: domain.into(), recipients: all, ..Default::default() };
    snapshot(policy).destinations().classify(&mut report);
    report.recipients.into_iter().map(|r| r.reply.unwrap()).collect()
}

fn built_in(r: v1::RecipientReport) -> v1::Reply {
    classified(POLICY, "other.test", vec![r]).remove(0)
}

#[test]
fn the_rules_of_the_most_specific_document_come_first() {
    let texts = ["one", "two", "three", "four", "five"];
    let all = texts.map(|text| refused(Stage::Rcpt, 450, text)).to_vec();
    let found = classified(POLICY, "B.example", all);
    let found: Vec<_> = found.iter().map(|r| (&*r.cause, r.scope())).collect();
    let expected = [
        ("greylisted", Scope::Recipient),
        ("rate-limit", Scope::Sender),
        ("blocked", Scope::SourceAddress),
        ("policy", Scope::Recipient),
        ("other", Scope::Recipient),
    ];
    assert_eq!(found, expected);
}

#[test]
fn a_bare_user_unknown_suppresses_only_by_an_operators_rule() {
    for (domain, expected) in [("b.example", Bounce::Suppress), ("c.example", Bounce::Permanent)] {
        let bare = refused(Stage::Rcpt, 550, "User unknown");
        assert_eq!(classified(POLICY, domain, vec![bare])[0].bounce(), expected);
    }
    let mut late = refused(Stage::Unspecified, 550, "User unknown").reply.unwrap();
    snapshot(POLICY).destinations().classify_late_bounce("b.example", &mut late);
    assert_eq!(late.bounce(), Bounce::Suppress);
}

#[test]
fn a_delivery_gets_no_verdict_and_a_deferral_no_permanent_one() {
    let mut r = refused(Stage::Rcpt, 552, "User unknown");
    r.set_outcome(Outcome::Deferred);
    assert_eq!(built_in(r.clone()).bounce(), Bounce::Transient);
    r.set_outcome(Outcome::Delivered);
    assert_eq!(Some(built_in(r.clone())), r.reply);
}

#[test]
fn neither_a_secret_reply_nor_a_local_error_meets_the_rules_of_the_policy() {
    let secret = with(refused(Stage::Unspecified, 451, "one virus"), |reply| {
        reply.enhanced = "4.6.0".into();
        reply.is_secret = true;
    });
    let local = with(refused(Stage::Unspecified, 0, "one"), |reply| {
        reply.set_origin(Origin::Relay);
        reply.cause = "forged".into();
    });
    for found in [secret, local].map(built_in) {
        assert_eq!((&*found.cause, found.scope()), ("local", Scope::Message));
    }
}

#[test]
fn without_a_stage_a_refusal_before_tls_is_the_hosts() {
    let later = refused(Stage::Unspecified, 450, "later");
    assert_eq!(built_in(later.clone()).scope(), Scope::Recipient);
    let before_tls = v1::RecipientReport { tls: None, ..later };
    assert_eq!(built_in(before_tls.clone()).scope(), Scope::Host);
    // A Unix socket never has TLS, and one full mailbox behind it must not pause its domain.
    let on_socket = with(before_tls, |reply| reply.remote = "unix:/run/lmtp".into());
    assert_eq!(built_in(on_socket).scope(), Scope::Recipient);
}

#[test]
fn without_a_stage_equal_replies_count_as_one() {
    for (stage, count, expected) in [
        (Stage::Unspecified, 1, Bounce::Suppress),
        (Stage::Unspecified, 2, Bounce::Transient),
        (Stage::Rcpt, 2, Bounce::Suppress),
    ] {
        let unknown = refused(stage, 550, "User unknown");
        let unknown = with(unknown, |reply| reply.enhanced = "5.1.1".into());
        for found in classified(POLICY, "other.test", vec![unknown; count]) {
            assert_eq!(found.bounce(), expected, "{stage:?} {count}");
        }
    }
}

#[test]
fn the_rules_survive_policy_get() {
    let documents = parse_with_passwords(POLICY, "t").unwrap().0;
    let printed = to_yaml(&documents);
    assert_eq!(parse_with_passwords(&printed, "t").unwrap().0, documents);
}

#[test]
fn a_wrong_rule_is_refused_with_its_field() {
    let long = format!("words: {}, cause: spam", "a".repeat(101));
    let many = format!("words: [{}], cause: spam", ["a"; 11].join(", "));
    for (rule, expected) in [
        ("stage: rcpts, code: 550, cause: spam", "replies: rule 1: stage"),
        ("code: 250, cause: spam", "replies: rule 1: code"),
        ("status: 5.1.1.1, cause: spam", "replies: rule 1: status"),
        ("words: 'a*b', cause: spam", "replies: rule 1: words"),
        ("words: zen.example, cause: spam", "replies: rule 1: words"),
        ("code: 550, unless: '', cause: spam", "replies: rule 1: unless"),
        ("stage: rcpt, cause: spam", "would match every reply"),
        ("code: 550, cause: mailbox-ful", "write mailbox-full"),
        ("code: 550, cause: spam, scope: all", "replies: rule 1: scope"),
        ("code: 550, cause: spam, scope: host, bounce: suppress", "replies: rule 1: bounce"),
        (&long, "more than 100 bytes"),
        (&many, "more than 10 entries"),
        (&["code: 550, cause: spam"; 51].join("}, {"), "more than 50 rules"),
    ] {
        let yaml = format!("kind: Destination\nname: b.example\nreplies: [{{{rule}}}]\n");
        let error = parse_with_passwords(&yaml, "t").err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
