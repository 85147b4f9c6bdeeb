//! `RelayPolicy`: policy documents as a resource.
use crate::names::SecretKey;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The desired policy documents.
#[derive(CustomResource, KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "sealane.io",
    version = "v1alpha1",
    kind = "RelayPolicy",
    plural = "relaypolicies",
    namespaced,
    doc = "Policy documents of a RelayCluster. All RelayPolicies of a cluster together are its policy, unless its \
           policyOwnership is Shared: their documents are joined, and the same kind and name in two of them is a \
           conflict. After a conflict or an invalid document, the current policy stays in force.",
    derive = "PartialEq",
    status = "RelayPolicyStatus",
    shortname = "slp",
    category = "sealane",
    selectable = ".spec.clusterRef.name",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(
        name = "Documents",
        type_ = "integer",
        json_path = ".status.documents",
        description = "how many documents it has"
    ),
    printcolumn(name = "Valid", type_ = "string", json_path = ".status.conditions[?(@.type==\"Valid\")].status"),
    printcolumn(name = "Conflict", type_ = "string", json_path = ".status.conditions[?(@.type==\"Conflict\")].status"),
    printcolumn(name = "Synced", type_ = "string", json_path = ".status.conditions[?(@.type==\"Synced\")].status"),
    printcolumn(
        name = "Revision",
        type_ = "integer",
        json_path = ".status.revision",
        description = "revision of the live policy that holds it"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct RelayPolicySpec {
    /// The RelayCluster that this policy applies to, in the same namespace.
    pub cluster_ref: ClusterRef,
    /// Policies are sorted by order and then by name. This affects only their order in status
    /// messages: no policy overrides another.
    #[serde(default)]
    pub order: i32,
    /// The policy documents, in the format of `sealane policy`. Each has a kind, a name, and the
    /// fields described in docs/policy.md.
    #[serde(default)]
    #[schemars(length(max = 1000))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["kind".into(), "name".into()]))]
    pub documents: Vec<PolicyDocument>,
    /// Set by the Helm chart. The RelayPolicies of a release are applied together, and the operator
    /// deletes those that have left it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<ReleaseRef>,
}

/// The entry of a Helm release that a RelayPolicy comes from.
#[derive(JsonSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseRef {
    /// Name of the ConfigMap that lists the release's RelayPolicies.
    pub inventory: String,
    /// Name of the entry. A copy of the RelayPolicy under another name is not part of the release.
    pub entry: String,
    /// The digest of all entries of the release.
    pub digest: String,
}

/// Who manages the policy of a cluster that has RelayPolicies.
#[derive(JsonSchema, Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyOwnership {
    /// The RelayPolicies are the whole policy.
    #[default]
    Exclusive,
    /// The command line manages the documents that are in no RelayPolicy.
    Shared,
}

/// A reference to a RelayCluster in the same namespace.
#[derive(JsonSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRef {
    /// Name of the RelayCluster.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// One document. Domain: recipients (any, ask, or a list of local parts), recipientDelimiter, aliases {local part:
/// [mailboxes]}, route {host, port, implicitTls, login}. Submitter: senders, from (any or strict), and
/// serviceAccounts or passwordSecretRef or passwordVerifierSecretRef or passwordVerifier or networks or tenant {provider, id, secretSecretRef}. Destination:
/// route, tls {level, names, rootsPem, pins}, retry {delays, lifetime, tlsLifetime}, limits {connections,
/// messagesPerConnection, messagesPerMinute, connectionsPerMinute}, utf8Header. Content: from, to, signed,
/// signedInside, encrypted, mimeOnly, trust, otherwise. Protection: sign, encrypt, decrypt, decryptCopiesTo, exempt,
/// algorithms, pickup. UserKey: smime {certificateSecretRef, keySecretRef}, or a list of them. Access, Flow: order,
/// rules. Directory: protocol, url, schema, base, bind {dn, passwordSecretRef}, tls {rootsPem, names, pins}, filters,
/// attributes, deliverTo, maps, userSenders, owners, timeout, cache. Webhook: url or urlSecretRef, secretSecretRef,
/// events, submitters, format, tls {rootsPem, names, pins}. Expectation: cases. Notices: keepBounces, maxBackupAge, gracePeriod. A text may come from a Secret of this
/// namespace: keySecretRef {name, key} stands for the field key.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("!has(self.password)")
        .message("password: a RelayPolicy takes no password, because it would be visible to anyone who can read the \
                  resource or a backup of Kubernetes. \
                  Name a Secret with passwordSecretRef, or one with its argon2id verifier with passwordVerifierSecretRef")
        .reason(Reason::FieldValueForbidden)
        .field_path(".password"),
    validation = Rule::new("self.kind == 'Submitter' || !(has(self.passwordVerifierSecretRef) || \
                            has(self.passwordVerifier))")
        .message("passwordVerifier, passwordVerifierSecretRef: only a Submitter has them"),
    validation = Rule::new("!(has(self.passwordVerifierSecretRef) && has(self.passwordVerifier))")
        .message("passwordVerifierSecretRef: give either passwordVerifierSecretRef or passwordVerifier, not both")
)]
#[serde(rename_all = "camelCase")]
pub struct PolicyDocument {
    /// Domain: a domain whose mail is accepted on port 25. Submitter: a user or application that
    /// may submit mail. Destination: how mail is delivered to a domain. Content: which mail must be
    /// signed or encrypted. Protection: what the relays sign, encrypt and decrypt for a domain.
    /// Access: which clients are rejected, throttled or admitted. Flow: which mail is copied,
    /// edited, held or routed. Directory: a server that knows recipients or users.
    /// Webhook: an HTTP endpoint to which events are posted. Expectation: what must become of some messages.
    pub kind: DocumentKind,
    /// Domain: a domain, or ".domain" for its subdomains. Submitter: the user name. Destination: a
    /// domain, ".domain", or "*" for the default. Protection: a domain. Other kinds: any name.
    #[schemars(length(min = 1, max = 255))]
    pub name: String,
    /// Not allowed. Use passwordSecretRef or passwordVerifierSecretRef.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub password: Option<String>,
    /// Submitter: the argon2id hash of the password, as a PHC string. Prefer
    /// passwordVerifierSecretRef.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub password_verifier: Option<String>,
    /// Submitter: the Secret in this namespace that holds the password's PHC string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_verifier_secret_ref: Option<SecretKey>,
    /// Submitter: the allowed sender addresses: user@domain, @domain, @.domain, or "*" for any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::any_value")]
    pub senders: Option<Value>,
    /// Submitter: TLS clients from these networks are authenticated as this submitter without a
    /// password. Examples: 10.0.8.0/24, 2001:db8::/32.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::any_value")]
    pub networks: Option<Value>,
    /// Domain, Destination: the next hop: host:port, mx, {host, port, implicitTls, lmtp, login},
    /// {socket}, or a list of these. A login takes its secrets from passwordSecretRef, or in oauth
    /// from clientSecretSecretRef and refreshTokenSecretRef.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::route")]
    pub route: Option<Value>,
    /// All other fields of the document.
    #[serde(flatten)]
    pub rest: BTreeMap<String, Value>,
}

/// Kind of a document.
#[derive(JsonSchema, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum DocumentKind {
    /// A domain whose mail is accepted.
    Domain,
    /// A user or application that may submit mail.
    Submitter,
    /// How mail is delivered to a domain.
    Destination,
    /// Which mail must be signed or encrypted.
    Content,
    /// What relays sign, encrypt and decrypt for a domain.
    Protection,
    /// The keys that sign a domain's mail, each from a Secret with privateKeySecretRef.
    DkimKey,
    /// The S/MIME keys of one user.
    UserKey,
    /// Which clients are rejected, throttled or admitted.
    Access,
    /// Which mail is copied, edited, held or routed.
    Flow,
    /// A server that knows recipients or users.
    Directory,
    /// An HTTP endpoint to which events are posted.
    Webhook,
    /// What must become of some messages after every change.
    Expectation,
    /// Who is told when something stops mail.
    Notices,
}

impl DocumentKind {
    /// Returns the kind as it is written in a document.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Domain => "Domain",
            Self::Submitter => "Submitter",
            Self::Destination => "Destination",
            Self::Content => "Content",
            Self::Protection => "Protection",
            Self::UserKey => "UserKey",
            Self::DkimKey => "DkimKey",
            Self::Access => "Access",
            Self::Flow => "Flow",
            Self::Directory => "Directory",
            Self::Webhook => "Webhook",
            Self::Expectation => "Expectation",
            Self::Notices => "Notices",
        }
    }
}

/// The observed state of the policy. Only the operator writes it.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RelayPolicyStatus {
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The conditions Ready, Stalled, Valid, Conflict and Synced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
    /// The revision of the cluster's policy that includes these documents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// Number of documents in this RelayPolicy.
    #[serde(default)]
    pub documents: u32,
    /// Up to 20 fields that are valid but probably a mistake. `sealane doctor` also checks keys and cases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
