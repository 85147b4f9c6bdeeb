//! Tests of `via` and `followAliases`, which narrow where a rule applies.
use super::*;
use crate::{Question, explain};

const SITE: &str = "\
kind: Domain
name: a.example
recipientDelimiter: +
aliases: { staff: [ann@a.example, bob@a.example] }
---
kind: Submitter
name: inside
networks: [10.0.0.0/8]
listener: [mx, submission]
senders: ['@a.example']
---
kind: Access
name: a
rules:
";
const INSIDE: &str = "10.0.0.1";
const OUTSIDE: &str = "192.0.2.7";

/// Returns the site with one rejecting rule for each of `conditions`.
fn rejecting(conditions: &[&str]) -> Result<Vec<v1::Document>, PolicyError> {
    let rule = |(n, fields)| format!("  - {{ name: r{n}, {fields}, then: reject }}\n");
    let rules: String = conditions.iter().enumerate().map(rule).collect();
    parsed(&format!("{SITE}{rules}"))
}

fn is_refused(conditions: &str, listener: Listener, client: &str, to: &str) -> bool {
    let documents = rejecting(&[conditions]).unwrap();
    assert_eq!(parsed(&to_yaml(&documents)).unwrap(), documents);
    let question = Question {
        from: ReversePath::parse("ann@a.example").unwrap(),
        author: None,
        to: Mailbox::parse(&format!("{to}@a.example")).unwrap(),
        client: client.parse().ok(),
        client_name: None,
        helo: String::new(),
        user: None,
        listener: Some(listener),
    };
    explain(&PolicySnapshot::new(1, documents).unwrap(), &question).refused.is_some()
}

#[test]
fn via_selects_the_port_and_listener_the_role() {
    let clients = [
        (Listener::Mx, OUTSIDE),
        (Listener::Mx, INSIDE),
        (Listener::Submission, INSIDE),
        (Listener::Submissions, INSIDE),
        (Listener::SmtpsRelay, OUTSIDE),
    ];
    for (conditions, expected) in [
        ("to: '@a.example'", [1, 0, 0, 0, 1]),
        ("listener: submission", [0, 1, 1, 1, 0]),
        ("via: mx", [1, 1, 0, 0, 0]),
        ("via: mx, listener: mx", [1, 0, 0, 0, 0]),
        ("via: mx, listener: submission", [0, 1, 0, 0, 0]),
        ("via: [submission, smtpsRelay]", [0, 0, 1, 0, 1]),
        ("via: [submissions, smtps-relay]", [0, 0, 0, 1, 1]),
    ] {
        let refused = clients.map(|(via, client)| is_refused(conditions, via, client, "bob"));
        assert_eq!(refused.map(u8::from), expected, "{conditions}");
    }
}

#[test]
fn a_via_that_can_never_match_is_refused() {
    for (conditions, expected) in [
        ("via: smtps", "r0: via: "),
        ("via: https, listener: mx", "https gets no mail"),
        ("via: submission, if: spf == 'fail'", "are not checked"),
    ] {
        let why = rejecting(&[conditions]).unwrap_err().to_string();
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn a_certificate_is_requested_only_on_the_ports_of_its_rule() {
    let documents = rejecting(&["via: mx, certificate: host.example"]).unwrap();
    let policy = PolicySnapshot::new(1, documents).unwrap();
    assert!(policy.reads_certificates(ListenerRole::Mx, Listener::Mx));
    assert!(!policy.reads_certificates(ListenerRole::Submission, Listener::Submission));
}

#[test]
fn a_refused_member_refuses_its_list_unless_the_rule_does_not_follow_aliases() {
    for bob in ["to: bob@a.example", "if: to == 'bob@a.example'"] {
        for (setting, follows) in [("", true), (", followAliases: false", false)] {
            let conditions = format!("{bob}{setting}");
            let refused = ["bob", "Bob+x", "ann", "staff"].map(|to| is_refused(&conditions, Listener::Mx, OUTSIDE, to));
            assert_eq!(refused, [true, true, false, follows], "{conditions}");
        }
    }
}

#[test]
fn a_narrower_rule_does_not_shadow_a_wider_one() {
    for [narrow, wide] in [
        ["via: submission", "via: [submission, submissions]"],
        ["via: submission", "listener: submission"],
        ["to: b@a.example, followAliases: false", "to: b@a.example"],
    ] {
        let shadows = |rules: [&str; 2]| hints(&rejecting(&rules).unwrap()).concat().contains("never decides");
        assert!(!shadows([narrow, wide]) && shadows([wide, narrow]), "{wide}");
    }
}
