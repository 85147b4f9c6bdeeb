//! Validates `spec.console` as the console would. The Secrets that it names are never read.
use super::{Errors, is_plain_https, object_name, pod_template, programs, resources};
use crate::file_reference::FileReference;
use sealane_config::console::ConsoleConfig;
use sealane_crd::{Console, ConsoleGroup, ConsoleOidc};
use sealane_types::{AccessScope, BaseUrl};
use serde_json::json;

pub(super) fn check(e: &mut Errors, c: &Console) {
    e.check(
        is_plain_https(&c.url) && c.url.trim().parse::<BaseUrl>().is_ok(),
        "console.url",
        "write https://HOST or https://HOST:PORT, without a path",
    );
    object_name(e, "console.certificate.secretName", &c.certificate.secret_name);
    oidc(e, &c.oidc);
    e.check(!c.roles.is_empty(), "console.roles", "give at least one group a role");
    for (n, entry) in c.roles.iter().enumerate() {
        group(e, &format!("console.roles[{n}]"), entry);
    }
    e.check(!c.egress_ports.contains(&0), "console.egressPorts", "a port must be 1 to 65535");
    programs::check::<ConsoleConfig>(e, "console.config", &c.config, &programs::console_owned());
    resources(e, "console", &c.resources);
    pod_template::check(e, &pod_template::CONSOLE, c.pod_template.as_ref());
}

fn oidc(e: &mut Errors, o: &ConsoleOidc) {
    e.check(is_plain_https(&o.issuer), "console.oidc.issuer", "write the provider's https:// URL, without a query");
    e.check(!o.issuer.contains("/.well-known/"), "console.oidc.issuer", "leave out /.well-known/openid-configuration");
    for (field, value) in [
        ("console.oidc.clientId", Some(o.client_id.as_str())),
        ("console.oidc.groupsClaim", o.groups_claim.as_deref()),
        ("console.oidc.nameClaim", o.name_claim.as_deref()),
    ] {
        e.check(value != Some(""), field, "must not be empty");
    }
    if let Some(secret) = &o.client_secret_ref {
        // The message repeats neither value, because somebody may have put the secret itself there.
        e.check(
            FileReference::parse(&json!({ "secretKeyRef": secret })).is_ok(),
            "console.oidc.clientSecretRef",
            "write the name of a Secret, and a key within it such as client-secret",
        );
    }
    if let Some(name) = &o.ca_secret {
        object_name(e, "console.oidc.caSecret", name);
    }
}

fn group(e: &mut Errors, field: &str, entry: &ConsoleGroup) {
    e.check(!entry.group.is_empty(), &format!("{field}.group"), "must not be empty");
    // The author of an empty list means "no mail", and a role without limits has all mail.
    for (name, limits) in [("domains", &entry.domains), ("submitters", &entry.submitters)] {
        e.check(
            limits.as_ref().is_none_or(|names| !names.is_empty()),
            &format!("{field}.{name}"),
            "the list is empty: name at least one, or remove the field",
        );
    }
    let domains = entry.domains.iter().flatten();
    if let Err(why) = AccessScope::new(domains, entry.submitters.iter().flatten()) {
        e.check(false, field, why.to_string());
    }
}
