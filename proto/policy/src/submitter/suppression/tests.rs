use crate::{
    domain::tests::{documents, explained, policy},
    parse_with_passwords, to_yaml,
};

const SUBMITTERS: [&str; 2] = [
    "kind: Submitter, name: bank, networks: 10.0.0.1, listener: mx, senders: '*'",
    "kind: Submitter, name: shop, networks: 10.0.0.2, listener: mx, senders: '*', suppress: true, skipSuppressed: true",
];

#[test]
fn only_a_submitter_that_asks_for_it_has_a_list() {
    let both = policy(&SUBMITTERS);
    assert!(both.submitters().suppresses("shop") && !both.submitters().suppresses("bank"));
    assert!(both.submitters().skips_suppressed("shop") && !both.submitters().skips_suppressed("bank"));
    assert!(both.reads_reports());
    assert!(!policy(&SUBMITTERS[..1]).reads_reports());
}

#[test]
fn explain_says_that_it_has_not_asked_the_list() {
    let both = policy(&SUBMITTERS);
    let mentions_list = |client: &str| {
        let output = explained(&both, client, "a@a.example", "b@b.example");
        output.not_asked.join(" ").contains("suppression list")
    };
    assert!(mentions_list("10.0.0.2") && !mentions_list("10.0.0.1"));
}

#[test]
fn the_field_survives_get_and_apply() {
    let given = documents(&SUBMITTERS);
    assert_eq!(parse_with_passwords(to_yaml(&given), "t").unwrap().0, given);
}
