//! The caller of a call that is made in another's name: by a node that forwards it, or by a console.
//!
//! The forwarding node connects with its own certificate, and names the caller's in the metadata.
//! The receiving node then judges the call as if the caller had connected itself: by the caller's
//! role and limits, and by its own list of revocations. An older node ignores the metadata and
//! refuses the call, because the role `control` may call no method that people or the operator may
//! call. One that knows forwarding but no limits cannot parse the caller's name, and refuses too.
//!
//! A console names a person under [`PERSON_KEY`]. A node that forwards such a call names the console
//! as the caller, and repeats the person, so that a revocation of the console applies everywhere.
use super::Peer;
use crate::{
    identity::{PERSON_KEY, Person, Role, WorkloadId, limits},
    revocations::Revocations,
};
use http::HeaderMap;
use prost::Message;
use sealane_records::v1::CertificateFacts;
use sealane_types::AccessScope;
use tonic::{
    Status,
    metadata::{MetadataMap, MetadataValue},
};

/// The gRPC metadata key whose value is the caller's encoded `CertificateFacts`. The caller's
/// limits are appended to its `identity`, as in its certificate.
pub const CALLER_KEY: &str = "sealane-caller-bin";

/// The roles whose calls may be forwarded. Relays and nodes connect to every node themselves.
pub const FORWARDED_ROLES: [Role; 5] = [Role::Admin, Role::Viewer, Role::Helpdesk, Role::Console, Role::Operator];

impl Peer {
    /// Names this peer as the caller in the `headers` of a call that is about to be forwarded.
    pub fn name_as_caller(&self, headers: &mut HeaderMap) {
        let mut certificate = self.certificate.clone();
        match &self.person {
            Some(person) => drop(headers.insert(PERSON_KEY, person.header_value())),
            None => certificate.identity += &limits::segments(&self.scope),
        }
        let mut metadata = MetadataMap::from_headers(std::mem::take(headers));
        let certificate = MetadataValue::from_bytes(&certificate.encode_to_vec());
        metadata.insert_bin(CALLER_KEY, certificate);
        *headers = metadata.into_headers();
    }

    /// Returns the caller that this peer names in `headers`, or `None` if it calls for itself.
    pub(super) fn named_caller(&self, headers: &HeaderMap, revocations: &Revocations) -> Result<Option<Self>, Status> {
        // A revoked peer is refused under its own name.
        if self.is_revoked || !headers.contains_key(CALLER_KEY) {
            return Ok(None);
        }
        let denied = |why: &str| {
            tracing::info!(peer = %self.workload, reason = why, "call refused: named caller");
            Status::permission_denied(format!("{CALLER_KEY}: {why}"))
        };
        if self.workload.role != Role::Control {
            return Err(denied("only a control-plane node may name another caller"));
        }
        let (workload, scope, certificate) = parse(&self.workload.cluster, headers)
            .map_err(|why| Status::invalid_argument(format!("{CALLER_KEY}: {why}")))?;
        if !FORWARDED_ROLES.contains(&workload.role) {
            return Err(denied("calls of this role are not forwarded"));
        }
        Ok(Some(Self {
            is_revoked: revocations.current().refuses(&certificate),
            workload,
            certificate,
            scope,
            person: None,
        }))
    }

    /// Returns the person whom this peer names in `headers`, or `None` if it calls for itself.
    pub(super) fn named_person(&self, headers: &HeaderMap) -> Result<Option<Self>, Status> {
        let mut values = headers.get_all(PERSON_KEY).iter();
        // A revoked peer is refused under its own name.
        let Some(value) = values.next().filter(|_| !self.is_revoked) else {
            return Ok(None);
        };
        if self.workload.role != Role::Console {
            tracing::info!(peer = %self.workload, "call refused: named person");
            let why = format!("{PERSON_KEY}: only a console may name a person");
            return Err(Status::permission_denied(why));
        }
        let malformed = |why: String| Status::invalid_argument(format!("{PERSON_KEY}: {why}"));
        if values.next().is_some() {
            return Err(malformed("given more than once".into()));
        }
        let text = value.to_str().map_err(|e| malformed(e.to_string()))?;
        let person: Person = text.parse().map_err(malformed)?;
        Ok(Some(Self {
            workload: person.through(&self.workload),
            certificate: self.certificate.clone(),
            scope: person.scope().clone(),
            person: Some(person),
            is_revoked: false,
        }))
    }
}

fn parse(cluster: &str, headers: &HeaderMap) -> Result<(WorkloadId, AccessScope, CertificateFacts), String> {
    let metadata = MetadataMap::from_headers(headers.clone());
    let mut values = metadata.get_all_bin(CALLER_KEY).iter();
    let (Some(value), None) = (values.next(), values.next()) else {
        return Err("given more than once".into());
    };
    let bytes = value.to_bytes().map_err(|e| e.to_string())?;
    let mut certificate = CertificateFacts::decode(bytes).map_err(|e| e.to_string())?;
    let uri = format!("spiffe://{cluster}/{}", certificate.identity);
    let (workload, scope) = WorkloadId::from_uri(&uri)?;
    // A revocation names an identity without its limits.
    certificate.identity = workload.role_and_name();
    Ok((workload, scope, certificate))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_records::v1::{Revocation, RevocationList};
    use tonic::Code;

    fn peer(identity: &str) -> Peer {
        let (workload, scope) = WorkloadId::from_uri(&format!("spiffe://c/{identity}")).unwrap();
        Peer {
            certificate: CertificateFacts { identity: workload.role_and_name(), key: "key".into(), not_before_ms: 5 },
            workload,
            scope,
            person: None,
            is_revoked: false,
        }
    }

    fn naming(caller: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        peer(caller).name_as_caller(&mut headers);
        headers
    }

    /// Returns the caller as a node sees it that has revoked `admin/thief`.
    fn named(by: &Peer, headers: &HeaderMap) -> Result<Option<Peer>, Code> {
        let list = RevocationList {
            revision: 1,
            revocations: vec![Revocation { identity: "admin/thief".into(), at_ms: 9, ..Default::default() }],
        };
        let revocations = Revocations::default();
        revocations.replace(list);
        let caller = by.named_caller(headers, &revocations);
        caller.map_err(|status| status.code())
    }

    #[test]
    fn only_a_node_names_a_caller_and_only_a_person_a_console_or_the_operator() {
        for (by, caller) in Role::ALL.iter().flat_map(|by| Role::ALL.map(|c| (*by, c))) {
            let identity = format!("{}/zoë", caller.as_str());
            let found = named(&peer(&format!("{}/x", by.as_str())), &naming(&identity));
            if by == Role::Control && !matches!(caller, Role::Relay | Role::Control | Role::Backup) {
                let found = found.unwrap().unwrap();
                let expected = peer(&identity);
                assert_eq!(found.workload, expected.workload);
                assert_eq!(found.certificate, expected.certificate);
                assert!(!found.is_revoked);
            } else {
                assert_eq!(found.err(), Some(Code::PermissionDenied), "{by:?} {caller:?}");
            }
        }
    }

    #[test]
    fn revocations_apply_to_the_caller_and_to_the_forwarding_node() {
        let mut node = peer("control/n1");
        let thief = named(&node, &naming("admin/thief"));
        assert!(thief.unwrap().unwrap().is_revoked);
        node.is_revoked = true;
        assert!(named(&node, &naming("admin/ann")).unwrap().is_none());
    }

    #[test]
    fn a_forwarded_call_has_the_limits_of_its_caller_where_an_older_node_stumbles_over_them() {
        let limited = "admin/thief/domain/a.example";
        let headers = naming(limited);
        let found = named(&peer("control/n1"), &headers).unwrap().unwrap();
        assert_eq!(found.scope().to_string(), "domain a.example");
        assert!(found.is_revoked, "limits do not hide a revoked name");

        let metadata = MetadataMap::from_headers(headers);
        let sent = metadata.get_bin(CALLER_KEY).unwrap().to_bytes().unwrap();
        let sent = CertificateFacts::decode(sent).unwrap().identity;
        assert!(format!("spiffe://c/{sent}").parse::<WorkloadId>().is_err());
    }

    fn naming_person(values: &[&'static str]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(PERSON_KEY, http::HeaderValue::from_static(value));
        }
        headers
    }

    #[test]
    fn only_a_console_that_is_not_revoked_names_a_person_and_only_one() {
        let code = |by: &str, values: &[&'static str]| {
            let found = peer(by).named_person(&naming_person(values));
            found.err().map(|status| status.code())
        };
        for role in Role::ALL {
            let expected = (role != Role::Console).then_some(Code::PermissionDenied);
            let by = format!("{}/x", role.as_str());
            assert_eq!(code(&by, &["admin/ann"]), expected, "{by}");
        }
        let malformed = Some(Code::InvalidArgument);
        assert_eq!(code("console/web", &["viewer/a", "admin/a"]), malformed);
        assert_eq!(code("console/web", &["control/n1"]), malformed);
        let mut revoked = peer("console/web");
        revoked.is_revoked = true;
        let found = revoked.named_person(&naming_person(&["admin/ann"]));
        assert!(found.unwrap().is_none());
    }

    #[test]
    fn a_person_keeps_role_limits_and_console_through_a_forwarding_node() {
        let sent = naming_person(&["helpdesk/zo%C3%AB%40a.example/domain/a.example"]);
        let first = peer("console/web").named_person(&sent).unwrap().unwrap();
        let mut forwarded = HeaderMap::new();
        first.name_as_caller(&mut forwarded);
        let console = named(&peer("control/n1"), &forwarded).unwrap().unwrap();
        let second = console.named_person(&forwarded).unwrap().unwrap();
        for caller in [first, second] {
            assert_eq!(caller.workload.to_string(), "spiffe://c/helpdesk/zoë@a.example via console/web");
            assert_eq!(caller.scope().to_string(), "domain a.example");
            assert_eq!(caller.certificate.identity, "console/web");
        }
    }

    #[test]
    fn a_malformed_caller_never_leaves_the_call_to_the_node() {
        let ann = naming("admin/ann")[CALLER_KEY].clone();
        let text = http::HeaderValue::from_static;
        for values in [vec![text("")], vec![text("not base64!")], vec![text("/////w")], vec![ann.clone(), ann]] {
            let mut headers = HeaderMap::new();
            for value in &values {
                headers.append(CALLER_KEY, value.clone());
            }
            let found = named(&peer("control/n1"), &headers);
            assert_eq!(found.err(), Some(Code::InvalidArgument), "{values:?}");
        }
    }
}
