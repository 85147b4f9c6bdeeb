//! The caller of a call that one control-plane node forwards to another.
//!
//! The forwarding node connects with its own certificate, and names the caller's in the metadata.
//! The receiving node then judges the call as if the caller had connected itself: by the caller's
//! role, and by its own list of revocations. An older node ignores the metadata and refuses the
//! call, because the role `control` may call no method that people or the operator may call.
use super::Peer;
use crate::{
    identity::{Role, WorkloadId},
    revocations::Revocations,
};
use http::HeaderMap;
use prost::Message;
use sealane_records::v1::CertificateFacts;
use tonic::{
    Status,
    metadata::{MetadataMap, MetadataValue},
};

/// The gRPC metadata key whose value is the caller's encoded `CertificateFacts`.
pub const CALLER_KEY: &str = "sealane-caller-bin";

/// The roles whose calls may be forwarded. Relays and nodes connect to every node themselves.
pub const FORWARDED_ROLES: [Role; 3] = [Role::Admin, Role::Viewer, Role::Operator];

impl Peer {
    /// Names this peer as the caller in the `headers` of a call that is about to be forwarded.
    pub fn name_as_caller(&self, headers: &mut HeaderMap) {
        let mut metadata = MetadataMap::from_headers(std::mem::take(headers));
        let certificate = MetadataValue::from_bytes(&self.certificate.encode_to_vec());
        metadata.insert_bin(CALLER_KEY, certificate);
        *headers = metadata.into_headers();
    }

    /// Returns the caller that this peer names in `headers`, or `None` if it calls for itself.
    pub(super) fn named_caller(
        &self,
        headers: &HeaderMap,
        revocations: &Revocations,
    ) -> Result<Option<Self>, Status> {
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
        let (workload, certificate) = parse(&self.workload.cluster, headers)
            .map_err(|why| Status::invalid_argument(format!("{CALLER_KEY}: {why}")))?;
        if !FORWARDED_ROLES.contains(&workload.role) {
            return Err(denied("calls of this role are not forwarded"));
        }
        Ok(Some(Self {
            is_revoked: revocations.current().refuses(&certificate),
            workload,
            certificate,
        }))
    }
}

fn parse(cluster: &str, headers: &HeaderMap) -> Result<(WorkloadId, CertificateFacts), String> {
    let metadata = MetadataMap::from_headers(headers.clone());
    let mut values = metadata.get_all_bin(CALLER_KEY).iter();
    let (Some(value), None) = (values.next(), values.next()) else {
        return Err("given more than once".into());
    };
    let bytes = value.to_bytes().map_err(|e| e.to_string())?;
    let certificate = CertificateFacts::decode(bytes).map_err(|e| e.to_string())?;
    let workload = format!("spiffe://{cluster}/{}", certificate.identity).parse()?;
    Ok((workload, certificate))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_records::v1::{Revocation, RevocationList};
    use tonic::Code;

    fn peer(identity: &str) -> Peer {
        Peer {
            workload: format!("spiffe://c/{identity}").parse().unwrap(),
            certificate: CertificateFacts {
                identity: identity.into(),
                key: "key".into(),
                not_before_ms: 5,
            },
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
            revocations: vec![Revocation {
                identity: "admin/thief".into(),
                at_ms: 9,
                ..Default::default()
            }],
        };
        let revocations = Revocations::default();
        revocations.replace(list);
        let caller = by.named_caller(headers, &revocations);
        caller.map_err(|status| status.code())
    }

    #[test]
    fn only_a_node_names_a_caller_and_only_an_admin_a_viewer_or_the_operator() {
        for (by, caller) in Role::ALL.iter().flat_map(|by| Role::ALL.map(|c| (*by, c))) {
            let identity = format!("{}/zoë", caller.as_str());
            let found = named(&peer(&format!("{}/x", by.as_str())), &naming(&identity));
            if by == Role::Control && matches!(caller, Role::Admin | Role::Viewer | Role::Operator)
            {
                let (found, expected) = (found.unwrap().unwrap(), peer(&identity));
                assert_eq!(found.workload, expected.workload);
                assert_eq!(found.certificate, expected.certificate);
                assert!(!found.is_revoked);
            } else {
                assert_eq!(
                    found.err(),
                    Some(Code::PermissionDenied),
                    "{by:?} {caller:?}"
                );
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
    fn a_malformed_caller_never_leaves_the_call_to_the_node() {
        let ann = naming("admin/ann")[CALLER_KEY].clone();
        let text = http::HeaderValue::from_static;
        for values in [
            vec![text("")],
            vec![text("not base64!")],
            vec![text("/////w")],
            vec![ann.clone(), ann],
        ] {
            let mut headers = HeaderMap::new();
            for value in &values {
                headers.append(CALLER_KEY, value.clone());
            }
            let found = named(&peer("control/n1"), &headers);
            assert_eq!(found.err(), Some(Code::InvalidArgument), "{values:?}");
        }
    }
}
