//! Header checks, and rules by sender.
use super::*;

/// Returns the lines of the table whose rules act on a message with one field.
fn acting(imported: &Imported, name: &str, text: &str) -> Vec<String> {
    let explanation = imported.explain(INSIDE, "a@b.example", "c@d.example", &[(name, text)]);
    let rules = explanation.flow.iter().map(|step| step.rule.trim_start_matches("postfix/h-"));
    rules.map(str::to_owned).collect()
}

#[test]
fn a_header_check_acts_on_the_fields_that_it_matches_first() {
    let imported = imported(
        "header_checks = regexp:/etc/postfix/h",
        &[(
            "h",
            "/^Subject: *safe/ DUNNO\n/^Subject:.* it's \"50%\"/ HOLD\n/^subject: (.*)$/ REPLACE Subject: [EXT] $1\n\
                 /^X-Empty: [0-9]*$/ PREPEND X-Number: yes\n",
        )],
    );
    for (name, text, expected) in [
        ("Subject", "It's \"50%\" off", &["2"][..]),
        ("Subject", "Safe, it's \"50%\"", &[]),
        ("Subject", "Hello", &["3"]),
        ("X-Empty", "12", &["4"]),
        ("X-Other", "12", &[]),
    ] {
        assert_eq!(acting(&imported, name, text), expected, "{text}");
    }
    imported.assert_has(r#"subjectPrefix: "[EXT] ""#);
}

#[test]
fn a_header_check_without_an_exact_translation_says_so() {
    for line in [
        "/^Received: from .*internal/ IGNORE",
        "/^Subject: spam/ DISCARD",
        "/^Subject:a|b/ HOLD",
        "/^X-.*:/ IGNORE",
        "/^(Received|X-.*):/ IGNORE",
        "/^Content-Type:.*exe/ HOLD",
        "/^From:/ IGNORE",
        "/^To: (.*)/ PREPEND X-To: $1",
        "!/^Subject:/ HOLD",
        "/^Subject: CASE/i HOLD",
    ] {
        let imported = imported("header_checks = pcre:/etc/postfix/h", &[("h", line)]);
        let finding = imported.result.findings.iter().find(|f| f.file.ends_with("/h"));
        assert_eq!(finding.unwrap().outcome, Outcome::NotPossible, "{line}");
    }
}

#[test]
fn the_checks_of_the_submission_port_apply_only_to_submissions() {
    let master = format!(
        "{MASTER}submission inet n - n - - smtpd -o cleanup_service_name=private\n\
         private unix n - n - 0 cleanup -o header_checks=pcre:/etc/postfix/h\n"
    );
    let imported = imported("", &[("master.cf", &master), ("h", "/^\\s*Received:/ IGNORE")]);
    imported.assert_has("listener: [submission], via: [submission], hideClient: true }");
    imported.assert_has("listener: [submission], via: [submission], removeHeaders: [Received] }");
}

#[test]
fn a_transport_by_sender_leaves_served_domains_alone() {
    let imported = imported(
        "relay_domains = clinic.example\nrelayhost = [smart.example]\n\
         sender_dependent_default_transport_maps = regexp:{ {/^news/ smtp:[bulk.example]} }",
        &[],
    );
    assert_eq!(imported.deliveries("news@a.example", "x@b.example"), "x@b.example bulk.example:25");
    assert_eq!(imported.deliveries("ann@a.example", "x@b.example"), "x@b.example smart.example:25");
    assert_eq!(imported.deliveries("news@a.example", "x@clinic.example"), "x@clinic.example smart.example:25");
}

#[test]
fn a_canonical_table_for_senders_makes_no_alias() {
    let imported = imported(
        "relay_domains = clinic.example\nrelayhost = [smart.example]\n\
         canonical_maps = inline:{ ann@clinic.example=bounces@clinic.example }\n\
         canonical_classes = envelope_sender",
        &[],
    );
    assert!(!imported.result.policy.contains("aliases"));
    assert_eq!(imported.outcome("canonical_classes"), Outcome::NotPossible);
}

#[test]
fn the_recipient_side_of_a_generic_table_is_reported() {
    let imported = imported("smtp_generic_maps = hash:/etc/postfix/g", &[("g", "root@web1.lan admin@corp.example\n")]);
    imported.assert_has("rewriteFrom");
    assert_eq!(imported.outcome("root@web1.lan"), Outcome::NotPossible);
}

#[test]
fn outgoing_checks_edit_incoming_mail_only_at_a_gateway_without_milters() {
    use Outcome::{Differs, NotPossible};
    for (main, roles, expected) in [
        ("", "[mx, submission]", Differs),
        ("relay_transport = lmtp:unix:/l", "[submission]", Differs),
        ("smtpd_milters = unix:/m", "[submission]", NotPossible),
    ] {
        let checks = "smtp_header_checks = pcre:/etc/postfix/h";
        let main = format!("relay_domains = clinic.example\n{checks}\n{main}");
        let imported = imported(&main, &[("h", "/^User-Agent:/ IGNORE")]);
        imported.assert_has(&format!("listener: {roles}, removeHeaders"));
        assert_eq!(imported.outcome("smtp_header_checks"), expected, "{main}");
    }
}

#[test]
fn a_field_that_a_check_adds_is_not_removed_by_a_later_line() {
    let imported =
        imported("header_checks = pcre:/etc/postfix/h", &[("h", "/^Subject:/ PREPEND X-Site: a\n/^X-Site:/ IGNORE\n")]);
    assert_eq!(acting(&imported, "Subject", "Hello"), ["2", "1"]);
}

#[test]
fn a_table_of_senders_makes_no_copy_of_a_bounce() {
    let imported = imported("sender_bcc_maps = static:archive@a.example", &[]);
    for (from, rules) in [("ann@clinic.example", 1), ("", 0)] {
        let explanation = imported.explain(INSIDE, from, "you@b.example", &[]);
        assert_eq!(explanation.flow.len(), rules, "<{from}>");
    }
}

#[test]
fn each_name_in_a_nested_group_is_removed() {
    let imported =
        imported("header_checks = pcre:/etc/postfix/h", &[("h", "/^(Received|X-(Mailer|Originating-IP)):/ IGNORE")]);
    for name in ["Received", "X-Mailer", "X-Originating-IP"] {
        imported.assert_has(&format!("removeHeaders: [{name}]"));
    }
}
