//! `spec.backup` and `status.backup`.
use crate::{
    names::{OBJECT_NAME, SecretKey},
    pod_template::PodTemplate,
};
use k8s_openapi::{
    api::core::v1::{ResourceRequirements, Toleration},
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::Time},
};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Scheduled backups.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// When to make a backup, as in a CronJob: "0 3 * * *" is every day at 03:00.
    #[schemars(length(min = 1, max = 128))]
    pub schedule: String,
    /// The time zone of the schedule, such as Europe/Berlin.
    #[serde(default = "utc")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: String,
    /// The PersistentVolumeClaim for the backups. You create it, and the operator never deletes it.
    /// It needs room for one more backup than `keep`.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub claim_name: String,
    /// The passphrase that encrypts the backups. Keep a copy outside Kubernetes.
    pub passphrase_secret_ref: SecretKey,
    /// How many backups to keep. Older ones are deleted after each successful backup.
    #[serde(default = "keep")]
    #[schemars(range(min = 1, max = 10000))]
    pub keep: u32,
    /// Seconds after which an unfinished backup counts as failed.
    #[serde(default = "timeout_seconds")]
    #[schemars(range(min = 60, max = 604800))]
    pub timeout_seconds: u32,
    /// While true, no backup is started on schedule.
    #[serde(default)]
    pub suspend: bool,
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

/// The results of scheduled backups.
#[derive(JsonSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    /// When the last successful backup finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_success_time: Option<Time>,
    /// When a backup last failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure_time: Option<Time>,
    /// The Job and the cause of that failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<String>,
}

fn utc() -> String {
    "Etc/UTC".to_owned()
}
fn keep() -> u32 {
    7
}
fn timeout_seconds() -> u32 {
    3600
}
fn resources() -> ResourceRequirements {
    let amount = |name: &str, n: &str| (name.to_owned(), Quantity(n.to_owned()));
    ResourceRequirements {
        claims: None,
        requests: Some([amount("cpu", "250m"), amount("memory", "512Mi")].into()),
        limits: Some([amount("memory", "1Gi")].into()),
    }
}
