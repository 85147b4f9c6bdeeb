//! `spec.backup` and `status.backup`.
use crate::{backup_job::BackupJob, names::SecretKey};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Scheduled backups.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.claimName) != has(self.s3)")
    .message("backup: give either claimName or s3"))]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// When to make a backup, as in a CronJob: "0 3 * * *" is every day at 03:00.
    #[schemars(length(min = 1, max = 128))]
    pub schedule: String,
    /// The time zone of the schedule, such as Europe/Berlin.
    #[serde(default = "utc")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: String,
    /// The passphrase that encrypts the backups. Keep a copy outside Kubernetes. After you change
    /// it, older backups still need the old one.
    pub passphrase_secret_ref: SecretKey,
    /// How many backups to keep. Older ones are deleted after each successful backup, so a volume
    /// needs room for one more.
    #[serde(default = "keep")]
    #[schemars(range(min = 1, max = 10000))]
    pub keep: u32,
    /// Seconds after which an unfinished backup counts as failed. Within this time, it is tried
    /// three times.
    #[serde(default = "timeout_seconds")]
    #[schemars(range(min = 60, max = 604800))]
    pub timeout_seconds: u32,
    /// While true, no backup is started on schedule.
    #[serde(default)]
    pub suspend: bool,
    /// The location of the backups, and the settings of the pod.
    #[serde(flatten)]
    pub job: BackupJob,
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
