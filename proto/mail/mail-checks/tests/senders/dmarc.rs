//! DMARC records of each kind, and what happens to mail under them. Sections are those of RFC 9989.
use crate::{
    ELSEWHERE, check, record, session, signed, signer,
    zone::{Zone, checker},
};
use hickory_resolver::proto::op::ResponseCode;
use sealane_mail_checks::Checker;
use sealane_next_hop::testing::dns_server;

const REJECT: &str = "v=DMARC1; p=reject";
const NONE: &str = "v=DMARC1; p=none";

/// Publishes DMARC records, each for a domain.
fn zone(records: &[(&str, &str)]) -> Zone {
    let add = |zone: Zone, (domain, text): &(&str, &str)| zone.txt(&format!("_dmarc.{domain}"), text);
    records.iter().fold(Zone::default(), add)
}

fn message(author: &str) -> String {
    format!("From: ann@{author}\r\n\r\nHello\r\n")
}

/// Returns the DMARC result and policy, such as "fail reject". Also asserts that mail is rejected
/// in exactly that case.
async fn outcome(checker: &Checker, from: &str, message: &str) -> String {
    let report = check(checker, &session(ELSEWHERE, from), message, &[]).await;
    let finding = report.findings.iter().find(|f| f.method == "dmarc");
    let (_, policy) = finding.unwrap().properties.iter().find(|(name, _)| *name == "polrec.p").unwrap();
    let outcome = format!("{} {policy}", report.facts.dmarc);
    assert_eq!(report.refusal().is_some(), outcome == "fail reject");
    outcome.trim_end().to_owned()
}

/// The outcome of mail that neither SPF nor DKIM authenticates.
async fn forged(zone: Zone, author: &str) -> String {
    outcome(&zone.checker().await, "eve@else.example", &message(author)).await
}

/// The outcome of mail for which `domain` passes SPF, and of mail that `domain` signed.
async fn authenticated(zone: Zone, author: &str, domain: &str) -> [String; 2] {
    let signer = signer(domain);
    let zone = zone.txt(domain, "v=spf1 +all").txt(&format!("e1._domainkey.{domain}"), &record(&signer.key));
    let checker = zone.checker().await;
    let message = message(author);
    [
        outcome(&checker, &format!("ann@{domain}"), &message).await,
        outcome(&checker, "ann@else.example", &signed(&signer, &message)).await,
    ]
}

/// Publishes each record for bank.example in turn, and checks the outcome of forged mail.
async fn assert_outcomes(author: &str, cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        let zone = zone(&[("bank.example", text)]).address("www.bank.example", "2001:db8::1");
        assert_eq!(forged(zone, author).await, *expected, "{text} for {author}");
    }
}

#[tokio::test]
async fn pct_0_and_test_mode_lower_the_policy_by_one_level() {
    let cases = [
        ("v=DMARC1; p=reject; pct=0", "fail quarantine"),
        ("v=DMARC1;PCT = 000 ;p=reject;", "fail quarantine"),
        ("v=DMARC1; p=reject; pct=0; pct=100", "fail quarantine"),
        ("v=DMARC1; p=reject; t=y", "fail quarantine"),
        ("v=DMARC1; p=reject; T=Y; pct=0", "fail quarantine"),
        ("v=DMARC1; p=quarantine; pct=0", "fail none"),
        ("v=DMARC1; p=reject; pct=100; t=n", "fail reject"),
        ("v=DMARC1; p=reject; pct=101", "fail reject"),
        ("v=DMARC1; p=reject; pct=-1; t=yes", "fail reject"),
        ("v=DMARC1; p=reject; pct=", "fail reject"),
    ];
    for author in ["bank.example", "www.bank.example", "no.bank.example"] {
        assert_outcomes(author, &cases).await;
    }
}

#[tokio::test]
async fn other_pct_values_refuse_that_share_of_failing_mail() {
    let zone = zone(&[("bank.example", "v=DMARC1; p=reject; pct=20")]);
    let checker = zone.checker().await;
    let message = message("bank.example");
    let mut refused = 0;
    for _ in 0..1000 {
        let outcome = outcome(&checker, "eve@else.example", &message).await;
        refused += usize::from(outcome == "fail reject");
    }
    // Eight standard deviations to either side.
    assert!((100..300).contains(&refused), "{refused}");
}

#[tokio::test]
async fn several_records_are_all_discarded_and_other_txt_records_do_not_count() {
    for (first, second, expected) in [
        (REJECT, NONE, "none"),
        (NONE, REJECT, "none"),
        (REJECT, "v=DMARC1; p=reject; adkim=s", "none"),
        (REJECT, "v=DMARC1; p=broken", "none"),
        (REJECT, "v=DMARC1", "none"),
        ("v=spf1 -all", REJECT, "fail reject"),
        (REJECT, "p=none; v=DMARC1", "fail reject"),
        (REJECT, "v=DMARC2; p=none", "fail reject"),
    ] {
        for author in ["bank.example", "news.bank.example"] {
            let zone = zone(&[("bank.example", first), ("bank.example", second)]);
            assert_eq!(forged(zone, author).await, expected, "{first}, {second}");
        }
    }
}

#[tokio::test]
async fn several_records_do_not_expose_a_domain_to_a_stricter_policy_or_alignment() {
    let parent = "bank.example";
    let child = "news.bank.example";
    for (first, expected) in [(NONE, "fail none"), (REJECT, "fail reject")] {
        let second = format!("{first}; fo=1");
        let zone = zone(&[(parent, REJECT), (child, first), (child, &second)]);
        assert_eq!(forged(zone, child).await, expected, "{first}");
    }
    let zone = zone(&[(parent, REJECT), (parent, NONE), (child, REJECT)]);
    assert_eq!(authenticated(zone, child, parent).await, ["pass reject"; 2]);
}

#[tokio::test]
async fn spacing_case_and_unknown_or_malformed_tags_do_not_hide_a_policy() {
    let cases = [
        " V = DMARC1 ;\tP = Reject ; ",
        "v=DM|ARC1; p=rej|ect",
        "v=DMARC1; rua=mailto:a@bank.example; p=reject",
        "v=DMARC1;; x; =; new=\u{fc}; p=reject; p=reject",
        "v=DMARC1; p=reject; adkim=x; aspf=; fo=2; psd=?; rua=%; ri=soon",
    ];
    assert_outcomes("bank.example", &cases.map(|text| (text, "fail reject"))).await;
}

#[tokio::test]
async fn a_record_without_a_valid_version_or_policy_refuses_nothing() {
    let cases = [
        ("v=dmarc1; p=reject", "none"),
        ("v=DMARC10; p=reject", "none"),
        ("v=DMARC1 p=reject", "none"),
        ("\"v=DMARC1; p=reject\"", "none"),
        ("v=DMARC1; sp=reject", "none"),
        ("v=DMARC1; p=rejected", "permerror"),
        ("v=DMARC1; p=reject pct=0", "permerror"),
        ("v=DMARC1; p=none; p=reject", "permerror"),
        ("v=DMARC1; p=reject; sp=x; rua=a@b.example", "permerror"),
        // Section 4.10.1: with a reporting URI, the record counts as "p=none".
        ("v=DMARC1; p=reject; np=x; rua=mailto:a@b.example", "fail none"),
        ("v=DMARC1; rua=x, mailto:a@b.example", "fail none"),
    ];
    assert_outcomes("bank.example", &cases).await;
}

#[tokio::test]
async fn subdomains_get_sp_if_they_exist_and_np_if_not() {
    let all = "v=DMARC1; p=none; sp=quarantine; np=reject";
    let without_np = "v=DMARC1; p=reject; sp=none";
    for (author, of_all, of_without_np) in [
        ("bank.example", "fail none", "fail reject"),
        ("www.bank.example", "fail quarantine", "fail none"),
        ("no.bank.example", "fail reject", "fail none"),
    ] {
        assert_outcomes(author, &[(all, of_all), (without_np, of_without_np)]).await;
    }
}

#[tokio::test]
async fn the_policy_is_the_authors_or_the_organizations_or_the_public_suffixes() {
    let top = "example";
    let org = "bank.example";
    let unit = "eu.bank.example";
    let suffix = "v=DMARC1; p=reject; psd=y";
    let boundary = "v=DMARC1; p=none; psd=n";
    let author = "news.eu.bank.example";
    for (records, expected) in [
        ([(org, REJECT), (author, NONE)], "fail none"),
        ([(org, REJECT), (unit, NONE)], "fail reject"),
        ([(org, REJECT), (unit, boundary)], "fail none"),
        ([(top, suffix), (org, NONE)], "fail none"),
        ([(top, suffix), (unit, NONE)], "fail reject"),
        ([(org, "v=DMARC1; p=x"), (author, REJECT)], "fail reject"),
    ] {
        assert_eq!(forged(zone(&records), author).await, expected, "{records:?}");
    }
}

#[tokio::test]
async fn no_spelling_of_the_author_domain_escapes_its_policy() {
    let zone = zone(&[("bank.example", REJECT), ("xn--bcher-kva.example", REJECT)]);
    let checker = zone.checker().await;
    for author in [
        "BANK.example",
        "bank.example.",
        "b\u{fc}cher.example",
        "a..bank.example",
        "a+b.bank.example",
        &format!("{}bank.example", "a.".repeat(50_000)),
    ] {
        let session = session(ELSEWHERE, "eve@else.example");
        let report = check(&checker, &session, &message(author), &[]).await;
        let reply = report.refusal().expect(author).to_string();
        assert!(reply.is_ascii() && reply.len() < 1000, "{reply}");
    }
}

#[tokio::test]
async fn alignment_is_by_organizational_domain_unless_it_is_strict() {
    let pass = "pass reject";
    let fail = "fail reject";
    for (tags, domain, expected) in [
        ("", "bank.example", [pass, pass]),
        ("", "mail.bank.example", [pass, pass]),
        ("", "own.bank.example", [fail, fail]),
        ("", "databank.example", [fail, fail]),
        ("aspf=s", "bank.example", [fail, pass]),
        ("adkim=S", "bank.example", [pass, fail]),
        ("aspf=s; adkim=s", "News.bank.example", [pass, pass]),
        ("psd=y", "mail.bank.example", [fail, fail]),
    ] {
        let zone =
            zone(&[("bank.example", &format!("{REJECT}; {tags}")), ("own.bank.example", "v=DMARC1; p=none; psd=n")]);
        let found = authenticated(zone, "news.bank.example", domain).await;
        assert_eq!(found, expected, "{tags} {domain}");
    }
}

#[tokio::test]
async fn a_dns_failure_counts_only_where_the_result_depends_on_it() {
    let org = "bank.example";
    let news = "news.bank.example";
    let mail = "mail.bank.example";
    for (failing, author, sender, expected) in [
        ("_dmarc.example", org, org, "pass reject"),
        ("_dmarc.example", org, "else.example", "fail reject"),
        ("_dmarc.example", org, mail, "temperror reject"),
        ("_dmarc.bank.example", news, news, "temperror"),
        ("_dmarc.mail.bank.example", org, mail, "temperror reject"),
        ("_dmarc.eve.example", org, "eve.example", "fail reject"),
        // DNS fails, so it is unknown whether `sp` or `np` applies, and the milder one is used.
        (news, news, "else.example", "fail none"),
    ] {
        let allow = |zone: Zone, domain| zone.txt(domain, "v=spf1 +all");
        let zone = zone(&[(org, "v=DMARC1; p=reject; np=none")]);
        let zone = [org, news, mail, "eve.example"].into_iter().fold(zone, allow);
        let server = dns_server(move |name, kind| {
            if name == failing {
                return Err(ResponseCode::ServFail);
            }
            zone.answer(name, kind)
        });
        let checker = checker(vec![server.await]);
        let found = outcome(&checker, &format!("ann@{sender}"), &message(author)).await;
        assert_eq!(found, expected, "{failing} {author} {sender}");
    }
}
