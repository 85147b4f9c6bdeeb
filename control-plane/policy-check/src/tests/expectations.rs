//! Changes of a policy with Expectations, and explanations that read its certificates.
use super::*;
use sealane_policy::{Given, Question, document_key, explain_message};
use sealane_types::{Mailbox, ReversePath};

const SITE: &str =
    "kind: Domain\nname: law.example\n---\nkind: Submitter\nname: app\npassword: p\nsenders: '@law.example'\n---\n";
const COURT: &str = "kind: Expectation\nname: court\ncases:\n\
                     - { submitter: app, from: ann@law.example, to: clerk@court.example, expect: \
                     { encrypted: required } }\n---\n";
/// Two instants in seconds since 1970, between which [`dated`] certificates expire.
const NOW: u64 = 1_800_000_000;
const LATER: u64 = 2_000_000_000;

fn dated(address: &str) -> String {
    let mut parameters = CertificateParams::default();
    parameters.subject_alt_names = vec![SanType::Rfc822Name(address.try_into().unwrap())];
    parameters.not_after = rcgen::date_time_ymd(2030, 1, 1);
    parameters.self_signed(&KeyPair::generate().unwrap()).unwrap().pem()
}

fn encrypts(setting: &str) -> String {
    let certificate = dated("clerk@court.example");
    format!(
        "kind: Protection\nname: law.example\n\
         encrypt: {{ {setting}: '@court.example', certificates: {certificate:?} }}\n---\n"
    )
}

fn policy(parts: &[&str], without: &str) -> PolicySnapshot {
    let (documents, _) = sealane_policy::parse_with_passwords(parts.concat(), "t").unwrap();
    PolicySnapshot::new(1, documents.into_iter().filter(|d| document_key(d) != without)).unwrap()
}

fn change(before: &[&str], after: &[&str], now: u64) -> Result<Vec<String>, String> {
    let before = &policy(before, "");
    let after = &policy(after, "");
    Change { before, after, is_rollback: false }.check(now, || None)
}

#[test]
fn a_change_that_breaks_a_case_is_refused_with_both_outcomes_and_the_document() {
    let require = encrypts("require");
    let prefer = encrypts("prefer");
    let refusal = change(&[SITE, COURT, &require], &[SITE, COURT], NOW).unwrap_err();
    let expected = "Expectation/court: cases: case 1 (ann@law.example -> clerk@court.example): gets encrypted: \
                    required now (Protection/law.example: encrypt), but would get encrypted: never (default). \
                    Nothing was changed";
    assert!(refusal.starts_with(expected), "{refusal}");
    assert!(change(&[SITE, COURT, &require], &[SITE, COURT, &prefer], NOW).is_err());
    let changed = COURT.replace("required", "preferred");
    for way_out in [&[SITE, &changed, &prefer][..], &[SITE]] {
        assert_eq!(change(&[SITE, COURT, &require], way_out, NOW), Ok(Vec::new()));
    }
}

#[test]
fn a_new_case_must_hold_and_one_that_has_failed_since_is_a_warning() {
    let site = [SITE, COURT, &encrypts("require")];
    assert_eq!(change(&[SITE], &site, NOW), Ok(Vec::new()));
    assert!(change(&[SITE], &site, LATER).unwrap_err().contains("refused with 550 5.7.5"));
    let warnings = change(&site, &[SITE, &COURT.replace("name: court", "name: renamed"), site[2]], LATER).unwrap();
    assert!(matches!(&warnings[..], [only] if only.contains("does not hold")), "{warnings:?}");
    assert_eq!(failing_cases(&policy(&site, ""), LATER).len(), 1);
    let before = &policy(&[SITE], "");
    let after = &policy(&site, "");
    let rollback = Change { before, after, is_rollback: true };
    assert_eq!(rollback.check(LATER, || None).unwrap().len(), 1);
}

#[test]
fn no_case_stands_in_the_way_of_revoking_access() {
    let site = [SITE, COURT, &encrypts("require")];
    let without_password = SITE.replace("password: p", "apiKeys: []");
    assert_eq!(change(&site, &[&without_password, COURT, site[2]], NOW), Ok(Vec::new()));
    let before = &policy(&site, "");
    let after = &policy(&site, "Submitter/app");
    let removal = Change { before, after, is_rollback: false };
    let warnings = removal.check(NOW, || halves(&site, &site));
    assert_eq!(warnings.unwrap().len(), 1);
}

/// Splits a change that removes Submitter/app, and otherwise turns `before` into `rest`.
fn halves(before: &[&str], rest: &[&str]) -> Option<Halves> {
    Some(Halves { removal: policy(before, "Submitter/app"), rest: policy(rest, "") })
}

#[test]
fn removing_a_submitter_and_bringing_it_back_excuses_no_other_change() {
    let site = [SITE, COURT, &encrypts("require")];
    let unprotected = [SITE, COURT];
    let without = &policy(&unprotected, "Submitter/app");
    let removal = Change { before: &policy(&site, ""), after: without, is_rollback: false };
    assert!(removal.check(NOW, || halves(&site, &unprotected)).is_err());
    let back = Change { before: without, after: &policy(&unprotected, ""), is_rollback: false };
    assert!(back.check(NOW, || None).unwrap_err().contains("encrypted: never"));
}

#[test]
fn renaming_a_submitter_excuses_no_other_change() {
    let site = SITE.replace("password: p", "networks: 10.0.0.0/24");
    let court = COURT.replace("submitter: app", "client: 10.0.0.5");
    let require = encrypts("require");
    let protected = [&site, &court, &require].map(String::as_str);
    let renamed = Change {
        before: &policy(&protected, ""),
        after: &policy(&[&site.replace("name: app", "name: new"), &court], ""),
        is_rollback: false,
    };
    let refusal = renamed.check(NOW, || halves(&protected, &protected));
    assert!(refusal.unwrap_err().contains("encrypted: never"));
}

#[test]
fn the_number_of_cases_is_limited() {
    let cases = "- { client: 192.0.2.1, from: '', to: a@far.example, expect: refused }\n".repeat(1001);
    let [a, b] = ["a", "b"].map(|name| format!("kind: Expectation\nname: {name}\ncases:\n{cases}---\n"));
    assert_eq!(change(&[SITE], &[SITE, &a], NOW), Ok(Vec::new()));
    assert!(change(&[SITE], &[SITE, &a, &b], NOW).unwrap_err().contains("may have 2000"));
}

#[test]
fn an_explanation_promises_only_what_the_keys_allow() {
    let explained = |more: &str, from: &str, now| {
        let question = Question {
            from: ReversePath::parse(from).unwrap(),
            author: None,
            to: Mailbox::parse("pat@home.example").unwrap(),
            client: None,
            client_name: None,
            helo: String::new(),
            user: Some("app".to_owned()),
            listener: None,
        };
        let keys = PolicyKeys::at(now);
        explain_message(&policy(&[SITE, more], ""), &question, &Given { keys: Some(&keys), ..Given::default() })
    };
    let signs = format!(
        "kind: Protection\nname: law.example\nsign: {{ smime: [{{ certificate: {:?} }}] }}\n",
        dated("ann@law.example")
    );
    assert!(explained(&signs, "ann@law.example", NOW).deliveries[0].protection.as_ref().unwrap().signature);
    assert_eq!(explained(&signs, "bob@law.example", NOW).deliveries[0].protection, None);
    assert!(explained(&signs, "ann@law.example", LATER).refused.unwrap().contains("expired on"));
    for look_up in [true, false] {
        let pickup = format!(
            "kind: Protection\nname: law.example\nencrypt: {{ require: '*', otherwise: pickup, lookUp: {look_up} }}\n"
        );
        assert!(explained(&pickup, "ann@law.example", NOW).deliveries[0].pickup.is_some());
        let with_rule = format!("{pickup}---\nkind: Content\nname: c\nto: '@home.example'\nencrypted: smime\n");
        assert!(explained(&with_rule, "ann@law.example", NOW).refused.unwrap().starts_with("550 5.7.5"));
    }
}
