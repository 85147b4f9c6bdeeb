mod cost;
mod scope;

use super::*;
use crate::{PolicyError, hints, parse_yaml, to_yaml};
use sealane_records::v1;
use std::sync::LazyLock;

const SERVED: &str = "kind: Domain\nname: served.example\n---\n";

fn parsed(yaml: &str) -> Result<Vec<v1::Document>, PolicyError> {
    let documents = parse_yaml(yaml, "t", &mut || [7; 16])?;
    Ok(documents.iter().map(|d| d.wire().clone()).collect())
}

fn policy(yaml: &str) -> PolicySnapshot {
    PolicySnapshot::new(1, parsed(&format!("{SERVED}{yaml}")).unwrap()).unwrap()
}

fn rules(rules: &str) -> PolicySnapshot {
    policy(&format!("kind: Access\nname: a\nrules:\n{rules}"))
}

static FROM: LazyLock<ReversePath> = LazyLock::new(|| ReversePath::parse("x@client.example").unwrap());
static TO: LazyLock<Mailbox> = LazyLock::new(|| Mailbox::parse("bob@served.example").unwrap());

/// Evaluates the rules for mail from `x@client.example` at 192.0.2.7, with EHLO `client.example`,
/// to `bob@served.example`.
fn ask<'a>(policy: &PolicySnapshot, findings: &Findings, change: impl FnOnce(&mut Facts<'a>)) -> Access {
    ask_all(policy, findings, change).0
}

/// Like `ask`, but also returns the postponed rules.
fn ask_all<'a>(
    policy: &PolicySnapshot,
    findings: &Findings,
    change: impl FnOnce(&mut Facts<'a>),
) -> (Access, Postponed) {
    let mut facts = Facts {
        listener_role: ListenerRole::Mx,
        via: Listener::Mx,
        client: "192.0.2.7".parse().ok(),
        helo: "client.example",
        tls: "TLSv1.3",
        certificate: None,
        from: &FROM,
        to: &TO,
        submitter: None,
        behind: &[],
        checks_domains: false,
    };
    change(&mut facts);
    let behind = &policy.domains().addresses_behind(facts.to);
    policy.access(&Facts { behind, ..facts }, findings)
}

/// Returns the deciding rule and the reply code, which is 250 unless the recipient is refused.
fn decided(access: Access) -> (String, u16) {
    match access {
        Access::Open => (String::new(), 250),
        Access::Ruled(Ruling { rule, decision }) => match decision {
            Decision::Refuse(reply) => (rule, reply.code),
            _ => (rule, 250),
        },
        Access::Needs { rule, lookups } => panic!("{rule} needs {lookups:?}"),
    }
}

fn found(lookup: Lookup, texts: &[&str]) -> Findings {
    let mut findings = Findings::default();
    findings.add(lookup, Some(texts.iter().map(ToString::to_string).collect()));
    findings
}

fn failed(lookup: Lookup) -> Findings {
    let mut findings = Findings::default();
    findings.add(lookup, None);
    findings
}

/// The example of RFC 2505 section 2.5, as it stands there.
const RFC_2505: &str = "
  - { name: host, clientName: host.domain.example, then: accept }
  - { name: domain, clientName: '*.domain.example', then: reject }
  - { name: address, client: 10.11.12.13, then: accept }
  - { name: net, client: 192.168.1.0/24, then: accept }
  - { name: ten, client: 10.0.0.0/8, then: reject }
";

#[test]
fn the_first_matching_rule_decides() {
    let policy = rules(RFC_2505);
    for (client, name, expected) in [
        ("192.0.2.7", "host.domain.example", ("a/host", 250)),
        ("192.0.2.7", "Other.Domain.example", ("a/domain", 550)),
        ("192.0.2.7", "domain.example", ("", 250)),
        ("10.11.12.13", "", ("a/address", 250)),
        ("10.11.12.14", "", ("a/ten", 550)),
        ("::ffff:10.11.12.14", "", ("a/ten", 550)),
        ("192.168.1.9", "", ("a/net", 250)),
        ("10.11.12.13", "x.domain.example", ("a/domain", 550)),
    ] {
        let findings = found(Lookup::ClientName, &[name]);
        let access = ask(&policy, &findings, |f| f.client = client.parse().ok());
        let (rule, code) = decided(access);
        assert_eq!((rule.as_str(), code), expected, "{client} {name}");
    }
}

#[test]
fn documents_are_asked_by_their_order_and_then_by_name() {
    let document = |name: &str, order: &str| {
        format!("kind: Access\nname: {name}\n{order}rules: [{{ name: all, then: tempfail }}]\n---\n")
    };
    let a = document("a", "");
    let b = document("b", "");
    let first = |yaml: String| decided(ask(&policy(&yaml), &Findings::default(), |_| {})).0;
    assert_eq!(first(format!("{b}{a}")), "a/all");
    assert_eq!(first(format!("{a}{}", document("b", "order: 99\n"))), "b/all");
}

#[test]
fn a_rule_matches_only_if_all_its_fields_match() {
    let one = |fields: &str| rules(&format!("  - {{ name: r, {fields}, then: reject }}\n"));
    let shown = PresentedCertificate { key: "ab".repeat(32), names: vec!["App.example".to_owned()] };
    for (fields, fits) in [
        ("client: 192.0.2.*", true),
        ("client: 198.51.100.0/24", false),
        ("client: 192.0.2.0/24, helo: other.example", false),
        ("helo: CLIENT.example", true),
        ("helo: .example", true),
        ("from: x@Client.example", true),
        ("from: '@client.example', to: BOB@served.example", true),
        ("from: '@.client.example'", false),
        ("to: '@other.example'", false),
        ("tls: 1.3", true),
        ("tls: 1.2", false),
        ("certificate: app.example", true),
        ("certificate: other.example", false),
        ("listener: submission", false),
        ("listener: [submission, mx]", true),
        ("if: \"from.startsWith('x@') && client.endsWith('.7')\"", true),
        ("if: \"certificateNames.exists(n, n == 'app.example')\"", true),
        ("if: \"helo.matches('^[0-9.]+$')\"", false),
    ] {
        let access = ask(&one(fields), &Findings::default(), |f| f.certificate = Some(&shown));
        assert_eq!(decided(access).1 == 550, fits, "{fields}");
    }
}

#[test]
fn nothing_is_looked_up_that_no_rule_asks_for() {
    let policy = rules(
        "  - { name: one, client: 198.51.100.1, clientName: a.example, then: reject }
  - { name: two, helo: client.example, lists: [bl.example], if: \"clientName == ''\", then: reject }\n",
    );
    let none = Findings::default();
    let lookups = vec![Lookup::List("bl.example".to_owned()), Lookup::ClientName];
    let needs = Access::Needs { rule: "a/two".to_owned(), lookups };
    assert_eq!(ask(&policy, &none, |_| {}), needs);
    assert_eq!(ask(&policy, &none, |f| f.helo = "other.example"), Access::Open);
    assert_eq!(ask(&policy, &none, |f| f.listener_role = ListenerRole::Submission), Access::Open);
}

#[test]
fn blocklist_weights_add_up_and_error_answers_do_not_count() {
    let policy = rules(
        "  - name: listed
    lists: [one.example, { zone: two.example, answers: [127.0.0.4, 127.0.1.0/24], weight: 2 }]
    score: 2
    then: reject\n",
    );
    for (one, two, code) in [
        ("127.0.0.2", "127.0.0.2", 250),
        ("127.0.0.2", "127.0.1.9", 550),
        ("", "127.0.0.4", 550),
        // Answers outside 127/8 (RFC 5782 section 2.1) and query refusals do not count as listed.
        ("192.0.2.1", "127.255.255.254", 250),
        ("127.0.0.2", "nonsense", 250),
    ] {
        let mut findings = found(Lookup::List("one.example".to_owned()), &[one]);
        findings.add(Lookup::List("two.example".to_owned()), Some(vec![two.to_owned()]));
        assert_eq!(decided(ask(&policy, &findings, |_| {})).1, code, "{one} {two}");
    }
}

#[test]
fn a_dns_failure_is_never_a_550() {
    let by_name = Lookup::ClientName;
    let accept = "  - { name: friend, clientName: a.example, then: accept }\n";
    let reject = "  - { name: rest, client: 192.0.2.0/24, then: reject }\n";
    let nameless = "  - { name: nameless, if: \"clientName == ''\", then: reject }\n";
    let policy = rules(&format!("{accept}{reject}"));
    for (policy, findings, code) in [
        (&policy, found(by_name.clone(), &["a.example"]), 250),
        (&policy, found(by_name.clone(), &[]), 550),
        (&policy, failed(by_name.clone()), 451),
        (&rules(nameless), found(by_name.clone(), &[]), 550),
        (&rules(nameless), failed(by_name), 451),
    ] {
        assert_eq!(decided(ask(policy, &findings, |_| {})).1, code, "{findings:?}");
    }
}

#[test]
fn the_sender_domain_must_exist_and_accept_mail() {
    let domain = |text| found(Lookup::FromDomain, &[text]);
    let none = rules("  - { name: r, client: 198.51.100.1, then: accept }\n");
    let friend = rules("  - { name: r, client: 192.0.2.7, then: accept }\n");
    let strict = rules("  - { name: r, fromDomain: missing, then: reject }\n");
    for (policy, findings, expected) in [
        (&none, domain(EXISTS), ("", 250)),
        (&none, domain(MISSING), (SENDER_DOMAIN, 450)),
        (&none, domain(NO_MAIL), (SENDER_DOMAIN, 550)),
        (&none, failed(Lookup::FromDomain), (SENDER_DOMAIN, 451)),
        (&friend, Findings::default(), ("a/r", 250)),
        (&strict, domain(MISSING), ("a/r", 550)),
    ] {
        let access = ask(policy, &findings, |f| f.checks_domains = true);
        let (rule, code) = decided(access);
        assert_eq!((rule.as_str(), code), expected, "{findings:?}");
    }
    // Served domains are not looked up.
    let own = ReversePath::parse("ann@served.example").unwrap();
    let access = ask(&none, &Findings::default(), |f| {
        f.from = &own;
        f.checks_domains = true;
    });
    assert_eq!(access, Access::Open);
}

#[test]
fn bounces_are_not_refused_for_their_sender() {
    let null = ReversePath::parse("").unwrap();
    for (fields, code) in
        [("if: \"from == ''\"", 250), ("from: '*'", 250), ("fromDomain: missing", 250), ("client: 192.0.2.7", 550)]
    {
        let policy = rules(&format!("  - {{ name: r, {fields}, then: reject }}\n"));
        let access = ask(&policy, &Findings::default(), |f| {
            f.from = &null;
            f.checks_domains = true;
        });
        assert_eq!(decided(access).1, code, "{fields}");
    }
}

#[test]
fn postmasters_are_reached_unless_a_rule_names_them() {
    let to = Mailbox::parse("PostMaster@served.example").unwrap();
    for (fields, code) in [
        ("client: 192.0.2.7", 250),
        ("to: '@served.example'", 250),
        ("client: 192.0.2.7, to: postmaster@served.example", 550),
        ("to: ['*', postmaster@other.example]", 550),
    ] {
        let policy = rules(&format!("  - {{ name: r, {fields}, then: reject }}\n"));
        let access = ask(&policy, &Findings::default(), |f| {
            f.to = &to;
            f.checks_domains = true;
        });
        assert_eq!(decided(access).1, code, "{fields}");
    }
}

#[test]
fn rules_about_checks_of_the_message_keep_their_place_in_the_order() {
    let policy = rules(
        "  - { name: friend, helo: friend.example, then: accept }
  - { name: sealed, if: \"arc == 'pass'\", then: accept }
  - { name: other, client: 198.51.100.1, if: \"dkim == 'none'\", then: reject }
  - { name: forged, if: \"spf != 'pass' && helo != 'list.example'\", then: reject }
  - { name: rest, helo: .example, then: accept }
  - { name: weak, if: \"dmarc == 'fail'\", then: tempfail }\n",
    );
    let fail = ("spf", "fail");
    let weak = [("spf", "pass"), ("dmarc", "fail")];
    for (helo, results, expected) in [
        ("client.example", &[fail][..], ("a/forged", 550)),
        ("friend.example", &[fail], ("", 250)),
        ("list.example", &[fail], ("", 250)),
        ("client.example", &[fail, ("arc", "pass")], ("a/sealed", 250)),
        ("client.example", &weak, ("", 250)),
        ("client.test", &weak, ("a/weak", 450)),
        // A temperror in this rule, or in an earlier accepting one, makes the refusal temporary.
        ("client.example", &[("spf", "temperror")], ("a/forged", 451)),
        ("a.example", &[fail, ("arc", "temperror")], ("a/forged", 451)),
        ("a.example", &[fail, ("dkim", "temperror")], ("a/forged", 550)),
    ] {
        let (access, postponed) = ask_all(&policy, &Findings::default(), |f| f.helo = helo);
        assert_eq!(decided(access).1, 250, "{helo}");
        let ruling = postponed.ruling(&policy, results);
        let (rule, code) = decided(ruling.map_or(Access::Open, Access::Ruled));
        assert_eq!((rule.as_str(), code), expected, "{helo} {results:?}");
    }
}

#[test]
fn recipients_differ_after_the_final_dot_only_where_a_rule_tells_them_apart() {
    let ann = Mailbox::parse("ann@served.example").unwrap();
    for (fields, same) in [
        ("if: \"spf == 'fail'\"", true),
        ("to: '@served.example', if: \"spf == 'fail'\"", true),
        ("to: ann@served.example, if: \"spf == 'fail'\"", false),
        ("if: \"spf == 'fail' && to.startsWith('a')\"", false),
    ] {
        let policy = rules(&format!("  - {{ name: r, {fields}, then: reject }}\n"));
        let for_ann = ask_all(&policy, &Findings::default(), |f| f.to = &ann).1;
        let for_bob = ask_all(&policy, &Findings::default(), |_| {}).1;
        assert_eq!(for_ann.undecided_rules(&policy, &[]), ["a/r"]);
        assert_eq!(for_ann == for_bob, same, "{fields}");
    }
}

#[test]
fn replies_name_the_rule() {
    let reply = |then: &str| {
        let policy = rules(&format!("  - {{ name: r, then: {then} }}\n"));
        match ask(&policy, &Findings::default(), |_| {}) {
            Access::Ruled(Ruling { decision: Decision::Refuse(reply), .. }) => reply.to_string(),
            other => format!("{other:?}"),
        }
    };
    for (then, expected) in [
        ("reject", "550 5.7.1 Refused by local policy (rule a/r)"),
        ("reject, text: Call us", "550 5.7.1 Call us (rule a/r)"),
        ("tempfail", "450 4.7.1 Not now, try again later (rule a/r)"),
        ("slow, delay: 2s", "Slow(2s)"),
    ] {
        assert!(reply(then).contains(expected), "{}", reply(then));
    }
}

#[test]
fn an_invalid_rule_is_refused_with_a_suggestion() {
    let start = "kind: Access\nname: a\nrules:\n  - { name: r, ";
    for (fields, expected) in [
        ("then: refuse", "rules: r: then: \"refuse\" is unknown: write one of accept"),
        ("then: rejekt", "write reject"),
        ("client: 10.0.0.5/8, then: reject", "rules: r: client: "),
        ("clientName: 'a b', then: reject", "write host.example, or .example"),
        ("from: client.example, then: reject", "user@domain"),
        ("fromDomain: gone, then: reject", "write one of exists"),
        ("tls: 1.1, then: reject", "write 1.2 or 1.3"),
        ("if: 'helo >', then: reject", "rules: r: if: "),
        ("score: 2, then: reject", "there are none"),
        ("lists: [bl.example], score: 2, then: reject", "never reached"),
        ("lists: [bl], then: reject", "no zone"),
        ("text: hello, then: accept", "nobody hears it"),
        ("text: 'grüß', then: reject", "ASCII"),
        ("delay: 2m, then: slow", "at most 1m"),
        ("delay: 1s, then: reject", "for slow and greylist only"),
        ("rate: 100, then: tempfail", "such as 100/1h"),
        ("rate: many/1h, then: tempfail", "such as 100/1h"),
        ("rate: 0/1h, then: tempfail", "1 to 1000000 messages"),
        ("rate: 5/2d, then: tempfail", "in 1s to 1d"),
        ("rate: 5/1h, then: reject", "goes with tempfail or slow"),
        ("rate: 5/1h, then: greylist", "goes with tempfail or slow"),
        ("rate: 5/1h, per: user, then: slow", "write one of client"),
        ("rate: 5/1h, per: submitter, listener: mx, then: slow", "nobody logs in at mx"),
        ("per: client, then: slow", "there is none"),
        ("delay: 2d, then: greylist", "from 1s to 1d"),
        ("if: \"spf == 'fail'\", then: slow", "go with accept"),
        ("if: \"arc == 'fail'\", then: greylist", "go with accept"),
        ("if: \"dkim == 'none'\", rate: 5/1h, then: tempfail", "without a rate"),
        ("if: \"dmarc == 'fail'\", listener: submission, then: reject", "submissions are not checked"),
        ("client: 10.0.0.1", "then"),
    ] {
        let error = parsed(&format!("{start}{fields} }}\n")).unwrap_err().to_string();
        assert!(error.contains(expected), "{fields}: {error}");
    }
    let twice = format!("{start}then: accept }}\n  - {{ name: r, then: accept }}\n");
    assert!(parsed(&twice).unwrap_err().to_string().contains("two rules"));
}

#[test]
fn what_is_shown_is_read_back_to_the_same() {
    let all = "kind: Access
name: a
order: 3
rules:
  - name: one
    listener: [mx, submission]
    client: [10.1.*.*, '2001:db8::/32']
    clientName: '*.bücher.example'
    helo: localhost
    from: ['@.client.example', null@a.example]
    to: bob@served.example
    fromDomain: nomail
    tls: 1.3
    certificate: app.example
    lists: [BL.example., { zone: two.example, answers: 127.0.0.2, weight: 3 }]
    score: 4
    if: helo.contains('.')
    then: tempfail
    text: 'No: not yet'
  - { name: two, then: slow }
  - { name: three, rate: 100 / h, per: [client, toDomain], then: slow }
  - { name: four, rate: 5/90s, per: submitter, count: recipients, then: tempfail }
  - { name: five, then: greylist }
";
    let documents = parsed(all).unwrap();
    let shown = to_yaml(&documents);
    assert_eq!(parsed(&shown).unwrap(), documents, "{shown}");
    for expected in ["10.1.0.0/16", "100/1h", "submission", "delay: 5m"] {
        assert!(shown.contains(expected), "{expected}: {shown}");
    }
}

#[test]
fn lint_finds_rules_that_never_decide() {
    let of = |rules: &str| hints(&parsed(&format!("{SERVED}kind: Access\nname: a\nrules:\n{rules}")).unwrap());
    assert_eq!(of(RFC_2505), Vec::<String>::new());
    let all = of("
  - { name: net, client: 10.0.0.0/8, then: reject }
  - { name: host, client: 10.1.2.3, helo: a.example, then: accept }
  - { name: postmaster, client: 10.1.2.3, to: postmaster@served.example, then: slow }
  - { name: users, client: 10.1.2.3, listener: submission, then: accept }
  - { name: below, from: '@.b.example', then: tempfail }
  - { name: one, from: x@c.b.example, then: reject }
  - { name: own, from: '@served.example', then: reject }
");
    let starts = [
        "Access/a: rules: host: never decides: a/net fits",
        "Access/a: rules: one: never decides: a/below fits",
        "Access/a: rules: own: from: @served.example: mailing lists",
    ];
    assert_eq!(all.len(), starts.len(), "{all:?}");
    for (hint, start) in all.iter().zip(starts) {
        assert!(hint.starts_with(start), "{hint}");
    }
}

#[test]
fn lint_says_where_it_stops_comparing_rules() {
    let rule = |n: u32| {
        let names: Vec<String> = (0..100).map(|k| format!("h{k}.r{n}.example")).collect();
        format!("  - {{ name: r{n}, helo: [{}], then: reject }}", names.join(", "))
    };
    let rules = (0..150).map(rule).collect::<Vec<_>>().join("\n");
    let all = hints(&parsed(&format!("{SERVED}kind: Access\nname: a\nrules:\n{rules}\n")).unwrap());
    let ends: Vec<&String> = all.iter().filter(|hint| hint.contains("the search ends")).collect();
    assert_eq!(ends.len(), 1, "{all:?}");
    assert!(ends[0].starts_with("Access/a: rules: r141: from this rule on"), "{all:?}");
}

/// Returns the rate limit query to the cluster, as "rule and key, unit".
fn counted(policy: &PolicySnapshot, change: impl FnOnce(&mut Facts<'static>)) -> String {
    match ask(policy, &Findings::default(), change) {
        Access::Needs { lookups, .. } => match lookups.as_slice() {
            [Lookup::RateCounter(tally)] => format!("{}, {}", tally.key, tally.unit),
            other => format!("{other:?}"),
        },
        other => format!("{other:?}"),
    }
}

#[test]
fn a_rate_is_keyed_by_the_per_fields_of_its_rule() {
    let listener_role = |f: &mut Facts<'_>| f.listener_role = ListenerRole::Submission;
    for (fields, expected) in [
        ("", "a/r, "),
        ("per: client", "a/r 192.0.2.7, "),
        ("per: network", "a/r 192.0.2.0, "),
        ("per: [fromDomain, toDomain]", "a/r client.example served.example, "),
        ("count: recipients", "a/r, bob@served.example"),
    ] {
        let comma = if fields.is_empty() { "" } else { ", " };
        let rule = format!("  - {{ name: r, rate: 5/1h{comma}{fields}, then: tempfail }}\n");
        assert_eq!(counted(&rules(&rule), |_| {}), expected, "{fields}");
    }
    let six = rules("  - { name: r, rate: 5/1h, per: client, then: tempfail }\n");
    let client = "2001:db8:1:2:3:4:5:6".parse().ok();
    let host = "a/r 2001:db8:1:2::, ";
    assert_eq!(counted(&six, |f| f.client = client), host);
    // Without a submitter there is no key to count by, so the rule does not apply.
    let users = rules("  - { name: r, rate: 5/1h, per: submitter, then: tempfail }\n");
    assert_eq!(counted(&users, listener_role), "Open");
    let alice = |f: &mut Facts<'static>| {
        f.listener_role = ListenerRole::Submission;
        f.submitter = Some("alice");
    };
    assert_eq!(counted(&users, alice), "a/r alice, ");
}

#[test]
fn a_rate_limit_reply_says_when_to_retry() {
    let policy = rules(
        "  - { name: r, rate: 5/1h, per: toDomain, then: tempfail }
  - { name: rest, helo: client.example, then: reject }\n",
    );
    let Access::Needs { lookups, .. } = ask(&policy, &Findings::default(), |_| {}) else { panic!("it is counted") };
    let findings = |wait: Option<&str>| {
        let mut findings = Findings::default();
        findings.add(lookups[0].clone(), wait.map(|w| vec![w.to_owned()]));
        findings
    };
    for (wait, expected) in [
        (Some("0"), "550 5.7.1 Refused by local policy (rule a/rest)"),
        (Some("719001"), "450 4.7.1 More than 5 messages in 1h to this domain, try again in 12m (rule a/r)"),
        (None, "451 4.3.0 Cannot be counted now, try again later (rule a/r)"),
    ] {
        match ask(&policy, &findings(wait), |_| {}) {
            Access::Ruled(Ruling { decision: Decision::Refuse(reply), .. }) => assert_eq!(reply.to_string(), expected),
            other => panic!("{other:?}"),
        }
    }
}
