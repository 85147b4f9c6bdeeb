use super::*;
use crate::Severity::{self, Ok as Fine, Warn};
use hickory_resolver::proto::{
    op::ResponseCode,
    rr::{Name, RData, rdata::PTR},
};
use sealane_admin_client::dns::{domains, today};
use sealane_dkim::{Algorithm, Key};
use sealane_dns_records::{Data, Purpose, Record, records};
use sealane_next_hop::testing::{dns_server, txt};
use v1::{dkim_key, document::Kind};

const DOMAIN: &str = "a.example";
const EGRESS: &str = "kind: Destination\nname: '*'\negress: { address: 192.0.2.9, hostname: out.a.example, \
     warmUp: { begins: 2030-01-01, perDay: [5], otherwise: { address: '2001:db8::5', hostname: old.a.example } } }";

/// An installation with one relay, which has published what `dns records` prints.
struct Site {
    policy: v1::PolicySet,
    hosts: Vec<Host>,
    relays: Vec<v1::RelayReport>,
    zone: Vec<Record>,
    /// A name whose look-ups fail.
    broken: &'static str,
}

/// The findings about a site.
#[derive(Debug)]
struct Findings(Vec<Finding>);

impl Site {
    /// Serves [`DOMAIN`], signs for it and its subdomains, and has the documents in `yaml`.
    fn new(yaml: &str) -> Self {
        Self::signing_with(yaml, Algorithm::Rsa)
    }

    fn signing_with(yaml: &str, algorithm: Algorithm) -> Self {
        let yaml = format!("kind: Domain\nname: {DOMAIN}\n---\n{yaml}\n");
        let mut documents = sealane_policy::parse_with_passwords(yaml, "t").unwrap().0;
        let key = v1::DkimKey {
            selector: "s".into(),
            public_key: Key::generate(algorithm).unwrap().public().unwrap().into(),
            algorithm: match algorithm {
                Algorithm::Rsa => dkim_key::Algorithm::Rsa.into(),
                Algorithm::Ed25519 => dkim_key::Algorithm::Ed25519.into(),
            },
            ..Default::default()
        };
        let kind = Some(Kind::DkimKey(v1::DkimKeyDocument { name: DOMAIN.into(), subdomains: true, keys: vec![key] }));
        documents.push(v1::Document { kind });
        let policy = v1::PolicySet { revision: 1, documents };
        let hosts = vec![Host {
            name: "mx.a.example".into(),
            addresses: Some(vec!["203.0.113.1".parse().unwrap()]),
            keys: Vec::new(),
        }];
        Self {
            zone: records(&hosts, &domains(&policy), &policy.documents, today()),
            policy,
            hosts,
            relays: Vec::new(),
            broken: "",
        }
    }

    fn remove(&mut self, purpose: Purpose) {
        self.zone.retain(|record| record.purpose != purpose);
    }

    fn replace(&mut self, purpose: Purpose, text: &str) {
        let record = self.zone.iter_mut().find(|r| r.purpose == purpose).unwrap();
        record.data = Data::Txt(text.into());
    }

    fn publish(&mut self, name: &str, data: Data) {
        self.zone.push(Record { purpose: Purpose::Address, name: format!("{name}."), data, note: "" });
    }

    async fn check(&self) -> Findings {
        let zone = self.zone.clone();
        let broken = self.broken;
        let server = dns_server(move |name, kind| {
            if name == broken {
                return Err(ResponseCode::ServFail);
            }
            let named = zone.iter().filter(|r| r.name.trim_end_matches('.') == name);
            let data = named.filter_map(|record| match &record.data {
                Data::Address(address) => Some(RData::from(*address)),
                Data::Ptr(host) => Some(RData::PTR(PTR(Name::from_ascii(format!("{host}.")).unwrap()))),
                Data::Txt(text) => Some(txt(text)),
                _ => None,
            });
            Ok(data.filter(|data| data.record_type() == kind).collect())
        });
        let server = Some(server.await);
        let all = Box::pin(check(server, &self.hosts, &self.relays, &self.policy)).await;
        assert!(Severity::worst(&all) <= Warn, "{all:#?}");
        Findings(all)
    }
}

impl Findings {
    /// Asserts that a finding, written as "subject: text: help", contains `words`.
    #[track_caller]
    fn show(&self, severity: Severity, words: &str) {
        let found = self.0.iter().find(|f| line(f).contains(words));
        assert_eq!(found.map(|f| f.severity), Some(severity), "{words}: {self:#?}");
    }

    #[track_caller]
    fn lack(&self, words: &str) {
        assert!(!self.0.iter().any(|f| line(f).contains(words)), "{words}: {self:#?}");
    }

    #[track_caller]
    fn are_all_ok(&self) {
        assert_eq!(Severity::worst(&self.0), Fine, "{self:#?}");
    }
}

fn line(finding: &Finding) -> String {
    format!("{}: {}: {}", finding.subject, finding.text, finding.help)
}

fn submitter(name: &str, senders: &str, more: &str) -> String {
    format!("kind: Submitter\nname: {name}\ntokens: {name}\nsenders: '{senders}'\n{more}")
}

fn address(text: &str) -> Data {
    Data::Address(text.parse().unwrap())
}

#[tokio::test]
async fn our_own_advice_passes() {
    let own = submitter("shop", "@a.example", "egress: { address: 192.0.2.20, hostname: shop.a.example }");
    let plain = submitter("staff", "@a.example", "");
    for (yaml, allowed) in [
        (plain.clone(), "203.0.113.1"),
        (EGRESS.to_owned(), "192.0.2.9, 2001:db8::5"),
        (format!("{own}\n---\n{plain}"), "192.0.2.20, 203.0.113.1"),
    ] {
        let found = Site::new(&yaml).check().await;
        found.are_all_ok();
        found.show(Fine, &format!("has an SPF record, which allows {allowed}:"));
        found.show(Fine, "Gmail's DNS requirements for all senders are met");
        found.show(Fine, "Gmail's DNS requirements for bulk senders are met");
        found.show(Fine, "Microsoft's DNS requirements for bulk senders are met");
    }
}

#[tokio::test]
async fn an_spf_record_that_allows_only_a_former_provider_is_a_warning() {
    let mut site = Site::new(EGRESS);
    site.replace(Purpose::Spf, "v=spf1 include:former.example -all");
    site.publish("former.example", Data::Txt("v=spf1 ip4:198.51.100.0/24 -all".into()));
    let found = site.check().await;
    found.show(Warn, "its SPF record gives fail for mail from 192.0.2.9, 2001:db8::5");
    found.show(Warn, "after v=spf1: ip4:192.0.2.9 ip6:2001:db8::5");
    found.lack("has an SPF record");
    found.show(Fine, "DMARC passes");
    found.show(Fine, "Gmail's DNS requirements for all senders are met");
    found.show(Warn, "Microsoft's DNS requirements for bulk senders are not met: SPF:");

    site.remove(Purpose::Dkim);
    site.replace(Purpose::Dmarc, "v=DMARC1; p=reject");
    let found = site.check().await;
    found.show(Warn, "s._domainkey.a.example: it has no record");
    found.show(Warn, "DMARC fails, and its policy is reject");
    found.show(Warn, "for all senders are not met: SPF or DKIM");
}

#[tokio::test]
async fn each_address_gets_its_own_spf_result() {
    let mut site = Site::new(EGRESS);
    site.broken = "down.example";
    for (rest, result, verdict) in [
        ("~all", "softfail", "are not met"),
        ("include:a.example -all", "permerror", "are not met"),
        ("include:down.example -all", "temperror", "could not be checked"),
    ] {
        site.replace(Purpose::Spf, &format!("v=spf1 ip4:192.0.2.9 {rest}"));
        let found = site.check().await;
        found.show(Fine, "which allows 192.0.2.9:");
        found.show(Warn, &format!("gives {result} for mail from 2001:db8::5:"));
        found.show(Warn, &format!("for bulk senders {verdict}: SPF:"));
    }
}

#[tokio::test]
async fn a_ptr_name_must_resolve_back() {
    let mut site = Site::new(EGRESS);
    site.zone.retain(|record| record.name != "out.a.example.");
    site.publish("out.a.example", address("192.0.2.10"));
    let found = site.check().await;
    found.show(Warn, "192.0.2.9: sends mail, and has no PTR record whose name resolves back");
    found.show(Fine, "2001:db8::5: sends mail, and has the forward-confirmed PTR name old.a.example");
    found.show(Warn, "for all senders are not met: PTR");
}

#[tokio::test]
async fn a_translated_address_is_unknown_until_its_ehlo_name_resolves() {
    for source in ["address: 10.0.0.9", "proxy: '10.0.0.5:1080'"] {
        let destination = |more| format!("kind: Destination\nname: '*'\negress: {{ {source}{more} }}");
        let found = Site::new(&destination("")).check().await;
        found.show(Warn, "set egress.hostname");
        found.show(Warn, "for all senders could not be checked: PTR");
        found.lack("are met");

        let mut site = Site::new(&destination(", hostname: nat.a.example"));
        site.check().await.show(Warn, "for nat.a.example is not known");
        site.publish("nat.a.example", address("192.0.2.30"));
        site.publish("30.2.0.192.in-addr.arpa", Data::Ptr("nat.a.example".into()));
        let found = site.check().await;
        found.are_all_ok();
        found.show(Fine, "192.0.2.30: is assumed to send mail");
    }
}

#[tokio::test]
async fn our_addresses_do_not_count_behind_a_smart_host() {
    let smart_host = "kind: Destination\nname: '*'\nroute: smtp.provider.example";
    let mut site = Site::new(smart_host);
    site.replace(Purpose::Spf, "v=spf1 include:provider.example -all");
    let found = site.check().await;
    found.are_all_ok();
    found.show(Fine, "for bulk senders depend on the smart host: PTR, SPF");
    found.lack("are met");

    let bypass = format!("{smart_host}\n---\nkind: Destination\nname: b.example\nroute: mx");
    Site::new(&bypass).check().await.show(Fine, "which allows 203.0.113.1");
}

#[tokio::test]
async fn a_submitters_address_counts_only_for_its_own_domains() {
    let yaml = submitter("shop", "sales@shop.example", "egress: { address: 192.0.2.20 }");
    let mut site = Site::new(&yaml);
    site.replace(Purpose::Spf, "v=spf1 ip4:203.0.113.1 -all");
    let found = site.check().await;
    found.lack("its SPF record gives");
    found.show(Warn, "shop.example: has 0 SPF records");
    found.show(Warn, "shop.example: no DKIM key signs its mail");
    found.show(Warn, "shop.example: no DMARC policy applies");
}

#[tokio::test]
async fn the_key_of_a_parent_domain_needs_relaxed_alignment() {
    let mut site = Site::new(&submitter("shop", "@shop.a.example", ""));
    site.check().await.show(Fine, "shop.a.example: DMARC passes");
    site.replace(Purpose::Dmarc, "v=DMARC1; p=quarantine; adkim=s");
    site.check().await.show(Warn, "shop.a.example: DMARC fails");
}

#[tokio::test]
async fn ed25519_alone_does_not_meet_the_requirements() {
    let found = Site::signing_with(EGRESS, Algorithm::Ed25519).check().await;
    found.show(Warn, "only Ed25519 keys");
    found.show(Warn, "for bulk senders are not met: DKIM");
}

#[tokio::test]
async fn relays_on_other_machines_are_found_by_the_names_that_they_report() {
    let mut site = Site::new(&submitter("staff", "*", ""));
    site.hosts.clear();
    site.check().await.show(Warn, "for the relay nodes is not known");
    site.relays.push(v1::RelayReport { hostname: "MX2.a.example".into(), ..Default::default() });
    site.publish("mx2.a.example", address("203.0.113.2"));
    site.check().await.show(Warn, "gives fail for mail from 203.0.113.2");
}

#[tokio::test]
async fn domains_and_sources_beyond_the_limits_are_counted() {
    let domains = (0..MAX_DOMAINS).map(|n| format!("kind: Domain\nname: d{n}.example"));
    let sources = (1..=70).map(|n| format!("kind: Destination\nname: d{n}.test\negress: {{ address: 192.0.2.{n} }}"));
    let yaml = domains.chain(sources).collect::<Vec<_>>().join("\n---\n");
    let found = Site::new(&yaml).check().await;
    found.show(Warn, "not checked: 1 of 201 sending domains");
    found.show(Warn, "not checked: 7 of the sources");
    found.lack("are met");
}

#[tokio::test]
async fn spf_for_the_ehlo_name_is_advised_only_where_a_forwarded_forgery_cannot_align() {
    const TENANT: &str = "kind: Submitter\nname: t\nsenders: '@a.example'\n\
                          tenant: { provider: microsoft-365, id: 3f2c1b7e-0a4d-4c58-9e61-7b2d8f0c5a13 }";
    for (host, dmarc, has_record, expected) in [
        ("mx.a.example", "", false, ""),
        ("mx.a.example", "aspf=s", false, ""),
        ("mx.a.example", "", true, "lets a forgery from <> that we forward pass DMARC for a.example"),
        ("mx.a.example", "aspf=s", true, ""),
        ("mx.hoster.example", "", false, "publish: mx.hoster.example. TXT"),
        ("mx.hoster.example", "", true, ""),
    ] {
        let mut site = Site::new(TENANT);
        site.hosts[0].name = host.into();
        site.zone = records(&site.hosts, &domains(&site.policy), &site.policy.documents, today());
        assert!(site.zone.iter().all(|r| r.purpose != Purpose::Spf || !r.name.starts_with("mx.")));
        site.replace(Purpose::Dmarc, &format!("v=DMARC1; p=reject; {dmarc}"));
        if has_record {
            site.publish(host, Data::Txt("v=spf1 a -all".into()));
        }
        let Findings(all) = site.check().await;
        let found: String = all.iter().filter(|f| f.subject == host && f.text.contains("SPF")).map(line).collect();
        assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{host} {dmarc}: {found}");
    }
}
