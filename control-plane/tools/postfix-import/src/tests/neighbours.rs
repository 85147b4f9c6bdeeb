//! Policy services, milters, Dovecot's logins and socketmaps.
use super::*;

/// Imports a site whose submission port asks Dovecot, and has further `options`.
fn with_logins(main: &str, options: &str) -> Imported {
    let master = format!(
        "{MASTER}spf unix - n n - 0 spawn\n\
                          submission inet n - n - - smtpd -o smtpd_sasl_auth_enable=yes {options}\n\
                          "
    );
    let main = format!("smtpd_sasl_type = dovecot\nsmtpd_sasl_path = /run/auth\n{main}");
    imported(&main, &[("master.cf", &master)])
}

#[test]
fn a_hook_has_the_ports_and_the_clients_that_reach_it() {
    let imported = with_logins(
        "smtpd_milters = unix:/m\nsmtpd_recipient_restrictions = check_policy_service unix:/quota permit_mynetworks \
         check_policy_service { unix:/grey, default_action=DUNNO }",
        "-o smtpd_milters= -o smtpd_recipient_restrictions=",
    );
    let words = imported.result.relay_configuration.split_whitespace();
    let text = Vec::from_iter(words).join(" ").replace('"', "");
    for expected in [
        "via: [mx] url: unix:/quota timeout: 60s onFailure: tempfail mx: true submissions: false \
         trustedClients: true",
        "via: [mx] url: unix:/grey timeout: 60s onFailure: accept mx: true submissions: false \
         trustedClients: false",
        "via: [mx] url: unix:/m ",
    ] {
        assert!(text.contains(expected), "{text}");
    }
    assert_eq!(text.matches("url:").count(), 3);
}

#[test]
fn a_policy_service_that_a_hook_cannot_replace_is_reported() {
    use Outcome::{Differs, NotPossible, Translated};
    for (list, restrictions, expected) in [
        ("sender", "check_policy_service unix:/p", Translated),
        ("sender", "inline:{a.example=OK} check_policy_service unix:/p", Differs),
        ("sender", "check_policy_service unix:/p reject", Differs),
        ("sender", "check_policy_service unix:private/spf", NotPossible),
        ("sender", "inline:{ {a.example = check_policy_service unix:/p} }", NotPossible),
        ("end_of_data", "check_policy_service unix:/p", NotPossible),
    ] {
        let imported = with_logins(&format!("smtpd_{list}_restrictions = {restrictions}"), "");
        let finding = imported.result.findings.iter().find(|f| f.item.contains("check_policy_service"));
        assert_eq!(finding.unwrap().outcome, expected, "{restrictions}");
    }
}

#[test]
fn users_may_use_no_sender_that_postfix_refuses_them() {
    let listed = "inline:{ info=ann }";
    let check = "reject_sender_login_mismatch";
    for (table, restrictions, expected) in [
        (listed, "", "userSenders: any\n---\nkind: Submitter"),
        (listed, check, "userSenders: listed\nowners: { info@clinic.example: [ann] }"),
        (listed, "reject_known_sender_login_mismatch", "userSenders: any\nowners:"),
        ("mysql:/s.cf", check, "# name: users"),
        ("pcre:{ {/(.*)/ ann} }", check, "# name: users"),
    ] {
        let options = format!("-o smtpd_sender_restrictions={restrictions}");
        with_logins(&format!("smtpd_sender_login_maps = {table}"), &options).assert_has(expected);
    }
}

#[test]
fn an_alias_domain_in_a_socketmap_does_not_use_the_smart_host() {
    let main = "relayhost = [smart.example]\nvirtual_alias_domains = a.example\n\
                virtual_alias_maps = socketmap:unix:/s:alias";
    imported(main, &[]).assert_has("recipients: { directory: virtual-alias }\nroute: mx");
}

#[test]
fn socketmaps_become_a_directory_if_they_share_a_socket() {
    let main = "relay_domains = clinic.example\nvirtual_alias_maps = socketmap:unix:/s:alias\n\
                relay_recipient_maps = socketmap:unix:";
    let shared = imported(&format!("{main}/s:user"), &[]);
    shared.assert_has("maps: { aliases: [alias], recipients: [user] }");
    shared.assert_has("recipients: { directory: relay-recipient }");
    let apart = imported(&format!("{main}/t:user"), &[]);
    assert_eq!(apart.outcome("virtual_alias_maps"), Outcome::NotPossible);
}
