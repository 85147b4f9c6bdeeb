use crate::{PolicySnapshot, Question, explain, parse_with_passwords, to_yaml};
use sealane_types::{Mailbox, ReversePath};

const POLICY: &str = "\
kind: Destination
name: big
mx: [.Mail.Big.example., mx.bücher.example]
limits: { connections: 7 }
---
kind: Destination
name: small
mx: .eu.mail.big.example
---
kind: Destination
name: '*'
limits: { connections: 3 }
---
kind: Destination
name: .own.example
limits: { connections: 50 }
---
kind: Destination
name: routed.example
route: t.mail.big.example
---
kind: Destination
name: secure.example
tls: { level: secure }
---
kind: Submitter
name: news
networks: 10.0.0.1
senders: '*'
priority: Bulk
---
kind: Submitter
name: shop
networks: 10.0.0.2
senders: '*'
priority: normal
";

fn policy() -> PolicySnapshot {
    PolicySnapshot::new(1, parse_with_passwords(POLICY, "t").unwrap().0).unwrap()
}

#[test]
fn all_hosts_must_belong_to_one_provider_and_the_longest_pattern_wins() {
    let policy = policy();
    for (hosts, provider) in [
        ("a.mail.big.example B.MAIL.big.example.", Some("big")),
        ("a.mail.big.example mx.xn--bcher-kva.example", Some("big")),
        ("a.eu.mail.big.example", Some("small")),
        ("a.mail.big.example a.eu.mail.big.example", None),
        ("a.mail.big.example backup.example", None),
        ("mail.big.example", None),
        ("gmail.big.example", None),
        ("a.mx.xn--bcher-kva.example", None),
        ("", None),
    ] {
        let found = policy.destinations().provider_of_hosts(hosts.split_whitespace());
        assert_eq!(found, provider, "{hosts}");
    }
    let connections = ["big", "small"].map(|name| policy.limits(name).connections);
    assert_eq!(connections, [7, 3]);
}

#[test]
fn a_domain_with_a_route_or_limits_of_its_own_has_no_provider() {
    let policy = policy();
    for (domain, may) in [
        ("a.example", true),
        ("secure.example", true),
        ("a.own.example", false),
        ("routed.example", false),
        ("[192.0.2.1]", false),
        ("small", false),
    ] {
        assert_eq!(policy.may_have_provider(domain), may, "{domain}");
    }
    assert!(!PolicySnapshot::default().may_have_provider("a.example"));
}

#[test]
fn mistakes_are_refused_with_the_way_out() {
    for (lines, expected) in [
        ("name: p\nmx: []", "mx: names no host"),
        ("name: p\nmx: '*.a.example'", "write \".a.example\""),
        ("name: p\nmx: 'a b'", "mx: \"a b\""),
        ("name: p\nmx: '.'", "mx: \"\""),
        ("name: '*'\nmx: a.example", "such as microsoft"),
        ("name: p\nmx: a.example\nroute: b.example", "route: a Destination with mx"),
        ("name: p\nmx: a.example\ntls: { level: encrypt }", "tls: a Destination with mx"),
        ("name: p\nmx: a.example\nretry: { lifetime: 1m }", "retry: a Destination with mx"),
    ] {
        let yaml = format!("kind: Destination\n{lines}\n");
        let error = parse_with_passwords(&yaml, "t").err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
    }
    let yaml = POLICY.replace("Bulk", "low");
    let error = parse_with_passwords(&yaml, "t").err().unwrap().to_string();
    assert!(error.contains("write bulk or normal"), "{error}");
}

#[test]
fn providers_and_priorities_survive_a_round_trip() {
    let documents = parse_with_passwords(POLICY, "t").unwrap().0;
    let yaml = to_yaml(&documents);
    assert_eq!(parse_with_passwords(&yaml, "t").unwrap().0, documents);
    assert_eq!(Vec::from_iter(policy().submitters().bulk()), ["news"]);
}

#[test]
fn the_explanation_names_the_priority_and_the_providers_that_may_apply() {
    let ask = |client: &str, to: &str| {
        let question = Question {
            from: ReversePath::parse("a@shop.example").unwrap(),
            author: None,
            to: Mailbox::parse(to).unwrap(),
            client: client.parse().ok(),
            client_name: None,
            helo: String::new(),
            user: None,
            listener: None,
        };
        explain(&policy(), &question).to_string()
    };
    let text = ask("10.0.0.1", "b@a.example");
    for line in [
        "priority   bulk (Submitter/news: priority)",
        "not asked  the MX records of a.example, for the limits of the providers big, small",
    ] {
        assert!(text.contains(line), "{text}");
    }
    let text = ask("10.0.0.2", "b@routed.example");
    assert!(!text.contains("priority") && !text.contains("providers"), "{text}");
}
