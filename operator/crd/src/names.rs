//! References to Secrets, and the types and reasons of status conditions.
use k8s_openapi::api::core::v1::LocalObjectReference;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The pattern of a Kubernetes object name. Other characters, such as a slash, could change the
/// path of a request to the API server.
pub(crate) const OBJECT_NAME: &str = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$";

/// A reference to a Secret in the same namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretName {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub name: String,
}

impl From<&SecretName> for LocalObjectReference {
    fn from(s: &SecretName) -> Self {
        Self { name: s.name.clone() }
    }
}

/// A reference to one key of a Secret in the same namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecretKey {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub name: String,
    /// The key within the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// Types of conditions.
pub mod condition {
    /// Both resources: the spec is in effect. kstatus reports InProgress while this is false.
    pub const READY: &str = "Ready";
    /// The spec cannot take effect until somebody intervenes. kstatus reports Failed.
    pub const STALLED: &str = "Stalled";
    /// RelayCluster: mail is being accepted and delivered.
    pub const AVAILABLE: &str = "Available";
    /// RelayCluster: the operator is making a change, or is waiting to make one.
    pub const PROGRESSING: &str = "Progressing";
    /// RelayCluster: a problem needs manual intervention.
    pub const DEGRADED: &str = "Degraded";
    /// RelayCluster: every group of the control plane has a leader and all its voters answer.
    pub const QUORUM_HEALTHY: &str = "QuorumHealthy";
    /// RelayCluster: every group of the control plane survives the loss of any one zone.
    pub const ZONE_REDUNDANT: &str = "ZoneRedundant";
    /// RelayCluster: all certificates exist and are not about to expire.
    pub const CERTIFICATES_READY: &str = "CertificatesReady";
    /// RelayCluster: the control plane's policy matches the RelayPolicies.
    pub const POLICY_SYNCED: &str = "PolicySynced";
    /// RelayCluster, only with `spec.backup`: the last backup succeeded.
    pub const BACKUP_SUCCEEDED: &str = "BackupSucceeded";
    /// RelayCluster, only with `spec.restore`: the backup has been restored.
    pub const RESTORED: &str = "Restored";
    /// RelayCluster, only with the Secret NAME-volume-key: it has the key of every volume.
    pub const VOLUME_KEY_READY: &str = "VolumeKeyReady";
    /// RelayCluster, only with clientAddress Lost: the policy trusts no address that strangers can get.
    pub const ADDRESS_TRUST_SAFE: &str = "AddressTrustSafe";
    /// RelayCluster, only if the operator issues a certificate for SMTP: its CA is in every sending namespace.
    pub const CA_PUBLISHED: &str = "CaPublished";
    /// RelayPolicy: every document is valid.
    pub const VALID: &str = "Valid";
    /// RelayPolicy: another RelayPolicy has a document of the same kind and name.
    pub const CONFLICT: &str = "Conflict";
    /// RelayPolicy: its documents are in effect in the control plane.
    pub const SYNCED: &str = "Synced";
}

/// Reasons of conditions. A closed set: alerts and scripts may rely on them.
pub mod reason {
    /// The condition is in its healthy state.
    pub const READY: &str = "Ready";
    /// No change is pending.
    pub const SETTLED: &str = "Settled";
    /// Reconciliation is suspended by `spec.paused`.
    pub const PAUSED: &str = "Paused";
    /// The spec was rejected, and nothing was changed.
    pub const INVALID: &str = "Invalid";
    /// A Secret or another object that the spec refers to does not exist.
    pub const MISSING: &str = "Missing";
    /// The first nodes are starting, and have not bootstrapped the Raft cluster yet.
    pub const FOUNDING: &str = "Founding";
    /// A reconciliation step is in progress.
    pub const STEPPING: &str = "Stepping";
    /// A step is waiting until it is safe, or a failed operation will be retried.
    pub const WAITING: &str = "Waiting";
    /// Pods of relay nodes are being replaced.
    pub const ROLLING: &str = "Rolling";
    /// No control-plane node answers.
    pub const UNREACHABLE: &str = "Unreachable";
    /// A group has no leader or no quorum.
    pub const NO_QUORUM: &str = "NoQuorum";
    /// Some members do not answer; every group has a quorum.
    pub const MEMBER_DOWN: &str = "MemberDown";
    /// Some or all control-plane nodes have no zone.
    pub const NO_ZONES: &str = "NoZones";
    /// The control-plane nodes are in too few zones, or too many of them are in one.
    pub const TOO_FEW_ZONES: &str = "TooFewZones";
    /// Kubernetes cannot make pods, or cannot start them.
    pub const PODS_STUCK: &str = "PodsStuck";
    /// No relay node is ready.
    pub const NO_RELAYS: &str = "NoRelays";
    /// A member was declared lost, or is in a state that the operator cannot manage.
    pub const MEMBER_LOST: &str = "MemberLost";
    /// The control plane that answers has a different cluster id than `status.clusterId`.
    pub const OTHER_CLUSTER: &str = "OtherCluster";
    /// A volume blocks progress: it belongs to a removed member, or is being deleted while in use.
    pub const VOLUME_IN_THE_WAY: &str = "VolumeInTheWay";
    /// Certificates are being issued for the first time, or cannot be written.
    pub const ISSUING: &str = "Issuing";
    /// A certificate is being replaced.
    pub const ROTATING: &str = "Rotating";
    /// A certificate has expired or will soon, or its renewal is overdue.
    pub const EXPIRING: &str = "Expiring";
    /// The last backup failed.
    pub const BACKUP_FAILED: &str = "BackupFailed";
    /// No backup has finished yet.
    pub const NO_BACKUP_YET: &str = "NoBackupYet";
    /// A restore is running, or is about to start.
    pub const RESTORING: &str = "Restoring";
    /// The restore's Job failed, or the restore was left incomplete.
    pub const RESTORE_FAILED: &str = "RestoreFailed";
    /// Nothing was restored, because the cluster was already in use.
    pub const NOT_EMPTY: &str = "NotEmpty";
    /// The Secret with the volume key would not open every volume.
    pub const WRONG_KEY: &str = "WrongKey";
    /// The policy trusts addresses that are lost, and anybody can reach the Service.
    pub const OPEN_RELAY: &str = "OpenRelay";
    /// The policy trusts addresses that are lost, but not everybody can reach the Service, or they count for nothing.
    pub const RESTRICTED: &str = "Restricted";
    /// The relay nodes are running, and accept mail once there is a policy.
    pub const NO_POLICY: &str = "NoPolicy";
    /// No RelayPolicy names this cluster; the policy is managed with `sealane policy`.
    pub const NOT_MANAGED: &str = "NotManaged";
    /// Two RelayPolicies have a document of the same kind and name.
    pub const CONFLICT: &str = "Conflict";
    /// No other RelayPolicy has a document of the same kind and name.
    pub const NO_CONFLICT: &str = "NoConflict";
    /// Every document is valid.
    pub const VALID: &str = "Valid";
    /// The policy is in effect.
    pub const APPLIED: &str = "Applied";
    /// The policy is not in effect yet.
    pub const PENDING: &str = "Pending";
    /// Another RelayPolicy of the cluster is invalid, so none of them is applied.
    pub const OTHERS_REFUSED: &str = "OthersRefused";
    /// The cluster that the policy names does not exist.
    pub const NO_CLUSTER: &str = "NoCluster";
}
