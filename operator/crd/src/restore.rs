//! `spec.restore` and `status.restore`.
use crate::{backup_job::BackupJob, names::SecretKey};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The backup from which a new cluster starts.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.claimName) != has(self.s3)")
    .message("restore: give either claimName or s3"))]
#[serde(rename_all = "camelCase")]
pub struct Restore {
    /// The backup's file name, such as mail-0b7c9f8e-20260101T030000Z.sealane. It may also be a
    /// file that `sealane backup create` wrote.
    #[schemars(length(min = 1, max = 255))]
    pub backup: String,
    /// The backup's passphrase. Every scheduled backup has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passphrase_secret_ref: Option<SecretKey>,
    /// If set, all restored mail is held with this reason until it is released.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 200))]
    pub hold: Option<String>,
    /// Seconds after which an unfinished Job counts as failed. Within this time, the restore is
    /// tried three times.
    #[serde(default = "timeout_seconds")]
    #[schemars(range(min = 60, max = 604800))]
    pub timeout_seconds: u32,
    /// The location of the backup, and the settings of the pod.
    #[serde(flatten)]
    pub job: BackupJob,
}

/// The progress of a restore.
#[derive(JsonSchema, Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreStatus {
    /// One of Pending, Restoring, Completed and Skipped. The last two are final.
    pub phase: RestorePhase,
}

/// A phase of a restore.
#[derive(JsonSchema, Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestorePhase {
    /// The control plane has not yet reported whether its volumes are empty.
    Pending,
    /// The Job may run, and has an identity. A failure does not end this phase.
    Restoring,
    /// The Job has succeeded.
    Completed,
    /// The cluster was already in use, or the restore was removed from the spec.
    Skipped,
}

fn timeout_seconds() -> u32 {
    86_400
}
