//! The limits of a role, as part of the name of an identity.
//!
//! They follow the name as further path segments, each value percent-encoded:
//!
//! ```text
//! spiffe://demo/viewer/ann/domain/a.example/submitter/billing
//! ```
//!
//! A build that does not know limits accepts no segment after the name. It therefore refuses such
//! an identity, whereas it would overlook limits in a certificate extension or a second name.
use super::WorkloadId;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use sealane_types::AccessScope;

/// The characters that the path of a SPIFFE ID cannot contain.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

pub(super) fn encode(text: &str) -> String {
    utf8_percent_encode(text, ENCODED).to_string()
}

pub(super) fn decode(segment: &str) -> Result<String, String> {
    let text = percent_decode_str(segment).decode_utf8();
    text.map(String::from).map_err(|e| e.to_string())
}

/// Returns the segments that follow a name, each with its slash. An unlimited scope has none.
pub(crate) fn segments(scope: &AccessScope) -> String {
    let domains = scope.domains().map(|name| format!("/domain/{name}"));
    let submitters = scope.submitters();
    let submitters = submitters.map(|name| format!("/submitter/{}", encode(name)));
    domains.chain(submitters).collect()
}

/// Parses the segments that follow a name. A kind of limit that this build does not know is an
/// error, so that later builds can add some.
pub(super) fn parse<'a>(mut segments: impl Iterator<Item = &'a str>) -> Result<AccessScope, String> {
    let mut domains = Vec::new();
    let mut submitters = Vec::new();
    while let Some(kind) = segments.next() {
        match (kind, segments.next()) {
            ("domain", Some(name)) => domains.push(decode(name)?),
            ("submitter", Some(name)) => submitters.push(decode(name)?),
            _ => return Err("a limit is written as domain/NAME or submitter/NAME".into()),
        }
    }
    AccessScope::new(domains, submitters).map_err(|e| e.to_string())
}

impl WorkloadId {
    /// Returns the URI for a certificate of this identity with the limits of `scope`. Fails if the
    /// role cannot have them, or if the name would be read back as another.
    pub fn uri(&self, scope: &AccessScope) -> Result<String, String> {
        if self.name.contains('/') {
            return Err("a name cannot contain a slash".into());
        }
        let uri = format!("{self}{}", segments(scope));
        Self::from_uri(&uri).map(|_| uri)
    }

    /// Parses the URI of a certificate into an identity and its limits.
    pub fn from_uri(uri: &str) -> Result<(Self, AccessScope), String> {
        let mut parts = uri.split('/');
        // "spiffe:", nothing, the cluster, the role and the name.
        let identity: Vec<&str> = parts.by_ref().take(5).collect();
        let workload: Self = identity.join("/").parse()?;
        let scope = parse(parts)?;
        if scope.is_limited() && !workload.role.is_personal() {
            return Err(format!(
                "the role {} cannot be limited: only admin, viewer and helpdesk can",
                workload.role.as_str()
            ));
        }
        Ok((workload, scope))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    const ANN: &str = "spiffe://c/admin/ann";

    #[test]
    fn limits_round_trip_and_a_build_without_them_refuses_the_name() {
        let ann: WorkloadId = ANN.parse().unwrap();
        let scope = AccessScope::new([".A.example"], ["zoë/domain/b.example 100%"]).unwrap();
        let uri = ann.uri(&scope).unwrap();
        let limits = "domain/.a.example/submitter/zo%C3%AB%2Fdomain%2Fb.example%20100%25";
        assert_eq!(uri, format!("{ANN}/{limits}"));
        assert_eq!(WorkloadId::from_uri(&uri), Ok((ann.clone(), scope)));
        // This is the parser that such a build applies to a certificate.
        assert!(uri.parse::<WorkloadId>().is_err());
        assert_eq!(ann.uri(&AccessScope::UNLIMITED).unwrap(), ANN);
    }

    #[test]
    fn malformed_limits_are_never_read_as_no_limits() {
        for limits in [
            "/",
            "/domain",
            "/domain/",
            "/domain/a.example/",
            "/domain/*",
            "/submitter/%FF",
            "/submitter/%0A",
            "/zone/a",
        ] {
            let parsed = WorkloadId::from_uri(&format!("{ANN}{limits}"));
            assert!(parsed.is_err(), "{limits}");
        }
    }

    #[test]
    fn only_the_role_of_a_person_can_be_limited() {
        let scope = AccessScope::new(["a.example"], [""; 0]).unwrap();
        for role in ["relay", "control", "operator", "backup", "console"] {
            let workload: WorkloadId = format!("spiffe://c/{role}/x").parse().unwrap();
            assert!(workload.uri(&scope).is_err(), "{role}");
        }
    }
}
