//! `spec.console`.
use crate::{
    names::{OBJECT_NAME, SecretKey},
    pod_template::PodTemplate,
    relay::PublicCertificate,
    schema::free_object,
    trace_log::ServiceType,
};
use k8s_openapi::{
    api::core::v1::{ResourceRequirements, Toleration},
    apimachinery::pkg::api::resource::Quantity,
};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The web console as a service. It has one pod, because it keeps its sessions in memory.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Console {
    /// The address at which browsers reach the console, such as `https://console.example.org`. Its
    /// port is also that of the Service NAME-console.
    #[schemars(length(min = 1, max = 512))]
    pub url: String,
    /// The certificate that browsers see: a Secret of type kubernetes.io/tls.
    pub certificate: PublicCertificate,
    /// The OpenID Connect provider at which people sign in.
    pub oidc: ConsoleOidc,
    /// The roles of the provider's groups. The first entry that names one of a person's groups
    /// decides their role.
    #[schemars(length(min = 1, max = 256))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub roles: Vec<ConsoleGroup>,
    /// The fields `sessions`, `connections`, `connectionsPerAddress`, `hostnames` and `nameServer`
    /// of the console's configuration. Without ACME, `hostnames` defaults to `relay.hostname`. See
    /// docs/console.md.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "free_object")]
    pub config: BTreeMap<String, Value>,
    /// The type of the Service.
    #[serde(default)]
    pub service_type: ServiceType,
    /// Annotations of the Service, for the load balancer or the ingress controller.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// TCP ports to which the NetworkPolicy lets the console connect, besides 443 and the port of
    /// `oidc.issuer`. For a provider inside Kubernetes, list the port of its pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(range(min = 1, max = 65535)))]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub egress_ports: Vec<u16>,
    /// Resources of the pod.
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

/// The console's client at an OpenID Connect provider.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ConsoleOidc {
    /// The provider's https URL, as its tokens name it.
    #[schemars(length(min = 1, max = 512))]
    pub issuer: String,
    /// The client's id at the provider.
    #[schemars(length(min = 1, max = 512))]
    pub client_id: String,
    /// The client's secret. Leave it out for a public client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret_ref: Option<SecretKey>,
    /// A Secret whose key ca.crt has the only CAs that the provider's certificate may come from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub ca_secret: Option<String>,
    /// The scopes to request besides openid. The default is those of profile, email and groups that
    /// the provider lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub scopes: Option<Vec<String>>,
    /// The claim with a person's groups. The default is groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups_claim: Option<String>,
    /// The claim with the name for the audit log. The default is email.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name_claim: Option<String>,
}

/// A group at the provider, and the role of its members.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsoleGroup {
    /// The group, exactly as the provider names it.
    #[schemars(length(min = 1, max = 512))]
    pub group: String,
    /// The role: admin, viewer or helpdesk.
    pub role: ConsoleRole,
    /// Limits the role to the mail of these domains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub domains: Option<Vec<String>>,
    /// Limits the role to the mail of these submitters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub submitters: Option<Vec<String>>,
}

/// A role that a person can have.
#[derive(JsonSchema, Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ConsoleRole {
    /// May read and change everything.
    Admin,
    /// May read everything but the content of mail.
    Viewer,
    /// May search, retry and release mail.
    Helpdesk,
}

fn resources() -> ResourceRequirements {
    let amount = |name: &str, n: &str| (name.to_owned(), Quantity(n.to_owned()));
    ResourceRequirements {
        claims: None,
        requests: Some([amount("cpu", "50m"), amount("memory", "128Mi")].into()),
        limits: Some([amount("memory", "512Mi")].into()),
    }
}
