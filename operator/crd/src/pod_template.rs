//! `podTemplate` of each kind of pod, and `spec.runAs`.
use crate::schema;
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::borrow::Cow;

/// Additions to the pods that the operator builds.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodTemplate {
    /// Further environment variables of Sealane's container, as in a container's env.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 128))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub env: Vec<KubernetesObject>,
    /// Secrets and ConfigMaps with environment variables of Sealane's container, as in a container's
    /// envFrom.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub env_from: Vec<KubernetesObject>,
    /// Further mounts of Sealane's container, as in a container's volumeMounts. Mount nothing at
    /// /tmp, or in /etc/sealane or /var/lib/sealane.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub volume_mounts: Vec<KubernetesObject>,
    /// Further volumes, as in a pod's volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub volumes: Vec<KubernetesObject>,
    /// Containers that run to completion before Sealane starts, as in a pod's initContainers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub init_containers: Vec<KubernetesObject>,
    /// Containers that run beside Sealane, such as rspamd. They start before Sealane's container,
    /// and stop after it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub sidecars: Vec<KubernetesObject>,
    /// The pod's affinity. The operator's own anti-affinity is added to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<KubernetesObject>,
    /// The pod's topologySpreadConstraints. They replace the operator's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub topology_spread_constraints: Vec<KubernetesObject>,
    /// Fields of the pod's securityContext, such as runAsUser, fsGroup or seLinuxOptions. Each
    /// replaces the operator's value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<KubernetesObject>,
    /// Entries for /etc/hosts, as in a pod's hostAliases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub host_aliases: Vec<KubernetesObject>,
    /// Additions to /etc/resolv.conf, as in a pod's dnsConfig.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns_config: Option<KubernetesObject>,
    /// The RuntimeClass of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub runtime_class_name: Option<String>,
    /// The scheduler of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub scheduler_name: Option<String>,
}

/// A part of a pod's spec, which the API server stores unchecked and the operator validates.
///
/// The full schemas of containers and volumes would multiply the size of the CRD.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KubernetesObject(pub Map<String, Value>);

impl JsonSchema for KubernetesObject {
    fn schema_name() -> Cow<'static, str> {
        "KubernetesObject".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        schema::free_object(generator)
    }
}

/// Who chooses the user and group ids of the processes.
#[derive(JsonSchema, Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunAs {
    /// The pods ask for user and group 65532.
    Fixed,
    /// The pods name no ids, so that the platform can assign them.
    Platform,
}
