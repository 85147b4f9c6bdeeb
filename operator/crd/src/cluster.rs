//! The `RelayCluster` resource and its spec.
use crate::{
    backup::Backup,
    console::Console,
    control_plane::ControlPlane,
    ip_family::IpFamily,
    names::SecretName,
    pod_template::RunAs,
    policy::PolicyOwnership,
    relay::Relay,
    restore::Restore,
    settings::{Certificates, Monitoring, NetworkPolicySettings, PullPolicy, Telemetry},
    status::RelayClusterStatus,
};
use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

/// The desired state of the cluster.
#[derive(CustomResource, KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "sealane.io",
    version = "v1alpha1",
    kind = "RelayCluster",
    plural = "relayclusters",
    namespaced,
    doc = "A mail relay: relay nodes that accept and deliver mail, and a control plane that keeps it. \
           Mail that was accepted is synced on a majority of the control plane's volumes. \
           The operator takes one disruptive step at a time, and none that could break a quorum.",
    derive = "PartialEq",
    status = "RelayClusterStatus",
    shortname = "slc",
    category = "sealane",
    scale(
        spec_replicas_path = ".spec.relay.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(
        name = "Relays",
        type_ = "integer",
        json_path = ".status.replicas",
        description = "number of relay pods"
    ),
    printcolumn(
        name = "Ready",
        type_ = "integer",
        json_path = ".status.readyReplicas",
        description = "number of relay pods that accept mail"
    ),
    printcolumn(
        name = "Members",
        type_ = "string",
        json_path = ".status.membersReady",
        description = "control-plane nodes: ready / desired"
    ),
    printcolumn(
        name = "Quorum",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"QuorumHealthy\")].status",
        description = "whether every group of the control plane is healthy"
    ),
    printcolumn(
        name = "Waiting",
        type_ = "integer",
        json_path = ".status.queue.waiting",
        description = "messages in the queue"
    ),
    printcolumn(
        name = "Policy",
        type_ = "integer",
        json_path = ".status.policyRevision",
        description = "revision of the policy in effect"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Image",
        type_ = "string",
        json_path = ".spec.image",
        description = "desired image",
        priority = 1
    ),
    printcolumn(
        name = "Step",
        type_ = "string",
        json_path = ".status.step",
        description = "the step in progress",
        priority = 1
    ),
    validation = Rule::new("self.metadata.name.size() <= 40 && \
                            self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name: at most 40 characters, a-z, 0-9 and '-', beginning with a letter: \
                  the names of Services, pods and certificates are derived from it")
)]
#[x_kube(validation = Rule::new("!has(self.relay.autoscaling) || self.relay.replicas >= 1")
    .message("relay.replicas: 0 switches a HorizontalPodAutoscaler off; remove relay.autoscaling first"))]
#[serde(rename_all = "camelCase")]
pub struct RelayClusterSpec {
    /// Container image of the relay nodes and the control plane. A change is rolled out first to
    /// the control plane, one node at a time, and then to the relay nodes, which drain before they
    /// stop.
    #[schemars(length(min = 1, max = 1024))]
    pub image: String,
    /// The pull policy for the image.
    #[serde(default)]
    pub image_pull_policy: PullPolicy,
    /// Secrets with credentials for the image's registry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub image_pull_secrets: Vec<SecretName>,
    /// Who chooses the user id of all pods. Fixed, the default: they run as user and group 65532.
    /// Platform: they set no runAsUser, runAsGroup or fsGroup, so that OpenShift can assign them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_as: Option<RunAs>,
    /// The relay nodes, which accept and deliver mail and are stateless.
    pub relay: Relay,
    /// The control plane, which stores the queue and the policy.
    #[serde(default)]
    pub control_plane: ControlPlane,
    /// Scheduled, encrypted backups of the queue and the policy to a volume or to S3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,
    /// A backup that is restored once, into empty volumes, before policies are applied and relay
    /// nodes start. It has no effect on a cluster that is in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Restore>,
    /// The web console for a team, with logins by OpenID Connect. Whoever may edit this field can
    /// give any group the role admin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub console: Option<Console>,
    /// Who manages the policy while the cluster has a RelayPolicy. Exclusive: the RelayPolicies are
    /// the whole policy, and the operator removes all other documents except DKIM keys. Shared:
    /// `sealane policy` may manage other documents beside them.
    #[serde(default)]
    pub policy_ownership: PolicyOwnership,
    /// Set by the Helm chart to a digest of its policies. It only raises the generation, so that
    /// `helm --wait` also waits for the removal of a RelayPolicy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy_digest: Option<String>,
    /// The internal certificates for mutual TLS between the processes. The certificate that SMTP
    /// clients see is `relay.certificate`.
    #[serde(default)]
    pub certificates: Certificates,
    /// The IP families of the public Services, with the primary one first: IPv4 and IPv6 for dual
    /// stack. If the list has IPv6, all pods listen on both families; otherwise on IPv4 only.
    /// Kubernetes cannot change the primary family of an existing Service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub ip_families: Vec<IpFamily>,
    /// NetworkPolicies that restrict connections to and from the pods.
    #[serde(default)]
    pub network_policy: NetworkPolicySettings,
    /// Discovery of the pods' metrics by Prometheus.
    #[serde(default)]
    pub monitoring: Monitoring,
    /// Logs and traces of the pods.
    #[serde(default)]
    pub telemetry: Telemetry,
    /// While true, the operator changes nothing and renews no certificates. The cluster keeps
    /// running.
    #[serde(default)]
    pub paused: bool,
}
