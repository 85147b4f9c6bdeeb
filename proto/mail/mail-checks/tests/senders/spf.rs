//! SPF records of each kind, evaluated through a real resolver. Sections are those of RFC 7208.
use crate::{
    MESSAGE, check, session,
    zone::{self, Zone},
};
use sealane_next_hop::testing::dns_server;
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

const CLIENT: &str = "192.0.2.10";
const CLIENT_V6: &str = "2001:db8::10";

/// What the records under test refer to.
fn providers() -> Zone {
    Zone::default()
        .txt("yes.example", "v=spf1 ip4:192.0.2.0/24 -all")
        .txt("no.example", "v=spf1 ip4:203.0.113.0/24 -all")
        .txt("nested.example", "v=spf1 include:yes.example -all")
        .txt("negated.example", "v=spf1 -include:yes.example +all")
        .txt("moved.example", "v=spf1 redirect=yes.example")
        .txt("typo.example", "v=spf1 +all ipv4:192.0.2.10")
        .txt("twice.example", "v=spf1 +all")
        .txt("twice.example", "v=spf1 mx +all")
        .txt("text.example", "site-verification=1")
        .txt("host.example", "v=spf1 a -all")
        .address("host.example", CLIENT)
        .address("host.example", CLIENT_V6)
        .address("near.example", "192.0.2.200")
        .address("near.example", "2001:db8::200")
}

async fn result(zone: Zone, client: &str, from: &str) -> &'static str {
    let checker = zone.checker().await;
    let report = check(&checker, &session(client, from), MESSAGE, &[]).await;
    report.facts.spf
}

/// Publishes each list of terms for shop.example in turn, and checks its result.
async fn assert_results(zone: &Zone, client: &str, cases: &[(&str, &str)]) {
    for (terms, expected) in cases {
        let zone = zone.clone().txt("shop.example", &format!("v=spf1 {terms}"));
        let found = result(zone, client, "ann@shop.example").await;
        assert_eq!(found, *expected, "{terms} for {client}");
    }
}

#[tokio::test]
async fn exactly_one_spf_record_is_selected_among_the_txt_records() {
    for (records, expected) in [
        (&["v=spf1 -all", "v=spf1 +all"][..], "permerror"),
        (&["v=spf1 +all", "V=SPF1 bad"], "permerror"),
        (&["v=spf1 bad", "site-verification=1"], "permerror"),
        (&["\u{fc}", "v=spf1 ~all", "spf2.0/pra +all"], "softfail"),
        (&["v=sp|f1 ip4:192.0.|2.10| -all"], "pass"),
        (&["v=spf1|+all", "v=spf2 +all"], "none"),
        (&["v=spf1"], "neutral"),
        (&[], "none"),
    ] {
        let add = |zone: Zone, text: &&str| zone.txt("shop.example", text);
        let zone = records.iter().fold(Zone::default(), add);
        let found = result(zone, CLIENT, "ann@shop.example").await;
        assert_eq!(found, expected, "{records:?}");
    }
}

#[tokio::test]
async fn the_domain_is_the_senders_or_else_the_ehlo_name() {
    let zone = providers()
        .txt("other.example", "v=spf1 ~exists:%{l}.%{o} -all")
        .address("postmaster.other.example", "127.0.0.2")
        .txt("xn--bcher-kva.example", "v=spf1 +all")
        .txt("localhost", "v=spf1 +all");
    for (from, expected) in [
        ("", "softfail"),
        ("ann@YES.Example", "pass"),
        ("\"a@b\"@yes.example", "pass"),
        ("ann@b\u{fc}cher.example", "pass"),
        ("ann@localhost", "none"),
        ("ann@[192.0.2.10]", "none"),
        ("ann@a..broken.example", "none"),
        ("ann@broken.example", "temperror"),
    ] {
        assert_eq!(result(zone.clone(), CLIENT, from).await, expected, "{from}");
    }
}

#[tokio::test]
async fn addresses_match_by_prefix_within_their_family() {
    let zone = providers().mx("shop.example", 10, "near.example");
    let ipv4 = [
        ("ip4:192.0.2.11/31 -all", "pass"),
        ("ip4:192.0.2.11 ~all", "softfail"),
        ("?ip4:10.0.0.0/0 -all", "neutral"),
        ("ip6:::/0 -all", "fail"),
        ("a:host.example -all", "pass"),
        ("a:near.example/24 -all", "pass"),
        ("a:near.example/25//0 -all", "fail"),
        ("mx/24 -all", "pass"),
        // Section 5.4: there is no implicit MX.
        ("mx:host.example -all", "fail"),
    ];
    assert_results(&zone, CLIENT, &ipv4).await;
    assert_results(&zone, "::ffff:192.0.2.10", &ipv4).await;
    let ipv6 = [
        ("ip6:2001:db8::/33 -all", "pass"),
        ("ip4:0.0.0.0/0 -all", "fail"),
        ("a:host.example -all", "pass"),
        ("mx/0 -all", "fail"),
        ("mx/32//64 -all", "pass"),
    ];
    assert_results(&zone, CLIENT_V6, &ipv6).await;
}

#[tokio::test]
async fn include_matches_only_on_pass_and_keeps_its_own_qualifier() {
    let cases = [
        ("?include:nested.example -all", "neutral"),
        ("-include:nested.example +all", "fail"),
        ("~include:moved.example +all", "softfail"),
        ("include:negated.example ~all", "softfail"),
        ("include:no.example include:host.example -all", "pass"),
        ("include:text.example +all", "permerror"),
        ("include:missing.example +all", "permerror"),
        ("include:typo.example +all", "permerror"),
        ("include:twice.example +all", "permerror"),
        ("include:broken.example +all", "temperror"),
    ];
    assert_results(&providers(), CLIENT, &cases).await;
}

#[tokio::test]
async fn redirect_applies_when_nothing_matches() {
    let cases = [
        ("redirect=no.example", "fail"),
        ("redirect=host.example", "pass"),
        ("redirect=yes.example ~all", "softfail"),
        ("redirect=no.example ip4:192.0.2.10", "pass"),
        ("redirect=text.example", "permerror"),
        ("redirect=broken.example", "temperror"),
        ("-all exp=broken.example unknown=1", "fail"),
    ];
    assert_results(&providers(), CLIENT, &cases).await;
}

#[tokio::test]
async fn ptr_matches_a_validated_name_at_or_below_the_target() {
    for (host, is_validated, expected) in [
        ("shop.example", true, "pass"),
        ("Mail.SHOP.example", true, "pass"),
        ("mail.shop.example", false, "fail"),
        ("workshop.example", true, "fail"),
    ] {
        for client in [CLIENT, CLIENT_V6] {
            let zone = Zone::default()
                .ptr(client, "broken.example")
                .ptr(client, host)
                .address(host, if is_validated { client } else { "192.0.2.99" });
            let cases = [
                ("ptr -all", expected),
                ("ptr:Shop.Example. -all", expected),
                // Section 5.5: a name whose DNS fails is skipped.
                ("ptr:broken.example -all", "fail"),
            ];
            assert_results(&zone, client, &cases).await;
        }
    }
}

#[tokio::test]
async fn macros_reach_dns_with_the_sender_and_the_validated_name() {
    let zone = Zone::default()
        .ptr(CLIENT, "a.isp.example")
        .ptr(CLIENT, "out.shop.example")
        .address("a.isp.example", CLIENT)
        .address("out.shop.example", CLIENT)
        .address("out.shop.example.names.example", "127.0.0.2")
        .address("ann.10.2.0.192.users.example", "127.0.0.2")
        .address("unknown.names.example", "127.0.0.2");
    let cases = [
        ("exists:%{l}.%{ir}.users.example -all", "pass"),
        ("exists:%{l}.%{i}.users.example -all", "fail"),
        ("exists:%{p}.names.example -all", "pass"),
        ("exists:%{p1}.names.example -all", "fail"),
    ];
    assert_results(&zone, CLIENT, &cases).await;
    // Section 5.7: `exists` asks for an A record, whatever the client.
    assert_results(&zone, CLIENT_V6, &cases[2..3]).await;
}

#[tokio::test]
async fn local_parts_that_are_no_host_names_are_looked_up_as_they_are() {
    for local_part in ["bounce+7=home.example", "-ann", "a/b"] {
        let zone = Zone::default()
            .txt("shop.example", "v=spf1 exists:%{l}.users.example -all")
            .address(&format!("{local_part}.users.example"), "127.0.0.2");
        let from = format!("{local_part}@shop.example");
        assert_eq!(result(zone, CLIENT, &from).await, "pass", "{from}");
    }
}

#[tokio::test]
async fn a_sender_cannot_turn_fail_into_temperror_with_a_malformed_name() {
    let zone = Zone::default().txt("shop.example", "v=spf1 exists:%{l}.users.example -all");
    for local_part in ["\"a..b\"", "\"a\\ b\"", "j\u{f6}rg", &"x".repeat(64)] {
        let from = format!("{local_part}@shop.example");
        assert_eq!(result(zone.clone(), CLIENT, &from).await, "fail", "{from}");
    }
}

#[tokio::test]
async fn the_third_void_lookup_is_a_permerror() {
    let mut zone = providers().txt("void.example", "v=spf1 a mx");
    for n in 1..=3 {
        let host = format!("mx{n}.example");
        zone = zone.mx("v4.example", n, &host).address(&host, "192.0.2.99");
    }
    let cases = [
        ("a:x.example exists:y.example +all", "pass"),
        ("a:x.example exists:y.example mx +all", "permerror"),
        ("ptr a mx +all", "permerror"),
        ("include:void.example a +all", "permerror"),
        // Section 4.6.4 counts terms, not the hosts of an MX answer that lack an AAAA record.
        ("mx:v4.example +all", "pass"),
    ];
    assert_results(&zone, CLIENT_V6, &cases).await;
}

#[tokio::test]
async fn the_eleventh_dns_term_or_mx_host_is_a_permerror() {
    let mut zone = providers();
    for n in 1..=10 {
        zone = zone.mx("ten.example", n, "near.example");
        zone = zone.mx("eleven.example", n, "near.example");
    }
    let zone = zone.mx("eleven.example", 11, "host.example");
    let nine = "a:near.example ".repeat(9);
    let cases = [
        (&format!("{nine} include:yes.example")[..], "pass"),
        (&format!("{nine} include:nested.example"), "permerror"),
        (&format!("{nine} redirect=moved.example"), "permerror"),
        (&format!("{nine} a:%{{p}}.example +all"), "permerror"),
        (&format!("{nine} mx:ten.example +all a a"), "pass"),
        ("mx:eleven.example", "permerror"),
        ("include:shop.example +all", "permerror"),
        ("redirect=shop.example", "permerror"),
    ];
    assert_results(&zone, CLIENT, &cases).await;
}

#[tokio::test]
async fn only_ten_ptr_names_are_validated() {
    let mut zone = Zone::default().txt("shop.example", "v=spf1 ptr -all");
    for n in 0..20 {
        zone = zone.ptr(CLIENT, &format!("h{n}.shop.example"));
    }
    let queries = Arc::new(AtomicUsize::new(0));
    let counter = queries.clone();
    let server = dns_server(move |name, kind| {
        counter.fetch_add(name.ends_with(".shop.example").into(), Ordering::Relaxed);
        zone.answer(name, kind)
    });
    let checker = zone::checker(vec![server.await]);
    let report = check(&checker, &session(CLIENT, "ann@shop.example"), MESSAGE, &[]).await;
    assert_eq!(report.facts.spf, "fail");
    assert_eq!(queries.load(Ordering::Relaxed), 10);
}

#[tokio::test]
async fn a_dns_failure_before_a_match_is_a_temperror() {
    let zone = providers().mx("backup.example", 20, "broken.example").mx("backup.example", 10, "host.example").mx(
        "primary.example",
        10,
        "broken.example",
    );
    let cases = [
        ("a:broken.example +all", "temperror"),
        ("mx:broken.example +all", "temperror"),
        ("mx:primary.example +all", "temperror"),
        ("exists:broken.example +all", "temperror"),
        ("mx:backup.example a:broken.example -all", "pass"),
    ];
    assert_results(&zone, CLIENT, &cases).await;
}
