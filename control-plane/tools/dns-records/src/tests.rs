use super::*;
use v1::{dkim_key::State, document::Kind};

const TODAY: Date = jiff::civil::date(2030, 1, 10);

fn host(addresses: &[&str]) -> Host {
    Host {
        name: "mx.example.org".into(),
        addresses: Some(addresses.iter().map(|a| a.parse().unwrap()).collect()),
        keys: Vec::new(),
    }
}

fn dkim_keys() -> v1::Document {
    let key = |selector: &str, state: State, until: &str| v1::DkimKey {
        selector: selector.into(),
        public_key: vec![0; 3].into(),
        state: state.into(),
        published_until: until.into(),
        ..Default::default()
    };
    let keys = v1::DkimKeyDocument {
        name: "example.org".into(),
        keys: vec![
            key("new", State::Active, ""),
            key("old", State::Retired, "2030-01-10"),
            key("gone", State::Retired, "2030-01-09"),
        ],
        ..Default::default()
    };
    let kind = Some(Kind::DkimKey(keys));
    v1::Document { kind }
}

#[test]
fn a_served_domain_gets_every_record() {
    let yaml = "kind: Domain\nname: example.org\ntlsReports: tls+rpt\n\
                mtaSts: { mode: enforce, mx: mx.example.org }\n";
    let domain = sealane_policy::parse_yaml(yaml, "f", &mut || [0; 16]).unwrap();
    let mut host = host(&["203.0.113.1", "2001:db8::5"]);
    host.keys.push(PublicKey { spki: b"abc".into(), is_kept: true });
    let policy = [domain[0].wire().clone(), dkim_keys()];
    let all = records(&[host], &["example.org".into()], &policy, TODAY);
    assert_eq!(
        all.iter().map(Record::to_string).collect::<Vec<_>>(),
        [
            "mx.example.org. A 203.0.113.1",
            "mx.example.org. AAAA 2001:db8::5",
            "1.113.0.203.in-addr.arpa. PTR mx.example.org.",
            "5.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.2.ip6.arpa. PTR mx.example.org.",
            "_25._tcp.mx.example.org. TLSA 3 1 1 ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
            "example.org. MX 10 mx.example.org.",
            "example.org. TXT \"v=spf1 a:mx.example.org -all\"",
            "_submissions._tcp.example.org. SRV 0 1 465 mx.example.org.",
            "_submission._tcp.example.org. SRV 0 1 587 mx.example.org.",
            "new._domainkey.example.org. TXT \"v=DKIM1; k=rsa; p=AAAA\"",
            "old._domainkey.example.org. TXT \"v=DKIM1; k=rsa; p=AAAA\"",
            "_dmarc.example.org. TXT \"v=DMARC1; p=none\"",
            "mta-sts.example.org. CNAME mx.example.org.",
            "_mta-sts.example.org. TXT \"v=STSv1; id=530b0fd564b7ace44924990b71dd60ed\"",
            "_smtp._tls.example.org. TXT \"v=TLSRPTv1; rua=mailto:tls%2Brpt@example.org\"",
        ]
    );
}

#[test]
fn a_domain_that_only_sends_gets_no_mx_record_and_a_placeholder_is_a_comment() {
    let all = records(&[host(&[])], &["example.org".into()], &[dkim_keys()], TODAY);
    let is_for_receiving = |r: &Record| matches!(r.purpose, Purpose::Mx | Purpose::TlsReports);
    assert!(!all.iter().any(is_for_receiving));
    let zone = zone(&all);
    assert!(zone.starts_with("; mx.example.org. "), "{zone}");
    assert!(zone.contains("your public address"), "{zone}");
}

#[test]
fn the_mx_record_of_a_domain_with_only_aliases_asks_for_no_route() {
    for (recipients, maps, is_noted) in [
        ("[postmaster]", "aliases: a", false),
        ("[ann]", "aliases: a", true),
        ("{ directory: maps }", "aliases: a", false),
        ("{ directory: maps }", "aliases: a, recipients: r", true),
    ] {
        let yaml = format!(
            "kind: Directory\nname: maps\nprotocol: socketmap\nurl: unix:/s\nmaps: {{ {maps} }}\n\
             ---\nkind: Domain\nname: example.org\nrecipients: {recipients}\n\
             aliases:\n  postmaster: [x@b.example]\n"
        );
        let policy = sealane_policy::parse_with_passwords(&yaml, "f").unwrap().0;
        let all = records(&[host(&[])], &["example.org".into()], &policy, TODAY);
        let has_note = |r: &Record| r.note.contains("has a route");
        assert_eq!(all.iter().any(has_note), is_noted, "{yaml}");
    }
}

#[test]
fn an_mx_record_that_mta_sts_does_not_allow_has_a_note() {
    for (mx, is_noted) in [("*.example.org", false), ("old.example.org", true)] {
        let yaml = format!("kind: Domain\nname: example.org\nmtaSts: {{ mode: enforce, mx: '{mx}' }}\n");
        let domain = sealane_policy::parse_yaml(yaml.as_str(), "f", &mut || [0; 16]).unwrap();
        let policy = [domain[0].wire().clone()];
        let all = records(&[host(&[])], &["example.org".into()], &policy, TODAY);
        let has_note = |r: &Record| r.note.contains("mtaSts.mx");
        assert_eq!(all.iter().any(has_note), is_noted, "{mx}");
    }
}

#[test]
fn a_long_text_is_split_into_strings() {
    let text = Data::Txt("x".repeat(256)).to_string();
    assert_eq!(text, format!("\"{}\" \"x\"", "x".repeat(255)));
}

/// Returns the records of example.org under the policy `yaml`.
fn records_under(yaml: &str, hosts: &[Host]) -> Vec<Record> {
    let documents = sealane_policy::parse_yaml(yaml, "f", &mut || [0; 16]).unwrap();
    let policy: Vec<_> = documents.iter().map(|d| d.wire().clone()).collect();
    records(hosts, &["example.org".into()], &policy, TODAY)
}

#[test]
fn spf_allows_every_egress_address_and_a_named_one_gets_its_address_and_ptr_records() {
    let yaml = "kind: Destination\nname: '*'\negress: { address: 192.0.2.9, hostname: out.example.org, warmUp: { \
                begins: 2030-01-01, perDay: [5], otherwise: { address: 192.0.2.5 } } }\n---\nkind: Destination\n\
                name: a.example\negress: { proxy: '10.0.0.5:1080', hostname: nat.example.org }\n---\n\
                kind: Destination\nname: b.example\negress: { address: 203.0.113.1, hostname: mx.example.org }\n---\n\
                kind: Submitter\nname: shop\nnetworks: 10.0.0.1\nsenders: '@example.org'\n\
                egress: { address: '2001:db8::7' }\n";
    let mut all = records_under(yaml, &[host(&["203.0.113.1"])]);
    all.retain(|r| matches!(r.purpose, Purpose::Spf | Purpose::Address | Purpose::Reverse));
    assert_eq!(
        all.iter().map(Record::to_string).collect::<Vec<_>>(),
        [
            "mx.example.org. A 203.0.113.1",
            "1.113.0.203.in-addr.arpa. PTR mx.example.org.",
            "example.org. TXT \"v=spf1 ip4:192.0.2.5 ip4:192.0.2.9 ip4:203.0.113.1 ip6:2001:db8::7 a:mx.example.org \
             a:nat.example.org -all\"",
            "out.example.org. A 192.0.2.9",
            "9.2.0.192.in-addr.arpa. PTR out.example.org.",
            "nat.example.org. A your public address",
        ]
    );
}

#[test]
fn an_spf_record_that_cannot_be_complete_has_a_note() {
    for (egress, hosts, words) in [
        ("address: 10.0.0.9", 1, "NAT"),
        ("proxy: '192.0.2.1:1080'", 1, "proxy"),
        ("address: 192.0.2.9", 11, "10 look-ups"),
    ] {
        let yaml = format!("kind: Destination\nname: '*'\negress: {{ {egress} }}\n");
        let all = records_under(&yaml, &vec![host(&[]); hosts]);
        let spf = all.iter().find(|r| r.purpose == Purpose::Spf).unwrap();
        assert!(spf.note.contains(words), "{egress}: {}", spf.note);
    }
}
