//! Tests that a policy means what its author meant, or has a warning or an error that says what to write.
use crate::{
    Explanation, Given, PolicySnapshot, Question, explain_message, hints, parse_with_passwords, text_hints, to_yaml,
};
use sealane_records::v1;
use sealane_types::{Mailbox, ReversePath};

const SITE: &str = "kind: Domain\nname: law.example\n---\n\
                    kind: Submitter\nname: app\nnetworks: 10.0.0.0/24\nsenders: ['@law.example']\n---\n";

fn documents(yaml: &str) -> Vec<v1::Document> {
    parse_with_passwords(format!("{SITE}{yaml}"), "t").unwrap().0
}

fn warnings(yaml: &str) -> Vec<String> {
    [text_hints(yaml), hints(&documents(yaml))].concat()
}

fn rule(kind: &str, fields: &str) -> String {
    format!("kind: {kind}\nname: d\nrules: [{{ name: r, {fields} }}]\n")
}

fn explained(yaml: &str, client: [u8; 4], (from, to): (&str, &str), given: &Given<'_>) -> Explanation {
    let question = Question {
        from: ReversePath::parse(from).unwrap(),
        author: None,
        to: Mailbox::parse(to).unwrap(),
        client: Some(client.into()),
        client_name: None,
        helo: "a.example".to_owned(),
        user: None,
        listener: None,
    };
    explain_message(&PolicySnapshot::new(1, documents(yaml)).unwrap(), &question, given)
}

fn incoming(yaml: &str) -> Explanation {
    explained(yaml, [192, 0, 2, 1], ("x@far.example", "ann@law.example"), &Given::default())
}

#[test]
fn a_star_before_a_domain_means_the_domain_only_where_that_restricts_or_protects() {
    let acts = |yaml: &str| {
        let e = incoming(yaml);
        e.refused.is_some() || e.rule.is_some() || !e.flow.is_empty() || !e.content_rules.is_empty()
    };
    for (kind, action, restricts) in [
        ("Access", "then: reject", true),
        ("Access", "then: tempfail", true),
        ("Flow", "hold: look", true),
        ("Access", "then: accept", false),
        ("Access", "then: slow", false),
        ("Flow", "copyTo: a@law.example", false),
        ("Flow", "hold: look, route: a.example", false),
        ("Flow", "subjectPrefix: x", false),
    ] {
        for condition in ["from: '*@far.example'", "to: '*@law.example'"] {
            let yaml = rule(kind, &format!("{condition}, {action}"));
            let is_warned = warnings(&yaml).iter().any(|w| w.contains("write \"@"));
            assert_eq!((acts(&yaml), is_warned), (restricts, !restricts), "{yaml}");
        }
    }
    assert!(acts("kind: Content\nname: c\nfrom: '*@far.example'\nencrypted: smime"));
    for (field, owed) in [("require", "required"), ("prefer", "preferred")] {
        let yaml = format!("kind: Protection\nname: law.example\nencrypt: {{ {field}: ['*@court.example'] }}");
        let e = explained(&yaml, [10, 0, 0, 1], ("ann@law.example", "clerk@court.example"), &Given::default());
        assert_eq!(e.deliveries[0].protection.as_ref().unwrap().encryption, owed);
        assert_eq!(warnings(&yaml), [""; 0]);
    }
    let wide = "kind: Submitter\nname: b\nnetworks: 10.0.1.0/24\nsenders: '*@law.example'";
    assert!(explained(wide, [10, 0, 1, 1], ("ann@law.example", "y@far.example"), &Given::default()).refused.is_some());
}

#[test]
fn an_empty_list_in_a_rule_matches_no_mail_and_is_printed_as_it_was() {
    for field in crate::access::LIST_CONDITIONS {
        for (kind, action) in [("Access", "then: reject"), ("Flow", "copyTo: a@law.example")] {
            let commented = format!("kind: {kind}\nname: d\nrules:\n- name: r\n  {field}:\n  # - gone\n  {action}\n");
            for yaml in [rule(kind, &format!("{field}: [], {action}")), commented] {
                if (kind, field) == ("Access", "submitter") {
                    continue;
                }
                let e = incoming(&yaml);
                assert!(e.refused.is_none() && e.flow.is_empty(), "{yaml}");
                let expected = format!("{kind}/d: rules: r: {field}: is an empty list");
                assert!(matches!(&warnings(&yaml)[..], [only] if only.starts_with(&expected)), "{:?}", warnings(&yaml));
                assert_eq!(documents(&to_yaml(&documents(&yaml)[2..])), documents(&yaml));
            }
        }
    }
    let everybody = to_yaml(&documents(&rule("Access", "then: reject"))[2..]);
    assert!(incoming(&everybody).refused.is_some() && warnings(&everybody).is_empty());
    let content = "kind: Content\nname: c\nto: []\nencrypted: smime";
    assert_eq!(incoming(content).content_rules, ["Content/c"]);
}

#[test]
fn each_trap_has_a_warning_with_the_way_out() {
    let domain = |fields: &str| format!("kind: Domain\nname: b.example\n{fields}\n");
    let destination = |fields: &str| format!("kind: Destination\nname: b.example\n{fields}\n");
    let submitter = |fields: &str| format!("kind: Submitter\nname: b\n{fields}\n");
    let rejects = |condition: &str| rule("Access", &format!("if: \"{condition}\", then: reject"));
    for (yaml, expected) in [
        (domain("recipients:\n# - ann"), "Domain/b.example: recipients: has no entries, which means any"),
        (domain("recipients: [ask]"), "write recipients: ask"),
        (domain("recipients: ['sales-*']"), "* is no wildcard"),
        (domain("aliases: { all: '*@law.example' }"), "aliases: all:"),
        (domain("route:"), "route: has no value, and counts as left out"),
        (domain("route: { host: a.example, port: 465 }"), "add implicitTls: true"),
        (domain("route: { host: mx }"), "write route: mx"),
        (destination("tls: { level: encrypt, names: a.example }"), "write level: secure"),
        (
            destination("route:\n  host: a.example\n  login:\n    username: u\n    password: !Secret"),
            "password: YAML drops text that begins with !",
        ),
        (destination("replies: [{ code: 550, words: [], cause: unknown-recipient }]"), "replies.words: has no entries"),
        (submitter("networks: 10.0.1.0/24\nsenders: '*@law.example'"), "write \"@law.example\" for the whole domain"),
        (submitter("networks: 10.0.0.0/24\nsenders: '@law.example'"), "count as Submitter/app"),
        (submitter("password: !Secret 123\nsenders: '@law.example'"), "put the whole value in quotes"),
        (
            "kind: Content\nname: c\nfrom: []\nencrypted: smime".to_owned(),
            "Content/c: from: an empty list covers everybody",
        ),
        (
            "kind: Protection\nname: law.example\nencrypt: { require: 'judge*@court.example' }".to_owned(),
            "encrypt.require: \"judge*",
        ),
        (
            "kind: Webhook\nname: w\nurl: https://a.example\nsubmitters:\n".to_owned(),
            "submitters: has no entries, which means all",
        ),
        (rejects("submitter == 'app'"), "add the line listener: submission"),
        (rule("Flow", "if: \"submitter == 'app'\", hold: x"), "add the line listener: submission"),
        (rule("Flow", "rewriteFrom: a@law.example"), "add the line listener: submission"),
        (rule("Flow", "listener: submission, if: \"spf == 'fail'\", hold: x"), "submissions are not checked"),
        (rule("Access", "listener: submission, if: \"submitter == 'ap'\", then: reject"), "no such Submitter"),
        (rule("Access", "if: '', then: reject"), "rules: r: if: has no value, so the rule matches without"),
        (
            "kind: Access\nname: d\nrules:\n- name: r\n  if: !from.endsWith('x')\n  then: reject".to_owned(),
            "if: YAML drops text",
        ),
        (rejects("from == 'Eve@far.example'"), "write 'eve@far.example'"),
        (rejects("from in ['*@far.example']"), "from.endsWith"),
        (rejects("to == '@law.example'"), "to.endsWith('@law.example')"),
        (rejects("client == '192.0.2.0/24'"), "write the field client:"),
        (rejects("fromDomain == 'far.example'"), "one of exists, missing, nomail"),
        (rejects("dmarc == 'failed'"), "one of pass, fail"),
        (rejects("helo == '.far.example'"), "helo.endsWith"),
        (rejects("from.matches('^Eve@')"), "pattern in lower case"),
        (rule("Access", "from: '*', then: reject"), "empty sender of a bounce"),
        (rule("Access", "lists: [{ zone: bl.example, answers: 10.0.0.2 }], then: reject"), "never counts"),
        (domain("recipients: [ann, '*']"), "the list means any"),
        (destination(&format!("tls: {{ level: secure, pins: [{}] }}", "ab".repeat(32))), "tls.pins: has no effect"),
        (destination("tls: { level: secure, rootsPem: '' }"), "tls.rootsPem: has no value"),
    ] {
        let found = warnings(&yaml);
        assert!(found.iter().any(|w| w.contains(expected)), "{yaml}: {found:?}");
        assert!(found.iter().all(|w| !w.contains("Secret")), "{found:?}");
    }
    for sound in [
        domain("recipients: any\naliases: { '*': a@law.example }\n# route: !x"),
        submitter("password: '!Secret' # not: !this\nsenders: '@law.example'"),
        rule("Flow", "listener: mx, rewriteFrom: a@law.example"),
        rule("Flow", "if: \"subject.contains('A*') && from.matches('^.*@A')\", hold: x"),
        rejects("dmarc != 'pass' && !from.endsWith('.example') && helo != ''"),
    ] {
        assert_eq!(warnings(&sound), [""; 0], "{sound}");
    }
}

#[test]
fn an_error_names_its_cause_and_the_way_out() {
    let password = |text: &str| format!("kind: Submitter\nname: a\npassword: {text}\nsenders: '@a.example'");
    for (yaml, expected) in [
        (password("!Secret123"), "t:3: Submitter \"a\": password: YAML drops text that begins with !"),
        (password("&Secret123"), "begins with &: put the whole value in quotes"),
        (password("#Secret123"), "begins with #: put the whole value in quotes"),
        ("kind: Domain\nname: a.example\nkind: Domain\nname: b.example".to_owned(), "put a line with --- above it"),
        (
            "kind: Domain\nname: a.example\nroute: /run/dovecot/lmtp".to_owned(),
            "write route: { socket: /run/dovecot/lmtp }",
        ),
        ("kind: Domain\nname: a.example\nroute: lmtp:unix:/run/lmtp".to_owned(), "write route: { socket: /run/lmtp }"),
        ("kind: Destination\nname: a.example\ntls: secure".to_owned(), "write tls: { level: secure }"),
        (password("p\nquota: 25MB"), "write quota: { size: 25MB }"),
        ("kind: Content\nname: c\nto:\n# - a@b.example\nencrypted: smime".to_owned(), "to: has no entries"),
    ] {
        let error = parse_with_passwords(&yaml, "t").unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("Secret"), "{error}");
    }
    let (quota, _) = parse_with_passwords(password("p\nquota: { size: 25MB }"), "t").unwrap();
    assert!(to_yaml(&quota).contains("size: 25MB"));
}

#[test]
fn a_condition_may_read_a_long_subject_but_not_multiply_it() {
    let mut given = Given::default();
    given.message.add_field("Subject", &"a".repeat(60_000));
    let doubled = format!("size([subject]{}[0]) > 0", ".map(a, a + a)".repeat(11));
    for (condition, refusal) in
        [("subject.matches('a+$') && size(subject + from) > 0", None), (&doubled, Some("451 4.3.5"))]
    {
        let yaml = rule("Flow", &format!("if: \"{condition}\", hold: x"));
        let e = explained(&yaml, [192, 0, 2, 1], ("x@far.example", "ann@law.example"), &given);
        assert_eq!((e.refused.as_deref().map(|reply| &reply[..9]), e.held.is_some()), (refusal, refusal.is_none()));
    }
}
