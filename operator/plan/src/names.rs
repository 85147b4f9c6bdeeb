//! Names of everything that belongs to a RelayCluster.

/// The label on every object that the operator creates.
pub const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "sealane-operator");
/// The label with the RelayCluster's name, on all its objects including pods, volumes and Secrets.
pub const CLUSTER_LABEL: &str = "sealane.io/cluster";
/// The label for the application name, whose value is [`PRODUCT`].
pub const LABEL_NAME: &str = "app.kubernetes.io/name";
/// The label for the instance, whose value is the RelayCluster's name.
pub const LABEL_INSTANCE: &str = "app.kubernetes.io/instance";
/// The label for the component: [`CONTROL`], [`RELAY`], [`BACKUP`], [`RESTORE`], [`CONSOLE`] or
/// [`CERTIFICATES`].
pub const LABEL_COMPONENT: &str = "app.kubernetes.io/component";
/// Value of [`LABEL_NAME`] on everything but the operator itself.
pub const PRODUCT: &str = "sealane";
/// The label on objects that are kept when the RelayCluster is deleted.
pub const LABEL_KEEP: &str = "sealane.io/keep";
/// The annotation that protects kept objects from Argo CD. When it tracks resources by label, it
/// treats an ownerless object as its own and would prune it.
pub const NOT_PRUNED: (&str, &str) = ("argocd.argoproj.io/sync-options", "Prune=false,Delete=false");
/// The component name of the control plane.
pub const CONTROL: &str = "control-plane";
/// The component name of the relay nodes.
pub const RELAY: &str = "relay-node";
/// The component name of scheduled backups.
pub const BACKUP: &str = "backup";
/// The component name of the Job that restores a backup.
pub const RESTORE: &str = "restore";
/// The component name of the web console.
pub const CONSOLE: &str = "console";
/// The component name of the certificate Secrets, which several components use.
pub const CERTIFICATES: &str = "certificates";
/// Label of the operator's own pods, which NetworkPolicies let in.
pub const OPERATOR_POD: (&str, &str) = ("app.kubernetes.io/name", "sealane-operator");

/// The entry of the Secret [`Names::volume_key`] that holds the keys, one per line.
pub const VOLUME_KEY_ENTRY: &str = "keys";

/// The control plane's gRPC port.
pub const GRPC_PORT: u16 = 7000;
/// The port that serves /metrics, /livez and /readyz.
pub const METRICS_PORT: u16 = 9090;
/// The container port of the MX listener. All container ports are unprivileged.
pub const MX_PORT: u16 = 2525;
/// The container port of the submission listener.
pub const SUBMISSION_PORT: u16 = 2587;
/// The container port of the implicit-TLS submission listener.
pub const SUBMISSIONS_PORT: u16 = 2465;
/// The container port of the listener for partners' relays.
pub const SMTPS_RELAY_PORT: u16 = 2466;
/// The container port of the relay nodes' HTTPS listener.
pub const HTTPS_PORT: u16 = 2443;
/// The container port on which the control plane publishes the trace log.
pub const TRACE_PORT: u16 = 8443;
/// The container port of the web console.
pub const CONSOLE_PORT: u16 = 8443;

/// Names of one RelayCluster's objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Names {
    cluster: String,
    namespace: String,
}

impl Names {
    /// Creates the names for the RelayCluster `namespace/cluster`.
    pub fn new(namespace: &str, cluster: &str) -> Self {
        Self { cluster: cluster.to_owned(), namespace: namespace.to_owned() }
    }

    /// `metadata.name` of the RelayCluster.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }
    /// The RelayCluster's namespace.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }
    /// Trust domain of all workload identities: NAME.NAMESPACE.
    pub fn trust_domain(&self) -> String {
        format!("{}.{}", self.cluster, self.namespace)
    }

    /// The name of the control plane's StatefulSet, headless Service, ServiceAccount and
    /// PodDisruptionBudget.
    pub fn control(&self) -> String {
        format!("{}-control", self.cluster)
    }
    /// ClusterIP Service of the control plane.
    pub fn control_client(&self) -> String {
        format!("{}-control-client", self.cluster)
    }
    /// The Service that publishes the trace log.
    pub fn trace(&self) -> String {
        format!("{}-trace", self.cluster)
    }
    /// ConfigMap of the control plane.
    pub fn control_config(&self) -> String {
        format!("{}-control-config", self.cluster)
    }
    /// Secret with the control plane's identities: NAME-control-N.crt and .key, ca.crt.
    pub fn control_identity(&self) -> String {
        format!("{}-control-identity", self.cluster)
    }
    /// Secret with the key that encrypts the control plane's volumes.
    pub fn volume_key(&self) -> String {
        format!("{}-volume-key", self.cluster)
    }
    /// The name of the control-plane pod with this ordinal, which is also its member name.
    pub fn control_pod(&self, ordinal: u32) -> String {
        format!("{}-control-{ordinal}", self.cluster)
    }
    /// Extracts the ordinal from a pod or member name. Returns `None` if the name is not from this
    /// control plane.
    pub fn ordinal(&self, name: &str) -> Option<u32> {
        canonical(name.strip_prefix(&self.control())?.strip_prefix('-')?)
    }
    /// The name of the PersistentVolumeClaim of the pod with this ordinal.
    pub fn volume(&self, ordinal: u32) -> String {
        format!("data-{}", self.control_pod(ordinal))
    }
    /// Extracts the ordinal from the name of a PersistentVolumeClaim.
    pub fn volume_ordinal(&self, name: &str) -> Option<u32> {
        self.ordinal(name.strip_prefix("data-")?)
    }
    /// The DNS name of a control-plane pod: NAME-control-N.NAME-control.NAMESPACE.svc.
    pub fn control_host(&self, ordinal: u32) -> String {
        format!("{}.{}.{}.svc", self.control_pod(ordinal), self.control(), self.namespace)
    }
    /// The gRPC address of a control-plane pod, as host:port.
    pub fn control_address(&self, ordinal: u32) -> String {
        format!("{}:{GRPC_PORT}", self.control_host(ordinal))
    }
    /// The address of the client Service, which reaches any ready control-plane node, as host:port.
    pub fn control_client_address(&self) -> String {
        format!("{}.{}.svc:{GRPC_PORT}", self.control_client(), self.namespace)
    }

    /// The name of the relay nodes' Deployment, ServiceAccount, PodDisruptionBudget and
    /// HorizontalPodAutoscaler, and the name in their identity.
    pub fn relay(&self) -> String {
        format!("{}-relay", self.cluster)
    }
    /// ConfigMap of relay nodes.
    pub fn relay_config(&self) -> String {
        format!("{}-relay-config", self.cluster)
    }
    /// Secret with the identity of relay nodes: tls.crt, tls.key, ca.crt.
    pub fn relay_identity(&self) -> String {
        format!("{}-relay-identity", self.cluster)
    }
    /// Service for SMTP.
    pub fn smtp(&self) -> String {
        format!("{}-smtp", self.cluster)
    }
    /// The DNS name of that Service. It is also the audience of pods' tokens, and the name of the ConfigMap with its CA.
    pub fn smtp_host(&self) -> String {
        format!("{}.{}.svc", self.smtp(), self.namespace)
    }
    /// Secret with the CA that signs only the certificate of that Service.
    pub fn smtp_ca(&self) -> String {
        format!("{}-smtp-issuer", self.cluster)
    }
    /// Secret with that certificate.
    pub fn smtp_certificate(&self) -> String {
        format!("{}-smtp-issued", self.cluster)
    }
    /// ConfigMap with the keys that sign the tokens of ServiceAccounts.
    pub fn token_keys(&self) -> String {
        format!("{}-token-keys", self.cluster)
    }

    /// The name of the backups' CronJob, ServiceAccount and NetworkPolicy, and the name in their
    /// identity.
    pub fn backup(&self) -> String {
        format!("{}-backup", self.cluster)
    }
    /// Secret with the identity of backups: tls.crt, tls.key, ca.crt.
    pub fn backup_identity(&self) -> String {
        format!("{}-backup-identity", self.cluster)
    }

    /// The name of the restore's Job, ServiceAccount and NetworkPolicy, and the name in its identity.
    pub fn restore(&self) -> String {
        format!("{}-restore", self.cluster)
    }
    /// Secret with the identity of the restore: tls.crt, tls.key, ca.crt.
    pub fn restore_identity(&self) -> String {
        format!("{}-restore-identity", self.cluster)
    }

    /// The name of the console's Deployment, Service, ServiceAccount and NetworkPolicy, and the name
    /// in its identity.
    pub fn console(&self) -> String {
        format!("{}-console", self.cluster)
    }
    /// ConfigMap of the console.
    pub fn console_config(&self) -> String {
        format!("{}-console-config", self.cluster)
    }
    /// Secret with the identity of the console: tls.crt, tls.key, ca.crt.
    pub fn console_identity(&self) -> String {
        format!("{}-console-identity", self.cluster)
    }

    /// The name of the Secret with the CA (tls.crt and tls.key) and the bundle of trusted CAs
    /// (ca.crt).
    pub fn ca(&self) -> String {
        format!("{}-ca", self.cluster)
    }
    /// Secret with the operator's identity: tls.crt, tls.key, ca.crt.
    pub fn operator_identity(&self) -> String {
        format!("{}-operator-identity", self.cluster)
    }
    /// cert-manager's Certificate, and the Secret that it fills, for one workload.
    pub fn issued(&self, workload: &str) -> String {
        format!("{workload}-issued")
    }
}

/// Parses an ordinal as Kubernetes writes it, without a sign or leading zeros.
fn canonical(s: &str) -> Option<u32> {
    let n: u32 = s.parse().ok()?;
    (n.to_string() == s).then_some(n)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordinals_are_read_as_they_are_written() {
        let n = Names::new("mail-system", "mail");
        assert_eq!(n.ordinal(&n.control_pod(4)), Some(4));
        assert_eq!(n.volume_ordinal(&n.volume(12)), Some(12));
        for other in
            ["mail-control-", "mail-control-01", "mail-control-+1", "mail-control-client", "mail2-control-1", "x"]
        {
            assert_eq!(n.ordinal(other), None, "{other}");
        }
        assert_eq!(n.volume_ordinal("mail-control-1"), None);
    }

    #[test]
    fn addresses_name_pod_service_and_namespace() {
        let n = Names::new("ns", "mail");
        assert_eq!(n.control_address(2), "mail-control-2.mail-control.ns.svc:7000");
        assert_eq!(n.control_client_address(), "mail-control-client.ns.svc:7000");
        assert_eq!(n.trust_domain(), "mail.ns");
    }
}
