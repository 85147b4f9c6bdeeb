//! Translates the security level that Postfix requires of a next hop (TLS_README).
use super::{Hop, Router};
use crate::{
    config::{Scope, Tables, words},
    names,
    report::Origin,
    yaml::{Fields, Value},
};

pub(super) fn policies(scope: Scope<'_>) -> Tables {
    scope.tables("smtp_tls_policy_maps", "tls of a Destination.")
}

/// Returns the section `tls` for a hop, or `None` if Sealane's default is at least as strict.
pub(crate) fn requirement(router: &Router<'_>, hop: &Hop) -> Option<Fields> {
    if router.command(hop) != "smtp" {
        return None;
    }
    let scope = router.scope(hop);
    let nexthop = words(&hop.nexthop).first().copied().unwrap_or(&hop.domain);
    let policies = policies(scope);
    let parents = || names::parents(nexthop).find_map(|parent| policies.find_exact(parent));
    let (origin, policy) = match policies.find(nexthop).or_else(parents) {
        Some(entry) => (entry.origin.clone(), entry.value.clone()),
        None => {
            let level = scope.get("smtp_tls_security_level");
            (level.origin, level.value)
        }
    };
    let words = words(&policy);
    let matches = words.iter().filter_map(|word| word.strip_prefix("match="));
    let matches: Vec<&str> = matches.collect();
    let level = |name: &str| Fields::default().with("level", name);
    let is_mx = hop.nexthop.is_empty();
    let (tls, note) = match words.first().map(|w| w.to_ascii_lowercase()).as_deref() {
        None | Some("none" | "may") => (
            None,
            "TLS is always required, so mail for a server without it stays in the queue.",
        ),
        Some("encrypt" | "dane") => (None, "The default level is encrypt, with DANE."),
        Some("dane-only") => (Some(level("dane-only")), "tls of a Destination."),
        Some("verify") if is_mx && matches.is_empty() => {
            (Some(level("verified")), "tls of a Destination.")
        }
        Some("verify" | "secure") => (
            Some(level("secure").with_some("names", certificate_names(scope, &origin, &matches))),
            "tls of a Destination. A name must be in the certificate, not a name below it.",
        ),
        Some("fingerprint") if pins(&matches).is_some() => (
            Some(level("fingerprint").with_some("pins", pins(&matches))),
            "tls.pins of a Destination, which must be digests of public keys, not of certificates.",
        ),
        Some(_) => {
            let note = "The level became secure. For fingerprint, give the SHA-256 of the public \
                        key in tls.pins.";
            scope.report.not_possible(&origin, note);
            return Some(level("secure"));
        }
    };
    scope.report.translated(&origin, note);
    tls
}

fn certificate_names(scope: Scope<'_>, origin: &Origin, matches: &[&str]) -> Option<Value> {
    let patterns = matches.iter().flat_map(|list| list.split(':'));
    let mut found = Vec::new();
    for pattern in patterns.filter(|p| !["nexthop", "dot-nexthop", "hostname"].contains(p)) {
        match names::domain(pattern).filter(|_| !pattern.starts_with('.')) {
            Some(name) => found.push(name),
            None => {
                let note = format!("List the hosts that {pattern} stands for in tls.names.");
                scope.report.not_possible(origin, &note);
            }
        }
    }
    (!found.is_empty()).then(|| Value::list(found))
}

/// Returns the fingerprints if all of them have the length of SHA-256.
fn pins(matches: &[&str]) -> Option<Value> {
    let pins = matches.iter().flat_map(|list| list.split('|'));
    let pins: Vec<String> = pins.map(|pin| pin.replace(':', "")).collect();
    let is_pin = |pin: &String| pin.len() == 64 && pin.chars().all(|c| c.is_ascii_hexdigit());
    (!pins.is_empty() && pins.iter().all(is_pin)).then(|| Value::list(pins))
}
