//! Settings that apply to both the relay nodes and the control plane.
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The pull policy for the image.
#[derive(JsonSchema, Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PullPolicy {
    /// Pull at every container start.
    Always,
    /// Pull only if the machine does not have the image.
    #[default]
    IfNotPresent,
    /// Never pull.
    Never,
}

impl PullPolicy {
    /// Returns the value for `imagePullPolicy`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Always => "Always",
            Self::IfNotPresent => "IfNotPresent",
            Self::Never => "Never",
        }
    }
}

/// The internal certificates for mutual TLS between the processes.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("self.issuer != 'CertManager' || has(self.certManager)")
        .message("certManager: issuer CertManager needs certManager.issuerRef")
        .field_path(".certManager"),
    validation = Rule::new("self.issuer == 'CertManager' || !has(self.certManager)")
        .message("certManager: is only used with issuer CertManager")
        .field_path(".certManager"),
    validation = Rule::new("self.caValidityHours >= 3 * self.validityHours")
        .message("caValidityHours: must be at least three times validityHours: a CA is replaced after two thirds of \
                  its validity, and the certificates that it has signed must expire before it does")
        .field_path(".caValidityHours")
)]
#[serde(rename_all = "camelCase")]
pub struct Certificates {
    /// The issuer of the certificates. Operator: the operator, with this cluster's own CA in the
    /// Secret NAME-ca. CertManager: cert-manager.
    #[serde(default)]
    pub issuer: Issuer,
    /// The cert-manager settings. Required with issuer CertManager.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert_manager: Option<CertManager>,
    /// How long a workload certificate is valid, in hours. It is renewed after two thirds of that, without a restart.
    #[serde(default = "validity")]
    #[schemars(range(min = 24, max = 8760))]
    pub validity_hours: u32,
    /// How long the CA is valid, in hours. It is replaced after two thirds of that, without a
    /// restart; the old and the new CA are both trusted during the change.
    #[serde(default = "ca_validity")]
    #[schemars(range(min = 72, max = 262800))]
    pub ca_validity_hours: u32,
}

/// Who issues certificates.
#[derive(JsonSchema, Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Issuer {
    /// The operator.
    #[default]
    Operator,
    /// cert-manager.
    CertManager,
}

/// Settings for certificates issued by cert-manager.
#[derive(JsonSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CertManager {
    /// An issuer that supports URI SANs and puts its CA in ca.crt, such as a CA or Vault issuer.
    /// Dedicate it to this cluster, because anyone with a certificate from it can join the control
    /// plane.
    pub issuer_ref: IssuerRef,
}

/// An issuer of cert-manager.
#[derive(JsonSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuerRef {
    /// Name of the issuer.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Issuer or ClusterIssuer.
    #[serde(default = "issuer_kind")]
    #[schemars(length(min = 1, max = 63))]
    pub kind: String,
    /// API group of the issuer.
    #[serde(default = "issuer_group")]
    #[schemars(length(min = 1, max = 253))]
    pub group: String,
}

/// NetworkPolicies that restrict connections to and from the pods.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicySettings {
    /// Create NetworkPolicies that deny all traffic except SMTP to the relay nodes, gRPC within the
    /// cluster, metrics scraping as allowed by `metricsFrom`, DNS, and outgoing TCP from the relay
    /// nodes to any port.
    #[serde(default = "yes")]
    pub enabled: bool,
    /// Selects the operator's namespace. If absent, operator pods in any namespace may connect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator_namespace_selector: Option<LabelSelector>,
    /// Selects the namespaces that may scrape metrics, in addition to this one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub metrics_from: Vec<LabelSelector>,
    /// Selects other pods in this namespace that may connect to the control plane, such as your own
    /// scripts. They still need an identity.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub admin_from: Vec<LabelSelector>,
    /// Further TCP ports to which control-plane pods may connect, at any address, such as that of a
    /// key server for encryption.keyCommand.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(range(min = 1, max = 65535)))]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub control_plane_egress_ports: Vec<u16>,
}

/// Discovery of the pods' metrics by Prometheus.
#[derive(JsonSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Monitoring {
    /// Create a PodMonitor, if the Prometheus operator's API is installed.
    #[serde(default)]
    pub pod_monitor: bool,
    /// Labels of the PodMonitor. Many Prometheus installations select only certain labels, such as
    /// `release: kube-prometheus-stack`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

/// Logs, traces and metrics of the pods.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Telemetry {
    /// The OTLP collector, such as https://otel-collector.monitoring:4317. If absent, nothing is
    /// exported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = Rule::new("self.matches('^https?://[^/?#]+(/[^?#]*)?$')")
        .message("telemetry.otlpEndpoint: write it as https://host:4317, \
                  or as http://host:4317 for a collector without TLS"))]
    pub otlp_endpoint: Option<String>,
    /// The transport: grpc, which is the default, or http/protobuf.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = "^(grpc|http/protobuf)$"))]
    pub otlp_protocol: Option<String>,
    /// The compression of exports: gzip. If absent, they are not compressed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = "^gzip$"))]
    pub otlp_compression: Option<String>,
    /// What is exported. If absent, only traces are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 3))]
    pub otlp_signals: Option<Vec<Signal>>,
    /// A Secret whose key `headers` holds header fields for the collector, as name=value lines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub otlp_headers_secret: Option<String>,
    /// A Secret whose key `ca.crt` holds the collector's CAs. If absent, public CAs are trusted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub otlp_ca_secret: Option<String>,
    /// A Secret whose keys `tls.crt` and `tls.key` hold a client certificate for the collector.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub otlp_certificate_secret: Option<String>,
    /// The fraction of messages that is traced. If absent, all are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 1))]
    pub sample_ratio: Option<f64>,
    /// The log format.
    #[serde(default)]
    pub log_format: LogFormat,
    /// The log filter in RUST_LOG syntax, such as info or info,sealane=debug.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub log_filter: Option<String>,
}

/// A kind of telemetry.
#[derive(JsonSchema, Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Signal {
    /// The spans of each message.
    Traces,
    /// The metrics that Prometheus can scrape.
    Metrics,
    /// The log, which names senders and recipients.
    Logs,
}

/// The log format.
#[derive(JsonSchema, Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    #[default]
    Json,
}

fn yes() -> bool {
    true
}
fn validity() -> u32 {
    720
}
fn ca_validity() -> u32 {
    87_600
}
fn issuer_kind() -> String {
    "Issuer".to_owned()
}
fn issuer_group() -> String {
    "cert-manager.io".to_owned()
}

impl Default for Certificates {
    fn default() -> Self {
        Self {
            issuer: Issuer::Operator,
            cert_manager: None,
            validity_hours: validity(),
            ca_validity_hours: ca_validity(),
        }
    }
}

impl Default for NetworkPolicySettings {
    fn default() -> Self {
        Self {
            enabled: true,
            operator_namespace_selector: None,
            metrics_from: Vec::new(),
            admin_from: Vec::new(),
            control_plane_egress_ports: Vec::new(),
        }
    }
}
