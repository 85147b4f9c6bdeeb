//! `spec.relay`.
use crate::{names::OBJECT_NAME, pod_template::PodTemplate, schema};
use k8s_openapi::{
    api::core::v1::{ResourceRequirements, Toleration},
    apimachinery::pkg::api::resource::Quantity,
};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// Settings of the relay nodes.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("!(self.listeners.mx && self.expose.clientAddress == 'Lost')")
        .message("expose.clientAddress: Lost is not possible with listeners.mx: every client would have an address of \
                  the cluster, so SPF and limits per address would use the wrong address, and a rule that trusts \
                  internal addresses would create an open relay. Use Local or ProxyProtocol, or turn listeners.mx off")
        .field_path(".expose.clientAddress"),
    validation = Rule::new("!(has(self.listeners.smtpsRelay) && self.listeners.smtpsRelay && \
                            self.expose.clientAddress == 'Lost')")
        .message("expose.clientAddress: Lost is not possible with listeners.smtpsRelay, \
                  which checks clients' addresses as mx does. Use Local or ProxyProtocol")
        .field_path(".expose.clientAddress"),
    validation = Rule::new("!has(self.certificate.acme) || (has(self.listeners.https) && self.listeners.https)")
        .message("certificate.acme needs listeners.https: the CA validates each name on port 443")
        .field_path(".listeners"),
    validation = Rule::new("!has(self.certificate.acme) || !has(self.additionalCertificates) || \
                            self.additionalCertificates.size() == 0")
        .message("additionalCertificates: not possible with certificate.acme: put further names into its names")
        .field_path(".additionalCertificates"),
    validation = Rule::new("!(self.expose.type == 'HostPort' && has(self.autoscaling))")
        .message("autoscaling: with expose.type HostPort each Kubernetes node can run only one relay node: \
                  a HorizontalPodAutoscaler would create pods that cannot be scheduled")
        .field_path(".autoscaling")
)]
#[serde(rename_all = "camelCase")]
pub struct Relay {
    /// Number of relay nodes. `kubectl scale relaycluster/NAME --replicas=N` and a
    /// HorizontalPodAutoscaler change it. A node that stops finishes its sessions and deliveries,
    /// and returns unfinished work to the queue. With 0, no mail is accepted or delivered, but the
    /// queue is kept.
    #[serde(default = "replicas")]
    #[schemars(range(min = 0, max = 500))]
    pub replicas: u32,
    /// The fully qualified host name used in greetings, EHLO and Received fields, such as
    /// mx.example.org. MX records and the reverse DNS of the public addresses must name it, and the
    /// certificate must be valid for it.
    #[schemars(length(min = 3, max = 253))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9]([-A-Za-z0-9]{0,61}[A-Za-z0-9])?([.][A-Za-z0-9]([-A-Za-z0-9]{0,61}[A-Za-z0-9])?)+$')")
        .message("hostname: needs a fully qualified name such as mx.example.org, without a dot at the end: \
                  other mail servers look it up"))]
    pub hostname: String,
    /// The SMTP listeners to enable. At least one is required.
    #[serde(default)]
    pub listeners: Listeners,
    /// How clients reach the relay nodes.
    #[serde(default)]
    pub expose: Expose,
    /// The server certificate for the listeners: from a Secret, or by ACME. With neither, the operator
    /// issues one from a CA that serves nothing else, which only your own applications can be made to trust.
    #[serde(default)]
    pub certificate: RelayCertificate,
    /// Lets pods log in with a token of their ServiceAccount whose audience is NAME-smtp.NAMESPACE.svc.
    /// A Submitter names them in serviceAccounts. See docs/sidecar.md.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub service_account_login: bool,
    /// Server certificates for further host names, or with another key type. A client gets the
    /// first certificate that matches the name it asks for, and otherwise `certificate`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub additional_certificates: Vec<PublicCertificate>,
    /// Resources of each pod. The memory limit must be at least bodyBudget plus 256MiB.
    #[serde(default = "resources")]
    pub resources: ResourceRequirements,
    /// Memory for message bodies in each relay node, such as 256MiB. Half is for incoming mail and
    /// half for outgoing mail.
    #[serde(default = "body_budget")]
    #[schemars(length(min = 1, max = 20))]
    #[x_kube(validation = Rule::new("self.matches('^[1-9][0-9]{0,14}(B|KiB|MiB|GiB)?$')")
        .message("bodyBudget: write it as 256MiB or 1GiB"))]
    pub body_budget: String,
    /// Seconds that a stopping relay node has to finish its sessions and deliveries. The pod is
    /// killed 30 seconds after that.
    #[serde(default = "drain_seconds")]
    #[schemars(range(min = 5, max = 3600))]
    pub drain_seconds: u32,
    /// Creates a HorizontalPodAutoscaler that scales the relay nodes by CPU use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscaling: Option<Autoscaling>,
    /// Schedule the pods only on Kubernetes nodes with these labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Tolerations of the pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub tolerations: Vec<Toleration>,
    /// Additional pod labels. They cannot override the operator's own.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pod_labels: BTreeMap<String, String>,
    /// Additional pod annotations, such as sidecar.istio.io/inject.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub pod_annotations: BTreeMap<String, String>,
    /// PriorityClass of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
    /// Additions to the pods: environment, volumes, sidecars, affinity and so on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<PodTemplate>,
    /// Additional relay-node configuration, as described in docs/configuration.md: maxMessageSize,
    /// login, checks, sessions, delivery, resolver and so on. Fields that the operator sets are
    /// rejected here. In place of a file's path, write {secretKeyRef: {name, key}} or
    /// {configMapKeyRef: {name, key}}.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schema::free_object")]
    pub config: BTreeMap<String, Value>,
}

/// Where the relay nodes' certificate comes from.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("!(has(self.secretName) && has(self.acme))")
    .message("certificate: give either secretName or acme"))]
#[serde(rename_all = "camelCase")]
pub struct RelayCertificate {
    /// Name of a Secret of type kubernetes.io/tls. The certificate is reloaded when the Secret
    /// changes, without closing connections.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub secret_name: Option<String>,
    /// The relay nodes obtain and renew the certificate themselves. This needs listeners.https, and
    /// agrees to the CA's terms of service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acme: Option<Acme>,
}

/// An ACME CA, and what to order from it.
#[derive(JsonSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Acme {
    /// The https URL of the CA's directory.
    #[schemars(length(min = 9, max = 2048), regex(pattern = "^https://"))]
    pub directory: String,
    /// The contact address of the account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 254))]
    pub email: Option<String>,
    /// Names for the certificate besides hostname and the MTA-STS policy hosts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 99), inner(length(min = 3, max = 253)))]
    pub names: Vec<String>,
    /// A Secret whose key `ca.crt` holds the CAs of a private directory's server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub ca_secret: Option<String>,
}

/// A Secret of type kubernetes.io/tls.
#[derive(JsonSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PublicCertificate {
    /// Name of the Secret; it has the keys tls.crt and tls.key.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub secret_name: String,
}

/// The SMTP listeners to enable.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("self.mx || self.submission || self.submissions || \
    (has(self.smtpsRelay) && self.smtpsRelay)")
    .message("listeners: needs at least one of mx, submission, submissions and smtpsRelay"))]
#[serde(rename_all = "camelCase")]
pub struct Listeners {
    /// Port 25: incoming mail for the served domains. STARTTLS is required.
    #[serde(default = "yes")]
    pub mx: bool,
    /// Port 587: mail submission. STARTTLS and AUTH are required.
    #[serde(default = "yes")]
    pub submission: bool,
    /// Port 465: mail submission with implicit TLS. AUTH is required.
    #[serde(default = "yes")]
    pub submissions: bool,
    /// Port 2465: mail from partners' relays, with implicit TLS and certificates on both sides. Give
    /// the partners' CAs as config.login.clientCa. Off unless it is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub smtps_relay: bool,
    /// Port 443: the HTTP API for Submitters with apiKeys, the MTA-STS policies of the served domains,
    /// ACME challenges, and the pick-up pages of config.pickup.url. Off unless it is set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub https: bool,
}

/// How clients reach the relay nodes.
#[derive(KubeSchema, Debug, Clone, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("self.clientAddress != 'ProxyProtocol' || (has(self.proxyProtocolFrom) && \
                            self.proxyProtocolFrom.size() > 0)")
        .message("proxyProtocolFrom: clientAddress ProxyProtocol needs the addresses of the load balancer, \
                  or any client could forge its address")
        .field_path(".proxyProtocolFrom"),
    validation = Rule::new("self.clientAddress == 'ProxyProtocol' || !has(self.proxyProtocolFrom) || \
                            self.proxyProtocolFrom.size() == 0")
        .message("proxyProtocolFrom: is only used with clientAddress ProxyProtocol; \
                  without it the first line of each connection would be taken for SMTP")
        .field_path(".proxyProtocolFrom"),
    validation = Rule::new("self.type == 'LoadBalancer' || !has(self.loadBalancerClass)")
        .message("loadBalancerClass: is only used with type LoadBalancer")
        .field_path(".loadBalancerClass"),
    validation = Rule::new("self.type == 'LoadBalancer' || !has(self.loadBalancerSourceRanges) || \
                            self.loadBalancerSourceRanges.size() == 0")
        .message("loadBalancerSourceRanges: is only used with type LoadBalancer")
        .field_path(".loadBalancerSourceRanges"),
    validation = Rule::new("self.type in ['LoadBalancer', 'NodePort'] || !has(self.nodePorts)")
        .message("nodePorts: is only used with type NodePort or LoadBalancer")
        .field_path(".nodePorts"),
    validation = Rule::new("self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || \
                            (has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass) && \
                            (!has(self.loadBalancerClass) || self.loadBalancerClass == oldSelf.loadBalancerClass))")
        .message("loadBalancerClass: Kubernetes does not allow changing it: choose another type first, \
                  then LoadBalancer with the new class")
        .field_path(".loadBalancerClass")
)]
#[serde(rename_all = "camelCase")]
pub struct Expose {
    /// LoadBalancer: a Service of that type. NodePort: a port on every Kubernetes node. HostPort:
    /// ports 25, 587 and 465 of the machines that run relay nodes, with at most one relay node per
    /// machine. ClusterIP: reachable only inside the Kubernetes cluster.
    #[serde(default, rename = "type")]
    pub type_: ExposeType,
    /// How the client's IP address is preserved, which SPF, per-address limits and message records
    /// depend on. Local: only machines with a relay node accept connections, and the source address
    /// is unchanged (externalTrafficPolicy: Local). ProxyProtocol: the load balancer sends the
    /// address in a PROXY header. Lost: all clients appear to come from inside the cluster; not
    /// allowed with the MX listener.
    #[serde(default)]
    pub client_address: ClientAddress,
    /// With clientAddress ProxyProtocol: the address ranges (CIDR) that the load balancer connects
    /// from. Other clients send no PROXY header, and are served under their own address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 2, max = 64)))]
    #[x_kube(
        merge_strategy = ListMerge::Set,
        validation = Rule::new("self.all(c, isCIDR(c) && cidr(c) == cidr(c).masked())").message("proxyProtocolFrom: \
            each entry is a range such as 10.0.0.0/8 or 2001:db8::/32, whose host bits are zero")
    )]
    pub proxy_protocol_from: Vec<String>,
    /// The listeners to which proxyProtocolFrom applies. Default: all. The others take clients from
    /// those ranges without a PROXY header, such as the pods beside a proxy in the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 5))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub proxy_protocol_on: Vec<ListenerName>,
    /// With clientAddress Lost: refuse a RelayPolicy that trusts clients by their address, and let the
    /// relay nodes trust no address. Without this, such a policy is only reported.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refuse_trust_by_address: bool,
    /// The appProtocol of the Service's ports. A service mesh needs tcp, because an SMTP server speaks first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub app_protocol: Option<String>,
    /// Annotations of the Service, for the load balancer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// The loadBalancerClass of the Service, which selects the load balancer implementation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub load_balancer_class: Option<String>,
    /// The address ranges (CIDR) from which the load balancer accepts connections.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 2, max = 64)))]
    #[x_kube(
        merge_strategy = ListMerge::Set,
        validation = Rule::new("self.all(c, isCIDR(c) && cidr(c) == cidr(c).masked())").message("loadBalancerSourceRanges: each entry is a range such as 192.0.2.0/24, whose host bits are zero")
    )]
    pub load_balancer_source_ranges: Vec<String>,
    /// Fixed node ports for the Service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_ports: Option<NodePorts>,
}

/// The name of a listener.
#[derive(JsonSchema, Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ListenerName {
    /// Port 25.
    Mx,
    /// Port 587.
    Submission,
    /// Port 465.
    Submissions,
    /// Port 2465.
    SmtpsRelay,
    /// Port 443.
    Https,
}

/// The way in which the relay nodes are exposed to clients.
#[derive(JsonSchema, Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExposeType {
    /// A Service of type LoadBalancer.
    #[default]
    LoadBalancer,
    /// A port on every Kubernetes node.
    NodePort,
    /// Host ports on the machines that run relay nodes.
    HostPort,
    /// Reachable only inside the Kubernetes cluster.
    ClusterIP,
}

/// How a relay node learns a client's IP address.
#[derive(JsonSchema, Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientAddress {
    /// From the connection itself, with `externalTrafficPolicy: Local`.
    #[default]
    Local,
    /// From a PROXY protocol header.
    ProxyProtocol,
    /// The address is not preserved.
    Lost,
}

/// Fixed node ports, from the Kubernetes cluster's node port range, which is usually 30000 to
/// 32767.
#[derive(JsonSchema, Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodePorts {
    /// The node port for port 25.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub mx: Option<u16>,
    /// The node port for port 587.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub submission: Option<u16>,
    /// The node port for port 465.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub submissions: Option<u16>,
    /// The node port for port 2465.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub smtps_relay: Option<u16>,
    /// The node port for port 443.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub https: Option<u16>,
}

/// Settings of the HorizontalPodAutoscaler.
#[derive(KubeSchema, Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("self.minReplicas <= self.maxReplicas")
    .message("autoscaling: minReplicas must not be above maxReplicas"))]
#[serde(rename_all = "camelCase")]
pub struct Autoscaling {
    /// Minimum number of relay nodes.
    #[serde(default = "replicas")]
    #[schemars(range(min = 1, max = 500))]
    pub min_replicas: u32,
    /// Maximum number of relay nodes.
    #[schemars(range(min = 1, max = 500))]
    pub max_replicas: u32,
    /// Target CPU utilization, in percent of `resources.requests.cpu`.
    #[serde(default = "target_cpu", rename = "targetCPUPercent")]
    #[schemars(range(min = 1, max = 100))]
    pub target_cpu_percent: u32,
}

fn yes() -> bool {
    true
}
fn replicas() -> u32 {
    2
}
fn target_cpu() -> u32 {
    70
}
fn drain_seconds() -> u32 {
    60
}
fn body_budget() -> String {
    "256MiB".to_owned()
}
fn resources() -> ResourceRequirements {
    let amounts = |pairs: &[(&str, &str)]| {
        let amount = |(name, n): &(&str, &str)| ((*name).to_owned(), Quantity((*n).to_owned()));
        Some(pairs.iter().map(amount).collect())
    };
    ResourceRequirements {
        claims: None,
        requests: amounts(&[("cpu", "250m"), ("memory", "512Mi")]),
        limits: amounts(&[("memory", "1Gi")]),
    }
}

impl Default for Listeners {
    fn default() -> Self {
        Self { mx: true, submission: true, submissions: true, smtps_relay: false, https: false }
    }
}

impl Default for Expose {
    fn default() -> Self {
        Self {
            type_: ExposeType::LoadBalancer,
            client_address: ClientAddress::Local,
            proxy_protocol_from: Vec::new(),
            proxy_protocol_on: Vec::new(),
            refuse_trust_by_address: false,
            app_protocol: None,
            annotations: BTreeMap::new(),
            load_balancer_class: None,
            load_balancer_source_ranges: Vec::new(),
            node_ports: None,
        }
    }
}
