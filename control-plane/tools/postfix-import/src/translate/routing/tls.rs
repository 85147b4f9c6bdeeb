//! Translates the security level that Postfix requires of a next hop (TLS_README).
use super::{Hop, Router};
use crate::{
    config::{Scope, Tables, assignment, unbraced, words},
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
    let first = first_nexthop(hop);
    let (origin, tls) = of_nexthop(scope, first, hop.nexthop.is_empty());
    let fallback = scope.get("smtp_fallback_relay");
    let others = words(&hop.nexthop).into_iter().skip(1);
    for other in others.chain(fallback.words()) {
        if of_nexthop(scope, other, false).1 != tls {
            let note = format!(
                "All hosts of a route share one tls, so {other} gets that of {first}. Choose one \
                 that suits both in the Destination."
            );
            let line = lookup(scope, other).map_or_else(|| origin.clone(), |(line, _)| line);
            scope.report.not_possible(&line, &note);
        }
    }
    tls
}

/// Returns the line of the policy table that applies to a hop's first host.
pub(crate) fn policy_line(router: &Router<'_>, hop: &Hop) -> Option<Origin> {
    lookup(router.scope(hop), first_nexthop(hop)).map(|(origin, _)| origin)
}

/// Whether a list of protocols, as in `smtp_tls_mandatory_protocols`, leaves only TLS 1.3.
pub(crate) fn requires_tls_1_3(protocols: &str) -> bool {
    let protocols = protocols.to_ascii_lowercase().replace(':', " ");
    let protocols = words(&protocols);
    let has = |word: &str| protocols.contains(&word);
    let exclusions = ["!tlsv1.2", ">=tlsv1.3", ">=0x0304", ">=0304", ">=304"];
    exclusions.into_iter().any(has) || (has("tlsv1.3") && !has("tlsv1.2"))
}

fn first_nexthop(hop: &Hop) -> &str {
    words(&hop.nexthop).first().copied().unwrap_or(&hop.domain)
}

/// Returns the origin and the value of the policy table's line for a next hop.
fn lookup(scope: Scope<'_>, nexthop: &str) -> Option<(Origin, String)> {
    let policies = policies(scope);
    let parents = || names::parents(nexthop).find_map(|parent| policies.find_exact(parent));
    let entry = policies.find(nexthop).or_else(parents)?;
    Some((entry.origin.clone(), entry.value.clone()))
}

/// Translates the requirement for one next hop, and returns it with the line that states it.
fn of_nexthop(scope: Scope<'_>, nexthop: &str, is_mx: bool) -> (Origin, Option<Fields>) {
    let (origin, policy) = lookup(scope, nexthop).unwrap_or_else(|| {
        let level = scope.get("smtp_tls_security_level");
        (level.origin, level.value)
    });
    let words = words(&policy);
    if words.first() == Some(&"encrypt") && words.len() > 1 {
        scope.report.differs(&origin, "Only the level is imported.");
    }
    report_attributes(scope, &origin, &words);
    let matches: Vec<&str> = words.iter().filter_map(|word| word.strip_prefix("match=")).collect();
    let level = |name: &str| Fields::default().with("level", name);
    let (tls, note) = match words.first().map(|w| w.to_ascii_lowercase()).as_deref() {
        None | Some("none" | "may" | "dane") => {
            let step = "Make sure that your next hops offer TLS. Mail for a server without it is \
                        deferred, and then bounced.";
            scope.report.needs_step(&origin, step);
            return (origin, None);
        }
        Some("encrypt") => {
            scope.report.translated(&origin, "The default level is encrypt.");
            return (origin, None);
        }
        Some("dane-only") => {
            (Some(level("dane-only")), "tls of a Destination. A submitter can waive it with TLS-Required: No.")
        }
        Some("verify") if is_mx && matches.is_empty() => {
            (Some(level("verified")), "tls of a Destination. It also needs MTA-STS or signed MX records.")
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
            return (origin, Some(level("secure")));
        }
    };
    scope.report.differs(&origin, note);
    (origin, tls)
}

/// Reports the attributes of a policy without which the requirement is weaker.
fn report_attributes(scope: Scope<'_>, origin: &Origin, words: &[&str]) {
    for (name, value) in words.iter().filter_map(|word| assignment(unbraced(word))) {
        let note = match name.to_ascii_lowercase().as_str() {
            "tafile" => {
                "The public CAs are trusted instead of tafile. Put its certificates into \
                 tls.rootsPem of the Destination."
            }
            "protocols" if requires_tls_1_3(value) => "TLS 1.2 is allowed too. Switch it off at the next hop.",
            _ => continue,
        };
        scope.report.not_possible(origin, note);
    }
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
    let pins: Vec<String> = matches.iter().flat_map(|list| list.split('|')).map(|pin| pin.replace(':', "")).collect();
    let is_pin = |pin: &String| pin.len() == 64 && pin.chars().all(|c| c.is_ascii_hexdigit());
    (!pins.is_empty() && pins.iter().all(is_pin)).then(|| Value::list(pins))
}
