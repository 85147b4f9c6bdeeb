//! Lists the routes that are more than one SMTP host with a password. No server is contacted.
use super::{Finding, ok};
use sealane_policy::{Destination, NextHop};
use sealane_wire::v1::{self, document::Kind};
use std::collections::BTreeSet;

/// Maximum number of routes that are listed individually.
const MAX_LISTED_ROUTES: usize = 20;
const SUBJECT: &str = "route";

/// Returns the findings about the policy's routes.
pub(super) fn check(policy: &v1::PolicySet) -> Vec<Finding> {
    let routes: Vec<_> = policy.documents.iter().flat_map(routes_of).collect();
    let mut notable = routes.iter().filter(|(_, route)| is_notable(route));
    let listed = notable.by_ref().take(MAX_LISTED_ROUTES);
    let mut all: Vec<_> = listed.map(|(place, route)| describe(place, route)).collect();
    if let more @ 1.. = notable.count() {
        all.push(ok(SUBJECT, format!("and {more} more: sealane policy get")));
    }
    all
}

/// Returns the paths of the Unix sockets that the policy's routes name.
pub fn socket_paths(policy: &v1::PolicySet) -> BTreeSet<String> {
    let routes = policy.documents.iter().flat_map(routes_of);
    let entries = routes.flat_map(|(_, route)| route.entries());
    let paths = entries.map(|entry| entry.socket.clone());
    paths.filter(|path| !path.is_empty()).collect()
}

/// Returns the routes of a document, each with the name of its document or rule.
fn routes_of(document: &v1::Document) -> Vec<(String, &v1::Route)> {
    let key = sealane_policy::document_key(document);
    match &document.kind {
        Some(
            Kind::Domain(v1::DomainDocument { route, .. }) | Kind::Destination(v1::DestinationDocument { route, .. }),
        ) => route.iter().map(|route| (key.clone(), route)).collect(),
        Some(Kind::Flow(flow)) => {
            let routed = flow.rules.iter().filter_map(|rule| rule.when.as_ref().zip(rule.route.as_ref()));
            let named = routed.map(|(when, route)| (format!("{key}: {}", when.name), route));
            named.collect()
        }
        _ => Vec::new(),
    }
}

fn is_notable(route: &v1::Route) -> bool {
    let has_oauth = route.logins().any(|login| login.oauth.is_some());
    has_oauth || route.to_tenant || route.mx || route.lmtp || !route.socket.is_empty() || !route.fallbacks.is_empty()
}

fn describe(place: &str, route: &v1::Route) -> Finding {
    let way = Destination::new(Some(route), None, Default::default(), Default::default());
    let entries = way.entries().map(|e| NextHop::of(e).describe("the domain"));
    let entries = entries.collect::<Vec<_>>().join("\nthen ");
    ok(SUBJECT, format!("{place}: {entries}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn policy(yaml: &str) -> v1::PolicySet {
        let (documents, _) = sealane_policy::parse_with_passwords(yaml, "t").unwrap();
        v1::PolicySet { revision: 1, documents }
    }

    #[test]
    fn lists_mx_and_lmtp_are_shown_and_a_plain_host_is_not() {
        let yaml = "kind: Domain\nname: a.example\nroute: { socket: /no/such/lmtp }\n---\n\
                    kind: Destination\nname: '*'\nroute: smtp.example\n---\n\
                    kind: Flow\nname: f\nrules: [{ name: r, route: [mx, smtp.example] }]\n";
        let expected =
            ["Domain/a.example: unix:/no/such/lmtp, LMTP", "Flow/f: r: MX records of the domain\nthen smtp.example:25"];
        let findings = check(&policy(yaml));
        let texts: Vec<&str> = findings.iter().map(|f| f.text.as_str()).collect();
        assert_eq!(texts, expected);
        let paths = Vec::from_iter(socket_paths(&policy(yaml)));
        assert_eq!(paths, ["/no/such/lmtp"]);
    }
}
