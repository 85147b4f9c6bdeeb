//! Presents what the relays' latest attempts and probes have shown of each route.
use super::{Concern, Finding, ok, relay_health::printable, runbook, warn};
use sealane_admin_client::text::date;
use sealane_wire::v1::{self, document::Kind, route_observation::Outcome};
use std::collections::BTreeSet;

/// Maximum number of working routes that are listed individually.
const MAX_LISTED_ROUTES: usize = 20;
const SUBJECT: &str = "route";

/// Returns the findings about the routes that have been tried.
pub(super) fn check(observations: &v1::Observations, now_ms: u64) -> Vec<Finding> {
    let findings = observations.routes().filter_map(|(name, route)| finding(name, route, now_ms));
    let (mut all, faults): (Vec<_>, Vec<_>) = findings.partition(|finding| finding.help.is_empty());
    if let more @ 1.. = all.len().saturating_sub(MAX_LISTED_ROUTES) {
        all.truncate(MAX_LISTED_ROUTES);
        all.push(ok(SUBJECT, format!("and {more} more")));
    }
    all.extend(faults);
    all
}

fn finding(name: &str, route: &v1::RouteObservation, now_ms: u64) -> Option<Finding> {
    let document = printable(&route.document);
    let place = name.rsplit_once(' ').map_or(name, |(place, _)| place);
    // The user name of a login is no part of a notice.
    let place = printable(place.rsplit('@').next().unwrap_or(place));
    let tried = format!("{} at {}", printable(&route.relay), date(route.tried_ms));
    // The quotes show where the server's words end, so that they cannot pose as our advice.
    let failure = format!("tried by {tried}: {:?}", printable(&route.failure));
    if name == v1::Observation::MX_HOSTS {
        let text = format!("the MX hosts of several other domains in a row have failed\n{failure}");
        let help = "check the name servers, and whether port 25 is blocked. If it is, use a smart host";
        return route.has_failed().then(|| warn(SUBJECT, text, help).about(name).under(runbook::ROUTE));
    }
    let instance = format!("{document}/{place}");
    let (what, help) = match route.outcome() {
        Outcome::Unspecified => return None,
        Outcome::Ready => {
            let Some(validity) = route.certificate.filter(|validity| validity.is_overdue(now_ms)) else {
                return Some(ok(SUBJECT, format!("{document}: {place} was ready for mail from {tried}")));
            };
            let text =
                format!("{document}: the certificate of {place} is valid only until {}", date(validity.not_after_ms));
            let (concern, help) = if route.needs_valid_certificate {
                (Concern::Fault, "have it renewed: after that, mail on this route is deferred")
            } else {
                (Concern::Advice, "have it renewed, although the TLS level of this route does not check it")
            };
            let finding = warn(SUBJECT, text, help).about(format!("{instance}/certificate"));
            return Some(finding.with_concern(concern).under(runbook::ROUTE_CERTIFICATE));
        }
        Outcome::NoAddress => ("has no address", format!("correct its DNS record, or the route in {document}")),
        Outcome::Unreachable => ("is unreachable", format!("start that server, or correct the route in {document}")),
        Outcome::Tls => {
            ("does not meet the TLS level", "repair its TLS setup, or correct `tls` of the Destination".into())
        }
        Outcome::Login => ("refuses our login", format!("correct route.login in {document} with sealane policy apply")),
        Outcome::ClientCertificate => (
            "does not recognise our certificate or address",
            format!("correct the connector at the provider, or route.clientCertificate in {document}"),
        ),
        Outcome::Refused => ("refuses the session", "read the log of that server".into()),
    };
    Some(warn(SUBJECT, format!("{document}: {place} {what}\n{failure}"), help).about(instance).under(runbook::ROUTE))
}

/// Returns the paths of the Unix sockets that the policy's routes name.
pub fn socket_paths(policy: &v1::PolicySet) -> BTreeSet<String> {
    let entries = policy.documents.iter().flat_map(routes_of).flat_map(v1::Route::entries);
    entries.map(|entry| entry.socket.clone()).filter(|path| !path.is_empty()).collect()
}

fn routes_of(document: &v1::Document) -> Vec<&v1::Route> {
    match &document.kind {
        Some(
            Kind::Domain(v1::DomainDocument { route, .. }) | Kind::Destination(v1::DestinationDocument { route, .. }),
        ) => route.iter().collect(),
        Some(Kind::Flow(flow)) => flow.rules.iter().filter_map(|rule| rule.route.as_ref()).collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::Severity;
    use sealane_types::DAY_MS;

    #[test]
    fn a_route_is_ok_only_once_it_has_been_tried_and_until_its_certificate_is_overdue() {
        let found = |outcome: Outcome, needs_valid_certificate, day: u64| {
            let certificate = Some(v1::Validity { not_before_ms: 0, not_after_ms: 100 * DAY_MS });
            let route = v1::RouteObservation {
                outcome: outcome.into(),
                certificate,
                needs_valid_certificate,
                ..Default::default()
            };
            finding("box.example:25 0a0b0c0d", &route, day * DAY_MS).map(|f| (f.severity, f.concern))
        };
        assert_eq!(found(Outcome::Unspecified, true, 1), None);
        assert_eq!(found(Outcome::Ready, true, 1), Some((Severity::Ok, Concern::Fault)));
        assert_eq!(found(Outcome::Ready, true, 90), Some((Severity::Warn, Concern::Fault)));
        assert_eq!(found(Outcome::Ready, false, 90), Some((Severity::Warn, Concern::Advice)));
        assert_eq!(found(Outcome::Login, false, 1), Some((Severity::Warn, Concern::Fault)));
    }

    #[test]
    fn the_sockets_of_documents_and_of_rules_are_found() {
        let yaml = "kind: Domain\nname: a.example\nroute: { socket: /run/a }\n---\n\
                    kind: Flow\nname: f\nrules: [{ name: r, route: [smtp.example, { socket: /run/b }] }]\n";
        let policy =
            v1::PolicySet { revision: 1, documents: sealane_policy::parse_with_passwords(yaml, "t").unwrap().0 };
        assert_eq!(Vec::from_iter(socket_paths(&policy)), ["/run/a", "/run/b"]);
    }
}
