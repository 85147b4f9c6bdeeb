use crate::{
    Failure, KeyLookup, PolicySnapshot, RecipientKeys,
    decision::{Content, Formats},
    parse_with_passwords, to_yaml,
};
use sealane_records::v1;

const SITE: &str = "\
kind: Domain
name: law.example
recipients: [ann]
aliases: { sales: [ann@law.example] }
route: imap.law.example
---
kind: Submitter
name: exchange
certificates: exchange.law.example
listener: [mx, submission]
senders: ['@law.example']
---
kind: Protection
name: law.example
encrypt: { require: ['*@court.example'] }
";
const STRANGER: &str = "client: 198.51.100.7, from: x@far.example";
const ANN: &str = "submitter: exchange, from: ann@law.example";

#[derive(Debug)]
struct NoKeys;

impl KeyLookup for NoKeys {
    fn has_had_key(&self, _: &str, _: &str) -> bool {
        false
    }

    fn recipient(&self, _: &v1::ProtectionDocument, _: &[String]) -> RecipientKeys {
        RecipientKeys::default()
    }

    fn decrypting(&self, _: &v1::ProtectionDocument, _: &[String]) -> crate::MailboxKeys {
        crate::MailboxKeys::default()
    }

    fn has_learnt(&self, _: &v1::ProtectionDocument, _: &str) -> Option<bool> {
        None
    }

    fn signing(&self, _: &v1::ProtectionDocument, _: &[String]) -> (Formats, Option<String>) {
        (Formats::NONE, None)
    }

    fn content(&self, _: &str) -> Content {
        Content::default()
    }
}

fn read(yaml: &str) -> Result<Vec<v1::Document>, String> {
    parse_with_passwords(yaml, "t").map(|(documents, _)| documents).map_err(|e| e.to_string())
}

fn expectation(case: &str) -> String {
    format!("kind: Expectation\nname: e\ncases:\n- {{ {case} }}\n")
}

/// Tries one case on the site with `more` documents, and checks that it is printed as it was read.
fn run(more: &str, case: &str) -> Result<(), Failure> {
    let written = read(&expectation(case)).unwrap();
    assert_eq!(read(&to_yaml(&written)).unwrap(), written);
    let documents = read(&format!("{SITE}---\n{more}")).unwrap().into_iter().chain(written);
    let policy = PolicySnapshot::new(1, documents).unwrap();
    policy.trials().try_for_each(|trial| trial.run(&policy, &NoKeys))
}

fn rule(kind: &str, fields: &str) -> String {
    format!("kind: {kind}\nname: d\nrules: [{{ name: r, {fields} }}]\n")
}

#[test]
fn each_field_of_expect_holds_for_the_true_value_only() {
    let sales = format!("{STRANGER}, to: sales@law.example");
    let court = format!("{ANN}, to: clerk@court.example");
    let more = rule("Flow", "to: sales@law.example, copyTo: file@law.example, hold: look");
    for (mail, right, wrong, failure) in [
        (&sales, "accepted", "refused", "expects refused, but gets accepted (Domain/law.example: recipients)"),
        (
            &format!("{STRANGER}, to: y@far.example"),
            "refused",
            "{ route: mx }",
            "gets refused with 550 5.7.1 Relaying denied",
        ),
        (
            &sales,
            "{ mailboxes: Ann@law.example }",
            "{ mailboxes: [bob@law.example] }",
            "mailboxes: [ann@law.example] (Domain/law.example: aliases)",
        ),
        (&sales, "{ copies: [file@law.example] }", "{ copies: [] }", "copies: [file@law.example] (Flow/d: r)"),
        (&sales, "{ held: true }", "{ held: false }", "held: true (Flow/d: r)"),
        (
            &sales,
            "{ route: imap.law.example }",
            "{ route: 'imap.law.example:26' }",
            "route: imap.law.example:25 (Domain/law.example: route)",
        ),
        (&sales, "{ tls: encrypt }", "{ tls: secure }", "tls: encrypt (default)"),
        (&sales, "{ signed: false, pickup: false }", "{ signed: true }", "signed: false"),
        (&sales, "{ encrypted: never }", "{ encrypted: required }", "encrypted: never"),
        (&court, "{ encrypted: required, route: mx }", "{ encrypted: required, route: a.example }", "route: mx"),
    ] {
        assert_eq!(run(&more, &format!("{mail}, expect: {right}")), Ok(()), "{right}");
        let found = run(&more, &format!("{mail}, expect: {wrong}")).unwrap_err().to_string();
        assert!(found.contains(failure), "{found}");
    }
}

#[test]
fn a_case_that_depends_on_an_outside_fact_holds_only_once_it_states_that() {
    let incoming = format!("{STRANGER}, to: ann@law.example");
    let directory = "kind: Directory\nname: corp\nurl: ldaps://dc.example\nschema: openldap\nbase: dc=a\n---\n\
                     kind: Domain\nname: corp.example\nrecipients: { directory: corp }\n";
    for (more, mail, accepting, refusing) in [
        (
            rule("Access", "lists: [bl.example], then: reject"),
            incoming.clone(),
            "lists: { bl.example: false }",
            "lists: { bl.example: true }",
        ),
        (
            rule("Access", "clientName: .dsl.example, then: reject"),
            incoming.clone(),
            "clientName: ''",
            "clientName: a.dsl.example",
        ),
        (
            rule("Access", "fromDomain: missing, then: reject"),
            incoming.clone(),
            "fromDomain: exists",
            "fromDomain: missing",
        ),
        (rule("Access", "if: \"spf == 'fail'\", then: reject"), incoming.clone(), "spf: pass", "spf: fail"),
        (
            directory.to_owned(),
            format!("{STRANGER}, to: all@corp.example"),
            "recipients: { all@corp.example: [a@corp.example] }",
            "recipients: { all@corp.example: false }",
        ),
        (
            "kind: Domain\nname: b.example\nrecipients: ask\nroute: a.example".to_owned(),
            format!("{STRANGER}, to: a@b.example"),
            "recipients: { a@b.example: true }",
            "recipients: { a@b.example: false }",
        ),
        (String::new(), format!("{ANN}, to: clerk@court.example"), "publishedKey: true", "publishedKey: false"),
    ] {
        for expect in ["accepted", "refused"] {
            let failure = run(&more, &format!("{mail}, expect: {expect}")).unwrap_err();
            let field = accepting.split(':').next().unwrap();
            assert!(matches!(&failure, Failure::Depends(text) if text.contains(field)), "{failure}");
        }
        assert_eq!(run(&more, &format!("{mail}, given: {{ {accepting} }}, expect: accepted")), Ok(()));
        assert_eq!(run(&more, &format!("{mail}, given: {{ {refusing} }}, expect: refused")), Ok(()));
        let relaying = format!("{STRANGER}, to: y@far.example, expect: refused");
        assert_eq!(run(&more, &relaying), Ok(()), "that is decided before any look-up");
    }
}

#[test]
fn a_case_gives_header_fields_a_size_and_a_certificate_and_its_message_is_plain() {
    let incoming = format!("{STRANGER}, to: ann@law.example");
    let holds = rule("Flow", "if: \"subject.contains('wire') || size > 1000000\", hold: look");
    let sealed = "kind: Content\nname: sealed\nto: '*@law.example'\nencrypted: smime\n";
    let exchange = "client: 192.0.2.1, from: ann@law.example, to: y@far.example, via: mx";
    for (more, case) in [
        (&*holds, format!("{incoming}, expect: {{ held: false }}")),
        (&holds, format!("{incoming}, headers: {{ Subject: A wire transfer }}, expect: {{ held: true }}")),
        (&holds, format!("{incoming}, size: 25MB, expect: {{ held: true }}")),
        (sealed, format!("{incoming}, expect: refused")),
        (sealed, format!("{incoming}, given: {{ meetsContentRules: true }}, expect: accepted")),
        ("", format!("{exchange}, certificate: exchange.law.example, expect: accepted")),
        ("", format!("{exchange}, certificate: other.law.example, expect: refused")),
        (&rule("Access", "then: greylist"), format!("{incoming}, expect: accepted")),
    ] {
        assert_eq!(run(more, &case), Ok(()), "{case}");
    }
}

#[test]
fn a_malformed_case_is_refused_with_its_number_and_field() {
    for (case, error) in [
        ("from: a@b.example, to: c@d.example, expect: refused", "case 1: client: is missing"),
        ("client: 10.0.0.0/8, from: a@b.example, to: c@d.example, expect: refused", "is no IP address"),
        ("submitter: s, from: a@b.example, to: '*@d.example', expect: refused", "is no single address"),
        ("submitter: s, from: a, to: c@d.example, expect: refused", "from: \"a\" is no address"),
        ("submitter: s, from: '', to: c@d.example, expect: refuse", "write refused"),
        ("submitter: s, from: '', to: c@d.example, expect: { encrypted: true }", "required, preferred, never"),
        ("submitter: s, from: '', to: c@d.example, expect: { mailboxes: [] }", "write expect: refused"),
        ("submitter: s, from: '', to: c@d.example, expect: { encrypt: required }", "write encrypted"),
        ("submitter: s, from: '', to: c@d.example, given: { spf: ok }, expect: refused", "given.spf"),
    ] {
        let found = read(&expectation(case)).unwrap_err();
        assert!(found.contains(error), "{found}");
    }
}

#[test]
fn a_stated_fact_counts_without_a_rule_that_reads_it() {
    let more = "kind: Domain\nname: b.example\ntrustedSealers: [list.example]\n---\nkind: Domain\nname: c.example\n\
                dmarc: observe\n";
    for (to, given, expect) in [
        ("b", "fromDomain: missing", "refused"),
        ("b", "dmarc: fail, dmarcPolicy: reject", "refused"),
        ("b", "dmarc: fail, dmarcPolicy: none", "accepted"),
        ("b", "dmarc: fail, dmarcPolicy: reject, sealer: list.example", "accepted"),
        ("c", "dmarc: fail", "accepted"),
    ] {
        let case = format!("{STRANGER}, to: a@{to}.example, given: {{ {given} }}, expect: {expect}");
        assert_eq!(run(more, &case), Ok(()), "{case}");
    }
    let open = format!("{STRANGER}, to: a@b.example, given: {{ dmarc: fail }}, expect: accepted");
    assert!(run(more, &open).unwrap_err().to_string().contains("dmarcPolicy"));
}

#[test]
fn a_case_with_a_misspelt_submitter_does_not_hold() {
    let failure = run("", "submitter: exchnage, from: x@far.example, to: y@far.example, expect: refused");
    assert!(failure.unwrap_err().to_string().contains("does not exist"));
}

#[test]
fn header_fields_count_as_they_do_for_a_relay() {
    let strict = "kind: Submitter\nname: app\nnetworks: 10.0.0.0/8\nsenders: '@law.example'\nfrom: strict\n";
    let mail = "submitter: app, from: ann@law.example, to: y@far.example";
    for (sender, expect) in [("bob@law.example", "accepted"), ("ceo@bank.example", "refused")] {
        let case = format!("{mail}, headers: {{ Sender: {sender} }}, expect: {expect}");
        assert_eq!(run(strict, &case), Ok(()));
    }
    let encoded = format!("{mail}, headers: {{ Subject: '=?utf-8?q?a?=' }}, expect: accepted");
    assert!(read(&expectation(&encoded)).unwrap_err().contains("as the reader sees it"));
}
