//! The fields that `spec.backup` and `spec.restore` share.
use crate::{
    names::{OBJECT_NAME, SecretName},
    pod_template::PodTemplate,
};
use k8s_openapi::{
    api::core::v1::{ResourceRequirements, Toleration},
    apimachinery::pkg::api::resource::Quantity,
};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The settings of a Job that writes or reads backups.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupJob {
    /// The PersistentVolumeClaim that holds the backups. You create it, and the operator never
    /// deletes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub claim_name: Option<String>,
    /// The location of the backups in S3, instead of claimName.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Location>,
    /// Resources of the pod. Deriving the key from the passphrase takes 256Mi of memory.
    #[serde(default = "resources")]
    pub resources: ResourceRequirements,
    /// Schedule the pod only on Kubernetes nodes with these labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Tolerations of the pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub tolerations: Vec<Toleration>,
    /// Additional pod labels. They cannot override the operator's own.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pod_labels: BTreeMap<String, String>,
    /// Additional pod annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pod_annotations: BTreeMap<String, String>,
    /// Additions to the pod: environment, volumes, sidecars, affinity and so on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,
}

/// A prefix in an S3 bucket, and the credentials for it.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.credentialsSecretRef) != has(self.webIdentity)")
    .message("s3: give either credentialsSecretRef or webIdentity"))]
#[serde(rename_all = "camelCase")]
pub struct S3Location {
    /// The bucket and the prefix, as s3://BUCKET/PREFIX. The bucket must exist.
    #[schemars(length(min = 1, max = 900))]
    pub url: String,
    /// The bucket's region. The default is us-east-1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub region: Option<String>,
    /// The HTTPS URL of a server other than Amazon S3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub endpoint: Option<String>,
    /// A Secret whose key ca.crt has the only CAs to trust. The default is Mozilla's roots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub ca_secret: Option<String>,
    /// A Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and optionally
    /// `AWS_SESSION_TOKEN`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials_secret_ref: Option<SecretName>,
    /// A role that the pod assumes with a token of its ServiceAccount, instead of
    /// credentialsSecretRef.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub web_identity: Option<WebIdentity>,
}

/// A role that is assumed with a ServiceAccount's token.
#[derive(JsonSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WebIdentity {
    /// The ARN of the role. It must trust the ServiceAccount NAME-backup or NAME-restore, where
    /// NAME is that of the RelayCluster.
    #[schemars(length(min = 1, max = 2048))]
    pub role_arn: String,
    /// The audience of the token.
    #[serde(default = "audience")]
    #[schemars(length(min = 1, max = 253))]
    pub audience: String,
    /// The HTTPS URL of a token service other than Amazon STS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub sts_endpoint: Option<String>,
}

fn audience() -> String {
    "sts.amazonaws.com".to_owned()
}
fn resources() -> ResourceRequirements {
    let amount = |name: &str, n: &str| (name.to_owned(), Quantity(n.to_owned()));
    ResourceRequirements {
        claims: None,
        requests: Some([amount("cpu", "250m"), amount("memory", "512Mi")].into()),
        limits: Some([amount("memory", "1Gi")].into()),
    }
}
