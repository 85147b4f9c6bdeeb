//! `spec.controlPlane`.
use crate::{pod_template::PodTemplate, schema, trace_log::TraceLog};
use k8s_openapi::{
    api::core::v1::{ResourceRequirements, Toleration},
    apimachinery::pkg::api::resource::Quantity,
};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// Settings of the control plane.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("self.copies <= self.replicas")
    .message("copies: each copy needs a node of its own, so there must be at least as many replicas as copies; \
              with fewer nodes no mail would be accepted"))]
#[serde(rename_all = "camelCase")]
pub struct ControlPlane {
    /// Number of control-plane nodes: 1, or 3 to 7. Nodes are added and removed one at a time, and
    /// a node's data moves to the others before it is removed. With a single node, losing its
    /// volume loses mail.
    #[serde(default = "three")]
    #[schemars(range(min = 1, max = 7))]
    #[x_kube(validation = Rule::new("self != 2")
        .message("replicas: must be 1, or 3 to 7: two nodes survive no more failures than one"))]
    pub replicas: u32,
    /// Number of queue shards, which are distributed over the nodes. It cannot be changed after the
    /// cluster is bootstrapped.
    #[serde(default = "eight")]
    #[schemars(range(min = 1, max = 64))]
    #[x_kube(validation = Rule::new("self == oldSelf")
        .message("shards: is fixed when the cluster is bootstrapped, because a message never moves between shards. \
                  For another number, create another RelayCluster and restore a backup into it"))]
    pub shards: u32,
    /// The replication factor: 1, 3 or 5. With 3, the cluster keeps working when one node is lost.
    /// It can be raised while mail flows, but never lowered.
    #[serde(default = "three")]
    #[schemars(range(min = 1, max = 5))]
    #[x_kube(
        validation = Rule::new("self in [1, 3, 5]")
            .message("copies: must be 1, 3 or 5: an even number of copies survives no more failures than one less"),
        validation = Rule::new("self >= oldSelf")
            .message("copies: can be raised, but not lowered. \
                      For fewer copies, create another RelayCluster and restore a backup into it")
    )]
    pub copies: u32,
    /// The volume of each node.
    #[serde(default)]
    pub storage: Storage,
    /// What happens to the volume of a removed node, whose data has moved to the other nodes by
    /// then.
    #[serde(default)]
    pub on_scale_down: OnScaleDown,
    /// Resources of each pod.
    #[serde(default = "resources")]
    pub resources: ResourceRequirements,
    /// Schedule the pods only on Kubernetes nodes with these labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Tolerations of the pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub tolerations: Vec<Toleration>,
    /// Pod anti-affinity. Required: never two pods on one machine, so that losing a machine loses
    /// only one node; a pod stays pending if no machine is free. Preferred: separate machines where
    /// possible.
    #[serde(default)]
    pub spread: Spread,
    /// Additional pod labels. They cannot override the operator's own.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pod_labels: BTreeMap<String, String>,
    /// Additional pod annotations, such as sidecar.istio.io/inject.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pod_annotations: BTreeMap<String, String>,
    /// PriorityClass of the pods. Choose a high priority, so that they are evicted last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
    /// Additions to the pods: environment, volumes, sidecars, affinity and so on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,
    /// The outside witnesses of the trace log, and its publication over HTTPS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<TraceLog>,
    /// Additional control-plane configuration, as described in docs/configuration.md: lease,
    /// diskReserve, scrub, raft and so on. Fields that the operator sets are rejected here. In place
    /// of a file's path, write {secretKeyRef: {name, key}} or {configMapKeyRef: {name, key}}. With
    /// encryption.keyFile or encryption.keyCommand, the Secret NAME-volume-key is not used.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::free_object")]
    pub config: BTreeMap<String, Value>,
}

/// The volume of each node.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("has(self.storageClassName) == has(oldSelf.storageClassName) && \
                            (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)")
        .message("storage.storageClassName: volumes cannot change their class. If nothing is on them yet, delete the \
                  RelayCluster and its PersistentVolumeClaims, and create it again. \
                  Otherwise restore a backup into another RelayCluster with the new class")
        .field_path(".storageClassName")
)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Size of each volume, such as 10Gi. Raising it expands the volumes, if the storage class
    /// allows that. Lowering it has no effect.
    #[serde(default = "size")]
    #[schemars(length(min = 1, max = 32))]
    #[x_kube(validation = Rule::new("isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0")
        .message("storage.size: write at least 1Gi, such as 10Gi or 500G"))]
    pub size: String,
    /// The StorageClass; if absent, the default class. Use local or replicated block storage that
    /// honours fsync.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,
}

/// Delete: the volume is deleted once the control plane confirms that the node is permanently
/// removed. Retain: the volume is kept, and must be deleted by hand before scaling up again,
/// because its node id is never valid again.
#[derive(JsonSchema, Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnScaleDown {
    /// Delete the volume once its member is removed.
    #[default]
    Delete,
    /// Keep the volume.
    Retain,
}

/// Whether two nodes may share a machine.
#[derive(JsonSchema, Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Spread {
    /// Share a machine only if no other is available.
    #[default]
    Preferred,
    /// Never share a machine.
    Required,
}

fn three() -> u32 {
    3
}
fn eight() -> u32 {
    8
}
fn size() -> String {
    "10Gi".to_owned()
}
fn resources() -> ResourceRequirements {
    let amounts = |pairs: &[(&str, &str)]| {
        let amount = |(name, n): &(&str, &str)| ((*name).to_owned(), Quantity((*n).to_owned()));
        Some(pairs.iter().map(amount).collect())
    };
    ResourceRequirements {
        claims: None,
        requests: amounts(&[("cpu", "250m"), ("memory", "1Gi")]),
        limits: amounts(&[("memory", "2Gi")]),
    }
}

impl Default for Storage {
    fn default() -> Self {
        Self { size: size(), storage_class_name: None }
    }
}

impl Default for ControlPlane {
    fn default() -> Self {
        Self {
            replicas: three(),
            shards: eight(),
            copies: three(),
            storage: Storage::default(),
            on_scale_down: OnScaleDown::Delete,
            resources: resources(),
            node_selector: BTreeMap::new(),
            tolerations: Vec::new(),
            spread: Spread::Preferred,
            pod_labels: BTreeMap::new(),
            pod_annotations: BTreeMap::new(),
            priority_class_name: None,
            pod_template: None,
            trace: None,
            config: BTreeMap::new(),
        }
    }
}
