//! `spec.controlPlane.trace`.
use crate::relay::PublicCertificate;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The parties outside the cluster that see the trace log.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TraceLog {
    /// Witnesses that cosign the log, as described in docs/evidence.md. The NetworkPolicy lets the
    /// control plane connect to their ports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub witnesses: Vec<Witness>,
    /// Serves the log over HTTPS, without authentication, on port 443 of the Service NAME-trace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publish: Option<TracePublication>,
}

/// A witness that speaks the protocol C2SP tlog-witness.
#[derive(JsonSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    /// Your name for the witness, as one word.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
    /// Its public key, such as witness.example/w1+8d66cf3f+BFNmZ0...
    #[schemars(length(min = 1, max = 512))]
    pub key: String,
    /// Its https URL.
    #[schemars(length(min = 1, max = 512))]
    pub url: String,
}

/// The HTTPS listener of the trace log, and its Service.
#[derive(JsonSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TracePublication {
    /// The server certificate: a Secret of type kubernetes.io/tls.
    pub certificate: PublicCertificate,
    /// The type of the Service.
    #[serde(default)]
    pub service_type: ServiceType,
    /// Annotations of the Service, for the load balancer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// The type of a Service.
#[derive(JsonSchema, Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceType {
    /// Reachable only inside the Kubernetes cluster.
    #[default]
    ClusterIP,
    /// A port on every Kubernetes node.
    NodePort,
    /// A load balancer.
    LoadBalancer,
}

impl ServiceType {
    /// Returns the value for a Service's `spec.type`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClusterIP => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::LoadBalancer => "LoadBalancer",
        }
    }
}
