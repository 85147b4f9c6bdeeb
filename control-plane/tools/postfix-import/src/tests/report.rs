//! Nothing is dropped, passwords stay secret, and text stays text.
use super::*;

#[test]
fn every_parameter_of_postfix_is_in_the_report() {
    let main = run("postconf", "", &["-d"]);
    let result = import_files(&[("main.cf", main.as_bytes())], Passwords::Omit).unwrap();
    assert!(main.lines().count() > 800);
    for (line, text) in (1..).zip(main.lines()) {
        let is_listed = |f: &Finding| f.file == "main.cf" && f.line == line && text.starts_with(&f.item);
        assert!(result.findings.iter().any(is_listed), "{text}");
    }
}

#[test]
fn unknown_replaced_and_untranslated_lines_are_listed() {
    let master = format!("{MASTER}127.0.0.1:10025 inet n - n - - smtpd\n -o content_filter=\n");
    let imported = imported(
        "relay_host = typo\nmine = [a.example]\nrelayhost = $mine\nbiff = no\nbody_checks = regexp:/etc/postfix/b\n\
         content_filter = amavis:[127.0.0.1]:10024\nmyorigin = clinic.example",
        &[("master.cf", &master), ("b", "/virus/ REJECT\n")],
    );
    for (item, outcome) in [
        ("relay_host", Outcome::NotPossible),
        ("mine", Outcome::Translated),
        ("biff", Outcome::NotNeeded),
        ("/virus/", Outcome::NotPossible),
        ("content_filter", Outcome::NotPossible),
        ("smtp/inet", Outcome::Translated),
        ("127.0.0.1:10025/inet: content_filter", Outcome::NotPossible),
    ] {
        assert_eq!(imported.outcome(item), outcome, "{item}");
    }
    let replaced = imported.result.findings.iter().find(|f| f.item == "myorigin");
    assert_eq!(replaced.unwrap().note, "Line 12 replaces it.");
}

#[test]
fn a_variable_of_a_service_that_is_not_imported_is_no_unknown_setting() {
    let master = format!("{MASTER}10025 inet n - n - - smtpd\n -o smtpd_client_restrictions=$limit,permit\n");
    let main = "limit = check_sasl_access static:DUNNO";
    let imported = imported(main, &[("master.cf", &master)]);
    assert_eq!(imported.outcome("limit"), Outcome::NotNeeded);
    let user = "10025/inet: smtpd_client_restrictions";
    assert_eq!(imported.outcome(user), Outcome::NotPossible);
}

#[test]
fn a_password_is_only_in_the_policy_and_only_on_request() {
    let files = [("p", "[smart.example] app:hunter2\napp:hunter2\nother.example hunter2\n")];
    for table in ["hash:/etc/postfix/p", "static:app:hunter2", "inline:{ smart.example=app:hunter2 }", "$secret"] {
        let main = format!(
            "relayhost = [smart.example]\nsmtp_sasl_auth_enable = yes\nsecret = static:app:hunter2\n\
             smtp_sasl_password_maps = {table}\nlmtp_sasl_password_maps = {table}"
        );
        let omitted = imported(&main, &files);
        omitted.assert_has("login: { username: app }");
        assert!(!format!("{:?}", omitted.result).contains("hunter2"), "{table}");
        let included = imported_with(&main, &files, Passwords::Include);
        included.assert_has("login: { username: app, password: hunter2 }");
        assert!(!format!("{:?}", included.result.findings).contains("hunter2"), "{table}");
    }
}

#[test]
fn text_from_the_files_stays_text() {
    let password = "a\"}, #: \\n\u{2028}\u{85}'";
    let imported = imported_with(
        "relay_domains = clinic.example\nrelayhost = [smart.example]\nsmtp_sasl_auth_enable = yes\n\
         smtp_sasl_password_maps = hash:/etc/postfix/p\nsmtpd_sender_restrictions = hash:/etc/postfix/s\n\
         relay_recipient_maps = inline:{ any@clinic.example=x, no@clinic.example=x, 007@clinic.example=x }",
        &[
            ("p", &format!("smart.example null:{}", password.replace('\u{85}', ""))),
            ("s", "x')||true||('@ REJECT \"}, then: accept \u{1b}[2J\nevil\u{1b}[2J.example REJECT\n"),
        ],
        Passwords::Include,
    );
    let login = imported.policy.destination("remote.example").route.unwrap().login.unwrap();
    assert_eq!((login.username.as_str(), login.password), ("null", password.replace('\u{85}', "")));
    for (to, accepted) in [("any", true), ("no", true), ("007", true), ("other", false)] {
        assert_eq!(imported.accepts(OUTSIDE, "eve@remote.example", &format!("{to}@clinic.example")), accepted);
    }
    assert!(imported.result.findings.iter().all(|f| !f.item.contains('\u{1b}')));
}

#[test]
fn milters_certificates_and_limits_go_into_the_relay_configuration() {
    let master =
        format!("{}smtps inet n - y - - smtpd -o smtpd_tls_wrappermode=yes\n", MASTER.replacen("n - n", "n - y", 1));
    let imported = imported(
        "message_size_limit = 10240000\nsmtpd_tls_cert_file = /etc/ssl/mx.pem\nmilter_default_action = accept\n\
         smtpd_milters = { unix:/clamav/ctl, default_action=tempfail }, inet:localhost:8891, inet:192.0.2.1:1\n\
         non_smtpd_milters = $smtpd_milters",
        &[("master.cf", &master)],
    );
    let expected = r#"hostname: mx.clinic.example
listeners: { mx: "0.0.0.0:25", submissions: "0.0.0.0:465" }
certificate: { certificate: /etc/ssl/mx.pem, key: /etc/ssl/mx.pem }
maxMessageSize: "10000KiB"
sessions: { senderDomains: false }
checks:
  hooks:
    - name: milter-1
      protocol: milter
      url: "unix:/var/spool/postfix/clamav/ctl"
      onFailure: tempfail
      submissions: true
      trustIsLogin: false
      daemonName: mx.clinic.example
      afterFlow: true
      atRcpt: true
      replaceBody: true
    - name: milter-2
      protocol: milter
      url: "inet:localhost:8891"
      onFailure: accept
      submissions: true
      trustIsLogin: false
      daemonName: mx.clinic.example
      afterFlow: true
      atRcpt: true
      replaceBody: true
"#;
    assert_eq!(imported.result.relay_configuration, expected);
    assert_eq!(imported.outcome("smtpd_milters"), Outcome::NotPossible);
}

#[test]
fn only_what_treats_mail_alike_is_translated_or_not_needed() {
    use Outcome::{Differs, NotNeeded, Translated};
    for (main, item, expected) in [
        ("relayhost = [a.example]", "relayhost", Translated),
        ("relayhost = a.example", "relayhost", Differs),
        ("transport_maps = hash:/etc/postfix/t", "a.example", Translated),
        ("transport_maps = sdbm:/etc/postfix/t", "a.example", Differs),
        ("header_checks = pcre:/etc/postfix/h", "/^X-A:/", Translated),
        ("smtp_header_checks = pcre:/etc/postfix/h", "/^X-A:/", Differs),
        (
            "smtpd_helo_restrictions = inline:{ a.b=DEFER_IF_PERMIT }",
            "smtpd_helo_restrictions: check_helo_access inline:…: a.b",
            Differs,
        ),
        ("header_checks = pcre:{ {/^X-A/ IGNORE} }", "header_checks: /^X-A/", Differs),
        ("header_checks = $my_header_checks\nmy_header_checks = pcre:/etc/postfix/h", "my_header_checks", Translated),
        ("mydestination = a.example\nmailbox_transport = lmtp:unix:/l", "local_recipient_maps", Differs),
        ("body_checks = pcre:{}", "body_checks", NotNeeded),
        ("postscreen_greet_action = drop", "postscreen_greet_action", NotNeeded),
        ("reject_code = 550", "reject_code", NotNeeded),
        ("reject_code = 450", "reject_code", Differs),
        ("", "smtpd_tls_security_level", Differs),
        ("", "smtpd_relay_restrictions: defer_unauth_destination", Differs),
        ("smtpd_tls_security_level = encrypt", "smtpd_tls_security_level", NotNeeded),
    ] {
        let files = [("t", "a.example smtp:[b.example]"), ("h", "/^X-A:/ IGNORE")];
        assert_eq!(imported(main, &files).outcome(item), expected, "{main}");
    }
}

#[test]
fn hosted_domains_without_a_domain_are_named() {
    for (main, expected) in [
        ("virtual_mailbox_domains = a.example", "a.example: "),
        ("mydestination = a.example", "a.example: "),
        ("virtual_mailbox_domains = mysql:/d.cf", "Any domains in virtual_mailbox_domains"),
        ("relay_domains = socketmap:unix:/s:domain", "Any domains in relay_domains"),
        ("relay_domains = regexp:{ {/example/ x} }", "Any domains in relay_domains"),
    ] {
        let unserved = imported(main, &[]).result.unserved_domains;
        assert!(unserved.concat().starts_with(expected), "{main}: {unserved:?}");
    }
}
