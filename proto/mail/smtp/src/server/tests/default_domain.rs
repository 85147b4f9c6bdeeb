//! Tests of addresses without a domain, as cron and scripts send them.
use super::*;
use sealane_types::DomainName;

fn submitter(default_domain: Option<&str>) -> Event {
    let default_domain = default_domain.map(|name| DomainName::parse(name).unwrap());
    Event::Submitter { default_domain, replaces_bare_host: true }
}

#[test]
fn the_default_domain_completes_only_addresses_without_a_domain() {
    let mut p = Peer::authenticated();
    p.session.handle(submitter(Some("clinic.example")));
    p.asked.clear();
    p.send("MAIL FROM:<root>\r\nRCPT TO:<root>\r\nRCPT TO:Postmaster\r\nRCPT TO:<a@b.example>\r\n");
    assert!(p.send("RCPT TO:<>\r\n").starts_with("501 "));
    assert!(p.send("RCPT TO:<a b>\r\n").starts_with("501 "));
    assert!(p.send("RCPT TO:<root@localhost>\r\n").starts_with("554 "));
    p.send("RSET\r\nMAIL FROM:<>\r\n");
    let expected = [
        "MAIL root@clinic.example",
        "RCPT root@clinic.example",
        "RCPT Postmaster@clinic.example",
        "RCPT a@b.example",
        "MAIL ",
    ];
    p.asked.retain(|asked| asked.starts_with("MAIL") || asked.starts_with("RCPT"));
    assert_eq!(p.asked, expected);
}

#[test]
fn the_default_domain_replaces_only_a_senders_host_that_has_no_dot() {
    for (given, expected) in [
        ("root@3f2a9c1b", Some("root@clinic.example")),
        ("www-data@shop_web_1", Some("www-data@clinic.example")),
        ("root@localhost", Some("root@clinic.example")),
        ("root@host.example", Some("root@host.example")),
        ("root@[10.0.0.1]", Some("root@[10.0.0.1]")),
        ("@host", None),
        ("ceo@bank.example@host", None),
    ] {
        let mut p = Peer::authenticated();
        p.session.handle(submitter(Some("clinic.example")));
        p.send(format!("MAIL FROM:<{given}>\r\n"));
        assert_eq!(p.asked.iter().find_map(|asked| asked.strip_prefix("MAIL ")), expected, "{given}");
    }
}

#[test]
fn without_a_default_domain_a_local_name_is_501() {
    // A login replaces the default domain of the client's network.
    let mut replaced = Peer::authenticated();
    replaced.session.handle(submitter(Some("clinic.example")));
    replaced.session.handle(submitter(None));
    for mut p in [Peer::secure(Listener::Mx), Peer::authenticated(), replaced] {
        assert_eq!(p.send("MAIL FROM:<root>\r\n"), "501 5.1.7 no domain\r\n");
        p.send("MAIL FROM:<>\r\n");
        assert_eq!(p.send("RCPT TO:<root>\r\n"), "501 5.1.3 no domain\r\n");
    }
}

#[test]
fn a_submitter_on_mx_needs_fully_qualified_addresses() {
    let mut p = Peer::secure(Listener::Mx);
    p.session.handle(submitter(None));
    assert!(p.send("MAIL FROM:<a@host>\r\n").starts_with("554 5.1.8 "));
    p.send("MAIL FROM:<>\r\n");
    assert!(p.send("RCPT TO:<a@host>\r\n").starts_with("554 5.1.3 "));
}
