//! Finds the settings that have no effect in Postfix, because nothing reads them. Such a setting is no obstacle.
use super::advice::has_name;
use crate::config::{Scope, Tables, words};

/// Parameters, and the words of which a setting or a table must have one for Postfix to read them.
const READ_THROUGH: &[(&str, &[&str])] = &[
    ("smtpd_tls_ask_ccert", &["permit_tls_clientcerts", "permit_tls_all_clientcerts", "check_ccert_access"]),
    ("relay_clientcerts", &["permit_tls_clientcerts"]),
    ("maps_rbl_domains", &["reject_maps_rbl"]),
    ("rbl_reply_maps default_rbl_reply", &["reject_rbl", "reject_rhsbl", "reject_maps_rbl"]),
    ("smtp_tls_verify_cert_match", &["verify"]),
    ("smtp_tls_secure_cert_match", &["secure"]),
    ("smtp_tls_fingerprint_cert_match", &["fingerprint"]),
    ("smtp_tls_trust_anchor_file", &["verify", "secure"]),
    ("lmtp_*", &["lmtp"]),
];

/// Parameters, and those of which one must be switched on for Postfix to read them.
const DEPENDS_ON: &[(&str, &[&str])] = &[
    ("smtpd_sasl_exceptions_networks", &["smtpd_sasl_auth_enable"]),
    ("lmtp_sasl_password_maps", &["lmtp_sasl_auth_enable"]),
    ("milter_header_checks", &["smtpd_milters", "non_smtpd_milters", "smtpd_milter_maps"]),
    ("masquerade_exceptions", &["masquerade_domains"]),
    ("smtp_tls_key_file", &["smtp_tls_cert_file"]),
    ("smtp_tls_eckey_file", &["smtp_tls_eccert_file"]),
    ("smtpd_tls_req_ccert", &["smtpd_tls_security_level", "smtpd_enforce_tls", "smtpd_tls_wrappermode"]),
];

/// Returns why Postfix does not act on the parameter `name` with this expanded `value`, if that is certain.
pub(super) fn reason(scope: Scope<'_>, name: &str, value: &str) -> Option<String> {
    let row =
        |table: &[(&str, &'static [&'static str])]| table.iter().find(|row| has_name(row.0, name)).map(|row| row.1);
    let is_on = |other: &&str| {
        let mut scopes = scope.postfix.services.iter().map(Some).chain([None]).map(|service| scope.of(service));
        scopes.any(|scope| !["", "no", "none", "may"].contains(&scope.get(other).value.to_ascii_lowercase().as_str()))
    };
    if let Some(readers) = row(READ_THROUGH).filter(|readers| !readers.iter().any(|word| is_mentioned(scope, word))) {
        return Some(format!("It has no effect, because nothing uses {}.", readers.join(" or ")));
    }
    if let Some(others) = row(DEPENDS_ON).filter(|others| !others.iter().any(is_on)) {
        return Some(format!("It has no effect without {}.", others.join(" or ")));
    }
    if name.starts_with("mailbox_command") && !scope.get("mailbox_transport").value.is_empty() {
        return Some("It has no effect, because mailbox_transport comes first.".to_owned());
    }
    let tables = has_name("*_maps *_checks", name).then(|| open(scope, name, value))?;
    (tables.is_complete() && tables.entries().next().is_none()).then(|| "It has no entries.".to_owned())
}

fn open(scope: Scope<'_>, name: &str, value: &str) -> Tables {
    Tables::open_quietly(scope.postfix, &scope.get(name).origin, &words(value))
}

/// Whether a setting, or a table that has been opened, has this text or may have it.
pub(super) fn is_mentioned(scope: Scope<'_>, text: &str) -> bool {
    let postfix = scope.postfix;
    let overrides = postfix.services.iter().flat_map(|service| service.overrides.values());
    postfix.settings.values().chain(overrides).any(|setting| setting.value.to_ascii_lowercase().contains(text))
        || Tables::opened(postfix).may_contain(text)
}
