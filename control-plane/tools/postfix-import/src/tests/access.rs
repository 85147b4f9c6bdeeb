//! Nobody may relay who could not before.
use super::*;

#[test]
fn exclusions_from_mynetworks_are_cut_out() {
    let imported = imported("mynetworks = !10.0.0.8/29 10.0.0.0/24 !10.0.0.5 [2001:db8::]/64\n", &[]);
    for (client, relays) in [
        ("10.0.0.5", true),
        ("10.0.0.8", false),
        ("10.0.0.15", false),
        ("10.0.0.16", true),
        ("2001:db8::1", true),
        (OUTSIDE, false),
    ] {
        assert_eq!(imported.relays_for(client), relays, "{client}");
    }
}

#[test]
fn mynetworks_relays_only_where_postfix_certainly_lets_it() {
    let files = [("senders", "clinic.example REJECT\n"), ("held", "clinic.example HOLD\n")];
    assert!(imported("", &files).relays_for(INSIDE));
    let after = "smtpd_recipient_restrictions = permit_mynetworks check_policy_service unix:private/p";
    assert!(imported(after, &files).relays_for(INSIDE));
    for main in [
        "smtpd_relay_restrictions = permit_sasl_authenticated, reject_unauth_destination",
        "smtpd_relay_restrictions = reject_unauth_destination, permit_mynetworks",
        "smtpd_recipient_restrictions = permit_auth_destination, reject",
        "smtpd_client_restrictions = permit_sasl_authenticated, defer",
        "smtpd_recipient_restrictions = check_policy_service inet:192.0.2.1:1, permit_mynetworks",
        "smtpd_sender_restrictions = hash:/etc/postfix/senders",
        "smtpd_sender_restrictions = hash:/etc/postfix/held",
        "smtpd_sender_restrictions = check_sender_access hash:/etc/postfix/missing",
        "smtpd_sender_restrictions = check_sender_access mysql:/etc/postfix/senders",
        "smtpd_sender_restrictions = check_sender_access pcre:{ {/^(?!bob)/ REJECT} }",
        "smtpd_sasl_auth_enable = yes\nsmtpd_sender_restrictions = reject_sender_login_mismatch\n\
         smtpd_sender_login_maps = static:x",
        "smtpd_data_restrictions = a_restriction_of_the_future",
        "smtpd_tls_req_ccert = yes\nsmtpd_tls_security_level = encrypt",
        "default_transport = error:local only",
        "default_transport = uucp",
        "inet_interfaces = loopback-only",
        "mynetworks = 0.0.0.0/0",
        "mynetworks = cidr:{ {10.0.0.0/24} }",
        "master_service_disable = inet",
        "master_service_disable = !submission/inet, smtp/inet",
        "smtpd_restriction_classes = check_apps\n\
         check_apps = check_client_access inline:{10.0.0.6=OK}\n\
         smtpd_client_restrictions = check_apps, reject",
        "mynetworks = !mysql:/etc/postfix/guests, 10.0.0.0/24",
        "mynetworks = !guest.clinic.example, 10.0.0.0/24",
        "mynetworks = inline:{ 10.0.0.0/24=OK }",
        "mynetworks = 127.0.0.1 # 10.0.0.0/24",
    ] {
        let imported = imported(&format!("relay_domains = clinic.example\n{main}"), &files);
        assert!(!imported.relays_for(INSIDE), "{main}");
    }
}

#[test]
fn a_submitter_in_doubt_is_printed_as_a_comment() {
    let imported = imported("smtpd_helo_restrictions = check_policy_service inet:192.0.2.1:1", &[]);
    imported.assert_has("# kind: Submitter\n# name: mynetworks\n");
    assert!(imported.finding("mynetworks").note.contains("check_policy_service"));
}

#[test]
fn a_sender_address_never_permits_relaying() {
    let imported = imported(
        "smtpd_relay_restrictions = check_sender_access hash:/etc/postfix/s reject_unauth_destination",
        &[("s", "clinic.example OK\n")],
    );
    assert!(!imported.relays_for(OUTSIDE));
    assert_eq!(imported.outcome("clinic.example"), Outcome::NotPossible);
}

#[test]
fn a_device_that_may_reach_one_domain_keeps_that_limit() {
    let imported = imported(
        "smtpd_restriction_classes = partner_only\n\
         partner_only = check_recipient_access inline:{ partner.example=OK }, reject\n\
         smtpd_relay_restrictions = check_client_access inline:{ 192.0.2=partner_only }\n \
         permit_mynetworks reject_unauth_destination",
        &[],
    );
    assert!(imported.accepts("192.0.2.7", "a@b.example", "you@partner.example"));
    assert!(!imported.accepts("192.0.3.7", "a@b.example", "you@partner.example"));
    assert!(!imported.relays_for("192.0.2.7") && imported.relays_for(INSIDE));
}

#[test]
fn ok_ends_only_its_own_list_and_dunno_only_its_own_table() {
    let imported = imported(
        "relay_domains = clinic.example\n\
         smtpd_client_restrictions = cidr:/etc/postfix/clients\n\
         smtpd_sender_restrictions = hash:/etc/postfix/first, hash:/etc/postfix/second\n",
        &[
            ("clients", "192.0.2.1 OK\n192.0.2.0/24 REJECT\n"),
            ("first", "a.example REJECT\nok@a.example OK\nnext@a.example DUNNO\nfree@a.example DUNNO\n"),
            ("second", "ok@a.example REJECT\nnext@a.example REJECT\n"),
        ],
    );
    for (client, from, accepted) in [
        ("192.0.2.1", "x@b.example", true),
        ("192.0.2.2", "ok@a.example", false),
        ("192.0.2.1", "x@sub.a.example", false),
        ("192.0.2.1", "ok@a.example", true),
        (OUTSIDE, "next@a.example", false),
        (OUTSIDE, "free@a.example", true),
    ] {
        assert_eq!(imported.accepts(client, from, "ann@clinic.example"), accepted, "{client} {from}");
    }
}

#[test]
fn each_port_has_its_own_restrictions() {
    let submission = "submission inet n - n - - smtpd\n  -o smtpd_sasl_auth_enable=yes\n";
    let closed = "  -o { smtpd_relay_restrictions = permit_sasl_authenticated, reject }\n";
    for (options, listeners) in [("", "listener: [mx, submission]\n"), (closed, "listener: [mx]\n")] {
        let master = format!("{MASTER}{submission}{options}");
        let imported = imported("smtpd_sender_login_maps = inline:{ @clinic.example=ann }", &[("master.cf", &master)]);
        imported.assert_has(listeners);
        imported.assert_has("# name: ann\n# password: \"\"\n# senders: [\"@clinic.example\"]\n");
    }
}

#[test]
fn dns_lists_and_rates_become_rules() {
    let imported = imported(
        "smtpd_client_message_rate_limit = 30\nsmtpd_client_restrictions = permit_mynetworks\n \
         reject_rbl_client bl.example=127.0.0.[2..3;9] warn_if_reject reject_rbl_client other.example",
        &[],
    );
    imported.assert_has(r#"{ zone: bl.example, answers: ["127.0.0.2", "127.0.0.3", "127.0.0.9"] }"#);
    imported.assert_has(r#"rate: "30/60s", per: client"#);
    assert!(!imported.result.policy.contains("other.example"));
}

#[test]
fn a_long_table_becomes_few_rules() {
    let table: String = (0..25_000).map(|n| format!("u{n}@spam.example REJECT\n")).collect();
    let main = format!("{BASE}smtpd_sender_restrictions = permit_mynetworks hash:/etc/postfix/t");
    let files = [("main.cf", main.as_bytes()), ("t", table.as_bytes())];
    let policy = import_files(&files, Passwords::Omit).unwrap().policy;
    assert_eq!(policy.matches("then: reject").count(), 3);
    assert_eq!(policy.matches("@spam.example").count(), 25_000);
}

#[test]
fn a_refused_client_is_cut_out_of_its_submitter() {
    let imported =
        imported("smtpd_client_restrictions = cidr:/etc/postfix/c", &[("c", "10.0.0.9 OK\n10.0.0.8/29 REJECT\n")]);
    assert!(!imported.accepts("10.0.0.8", "a@b.example", "postmaster@far.example"));
    assert!(imported.relays_for("10.0.0.9") && imported.relays_for(INSIDE));
}

#[test]
fn the_first_groups_of_an_ipv6_address_are_a_network() {
    let imported = imported(
        "mynetworks = [2001:db8:1::]/64 [2001:db8:2::]/64\n\
         smtpd_client_restrictions = hash:/etc/postfix/c",
        &[("c", "2001:db8:1 REJECT\n")],
    );
    assert!(!imported.relays_for("2001:db8:1::5") && imported.relays_for("2001:db8:2::5"));
}

#[test]
fn reject_unlisted_recipient_turns_the_check_on() {
    let imported = imported(
        "relay_domains = clinic.example\nrelayhost = [smart.example]\n\
         relay_recipient_maps = inline:{ ann@clinic.example=x }\n\
         smtpd_reject_unlisted_recipient = no\n\
         smtpd_recipient_restrictions = permit_mynetworks, reject_unlisted_recipient",
        &[],
    );
    assert!(imported.accepts(OUTSIDE, "a@b.example", "ann@clinic.example"));
    assert!(!imported.accepts(OUTSIDE, "a@b.example", "bob@clinic.example"));
}

const TWO_TABLES: &str = "relay_domains = clinic.example\n\
                          smtpd_client_restrictions = cidr:/etc/postfix/clients\n\
                          smtpd_sender_restrictions = hash:/etc/postfix/senders\n";

/// Returns a table whose lines `line` makes from their numbers.
fn table(lines: u32, line: fn(u32) -> String) -> String {
    (0..lines).map(line).collect()
}

#[test]
fn a_large_table_with_many_changes_of_result_is_translated() {
    let clients = table(10_000, |n| {
        let result = if n.is_multiple_of(20) { "OK" } else { "REJECT" };
        format!("20.{}.{}.0/24 {result}\n", n / 256, n % 256)
    });
    let senders = "spam.example REJECT\n";
    let imported = imported(TWO_TABLES, &[("clients", clients.as_str()), ("senders", senders)]);
    for (client, from, accepted) in [
        ("20.0.20.1", "a@b.example", true),
        ("20.0.20.1", "a@spam.example", false),
        ("20.0.21.1", "a@b.example", false),
        ("20.39.15.1", "a@b.example", false),
    ] {
        let found = imported.accepts(client, from, "ann@clinic.example");
        assert_eq!(found, accepted, "{client} {from}");
    }
    assert!(imported.relays_for(INSIDE));
}

#[test]
fn exceptions_that_would_repeat_a_large_table_too_often_are_not_possible() {
    let clients = table(200, |n| format!("20.0.{n}.1 OK\n20.0.{n}.0/24 REJECT\n"));
    let senders = table(2000, |n| format!("s{n}.example REJECT\n"));
    let imported = imported(TWO_TABLES, &[("clients", clients.as_str()), ("senders", senders.as_str())]);
    let finding = imported.finding("20.0.7.0/24");
    assert_eq!(finding.outcome, Outcome::NotPossible);
    assert!(finding.note.contains("500000 entries"), "{finding:?}");
    assert!(!imported.accepts(OUTSIDE, "a@s7.example", "ann@clinic.example"));
    assert!(!imported.relays_for(INSIDE));
}

#[test]
fn a_refused_member_does_not_refuse_its_alias() {
    for key in ["bob@clinic.example", "bob@"] {
        let imported = imported(
            "relay_domains = clinic.example\nvirtual_alias_maps = inline:{ {staff = ann, bob} }\n\
             smtpd_recipient_restrictions = hash:/etc/postfix/r",
            &[("r", &format!("{key} REJECT has left"))],
        );
        assert!(imported.accepts(OUTSIDE, "a@b.example", "staff@clinic.example"));
        assert!(!imported.accepts(OUTSIDE, "a@b.example", "bob@clinic.example"));
    }
}

#[test]
fn mynetworks_has_the_rules_of_each_port() {
    let master = format!("{MASTER}587 inet n - n - - smtpd -o smtpd_sender_restrictions=$only\n");
    let imported = imported("only = inline:{ clinic.example=REJECT }", &[("master.cf", &master)]);
    imported.assert_has("listener: [mx, submission]\n");
    imported.assert_has("via: [submission]");
    assert!(imported.relays_for(INSIDE));
}

#[test]
fn a_reply_leaves_out_what_a_pattern_would_fill_in() {
    let files = [("h", "/^(dsl)/ REJECT Dynamic name (${1})")];
    let imported = imported("smtpd_helo_restrictions = pcre:/etc/postfix/h", &files);
    imported.assert_has(r#"text: "Dynamic name""#);
}
