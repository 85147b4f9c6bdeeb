//! `RelayCluster.status`.
use crate::{backup::BackupStatus, restore::RestoreStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The observed state of the cluster. Only the operator writes it.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RelayClusterStatus {
    /// The generation of the spec that this status describes, or -1 before the operator has seen it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Number of relay pods.
    #[serde(default)]
    pub replicas: u32,
    /// Number of relay pods that are ready to accept mail.
    #[serde(default)]
    pub ready_replicas: u32,
    /// Label selector of the relay nodes' pods, for the scale subresource.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub selector: String,
    /// The conditions Ready, Stalled, Available, Progressing, Degraded, QuorumHealthy,
    /// ZoneRedundant, CertificatesReady and PolicySynced, and where they apply VolumeKeyReady,
    /// AddressTrustSafe, CaPublished, BackupSucceeded and Restored.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
    /// Whether the Raft cluster has been bootstrapped. Once true, it stays true, and no node
    /// bootstraps another cluster.
    #[serde(default)]
    pub founded: bool,
    /// The id of the Raft cluster that first answered. The operator refuses to manage a cluster
    /// with any other id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The numbers of ready and desired control-plane nodes, as ready/desired.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub members_ready: String,
    /// The control-plane nodes as the control plane reports them, without removed ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["id".into()]))]
    pub members: Vec<MemberStatus>,
    /// How many queue shards each control-plane node leads.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub leaders: BTreeMap<String, u32>,
    /// Which control-plane node leads each queue shard.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shard_leaders: BTreeMap<String, String>,
    /// Statistics of the mail queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<QueueStatus>,
    /// The results of the backups that spec.backup schedules. The condition BackupSucceeded
    /// summarizes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,
    /// The progress of spec.restore. The condition Restored has the details.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreStatus>,
    /// Whether the console has an identity. It stays true after spec.console is removed, until the
    /// operator has emptied the identity's Secrets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub console_identity: bool,
    /// The revision of the policy that is in effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy_revision: Option<u64>,
    /// The step that the operator is performing, or what it is waiting for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// Image that all pods run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The expiry times of the certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates: Option<CertificateTimes>,
}

/// A control-plane node.
#[derive(JsonSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// The node's name, which is also that of its pod.
    pub name: String,
    /// The Raft node id. It is stored on the volume, and is never reused.
    pub id: u64,
    /// One of spare, active, leaving (with the number of replicas left) and lost.
    pub state: String,
    /// Whether the pod is ready, which means that all its replicas are up to date.
    pub ready: bool,
    /// Number of queue shards with a replica on this node.
    pub shards: u32,
    /// Number of queue shards that this node leads.
    pub leads: u32,
    /// The node's zone, from the label topology.kubernetes.io/zone of its pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The fingerprint of the key that opens the node's volume, as the node last reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_key_fingerprint: Option<String>,
}

/// Statistics of the mail queue.
#[derive(JsonSchema, Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QueueStatus {
    /// Number of queued messages.
    pub waiting: u64,
    /// Age of the oldest queued message, in seconds.
    #[serde(default)]
    pub oldest_age_seconds: u64,
}

/// The expiry times of the certificates.
#[derive(JsonSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CertificateTimes {
    /// When the CA certificate expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_not_after: Option<Time>,
    /// When the first workload certificate expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workload_not_after: Option<Time>,
    /// When the SMTP server certificate expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_not_after: Option<Time>,
}
