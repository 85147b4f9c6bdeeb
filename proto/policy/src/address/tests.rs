//! Every kind of rule with every spelling of an address.
use super::*;
use crate::{
    Access, Decision, Encryption, Facts, Findings, ListenerRole, Lookup, PolicySnapshot, Postponed, Question, Ruling,
    explain, parse_yaml,
};
use sealane_types::ReversePath;

const DOMAIN: &str = "kind: Domain
name: bücher.example
recipientDelimiter: '+'
aliases:
  directors: [board@bücher.example]
  top: [directors@bücher.example]
  all: [ann@bücher.example, Top+x@bücher.example]
  board+press: [ann@bücher.example]
  postmaster: [board@bücher.example]
";

const BOARD: &str = "board@xn--bcher-kva.example";
const OTHER: &str = "x@other.example";

/// Ways to write a pattern for the mailbox `board`.
const PATTERNS: [&str; 4] =
    ["board@bücher.example", "Board@XN--BCHER-KVA.example", "\"board\"@bücher.example", "board@xn--bcher-kva.example."];

/// Ways to write that mailbox.
const SPELLINGS: [&str; 10] = [
    "board@bücher.example",
    "BOARD@BÜCHER.example",
    "board@xn--bcher-kva.example",
    "board@xn--bcher-kva.example.",
    "\"board\"@bücher.example",
    "\"b\\oard\"@bücher.example",
    "board+x@bücher.example",
    "board+x+y@bücher.example",
    "board+1+2+3+4+5+6@bücher.example",
    "\"Board+x y\"@bücher.example",
];

/// Aliases that lead to the mailbox `board`.
const ALIASES: [&str; 4] =
    ["directors@bücher.example", "\"Directors+x\"@bücher.example", "top@bücher.example", "all@bücher.example"];

/// Addresses that must not match `board`. The domain lists `board+press` as a separate alias.
const OTHERS: [&str; 5] = [
    "boards@bücher.example",
    "x+board@bücher.example",
    "board+press@bücher.example",
    "board@a.bücher.example",
    "board@bucher.example",
];

fn policy(documents: &str) -> PolicySnapshot {
    let documents = parse_yaml(format!("{DOMAIN}---\n{documents}"), "t", &mut || [7; 16]);
    PolicySnapshot::new(1, documents.unwrap().iter().map(|d| d.wire().clone())).unwrap()
}

fn access_rules(rules: &[&str]) -> PolicySnapshot {
    let rules: Vec<String> = rules.iter().enumerate().map(|(n, r)| format!("{{name: r{n}, {r}}}")).collect();
    policy(&format!("kind: Access\nname: a\nrules: [{}]\n", rules.join(", ")))
}

fn access_with(policy: &PolicySnapshot, from: &str, to: &str, findings: &Findings) -> (Access, Postponed) {
    let to = &Mailbox::parse(to).unwrap();
    let facts = Facts {
        listener_role: ListenerRole::Mx,
        via: crate::Listener::Mx,
        client: "192.0.2.1".parse().ok(),
        helo: "client.example",
        tls: "TLSv1.3",
        certificate: None,
        from: &ReversePath::parse(from).unwrap(),
        to,
        submitter: None,
        behind: &policy.domains().addresses_behind(to),
        checks_domains: false,
    };
    policy.access(&facts, findings)
}

fn access(policy: &PolicySnapshot, from: &str, to: &str) -> (Access, Postponed) {
    access_with(policy, from, to, &Findings::default())
}

/// Returns the delay in seconds, if every rate is exceeded.
fn delay(policy: &PolicySnapshot, to: &str) -> Option<u64> {
    let mut findings = Findings::default();
    if let Some(question) = question(policy, OTHER, to) {
        findings.add(question, Some(vec!["1".to_owned()]));
    }
    match access_with(policy, OTHER, to, &findings).0 {
        Access::Ruled(Ruling { decision: Decision::Slow(delay), .. }) => Some(delay.as_secs()),
        _ => None,
    }
}

/// Returns what a rate or greylisting asks the cluster.
fn question(policy: &PolicySnapshot, from: &str, to: &str) -> Option<Lookup> {
    match access(policy, from, to).0 {
        Access::Needs { mut lookups, .. } => lookups.pop(),
        _ => None,
    }
}

fn is_refused(policy: &PolicySnapshot, from: &str, to: &str) -> bool {
    let (access, _) = access(policy, from, to);
    matches!(access, Access::Ruled(ruling) if matches!(ruling.decision, Decision::Refuse(_)))
}

/// Whether a Content rule applies. Also checks that `policy explain` agrees.
fn has_content_rule(policy: &PolicySnapshot, from: &str, to: &str) -> bool {
    let question = Question {
        from: ReversePath::parse(from).unwrap(),
        author: None,
        to: Mailbox::parse(to).unwrap(),
        client: None,
        client_name: None,
        helo: String::new(),
        user: None,
        listener: None,
    };
    let rules = policy.content_rules(&question.from, &question.to).count();
    let answer = explain(policy, &question).to_string();
    let is_named = answer.contains("content    has to meet Content/c");
    assert_eq!(is_named, rules == 1, "{answer}");
    is_named
}

/// Whether the rule of a policy applies to an address.
type Applies = fn(&PolicySnapshot, &str) -> bool;

const REFUSED_TO: Applies = |policy, to| is_refused(policy, OTHER, to);
const REFUSED_FROM: Applies = |policy, from| is_refused(policy, from, OTHER);
const SLOWED: Applies = |policy, to| delay(policy, to).is_some();
/// The address shares its count, or its greylist entry, with the mailbox.
const COUNTED_TO: Applies = |policy, to| question(policy, OTHER, to) == Some(question(policy, OTHER, BOARD).unwrap());
const COUNTED_FROM: Applies =
    |policy, from| question(policy, from, OTHER) == Some(question(policy, BOARD, OTHER).unwrap());

/// Every kind of rule: a document or a list of Access rules, whether aliases lead to it, and how to
/// ask. `$P` stands for a pattern, and `$A` for the mailbox as conditions write it.
const KINDS: &[(&str, bool, Applies)] = &[
    ("{name: r, to: $P, then: reject}", true, REFUSED_TO),
    ("{name: r, from: $P, then: reject}", false, REFUSED_FROM),
    ("{name: r, to: $P, then: slow}", true, SLOWED),
    ("{name: r, to: $P, rate: 1/1h, then: slow}", true, SLOWED),
    ("{name: r, to: $P, rate: 1/1h, per: toDomain, then: tempfail}", true, COUNTED_TO),
    ("{name: r, from: $P, rate: 1/1h, per: fromDomain, then: tempfail}", false, COUNTED_FROM),
    ("{name: r, to: $P, then: greylist}", true, COUNTED_TO),
    ("{name: r, from: $P, then: greylist}", false, COUNTED_FROM),
    (r#"{name: r, if: "to == $A", then: reject}"#, true, REFUSED_TO),
    (r#"{name: r, if: "to in [$A] && from != $A", then: reject}"#, true, REFUSED_TO),
    (r#"{name: r, if: "[$A].exists(a, to.startsWith(a))", then: reject}"#, true, REFUSED_TO),
    (r#"{name: r, if: "!(to != $A)", then: slow}"#, true, SLOWED),
    (r#"{name: r, if: "$A == from", then: reject}"#, false, REFUSED_FROM),
    (r#"{name: r, if: "to != $A", then: accept}, {name: s, then: reject}"#, true, REFUSED_TO),
    (r#"{name: r, if: "from != $A", then: accept}, {name: s, then: reject}"#, false, REFUSED_FROM),
    (
        r#"{name: r, if: "to == $A", then: accept}, {name: s, to: $P, then: reject}, {name: t, then: slow}"#,
        false,
        |policy, to| !REFUSED_TO(policy, to) && !SLOWED(policy, to),
    ),
    (r#"{name: r, if: "to == $A && spf != 'pass'", then: reject}"#, true, |policy, to| {
        access(policy, OTHER, to).1.ruling(policy, &[]).is_some()
    }),
    (
        "kind: Content\nname: c\nto: $P\nencrypted: smime\n---\nkind: Domain\nname: bucher.example\n\
         ---\nkind: Domain\nname: a.bücher.example",
        true,
        |policy, to| has_content_rule(policy, OTHER, to),
    ),
    ("kind: Content\nname: c\nfrom: $P\nencrypted: smime", false, |policy, from| {
        has_content_rule(policy, from, "ann@bücher.example")
    }),
    ("kind: Protection\nname: law.example\nencrypt: {require: $P}", true, |policy, to| {
        encryption(policy, to) == Encryption::Required
    }),
    ("kind: Protection\nname: law.example\nencrypt: {prefer: $P}", true, |policy, to| {
        encryption(policy, to) == Encryption::Preferred
    }),
    ("kind: Submitter\nname: s\ntokens: s\nsenders: $P", false, |policy, from| {
        policy.may_send_as("s", &ReversePath::parse(from).unwrap())
    }),
    ("kind: Submitter\nname: s\ntokens: s\nsenders: $P\nfrom: strict", false, |policy, author| {
        policy.admit_author("s", "From", &Mailbox::parse(author).unwrap()).is_ok()
    }),
];

fn encryption(policy: &PolicySnapshot, to: &str) -> Encryption {
    let rule = policy.protections().of(&DomainName::parse("law.example").unwrap());
    let to = policy.domains().addresses_behind(&Mailbox::parse(to).unwrap());
    let each = to.iter().map(|to| rule.unwrap().encryption(to));
    each.max().unwrap()
}

#[test]
fn every_kind_of_rule_applies_to_every_spelling_of_its_address() {
    for (document, covers_aliases, applies) in KINDS {
        for pattern in PATTERNS {
            let mut document = document.replace("$P", &format!("'{pattern}'"));
            document = document.replace("$A", &format!("'{BOARD}'"));
            if document.starts_with('{') {
                document = format!("kind: Access\nname: a\nrules: [{document}]");
            }
            let policy = policy(&document);
            let cases = SPELLINGS
                .map(|a| (a, true))
                .into_iter()
                .chain(ALIASES.map(|a| (a, *covers_aliases)))
                .chain(OTHERS.map(|a| (a, false)));
            for (address, expected) in cases {
                assert_eq!(applies(&policy, address), expected, "{address} in\n{document}");
            }
        }
    }
}

#[test]
fn a_domain_pattern_may_have_capitals_and_a_final_dot() {
    let policy = PolicySnapshot::default();
    let patterns = AddressPatterns::new(&["@Court.example.", "@.LAW.example."]);
    for (address, expected) in [
        ("a@court.example", true),
        ("a@x.court.example", false),
        ("a@x.y.law.example", true),
        ("a@law.example", false),
        ("a@outlaw.example", false),
        ("\"a@court.example\"@other.example", false),
    ] {
        let canonical = policy.domains().canonical(&Mailbox::parse(address).unwrap());
        assert_eq!(patterns.matches(&canonical), expected, "{address}");
    }
}

#[test]
fn an_accept_for_one_address_behind_an_alias_opens_only_that_address() {
    let policy = access_rules(&[
        "to: ann@bücher.example, then: accept",
        "to: board@bücher.example, from: '@bank.example', then: accept",
        "to: top@bücher.example, from: '@court.example', then: accept",
        "to: board@bücher.example, then: reject",
    ]);
    for (from, to, expected) in [
        ("x@other.example", "all@bücher.example", true),
        ("x@bank.example", "all@bücher.example", false),
        // The operator accepted the very address that the client named.
        ("x@court.example", "top@bücher.example", false),
        ("x@other.example", "postmaster@bücher.example", false),
    ] {
        assert_eq!(is_refused(&policy, from, to), expected, "{from} {to}");
    }
}

#[test]
fn rules_that_wait_for_the_message_apply_behind_an_alias_too() {
    let policy = access_rules(&[
        "to: ann@bücher.example, if: \"spf == 'pass'\", then: accept",
        "to: board@bücher.example, if: \"dkim == 'pass'\", then: accept",
        "to: board@bücher.example, if: \"dmarc != 'pass'\", then: reject",
    ]);
    let (_, postponed) = access(&policy, "x@other.example", "all@bücher.example");
    let rule = |results| postponed.ruling(&policy, results).map(|ruling| ruling.rule);
    assert_eq!(rule(&[("spf", "pass")]).as_deref(), Some("a/r2"));
    assert_eq!(rule(&[("dkim", "pass")]), None);
}

#[test]
fn a_condition_sees_addresses_without_quotes() {
    let policy = access_rules(&["if: \"to.startsWith('board@') && from == 'x@a.example'\", then: reject"]);
    assert!(is_refused(&policy, "\"X\"@a.example", "\"Board\"@bücher.example"));
}

#[test]
fn other_names_do_not_turn_a_condition_against_what_it_lets_through() {
    for (condition, from, to) in [
        // The members of the alias have other names.
        ("!to.startsWith('directors@')", OTHER, "directors@bücher.example"),
        ("to.contains('@xn--') && !to.startsWith('top@')", OTHER, "top@bücher.example"),
        // The exception is for the member.
        ("to.startsWith('b') && !to.startsWith('board@')", OTHER, "top@bücher.example"),
        ("!to.contains('+')", OTHER, "board+x@bücher.example"),
        ("size(to) < 28", OTHER, "directors@bücher.example"),
        ("from == to", "ann@bücher.example", "all@bücher.example"),
    ] {
        let policy = access_rules(&[&format!("if: \"{condition}\", then: reject")]);
        assert!(!is_refused(&policy, from, to), "{condition}");
        let board = "bob@bücher.example";
        assert!(is_refused(&policy, board, board), "{condition}");
    }
}

#[test]
fn the_longest_delay_behind_an_alias_counts_and_a_refusal_goes_first() {
    let policy = access_rules(&[
        "to: ann@bücher.example, then: slow, delay: 2s",
        "to: board@bücher.example, from: '@bank.example', then: reject",
        "to: board@bücher.example, then: slow, delay: 9s",
        "to: top@bücher.example, then: slow, delay: 1s",
        "then: accept",
    ]);
    for to in ["all@bücher.example", "top@bücher.example"] {
        assert_eq!(delay(&policy, to), Some(9), "{to}");
        assert!(is_refused(&policy, "x@bank.example", to), "{to}");
    }
}

#[test]
fn a_rate_counts_each_extension_as_a_recipient_but_no_other_spelling() {
    let policy = access_rules(&["rate: 1/1h, count: recipients, then: tempfail"]);
    let count = |to| question(&policy, OTHER, to).unwrap();
    assert_eq!(count("\"B\\oard\"@BÜCHER.example."), count(BOARD));
    assert_ne!(count("board+x@bücher.example"), count(BOARD));
}

#[test]
fn composed_and_decomposed_letters_are_the_same_address() {
    let composed = "j\u{f6}rg@a.example";
    let decomposed = "JO\u{308}rg@a.example";
    for (pattern, address) in [(composed, decomposed), (decomposed, composed)] {
        let address = CanonicalAddress::without_extensions(&Mailbox::parse(address).unwrap());
        assert!(AddressPatterns::new(&[pattern]).matches(&address));
    }
}
