//! Lists the routes that are more than one SMTP host with a password, and checks the Unix sockets
//! among them. No server is contacted.
use super::{Finding, ok, warn};
use sealane_policy::{Destination, NextHop};
use sealane_wire::v1::{self, document::Kind};
use std::{collections::BTreeSet, fs, os::unix::fs::FileTypeExt, path::Path};

/// Maximum number of routes that are listed individually.
const MAX_LISTED_ROUTES: usize = 20;
const SUBJECT: &str = "route";
/// The folders that the packaged systemd unit hides from the relay node.
const HIDDEN_FOLDERS: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];

/// Returns the findings about the policy's routes. Sockets are checked only if a relay node is
/// configured on this machine.
pub(super) fn check(policy: &v1::PolicySet, has_relay: bool) -> Vec<Finding> {
    let routes: Vec<_> = policy.documents.iter().flat_map(routes_of).collect();
    let mut notable = routes.iter().filter(|(_, route)| is_notable(route));
    let listed = notable.by_ref().take(MAX_LISTED_ROUTES);
    let mut all: Vec<_> = listed
        .map(|(place, route)| describe(place, route))
        .collect();
    if let more @ 1.. = notable.count() {
        all.push(ok(SUBJECT, format!("and {more} more: sealane policy get")));
    }
    if has_relay {
        let entries = routes.iter().flat_map(|(_, route)| route.entries());
        let paths = entries.map(|entry| entry.socket.as_str());
        let paths: BTreeSet<_> = paths.filter(|path| !path.is_empty()).collect();
        all.extend(paths.into_iter().flat_map(|path| socket(Path::new(path))));
    }
    all
}

/// Returns the routes of a document, each with the name of its document or rule.
fn routes_of(document: &v1::Document) -> Vec<(String, &v1::Route)> {
    let key = sealane_policy::document_key(document);
    match &document.kind {
        Some(
            Kind::Domain(v1::DomainDocument { route, .. })
            | Kind::Destination(v1::DestinationDocument { route, .. }),
        ) => route.iter().map(|route| (key.clone(), route)).collect(),
        Some(Kind::Flow(flow)) => {
            let rules = flow.rules.iter();
            let routed = rules.filter_map(|rule| rule.when.as_ref().zip(rule.route.as_ref()));
            let named = routed.map(|(when, route)| (format!("{key}: {}", when.name), route));
            named.collect()
        }
        _ => Vec::new(),
    }
}

fn is_notable(route: &v1::Route) -> bool {
    let has_oauth = route.logins().any(|login| login.oauth.is_some());
    has_oauth || route.mx || route.lmtp || !route.socket.is_empty() || !route.fallbacks.is_empty()
}

fn describe(place: &str, route: &v1::Route) -> Finding {
    let way = Destination::new(Some(route), None, Default::default(), Default::default());
    let entries = way.entries().map(|e| NextHop::of(e).describe("the domain"));
    let entries = entries.collect::<Vec<_>>().join("\nthen ");
    ok(SUBJECT, format!("{place}: {entries}"))
}

fn socket(path: &Path) -> Option<Finding> {
    let start = "start the LMTP server on this machine, or correct the path in the route";
    let (problem, help) = match fs::metadata(path) {
        Err(error) => (format!("cannot be examined: {error}"), start),
        Ok(file) if !file.file_type().is_socket() => ("is not a socket".to_owned(), start),
        Ok(_) if HIDDEN_FOLDERS.iter().any(|folder| path.starts_with(folder)) => (
            "is in a folder that the systemd unit hides from the relay node".to_owned(),
            "put the socket below /run",
        ),
        Ok(_) => return None,
    };
    Some(warn(SUBJECT, format!("{} {problem}", path.display()), help))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    fn texts(yaml: &str, has_relay: bool) -> Vec<String> {
        let (documents, _) = sealane_policy::parse_with_passwords(yaml, "t").unwrap();
        let policy = v1::PolicySet {
            revision: 1,
            documents,
        };
        let findings = check(&policy, has_relay).into_iter();
        findings.map(|finding| finding.text).collect()
    }

    #[test]
    fn lists_mx_and_lmtp_are_shown_and_a_plain_host_is_not() {
        let yaml = "kind: Domain\nname: a.example\nroute: { socket: /no/such/lmtp }\n---\n\
                    kind: Destination\nname: '*'\nroute: smtp.example\n---\n\
                    kind: Flow\nname: f\nrules: [{ name: r, route: [mx, smtp.example] }]\n";
        let expected = [
            "Domain/a.example: unix:/no/such/lmtp, LMTP",
            "Flow/f: r: MX records of the domain\nthen smtp.example:25",
        ];
        assert_eq!(texts(yaml, false), expected);
        assert!(texts(yaml, true)[2].starts_with("/no/such/lmtp cannot be examined"));
    }

    #[test]
    fn a_socket_that_the_relay_node_cannot_use_gets_a_warning() {
        let folder = tempfile::tempdir_in("/var/tmp").unwrap();
        let path = folder.path().join("lmtp");
        let _listener = UnixListener::bind(&path).unwrap();
        assert!(socket(&path).unwrap().text.contains("systemd unit hides"));
        assert!(
            socket(folder.path())
                .unwrap()
                .text
                .ends_with("is not a socket")
        );
    }
}
