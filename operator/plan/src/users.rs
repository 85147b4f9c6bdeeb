//! Decides how a Kubernetes user's request for a certificate is answered. `kubectl sealane` makes
//! such requests.
//!
//! A request is a CertificateSigningRequest for the signer `sealane.io/NAMESPACE`, with the label
//! `sealane.io/cluster`. The API server fills in who made it, and nobody can change that. Of what
//! the user wrote, only the public key reaches the certificate: the name is the requester's, and
//! the role is the highest that RBAC gives the requester on that RelayCluster.
use crate::{Names, names::CLUSTER_LABEL};
use k8s_openapi::api::{
    authorization::v1::{ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec},
    certificates::v1::CertificateSigningRequest,
};

/// The part of a signer's name before the namespace. Each namespace has its own signer, so that an
/// operator can be limited to the requests for its namespaces.
pub const SIGNER_PREFIX: &str = "sealane.io/";
/// The RBAC verb on `relayclusters/ROLE` that grants a role. It is none of the standard verbs, so a
/// rule that allows reading all resources does not include it.
const VERB: &str = "use";
/// The prefix that keeps the names of Kubernetes users apart from those issued by hand.
const NAME_PREFIX: &str = "kubernetes:";
/// Maximum length of a user name, in bytes.
const MAX_USER_BYTES: usize = 512;
/// Maximum validity of a certificate, in seconds.
const MAX_VALIDITY_SECS: u64 = 3600;
/// Maximum age of a request, in seconds. It records its user's groups as they were when it was made.
const MAX_AGE_SECS: u64 = 600;

/// The roles that a Kubernetes user can get. Those of nodes and of the operator are not among them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UserRole {
    /// May do everything that `sealane` offers.
    Admin,
    /// May only query.
    Viewer,
    /// May find, retry and release mail, and sees neither content nor policy.
    Helpdesk,
}

impl UserRole {
    /// All roles. A user gets the first one that RBAC grants.
    pub const ALL: [Self; 3] = [Self::Admin, Self::Viewer, Self::Helpdesk];

    /// Returns the role as it is written in a SPIFFE id, and as a subresource in RBAC rules.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::Viewer => "viewer",
            Self::Helpdesk => "helpdesk",
        }
    }
}

/// Why a request gets no certificate. The text is for the user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// RBAC gives the user no role.
    #[error(
        "{user:?} has no role on the RelayCluster {cluster}. Ask for the verb {VERB} on relayclusters/admin, \
         relayclusters/viewer or relayclusters/helpdesk in the namespace {namespace}: \
         the ClusterRoles with the label sealane.io/role grant it"
    )]
    NoRole {
        /// The Kubernetes user.
        user: String,
        /// The RelayCluster's name.
        cluster: String,
        /// The RelayCluster's namespace.
        namespace: String,
    },
    /// The request has no user name, or an overlong one.
    #[error("the user's name must have 1 to {MAX_USER_BYTES} bytes")]
    UserName,
    /// The request was not answered in time.
    #[error(
        "the request is older than {MAX_AGE_SECS} seconds: make a new one. \
         If it is new, compare the clocks of the API server and the operator"
    )]
    TooOld,
    /// The RelayCluster does not exist.
    #[error("there is no such RelayCluster")]
    NoCluster,
    /// cert-manager issues the cluster's certificates.
    #[error(
        "cert-manager issues this cluster's certificates, so the operator has no CA to sign with. \
         Give --cert, --key and --ca of a Certificate (docs/kubectl.md)"
    )]
    CertManager,
    /// The CA's Secret is missing or is not the cluster's.
    #[error("the cluster has no CA yet: see its condition CertificatesReady")]
    NoAuthority,
    /// The CA or the request's public key cannot be used.
    #[error("{0}")]
    Unusable(String),
}

/// A request that has not been answered yet.
#[derive(Debug)]
pub struct OpenRequest<'a> {
    request: &'a CertificateSigningRequest,
    names: Names,
}

impl<'a> OpenRequest<'a> {
    /// Returns `None` if the request is for another signer, names no cluster, or has its answer.
    pub fn new(request: &'a CertificateSigningRequest) -> Option<Self> {
        let namespace = request.spec.signer_name.strip_prefix(SIGNER_PREFIX)?;
        let cluster = request.metadata.labels.as_ref()?.get(CLUSTER_LABEL)?;
        let open = Self { request, names: Names::new(namespace, cluster) };
        let is_issued = request.status.iter().any(|s| s.certificate.is_some());
        let is_answered = is_issued || open.has_condition("Denied") || open.has_condition("Failed");
        (!is_answered && !namespace.is_empty() && !cluster.is_empty()).then_some(open)
    }

    /// Returns the names of the RelayCluster that the request is for.
    pub fn names(&self) -> &Names {
        &self.names
    }

    /// Returns the Kubernetes user who made the request.
    pub fn user(&self) -> &str {
        self.request.spec.username.as_deref().unwrap_or_default()
    }

    /// Whether somebody has approved the request. That grants nothing: only RBAC decides.
    pub fn is_approved(&self) -> bool {
        self.has_condition("Approved")
    }

    fn has_condition(&self, type_: &str) -> bool {
        let conditions = self.request.status.iter().flat_map(|s| &s.conditions);
        conditions.flatten().any(|c| c.type_ == type_)
    }

    /// Returns the question to the API server whether the requester has `role`.
    pub fn review(&self, role: UserRole) -> SubjectAccessReview {
        let requester = &self.request.spec;
        let attributes = ResourceAttributes {
            verb: Some(VERB.to_owned()),
            group: Some(sealane_crd::GROUP.to_owned()),
            resource: Some("relayclusters".to_owned()),
            subresource: Some(role.as_str().to_owned()),
            namespace: Some(self.names.namespace().to_owned()),
            name: Some(self.names.cluster().to_owned()),
            ..Default::default()
        };
        SubjectAccessReview {
            spec: SubjectAccessReviewSpec {
                user: requester.username.clone(),
                uid: requester.uid.clone(),
                groups: requester.groups.clone(),
                extra: requester.extra.clone(),
                resource_attributes: Some(attributes),
                non_resource_attributes: None,
            },
            ..Default::default()
        }
    }

    /// Returns the refusal for a requester whom no review allowed.
    pub fn no_role(&self) -> Refusal {
        Refusal::NoRole {
            user: self.user().to_owned(),
            cluster: self.names.cluster().to_owned(),
            namespace: self.names.namespace().to_owned(),
        }
    }

    /// Returns the NAME of the requester's SPIFFE id. It is percent-encoded (RFC 3986 section 2.1),
    /// so that it is one path segment, and no two users share one.
    pub fn workload_name(&self) -> Result<String, Refusal> {
        if !(1..=MAX_USER_BYTES).contains(&self.user().len()) {
            return Err(Refusal::UserName);
        }
        let mut name = NAME_PREFIX.to_owned();
        for byte in self.user().bytes() {
            if byte.is_ascii_alphanumeric() || b"-._~:@+".contains(&byte) {
                name.push(char::from(byte));
            } else {
                name.push_str(&format!("%{byte:02X}"));
            }
        }
        Ok(name)
    }

    /// Returns when a certificate issued at `now` expires. Both are seconds since the Unix epoch.
    pub fn valid_until(&self, now: u64) -> Result<u64, Refusal> {
        let created = self.request.metadata.creation_timestamp.as_ref();
        let created = created.and_then(|t| u64::try_from(t.0.as_second()).ok());
        if now.saturating_sub(created.unwrap_or(0)) > MAX_AGE_SECS {
            return Err(Refusal::TooOld);
        }
        let asked = self.request.spec.expiration_seconds;
        let asked = asked.and_then(|seconds| u64::try_from(seconds).ok());
        Ok(now + asked.map_or(MAX_VALIDITY_SECS, |s| s.min(MAX_VALIDITY_SECS)))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// The time at which the requests were made, in seconds since the Unix epoch.
    const MADE: u64 = 86_400;

    fn request(changes: &[(&str, Value)]) -> CertificateSigningRequest {
        let mut request = json!({
            "metadata": { "creationTimestamp": "1970-01-02T00:00:00Z", "labels": { CLUSTER_LABEL: "mail" } },
            "spec": { "request": "", "signerName": "sealane.io/ns", "username": "ann",
                "groups": ["staff"], "expirationSeconds": null },
            "status": {},
        });
        for (path, value) in changes {
            *request.pointer_mut(path).unwrap() = value.clone();
        }
        serde_json::from_value(request).unwrap()
    }

    #[test]
    fn only_unanswered_requests_for_our_signers_are_open() {
        let with = |type_: &str| json!({ "conditions": [{ "type": type_, "status": "True" }] });
        for (path, value, is_open) in [
            ("/status", with("Approved"), true),
            ("/status", with("Denied"), false),
            ("/status", with("Failed"), false),
            ("/status", json!({ "certificate": "YQ==" }), false),
            ("/spec/signerName", json!("kubernetes.io/ns"), false),
            ("/spec/signerName", json!("sealane.io/"), false),
            ("/metadata/labels", json!({ CLUSTER_LABEL: "" }), false),
            ("/metadata/labels", json!({}), false),
        ] {
            let request = request(&[(path, value)]);
            assert_eq!(OpenRequest::new(&request).is_some(), is_open, "{request:?}");
        }
    }

    #[test]
    fn the_review_asks_about_the_requester_and_the_one_cluster() {
        let request = request(&[]);
        let review = OpenRequest::new(&request).unwrap().review(UserRole::Viewer);
        let expected = json!({ "user": "ann", "groups": ["staff"], "resourceAttributes": {
            "verb": "use", "group": "sealane.io", "resource": "relayclusters",
            "subresource": "viewer", "namespace": "ns", "name": "mail" } });
        assert_eq!(json!(review.spec), expected);
    }

    #[test]
    fn a_user_name_becomes_one_path_segment() {
        let name = |user: &str| {
            let request = request(&[("/spec/username", json!(user))]);
            OpenRequest::new(&request).unwrap().workload_name()
        };
        for (user, encoded) in [
            ("ann@example.com", "ann@example.com"),
            ("system:serviceaccount:a:b", "system:serviceaccount:a:b"),
            ("https://id.example/#1", "https:%2F%2Fid.example%2F%231"),
            ("../control/a", "..%2Fcontrol%2Fa"),
            ("a%2Fb", "a%252Fb"),
            ("Zoë B\n", "Zo%C3%AB%20B%0A"),
        ] {
            assert_eq!(name(user), Ok(format!("kubernetes:{encoded}")));
        }
        assert_eq!(name(""), Err(Refusal::UserName));
        assert_eq!(name(&"a".repeat(513)), Err(Refusal::UserName));
    }

    #[test]
    fn a_certificate_lasts_an_hour_at_most_and_an_old_request_gets_none() {
        let until = |asked: Value, now| {
            let request = request(&[("/spec/expirationSeconds", asked)]);
            OpenRequest::new(&request).unwrap().valid_until(now)
        };
        assert_eq!(until(Value::Null, MADE), Ok(MADE + 3600));
        assert_eq!(until(json!(600), MADE), Ok(MADE + 600));
        assert_eq!(until(json!(86_400), MADE + 600), Ok(MADE + 4200));
        assert_eq!(until(Value::Null, MADE + 601), Err(Refusal::TooOld));
    }
}
