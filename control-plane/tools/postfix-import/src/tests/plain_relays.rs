//! The settings of satellites and plain relays, and their logs.
use super::*;

fn obstacles(imported: &Imported) -> Vec<&str> {
    let all = imported.result.findings.iter().filter(|f| f.outcome == Outcome::NotPossible);
    all.map(|f| f.item.as_str()).collect()
}

#[test]
fn a_satellite_can_switch_if_the_mail_of_root_leaves_the_machine() {
    let main = "mydestination = $myhostname, localhost\nmyorigin = $myhostname\nrelayhost = [smart.example]\n\
                alias_maps = hash:/etc/aliases\nmessage_size_limit = 0\ninet_protocols = ipv4\n";
    for (root, can_switch) in [("it@far.example", true), ("ann\nann: ann@far.example", true), ("ann", false)] {
        let imported = imported(main, &[("/etc/aliases", &format!("postmaster: root\nroot: {root}\n"))]);
        assert_eq!(obstacles(&imported).is_empty(), can_switch, "{root}: {:?}", obstacles(&imported));
        assert_eq!(imported.result.unserved_domains.is_empty(), can_switch);
        assert!(imported.result.relay_configuration.contains("addressFamily: ipv4"));
    }
}

#[test]
fn a_satellite_is_told_what_sendmail_needs() {
    let master = format!("{MASTER}pickup unix n - n 60 1 pickup\n");
    for (file, is_named) in [("/etc/aliases", false), ("/etc/mail/aliases", true)] {
        let imported = imported(
            &format!("mydestination = $myhostname\nalias_maps = hash:{file}\n"),
            &[("master.cf", &master), (file, "postmaster: root\n")],
        );
        let step = &imported.finding("pickup/unix").note;
        assert!(step.contains("--sendmail") && step.contains("senders"), "{step}");
        assert_eq!(step.contains(file), is_named, "{step}");
        assert!(imported.result.unserved_domains[0].contains("Give root an alias"));
    }
}

#[test]
fn a_site_with_dovecot_is_told_of_sieve_and_of_each_forward_file() {
    let files = [
        ("/etc/dovecot/conf.d/10-mail.conf", "#mail_uid =\nmail_uid = post\n"),
        ("/etc/passwd", "ann:x:1000:1000::/home/ann:/bin/sh\nbob:x:1001:1001::/home/bob:/bin/sh\n"),
        ("/home/ann/.forward", "ann@far.example\n"),
    ];
    let steps = imported("virtual_transport = lmtp:unix:private/dovecot-lmtp\n", &files).result.steps.concat();
    assert!(
        steps.contains("--forwarder post,") && steps.contains("/home/ann/.forward") && !steps.contains("bob"),
        "{steps}"
    );
    assert!(!imported("", &[]).result.steps.concat().contains("--forwarder"));
}

#[test]
fn a_setting_that_nothing_uses_is_no_obstacle() {
    let master = format!("{MASTER}policyd-spf unix - n n - 0 spawn user=spf argv=/usr/bin/policyd-spf\n");
    let files = [("master.cf", master.as_str()), ("empty", "# none\n"), ("checks", "/a/ REJECT\n")];
    for (setting, reader) in [
        ("smtpd_tls_ask_ccert = yes", "smtpd_client_restrictions = permit_tls_all_clientcerts"),
        ("smtpd_tls_req_ccert = yes\nsmtpd_tls_security_level = may", "smtpd_tls_security_level = encrypt"),
        ("smtpd_sasl_exceptions_networks = 10.0.0.0/8", "smtpd_sasl_auth_enable = yes"),
        ("default_rbl_reply = 554 No", "smtpd_client_restrictions = reject_rbl_client a.example"),
        ("lmtp_tls_security_level = may", "relayhost =\nvirtual_transport = lmtp:inet:store.example"),
        ("mailbox_command = procmail\nmailbox_transport = smtp:[store.example]", "mailbox_transport ="),
        ("mime_header_checks = regexp:/etc/postfix/empty", "mime_header_checks = regexp:/etc/postfix/checks"),
    ] {
        let name = setting.split(' ').next().unwrap();
        let is_obstacle = |main: String| obstacles(&imported(&main, &files)).iter().any(|item| item.contains(name));
        assert!(!is_obstacle(format!("{setting}\n")) && is_obstacle(format!("{setting}\n{reader}\n")), "{setting}");
    }
    assert!(obstacles(&imported("", &files)).iter().all(|item| !item.contains("policyd-spf")));
}

#[test]
fn old_defaults_and_spare_passwords_stop_a_switch_only_if_mail_may_depend_on_them() {
    let old = "compatibility_level = 0\nlocal_transport = smtp:[store.example]\nlocal_recipient_maps =\n";
    let login = "smtp_sasl_auth_enable = yes\nsmtp_sasl_password_maps = hash:/etc/postfix/p\n";
    let classes = "recipient_canonical_maps = hash:/etc/postfix/p\nrecipient_canonical_classes =";
    for (main, table, expected) in [
        (format!("{old}mydestination = $myhostname localhost"), "", None),
        (format!("{old}mydestination = $mydomain"), "", Some("relay_domains")),
        (login.to_owned(), "[old.example]:587 a:b", None),
        (login.to_owned(), "mx.far.example a:b", Some("mx.far.example")),
        (format!("{classes} envelope_recipient"), "", None),
        (format!("{classes} header_recipient"), "", Some("recipient_canonical_classes")),
    ] {
        let imported = imported(&main, &[("p", table)]);
        assert_eq!(obstacles(&imported).last().copied(), expected, "{main}");
    }
}

#[test]
fn a_check_of_from_is_covered_only_by_a_rule_for_every_sender_with_its_address() {
    let main = "sender_canonical_classes = envelope_sender\nsender_canonical_maps = regexp:/etc/postfix/c\n\
                smtp_header_checks = regexp:/etc/postfix/h\n";
    for (table, is_covered) in
        [("/.+/ it@a.example", true), ("/.+/ ann@a.example", false), ("/^root/ it@a.example", false)]
    {
        let imported = imported(main, &[("c", table), ("h", "/From:.*/ REPLACE From: IT <it@a.example>")]);
        assert_eq!(obstacles(&imported).is_empty(), is_covered, "{table}");
    }
}

#[test]
fn the_first_domain_above_a_sender_decides_its_masquerade() {
    let imported =
        imported("masquerade_domains = !lab.a.example dev.a.example a.example\nmasquerade_exceptions = root\n", &[]);
    for (sender, expected) in [
        ("ann@web.a.example", "rewriteFrom @a.example"),
        ("ann@web.dev.a.example", "rewriteFrom @dev.a.example"),
        ("ann@dev.a.example", ""),
        ("ann@web.lab.a.example", ""),
        ("root@web.a.example", ""),
    ] {
        let steps = imported.explain(INSIDE, sender, "you@remote.example", &[]).flow;
        assert_eq!(String::from_iter(steps.into_iter().flat_map(|step| step.actions)), expected, "{sender}");
    }
}

#[test]
fn the_log_names_the_peers_without_tls_or_the_setting_that_it_needs() {
    let session = |client: &str, counts: &str| {
        format!(
            "Jan  3 06:08:57 mx postfix/smtpd[7]: connect from {client}\n\
             Jan  3 06:08:57 mx postfix/smtpd[7]: E92A: client={client}\n\
             Jan  3 06:08:58 mx postfix/smtpd[7]: disconnect from {client} ehlo=2 {counts}mail=1 rcpt=1 \
             data=1 quit=1 commands=6\n"
        )
    };
    let sent = |hop: &str| {
        format!(
            "2027-01-03T06:08:58+00:00 mx postfix/smtp[9]: E92A: to=<a@b.example>, relay={hop}, \
             dsn=2.0.0, status=sent (250 Ok)\n"
        )
    };
    let log = [
        session("printer[10.0.0.5]", "").repeat(2),
        session("app[10.0.0.6]", "starttls=1 "),
        session("unknown[203.0.113.1]", ""),
        sent("old.example[192.0.2.1]:25"),
        sent("new.example[192.0.2.2]:25"),
    ]
    .concat();
    let tls = "mx postfix/smtp[9]: Untrusted TLS connection established to new.example[192.0.2.2]:25: TLSv1.3\n";
    let printer = "client printer[10.0.0.5], messages: 2";
    let with_tls = imported("", &[("log", &format!("{log}{tls}"))]);
    assert_eq!(obstacles(&with_tls), [printer, "next hop old.example[192.0.2.1]:25, recipients: 1"]);
    assert_eq!(with_tls.outcome("client unknown[203.0.113.1], messages: 1"), Outcome::Differs);
    assert!(imported("", &[("log", &log)]).finding("next hops").note.contains("smtp_tls_loglevel = 1"));
    assert_eq!(obstacles(&imported("", &[("log", "")])), ["content"]);
}
