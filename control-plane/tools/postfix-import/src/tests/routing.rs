//! Domains, aliases, routes and TLS.
use super::*;

const ANN: &str = "ann@clinic.example";

#[test]
fn the_most_specific_transport_decides_and_an_empty_next_hop_means_mx() {
    let imported = imported(
        "relayhost = [smart.example]:submission\nrelay_domains = clinic.example backup.example\n\
         transport_maps = proxy:lmdb:/etc/postfix/t",
        &[(
            "t",
            "clinic.example smtp:[10.0.0.9], [ipv6:fd00::9]:26\n.a.example :[a.example]\nb.a.example :\n\
                 direct.example smtp\nbackup.example relay:backup.example\n",
        )],
    );
    for (to, next_hop) in [
        (ANN, "10.0.0.9:25"),
        ("x@ward.clinic.example", "smart.example:587"),
        ("x@c.a.example", "a.example:25"),
        ("x@b.a.example", "smart.example:587"),
        ("x@a.example", "smart.example:587"),
        ("x@direct.example", "mx"),
        ("x@backup.example", "mx"),
    ] {
        assert_eq!(imported.deliveries(ANN, to), format!("{to} {next_hop}"));
    }
    imported.assert_has(r#"{ host: "fd00::9", port: 26 }"#);
}

#[test]
fn a_next_hop_whose_mx_records_postfix_uses_is_a_step_of_the_verdict() {
    for (relayhost, is_step) in [("a.example", true), ("[a.example]", false)] {
        let imported = imported(&format!("relayhost = {relayhost}"), &[]);
        let steps = imported.result.steps.concat();
        assert_eq!(steps.contains("a.example has MX records"), is_step);
    }
}

#[test]
fn an_alias_domain_without_a_postmaster_is_a_step_of_the_verdict() {
    for (user, is_step) in [("info", true), ("postmaster", false), ("", false)] {
        let table = format!("{user}@a.example {ANN}");
        let main = "virtual_alias_domains = a.example\nvirtual_alias_maps = hash:/etc/postfix/v";
        let steps = imported(main, &[("v", table.as_str())]).result.steps.concat();
        assert_eq!(steps.contains("alias for postmaster"), is_step, "{user}");
    }
}

#[test]
fn an_address_without_an_alias_in_an_alias_domain_goes_to_no_smart_host() {
    let imported = imported(
        "relayhost = [smart.example]\nvirtual_alias_domains = a.example\n\
         virtual_alias_maps = hash:/etc/postfix/v\n\
         sender_dependent_relayhost_maps = hash:/etc/postfix/s",
        &[
            ("v", "info@a.example x@b.example\nold@a.example gone@a.example\n"),
            ("s", "news@clinic.example [bulk.example]\n"),
        ],
    );
    for (from, host) in [(ANN, "smart"), ("news@clinic.example", "bulk")] {
        let found = |user: &str| imported.deliveries(from, &format!("{user}@a.example"));
        assert_eq!(found("info"), format!("x@b.example {host}.example:25"));
        assert_eq!(found("postmaster"), "postmaster@a.example mx");
        assert_eq!(found("gone"), "gone@a.example mx");
        assert_eq!(found("old"), "gone@a.example mx");
    }
    assert!(!imported.accepts(OUTSIDE, "", "gone@a.example"));
}

#[test]
fn virtual_mailboxes_go_to_dovecot() {
    let imported = imported(
        "virtual_mailbox_maps = hash:/etc/postfix/m\nvirtual_transport = lmtp:unix:private/dovecot-lmtp",
        &[("m", "clinic.example -\nann@clinic.example ann/\n")],
    );
    imported.assert_has("route: { socket: /var/spool/postfix/private/dovecot-lmtp }");
    assert!(imported.result.steps.concat().contains("Move the socket"));
    assert!(imported.accepts(OUTSIDE, "", ANN) && !imported.accepts(OUTSIDE, "", "bob@clinic.example"));
}

#[test]
fn a_local_domain_keeps_its_aliases_and_reports_its_mailboxes() {
    let imported = imported(
        "mydestination = $myhostname, localhost",
        &[
            ("/etc/aliases", "root: ann\nteam : :include:/etc/team\ntickets: \"|/usr/bin/rt --queue a\"\n"),
            ("/etc/team", "bob@a.example\n# gone\neve@b.example, root\n"),
        ],
    );
    assert_eq!(imported.deliveries(ANN, "root@mx.clinic.example"), "ann@clinic.example mx");
    assert_eq!(imported.explain(OUTSIDE, "", "team@mx.clinic.example", &[]).deliveries.len(), 3);
    assert!(!imported.accepts(OUTSIDE, "", "tickets@mx.clinic.example"));
    assert_eq!(imported.outcome("tickets"), Outcome::NotPossible);
    assert_eq!(imported.outcome("mydestination"), Outcome::Differs);
}

#[test]
fn aliases_lead_to_the_mailboxes_that_postfix_delivers_to() {
    let imported = imported(
        "mydestination = clinic.example, localhost\nvirtual_alias_domains = shop.example\n\
         virtual_alias_maps = hash:/etc/postfix/v",
        &[
            ("/etc/aliases", "root: admin@a.example\nboard: \"Smith, Ann\" <smith@a.example>\n"),
            (
                "v",
                "root@clinic.example root\n@shop.example owner@a.example\n\
                 info@shop.example bob@localhost\n",
            ),
        ],
    );
    for (to, expected) in [
        ("root@clinic.example", "admin@a.example mx"),
        ("board@clinic.example", "smith@a.example mx"),
        ("postmaster@shop.example", "owner@a.example mx"),
    ] {
        assert_eq!(imported.deliveries(ANN, to), expected);
    }
    assert_eq!(imported.outcome("info@shop.example"), Outcome::NotPossible);
}

#[test]
fn a_mailbox_with_its_own_transport_is_served_in_a_refused_domain() {
    let imported = imported(
        "relay_domains = clinic.example\ntransport_maps = hash:/etc/postfix/t",
        &[("t", "ann@clinic.example smtp:[imap.example]\nclinic.example error:5.1.1 No such user\n")],
    );
    assert!(imported.accepts(OUTSIDE, "", ANN));
    assert!(!imported.accepts(OUTSIDE, "", "bob@clinic.example"));
}

#[test]
fn no_domain_is_served_that_postfix_did_not_serve() {
    let imported = imported(
        "relay_domains = !old.clinic.example, clinic.example, com\nvirtual_alias_maps = hash:/etc/postfix/v",
        &[("v", "boss@remote.example ann\njohn.doe ann\n")],
    );
    assert!(imported.accepts(OUTSIDE, "", "john.doe@clinic.example"));
    for to in ["x@old.clinic.example", "boss@remote.example", "postmaster@john.doe", "x@example.com"] {
        assert!(!imported.accepts(OUTSIDE, "", to), "{to}");
    }
    assert_eq!(imported.outcome("boss@remote.example"), Outcome::NotPossible);
}

#[test]
fn recipients_in_a_database_are_left_to_the_next_hop() {
    let imported = imported("relay_domains = clinic.example\nrelay_recipient_maps = mysql:/etc/postfix/r.cf", &[]);
    imported.assert_has("recipients: ask");
    assert_eq!(imported.outcome("relay_recipient_maps"), Outcome::NotPossible);
}

#[test]
fn an_ldap_table_of_recipients_becomes_a_directory() {
    let main = "relay_domains = clinic.example\nrelay_recipient_maps = proxy:ldap:/etc/postfix/ad.cf";
    let table = "server_host = dc1.clinic.example ldaps://dc2.clinic.example\nsearch_base = dc=clinic,dc=example\n\
                 query_filter = (&(objectClass=person)(|(mail=%s)(proxyAddresses=smtp:%s)))\n\
                 bind_dn = cn=relay\nbind_pw = hunter2\nversion = 3\n";
    let directory = imported(main, &[("ad.cf", table)]);
    for text in [
        r#"url: ["ldap://dc1.clinic.example:389", "ldaps://dc2.clinic.example"]"#,
        "schema: activeDirectory",
        r#"recipients: "(&(&(objectClass=person)(|(mail=%s)(proxyAddresses=smtp:%s)))(|(maildrop=*)))""#,
        "deliverTo: recipient",
        "recipients: { directory: relay-recipient }",
    ] {
        directory.assert_has(text);
    }
    assert!(!format!("{:?}", directory.result).contains("hunter2"));
    imported(main, &[("ad.cf", &table.replace("mail=%s", "dc=%1"))]).assert_has("recipients: ask");
}

#[test]
fn an_ldap_setting_that_limits_recipients_is_not_dropped_silently() {
    use Outcome::{NotNeeded, NotPossible, Translated};
    let main = "relay_domains = clinic.example\nrelay_recipient_maps = ldap:/etc/postfix/l.cf";
    for (key, value, expected) in [
        ("scope", "sub", NotNeeded),
        ("scope", "one", NotPossible),
        ("domain", "clinic.example", NotPossible),
        ("query_filter", "(|(&(mail=%s)(sn=a))(alias=%s))", Translated),
        ("query_filter", "(|(&(mail=%s)(sn=a))(cn=%s))", NotPossible),
    ] {
        let table = format!("server_host = dc.example\nsearch_base = dc=a\n{key} = {value}\n");
        let directory = imported(main, &[("l.cf", table.as_str())]);
        assert_eq!(directory.outcome(key), expected, "{value}");
    }
}

#[test]
fn the_tls_level_of_a_next_hop_applies_to_the_domains_that_use_it() {
    let imported = imported(
        "smtp_tls_security_level = secure\nrelay_domains = clinic.example\nrelay_transport = relay:[imap.example]\n\
         smtp_tls_policy_maps = hash:/etc/postfix/p",
        &[(
            "p",
            "[imap.example] may\n.bank.example dane-only\nold.example fingerprint match=AA:BB\n\
                 a.example secure match=mx.a.example:nexthop\n",
        )],
    );
    for (to, level) in [
        (ANN, "encrypt"),
        ("x@b.bank.example", "dane-only"),
        ("x@old.example", "secure"),
        ("x@remote.example", "secure"),
    ] {
        assert_eq!(imported.explain(INSIDE, ANN, to, &[]).deliveries[0].tls_level, level, "{to}");
    }
    imported.assert_has("tls: { level: secure, names: [mx.a.example] }");
    assert_eq!(imported.outcome("old.example"), Outcome::NotPossible);
}

#[test]
fn a_tls_requirement_that_is_weakened_is_reported() {
    let pinned = format!("[bulk.example] fingerprint match={}", "ab".repeat(32));
    let imported = imported(
        "smtp_tls_policy_maps = hash:/etc/postfix/p regexp:/etc/postfix/r\n\
         smtp_tls_mandatory_protocols = >=TLSv1.3\nsmtp_tls_protocols = >=TLSv1.2\n\
         transport_maps = hash:/etc/postfix/t\nsmtp_sasl_auth_enable = yes\n\
         smtp_sasl_password_maps = inline:{ bulk.example=u:x }\n\
         sender_dependent_relayhost_maps = inline:{ @shop.example=[bulk.example] }",
        &[
            ("t", "two.example smtp:[a.example],[b.example]"),
            ("r", "/bank/ secure"),
            (
                "p",
                &format!(
                    "[b.example] secure\nca.example secure tafile=/ca.pem\n\
                     new.example secure protocols=TLSv1.3\n{pinned}"
                ),
            ),
        ],
    );
    let lines = imported.result.findings.iter().filter(|f| f.file.ends_with("/p") || f.file.ends_with("/r"));
    let outcomes: Vec<Outcome> = lines.map(|f| f.outcome).collect();
    assert_eq!(outcomes, [Outcome::NotPossible; 5]);
    assert_eq!(imported.outcome("smtp_tls_mandatory_protocols"), Outcome::NotPossible);
    assert_eq!(imported.outcome("smtp_tls_protocols"), Outcome::Differs);
}

#[test]
fn senders_keep_their_logins() {
    let imported = imported(
        "relayhost = [smart.example]:587\nsmtp_sasl_auth_enable = yes\nsmtp_sender_dependent_authentication = yes\n\
         smtp_sasl_password_maps = hash:/etc/postfix/p\n\
         sender_dependent_relayhost_maps = inline:{ @shop.example=[bulk.example] }",
        &[(
            "p",
            "[smart.example]:587 all:x\nbob@clinic.example bob:x\nbulk.example bulk:x\nboss@shop.example boss:x\n",
        )],
    );
    for (from, login, host) in [
        (ANN, "all", "smart.example:587"),
        ("bob@clinic.example", "bob", "smart.example:587"),
        ("x@shop.example", "bulk", "bulk.example:25"),
        ("boss@shop.example", "boss", "bulk.example:25"),
    ] {
        let delivery = imported.explain(INSIDE, from, "x@remote.example", &[]).deliveries.remove(0);
        assert_eq!((delivery.login.as_deref(), delivery.next_hop.as_deref()), (Some(login), Some(host)));
        assert_eq!(delivery.tls_level, "secure");
    }
}

#[test]
fn retries_limits_and_source_addresses_become_destinations() {
    let master = format!("{MASTER}slow unix - - n - - smtp -o smtp_bind_address=192.0.2.9\n");
    let imported = imported(
        "maximal_queue_lifetime = 2\ndelay_warning_time = 0\nmaximal_backoff_time = 15m\n\
         transport_maps = inline:{ big.example=slow: }\nslow_destination_rate_delay = 2s",
        &[("master.cf", &master)],
    );
    imported.assert_has(r#"retry: { delays: ["5m", "10m", "15m"], lifetime: "2d", delayNotice: never }"#);
    imported.assert_has("name: big.example\nlimits: { messagesPerMinute: 30 }\negress: { address: \"192.0.2.9\" }");
}
