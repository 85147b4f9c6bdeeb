//! What an aggregate report says of a message, and who may get it.
use super::*;
use sealane_mail_checks::report_addresses;
use sealane_next_hop::testing::dns_server;

#[tokio::test]
async fn a_row_has_the_alignment_of_each_method_and_says_why_a_policy_was_not_applied() {
    let bank = signer("bank.example");
    let checker = Zone::default()
        .txt("bank.example", &format!("v=spf1 ip4:{OWN} -all"))
        .txt("other.example", &format!("v=spf1 ip4:{ELSEWHERE} -all"))
        .txt("_dmarc.bank.example", "v=DMARC1; p=reject; sp=none; rua=https://x.example, mailto:D@bank.example!10m")
        .txt("_dmarc.silent.example", "v=DMARC1; p=reject")
        .txt("e1._domainkey.bank.example", &record(&bank.key))
        .checker()
        .await;
    let row = async |client, from, message: &str, is_rejected| {
        let session = session(client, from);
        let mut evidence = Evidence::default();
        evidence.push(message.as_bytes()).unwrap();
        let report = Box::pin(checker.check(&mut evidence, &session, &[])).await;
        let counts = Box::pin(checker.feedback(&evidence, &session, &report, is_rejected)).await?;
        assert_eq!((&*counts.domain, &*counts.rua.join(",")), ("bank.example", "mailto:D@bank.example"));
        let row = &counts.rows[0];
        let dkim = row.is_dkim_aligned;
        let spf = row.is_spf_aligned;
        let signatures = Vec::from_iter(row.dkim.iter().map(|s| format!("{}/{}", s.selector, s.result)));
        let disposition = &row.disposition;
        let reason = &row.reason;
        Some(format!("dkim {dkim} {signatures:?}, spf {spf}, {disposition} {reason}"))
    };
    let ann = "ann@bank.example";
    let other = "x@other.example";
    let with_signature = signed(&bank, MESSAGE);
    let subdomain = MESSAGE.replace("@bank", "@news.bank");
    for (client, from, message, is_rejected, expected) in [
        (OWN, ann, MESSAGE, false, "dkim false [], spf true, none "),
        (OWN, ann, &with_signature, false, r#"dkim true ["e1/pass"], spf true, none "#),
        (ELSEWHERE, other, &with_signature, false, r#"dkim true ["e1/pass"], spf false, none "#),
        (ELSEWHERE, other, MESSAGE, true, "dkim false [], spf false, reject "),
        (ELSEWHERE, other, MESSAGE, false, "dkim false [], spf false, none local_policy"),
        (ELSEWHERE, other, &subdomain, false, "dkim false [], spf false, none "),
    ] {
        assert_eq!(row(client, from, message, is_rejected).await.unwrap(), expected);
    }
    let report = MESSAGE.replace("Subject: x", "Subject: [Preview] Report domain: served.example");
    assert_eq!(row(ELSEWHERE, other, &report, true).await.unwrap(), "dkim false [], spf false, reject ");
    for message in [report, MESSAGE.replace("@bank", "@silent")] {
        assert_eq!(row(OWN, ann, &message, false).await, None);
    }
}

#[tokio::test]
async fn an_address_of_another_organization_must_have_agreed() {
    let consent = |host: &str| format!("news.bank.example._report._dmarc.{host}");
    let zone = Zone::default()
        .txt("_dmarc.bank.example", "v=DMARC1; p=none")
        .txt(&consent("agreed.example"), "v=DMARC1")
        .txt(&consent("unrelated.example"), "v=spf1 -all")
        .txt(&consent("moved.example"), "v=DMARC1; rua=mailto:new@moved.example,mailto:x@victim.example");
    let resolver = zone::resolver(vec![dns_server(move |name, kind| zone.answer(name, kind)).await]);
    for (address, expected) in [
        ("a@reports.bank.example", Some("a@reports.bank.example")),
        ("a@agreed.example", Some("a@agreed.example")),
        ("a@moved.example", Some("new@moved.example")),
        ("a@victim.example", Some("")),
        ("a@unrelated.example", Some("")),
        ("a@[192.0.2.1]", Some("")),
        ("a@broken.example", None),
    ] {
        let rua = [format!("mailto:{address}")];
        let found = Box::pin(report_addresses(&resolver, "news.bank.example", &rua)).await;
        let found = found.map(|all| String::from_iter(all.iter().map(ToString::to_string)));
        assert_eq!(found.as_deref(), expected, "{address}");
    }
}
