use crate::{
    Explanation, Listener, ListenerRole, PolicySnapshot, Question, explain, hints, parse_with_passwords, parse_yaml,
    to_yaml,
};
use sealane_records::v1;
use sealane_types::{Mailbox, ReversePath};

/// Parses documents that are written in YAML's flow style, without their braces.
pub(crate) fn documents(all: &[&str]) -> Vec<v1::Document> {
    let all: Vec<_> = all.iter().map(|d| format!("{{ {d} }}\n")).collect();
    parse_with_passwords(all.join("---\n"), "t").unwrap().0
}

pub(crate) fn policy(all: &[&str]) -> PolicySnapshot {
    PolicySnapshot::new(1, documents(all)).unwrap()
}

pub(crate) fn mailbox(text: &str) -> Mailbox {
    Mailbox::parse(text).unwrap()
}

/// Returns the mailboxes that get an unauthenticated client's mail, or the status of its refusal.
pub(crate) fn inbound_at(policy: &PolicySnapshot, to: &str, now_ms: u64) -> String {
    match policy.admit_recipient(ListenerRole::Mx, &mailbox(to), now_ms) {
        Ok(taken) => {
            let all: Vec<_> = taken.mailboxes.iter().map(ToString::to_string).collect();
            all.join(" ")
        }
        Err(reply) => reply.enhanced.unwrap().to_string(),
    }
}

fn assert_inbound(policy: &PolicySnapshot, cases: &[(&str, &str)]) {
    for (to, expected) in cases {
        assert_eq!(inbound_at(policy, to, 0), *expected, "{to}");
    }
}

/// Explains mail that arrives on port 25 from `client`.
pub(crate) fn explained(policy: &PolicySnapshot, client: &str, from: &str, to: &str) -> Explanation {
    let question = Question {
        from: ReversePath::parse(from).unwrap(),
        author: None,
        to: mailbox(to),
        client: client.parse().ok(),
        client_name: None,
        helo: String::new(),
        user: None,
        listener: Some(Listener::Mx),
    };
    explain(policy, &question)
}

const SUBDOMAINS: &[&str] = &[
    "kind: Domain, name: .clinic.example, recipients: [ann], route: all.example, dmarc: observe",
    "kind: Domain, name: .lab.clinic.example, recipients: ask, route: labs.example",
    "kind: Domain, name: x.lab.clinic.example, recipients: [bob]",
];

#[test]
fn every_look_up_takes_the_most_specific_domain() {
    let policy = policy(SUBDOMAINS);
    for (domain, document, route) in [
        ("a.clinic.example", ".clinic.example", Some("all.example")),
        ("lab.clinic.example", ".clinic.example", Some("all.example")),
        ("a.b.lab.clinic.example", ".lab.clinic.example", Some("labs.example")),
        ("x.lab.clinic.example", "x.lab.clinic.example", None),
    ] {
        let key = format!("Domain/{document}");
        let to = format!("eve@{domain}");
        let host = policy.destination(domain).route.map(|route| route.host);
        assert_eq!(host.as_deref(), route, "{domain}");
        assert_eq!(policy.route_document(domain), route.map(|_| key.clone()));
        assert_eq!(explained(&policy, "", "", &to).decided_by.document, key);
        let to = mailbox(&to);
        assert_eq!(policy.domains().dmarc(&to).observes, document == ".clinic.example");
        assert_eq!(policy.domains().asks_next_hop(&to), route == Some("labs.example"));
    }
}

#[test]
fn a_domain_for_subdomains_serves_neither_its_parent_nor_a_similar_name() {
    assert_inbound(
        &policy(SUBDOMAINS),
        &[
            ("Ann@A.b.Clinic.example.", "Ann@a.b.clinic.example"),
            ("eve@a.clinic.example", "5.1.1"),
            ("ann@clinic.example", "5.7.1"),
            ("ann@myclinic.example", "5.7.1"),
            ("ann@a.clinic.example.org", "5.7.1"),
            ("postmaster", "postmaster@x.lab.clinic.example"),
        ],
    );
}

#[test]
fn an_alias_for_all_subdomains_can_name_a_mailbox_in_one_of_them() {
    let policy = policy(&["kind: Domain, name: .a.example, aliases: { it: it@hq.a.example }"]);
    assert_inbound(&policy, &[("it@lab.a.example", "it@hq.a.example"), ("it@hq.a.example", "it@hq.a.example")]);
}

#[test]
fn the_catch_all_gets_only_what_nothing_else_names() {
    let policy = policy(&["kind: Domain, name: a.example, recipients: [ann], recipientDelimiter: '+', \
         aliases: { '*': [inbox@a.example], sales: [ann@a.example], old: [gone@a.example] }"]);
    assert_inbound(
        &policy,
        &[
            ("eve@a.example", "inbox@a.example"),
            ("*@a.example", "inbox@a.example"),
            ("inbox@a.example", "inbox@a.example"),
            ("old@a.example", "inbox@a.example"),
            ("Ann+x@a.example", "Ann+x@a.example"),
            ("sales@a.example", "ann@a.example"),
            ("postmaster@a.example", "postmaster@a.example"),
            ("eve%b.example@a.example", "5.7.1"),
            ("\"eve@b.example\"@a.example", "5.7.1"),
            ("eve@b.example", "5.7.1"),
        ],
    );
}

#[test]
fn catch_alls_that_name_each_other_end() {
    let policy = policy(&[
        "kind: Domain, name: a.example, aliases: { '*': x@b.example }",
        "kind: Domain, name: b.example, aliases: { '*': y@a.example }",
    ]);
    assert_inbound(&policy, &[("eve@a.example", "y@a.example")]);
}

const ALIAS_DOMAINS: &[&str] = &[
    "kind: Domain, name: b.example, recipients: [ann], recipientDelimiter: '+', dmarc: observe, \
     aliases: { sales: [ann@b.example, x@far.example] }",
    "kind: Domain, name: a.example, aliasOf: B.example., \
     aliases: { info: ann@a.example, ann2: [ann2@a.example, x@far.example] }",
    "kind: Domain, name: .b.example, aliasOf: a.example",
    "kind: Domain, name: moved.example, aliasOf: far.example",
    "kind: Domain, name: x.example, aliasOf: y.example",
    "kind: Domain, name: y.example, aliasOf: x.example",
];

#[test]
fn an_alias_domain_has_the_recipients_of_its_target() {
    let policy = policy(ALIAS_DOMAINS);
    assert_inbound(
        &policy,
        &[
            ("Ann+x@a.example", "Ann+x@b.example"),
            ("ann@host.b.example", "ann@b.example"),
            ("sales@a.example", "ann@b.example x@far.example"),
            ("info+x@a.example", "ann@b.example"),
            ("ann2@a.example", "ann2@b.example x@far.example"),
            ("info@b.example", "5.1.1"),
            ("eve@a.example", "5.1.1"),
            ("postmaster@a.example", "postmaster@b.example"),
            ("postmaster", "postmaster@b.example"),
            ("eve@moved.example", "eve@far.example"),
            ("eve%c.example@moved.example", "5.7.1"),
            ("eve@x.example", "5.1.1"),
        ],
    );
    assert!(policy.domains().dmarc(&mailbox("ann@a.example")).observes);
    let by = |to| explained(&policy, "", "", to).decided_by.to_string();
    assert_eq!(by("ann@a.example"), "Domain/a.example: aliasOf");
    assert_eq!(by("eve@a.example"), "Domain/b.example: recipients");
}

#[test]
fn an_alias_domain_does_not_lead_around_a_rule() {
    let policy = policy(&[
        ALIAS_DOMAINS[0],
        ALIAS_DOMAINS[1],
        "kind: Access, name: a, rules: [{ name: r, to: ann@b.example, then: reject }]",
    ]);
    let by = explained(&policy, "", "", "ann+x@a.example").decided_by;
    assert_eq!(by.to_string(), "Access/a: r");
}

const EXCHANGE: &[&str] = &[
    "kind: Domain, name: a.example, srs: true",
    "kind: Domain, name: .other.example",
    "kind: DkimKey, name: signed.example, keys: [{ selector: s }]",
    "kind: Submitter, name: exchange, networks: 10.0.0.0/16, listener: [submission, mx], \
     forwards: true, from: strict, senders: ['@a.example', '@.A.example'], defaultDomain: a.example",
    "kind: Submitter, name: printers, networks: 10.0.8.0/24, senders: '@a.example'",
    "kind: Submitter, name: only25, networks: 10.1.0.1, listener: mx, senders: '@a.example'",
];

#[test]
fn deduplicate_is_off_by_default_and_survives_a_round_trip() {
    let all = [
        "kind: Submitter, name: a, networks: 10.0.0.1, listener: mx, senders: '*', deduplicate: true",
        "kind: Submitter, name: b, networks: 10.0.0.2, listener: mx, senders: '*'",
    ];
    let policy = policy(&all);
    assert!(policy.submitters().deduplicates("a") && !policy.submitters().deduplicates("b"));
    let output = explained(&policy, "10.0.0.1", "ann@a.example", "x@far.example");
    let note = "whether the message was sent before, for Submitter/a: deduplicate";
    assert!(output.not_asked.iter().any(|text| *text == note));
    let given = documents(&all);
    assert_eq!(parse_with_passwords(to_yaml(&given), "t").unwrap().0, given);
}

#[test]
fn only_a_submitter_with_mx_relays_on_port_25() {
    let policy = policy(EXCHANGE);
    for (client, submitter) in
        [("10.0.0.1", Some("exchange")), ("10.1.0.1", Some("only25")), ("10.0.8.1", None), ("192.0.2.1", None)]
    {
        let output = explained(&policy, client, "ann@a.example", "x@far.example");
        assert_eq!((output.listener, output.submitter.as_deref()), ("mx", submitter));
        assert_eq!(output.refused.is_none(), submitter.is_some(), "{output}");
    }
    assert!(policy.submitters().admit(ListenerRole::Submission, "only25").is_err());
}

#[test]
fn forwards_allows_the_addresses_of_outsiders_only() {
    let policy = policy(EXCHANGE);
    for (from, field) in [
        ("ann@a.example", Some("senders")),
        ("root@host.a.example", Some("senders")),
        ("eve@far.example", Some("forwards")),
        ("ceo@x.other.example", None),
        ("ceo@signed.example", None),
    ] {
        let output = explained(&policy, "10.0.0.1", from, "x@far.example");
        let accepted_by = output.refused.is_none().then_some(&*output.decided_by.field);
        assert_eq!(accepted_by, field, "{from}");
        let author = policy.admit_author("exchange", "From", &mailbox(from));
        assert_eq!(author.is_ok(), field.is_some(), "{from}");
    }
    let without = explained(&policy, "10.1.0.1", "eve@far.example", "x@far.example");
    assert!(without.refused.is_some());
    for (domain, may) in [("x.y.a.example", true), ("xa.example", false), ("far.example", false)] {
        assert_eq!(policy.submitters().may_send_from("exchange", domain), may, "{domain}");
    }
}

#[test]
fn the_fields_survive_get_and_apply() {
    let all = [SUBDOMAINS, &ALIAS_DOMAINS[..2], &EXCHANGE[3..]].concat();
    let more = "kind: Domain, name: .bücher.example, srs: true, aliases: { '*': a@b.example }";
    let given = documents(&[&all[..], &[more]].concat());
    let again = parse_with_passwords(to_yaml(&given), "t").unwrap().0;
    assert_eq!(again, given);
}

#[test]
fn a_mistake_is_refused_with_the_way_out() {
    let submitter = "kind: Submitter, name: s, tokens: t, senders: '*'";
    for (document, more, expected) in [
        ("kind: Domain", "name: '*.a.example'", "write \".a.example\""),
        ("kind: Domain", "name: .com", "write a domain of yours"),
        ("kind: Domain", "name: '.[10.0.0.1]'", "write a domain of yours"),
        ("kind: Domain, name: a.example", "aliasOf: a.example", "names this domain itself"),
        ("kind: Domain, name: a.example", "aliasOf: .b.example", "aliasOf: \".b.example\""),
        ("kind: Domain, name: a.example", "aliasOf: b.example, route: h.example", "route: does not go"),
        ("kind: Domain, name: a.example", "recipients: ask, aliases: { '*': a@b.example }", "list the recipients"),
        (submitter, "listener: mx", "mx needs networks or certificates"),
        (submitter, "listener: []", "listener: is empty"),
        (submitter, "listener: [submision]", "write submission"),
        (submitter, "defaultDomain: localhost", "must be fully qualified"),
    ] {
        let yaml = format!("{{ {document}, {more} }}");
        let error = parse_yaml(&yaml, "t", &mut || [1; 16]).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn lint_warns_of_lost_mail_and_of_backscatter() {
    assert_eq!(hints(&documents(EXCHANGE)), [""; 0]);
    let found = hints(&documents(&[
        "kind: Domain, name: a.example, aliases: { '*': all@a.example, it: [bob@a.example] }",
        ALIAS_DOMAINS[3],
        ALIAS_DOMAINS[4],
        ALIAS_DOMAINS[5],
        "kind: Submitter, name: s, tokens: t, senders: '@a.example', forwards: true, defaultDomain: b.example",
    ]));
    let expected = [
        "Domain/a.example: aliases: it: bob@a.example is in no `recipients`, so",
        "Domain/moved.example: aliasOf: no Domain serves far.example",
        "Domain/x.example: aliasOf: y.example leads in a circle",
        "Domain/y.example: aliasOf: x.example leads in a circle",
        "Submitter/s: forwards: ",
        "Submitter/s: defaultDomain: ",
    ];
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (hint, start) in found.iter().zip(expected) {
        assert!(hint.starts_with(start), "{hint}");
    }
}

#[test]
fn a_domain_may_have_a_hundred_thousand_aliases() {
    let aliases: String = (0..100_000).map(|n| format!("  u{n}: [u{n}@b.example]\n")).collect();
    let yaml = format!("kind: Domain\nname: a.example\naliases:\n{aliases}");
    let documents = crate::parse_yaml(yaml, "t", &mut || [1; 16]).unwrap();
    let policy = PolicySnapshot::new(1, documents.iter().map(|d| d.wire().clone())).unwrap();
    let found = policy.domains().mailboxes(&mailbox("u99999@a.example"));
    assert_eq!(found, Ok(vec![mailbox("u99999@b.example")]));
}
