//! The relay nodes' Deployment.
use super::{
    BuildInput, config, meta,
    pod::{
        self, anti_affinity, config_volume, container_security, mount, pod_meta, pod_security, port, read_only,
        scratch_volume, secret_volume, some, spread,
    },
    selector as label_selector, selector_labels, template,
};
use crate::names::{
    HTTPS_PORT, METRICS_PORT, MX_PORT, Names, RELAY, SMTPS_RELAY_PORT, SUBMISSION_PORT, SUBMISSIONS_PORT,
};
use crate::{lost_addresses, service_certificate};
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy, RollingUpdateDeployment},
        core::v1::{
            Container, ContainerPort, EnvVar, Lifecycle, LifecycleHandler, PodSpec, PodTemplateSpec, SleepAction,
        },
    },
    apimachinery::pkg::util::intstr::IntOrString,
};
use sealane_crd::{ExposeType, Relay};

/// Seconds of the preStop sleep. The pod keeps accepting sessions for this long, until load
/// balancers stop routing to it.
const PRE_STOP_SLEEP_SECS: i64 = 10;
/// Seconds of grace period beyond `drainSeconds`. They cover [`PRE_STOP_SLEEP_SECS`], and returning
/// unfinished work to the queue.
const EXTRA_GRACE_SECS: i64 = 30;
/// Seconds for which a relay pod must be ready before it counts as available.
const MIN_READY_SECS: i32 = 5;

/// Label selector of the relay nodes' pods, for `status.selector`.
pub fn selector(n: &Names) -> String {
    let labels = selector_labels(n, RELAY);
    let pairs: Vec<String> = labels.iter().map(|(k, v)| format!("{k}={v}")).collect();
    pairs.join(",")
}

pub(super) fn deployment(i: &BuildInput<'_>) -> Deployment {
    let n = i.cluster.names();
    let r = &i.cluster.spec().relay;
    let mut pod = super::telemetry::mount_secrets(pod_spec(i), &i.cluster.spec().telemetry);
    config::relay_files(i).mount(&mut pod);
    template::apply(i.cluster, r.pod_template.as_ref(), &mut pod);
    Deployment {
        metadata: meta(i.cluster, n.relay(), RELAY),
        spec: Some(DeploymentSpec {
            replicas: Some(r.replicas.cast_signed()),
            selector: label_selector(n, RELAY),
            strategy: Some(strategy(r)),
            min_ready_seconds: Some(MIN_READY_SECS),
            revision_history_limit: Some(10),
            template: PodTemplateSpec {
                metadata: Some(pod_meta(i.cluster, RELAY, config::relay_digest(i))),
                spec: Some(pod),
            },
            ..DeploymentSpec::default()
        }),
        status: None,
    }
}

/// Builds the rollout strategy. A new pod normally starts before an old one stops, but with host
/// ports both cannot run on one machine.
fn strategy(r: &Relay) -> DeploymentStrategy {
    let (surge, unavailable) = match r.expose.type_ {
        ExposeType::HostPort => (0, 1),
        _ => (1, 0),
    };
    DeploymentStrategy {
        type_: Some("RollingUpdate".to_owned()),
        rolling_update: Some(RollingUpdateDeployment {
            max_surge: Some(IntOrString::Int(surge)),
            max_unavailable: Some(IntOrString::Int(unavailable)),
        }),
    }
}

fn pod_spec(i: &BuildInput<'_>) -> PodSpec {
    let n = i.cluster.names();
    let s = i.cluster.spec();
    let r = &s.relay;
    let certificate = service_certificate::default_secret(i.cluster);
    let volumes = [
        Some(config_volume("config", n.relay_config())),
        Some(secret_volume("identity", n.relay_identity())),
        certificate.map(|name| secret_volume("certificate", name)),
        Some(scratch_volume("tmp")),
    ];
    PodSpec {
        service_account_name: Some(n.relay()),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        security_context: Some(pod_security()),
        termination_grace_period_seconds: Some(i64::from(r.drain_seconds) + EXTRA_GRACE_SECS),
        image_pull_secrets: some(&s.image_pull_secrets.iter().map(Into::into).collect::<Vec<_>>()),
        node_selector: (!r.node_selector.is_empty()).then(|| r.node_selector.clone()),
        tolerations: some(&r.tolerations),
        priority_class_name: r.priority_class_name.clone(),
        affinity: Some(anti_affinity(i.cluster, RELAY)),
        topology_spread_constraints: Some(spread(i.cluster, RELAY)),
        containers: vec![container(i)],
        volumes: Some(volumes.into_iter().flatten().collect()),
        ..PodSpec::default()
    }
}

fn container(i: &BuildInput<'_>) -> Container {
    let s = i.cluster.spec();
    let certificate = service_certificate::default_secret(i.cluster);
    let client_address = lost_addresses::variable(&s.relay.expose).map(|value| EnvVar {
        name: "SEALANE_CLIENT_ADDRESS".to_owned(),
        value: Some(value.to_owned()),
        value_from: None,
    });
    let mounts = [
        Some(read_only("config", config::CONFIG_DIR)),
        Some(read_only("identity", config::IDENTITY)),
        certificate.map(|_| read_only("certificate", config::CERTIFICATE)),
        Some(mount("tmp", "/tmp")),
    ];
    Container {
        name: RELAY.to_owned(),
        image: Some(i.relay_image.to_owned()),
        image_pull_policy: Some(s.image_pull_policy.as_str().to_owned()),
        command: Some(vec![config::RELAY_PROGRAM.to_owned()]),
        args: Some(vec![format!("--config={}", config::relay_file())]),
        // All relay pods share one configuration and one identity, and are told apart by this name.
        env: Some([pod::pod_name("SEALANE_NAME")].into_iter().chain(client_address).collect()),
        ports: Some(ports(&s.relay)),
        resources: Some(s.relay.resources.clone()),
        startup_probe: Some(pod::startup_probe(2)),
        liveness_probe: Some(pod::liveness_probe()),
        readiness_probe: Some(pod::readiness_probe()),
        security_context: Some(container_security()),
        lifecycle: Some(Lifecycle {
            pre_stop: Some(LifecycleHandler {
                sleep: Some(SleepAction { seconds: PRE_STOP_SLEEP_SECS }),
                ..LifecycleHandler::default()
            }),
            ..Lifecycle::default()
        }),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(mounts.into_iter().flatten().collect()),
        ..Container::default()
    }
}

/// A listener of the relay nodes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Listener {
    /// Its field in the configuration's `listeners`.
    pub(super) field: &'static str,
    /// The name of its port, which Kubernetes wants in lower case.
    pub(super) port_name: &'static str,
    pub(super) container_port: u16,
    /// The port that clients connect to.
    pub(super) public_port: u16,
    /// The node port, if the spec fixes one.
    pub(super) node_port: Option<u16>,
}

/// Returns the enabled listeners.
pub(super) fn listeners(r: &Relay) -> Vec<Listener> {
    let on = &r.listeners;
    let fixed = r.expose.node_ports.unwrap_or_default();
    let mx = Listener { field: "mx", port_name: "mx", container_port: MX_PORT, public_port: 25, node_port: fixed.mx };
    let submission = Listener {
        field: "submission",
        port_name: "submission",
        container_port: SUBMISSION_PORT,
        public_port: 587,
        node_port: fixed.submission,
    };
    let submissions = Listener {
        field: "submissions",
        port_name: "submissions",
        container_port: SUBMISSIONS_PORT,
        public_port: 465,
        node_port: fixed.submissions,
    };
    let smtps_relay = Listener {
        field: "smtpsRelay",
        port_name: "smtps-relay",
        container_port: SMTPS_RELAY_PORT,
        public_port: 2465,
        node_port: fixed.smtps_relay,
    };
    let https = Listener {
        field: "https",
        port_name: "https",
        container_port: HTTPS_PORT,
        public_port: 443,
        node_port: fixed.https,
    };
    [
        (on.mx, mx),
        (on.submission, submission),
        (on.submissions, submissions),
        (on.smtps_relay, smtps_relay),
        (on.https, https),
    ]
    .into_iter()
    .filter_map(|(on, listener)| on.then_some(listener))
    .collect()
}

fn ports(r: &Relay) -> Vec<ContainerPort> {
    let on_host = r.expose.type_ == ExposeType::HostPort;
    let mut all: Vec<ContainerPort> = listeners(r)
        .into_iter()
        .map(|l| port(l.port_name, l.container_port, on_host.then_some(l.public_port)))
        .collect();
    all.push(port("metrics", METRICS_PORT, None));
    all
}
