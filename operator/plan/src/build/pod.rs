//! The parts that relay and control-plane pods share: security contexts, probes, scheduling and
//! volumes.
use super::{labels, meta, selector};
use crate::{ValidCluster, names};
use k8s_openapi::{
    api::core::v1::{
        Affinity, Capabilities, ConfigMapVolumeSource, ContainerPort, EmptyDirVolumeSource, EnvVar, EnvVarSource,
        HTTPGetAction, ObjectFieldSelector, PodAffinityTerm, PodAntiAffinity, PodSecurityContext, Probe,
        SeccompProfile, SecretVolumeSource, SecurityContext, ServiceAccount, TopologySpreadConstraint, Volume,
        VolumeMount, WeightedPodAffinityTerm,
    },
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::ObjectMeta, util::intstr::IntOrString},
};
use sealane_crd::Spread;

/// The user and group id of all processes, as set in the image.
const USER: i64 = 65532;
/// File mode `r--r--r--`, for configuration files.
pub(super) const MODE_WORLD_READABLE: i32 = 0o444;
/// File mode `r--r-----`, for Secrets, which the process reads through the pod's `fsGroup`.
const MODE_GROUP_READABLE: i32 = 0o440;
/// The pod annotation with a digest of the configuration. It makes a configuration change roll the
/// pods, which read it only at startup.
pub(super) const CONFIG_ANNOTATION: &str = "sealane.io/config";

pub(super) fn service_account(c: &ValidCluster, part: &str) -> ServiceAccount {
    let n = c.names();
    let name = match part {
        names::CONTROL => n.control(),
        names::BACKUP => n.backup(),
        names::RESTORE => n.restore(),
        names::CONSOLE => n.console(),
        _ => n.relay(),
    };
    ServiceAccount {
        metadata: meta(c, name, part),
        automount_service_account_token: Some(false),
        ..ServiceAccount::default()
    }
}

/// Builds the pod metadata. The operator's labels and annotations override those from the spec.
pub(super) fn pod_meta(c: &ValidCluster, part: &str, config: String) -> ObjectMeta {
    let s = c.spec();
    let (mut all, mut annotations) = if part == names::CONTROL {
        let c = &s.control_plane;
        (c.pod_labels.clone(), c.pod_annotations.clone())
    } else {
        (s.relay.pod_labels.clone(), s.relay.pod_annotations.clone())
    };
    all.extend(labels(c.names(), part));
    annotations.insert(CONFIG_ANNOTATION.to_owned(), config);
    ObjectMeta { labels: Some(all), annotations: Some(annotations), ..ObjectMeta::default() }
}

pub(super) fn pod_security() -> PodSecurityContext {
    PodSecurityContext {
        run_as_non_root: Some(true),
        run_as_user: Some(USER),
        run_as_group: Some(USER),
        fs_group: Some(USER),
        // Avoid a recursive ownership change of the whole queue at every start.
        fs_group_change_policy: Some("OnRootMismatch".to_owned()),
        seccomp_profile: Some(seccomp()),
        ..PodSecurityContext::default()
    }
}

pub(super) fn container_security() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        run_as_non_root: Some(true),
        capabilities: Some(Capabilities { drop: Some(vec!["ALL".to_owned()]), add: None }),
        seccomp_profile: Some(seccomp()),
        ..SecurityContext::default()
    }
}

fn seccomp() -> SeccompProfile {
    SeccompProfile { type_: "RuntimeDefault".to_owned(), localhost_profile: None }
}

/// Spreads a component's pods over zones and machines where possible. The constraints are soft, so
/// a single machine works too.
pub(super) fn spread(c: &ValidCluster, part: &str) -> Vec<TopologySpreadConstraint> {
    ["topology.kubernetes.io/zone", "kubernetes.io/hostname"]
        .map(|key| TopologySpreadConstraint {
            max_skew: 1,
            topology_key: key.to_owned(),
            when_unsatisfiable: "ScheduleAnyway".to_owned(),
            label_selector: Some(selector(c.names(), part)),
            ..TopologySpreadConstraint::default()
        })
        .into()
}

/// Builds the pod anti-affinity. It can be a hard requirement only for the control plane, because
/// relay nodes are stateless.
pub(super) fn anti_affinity(c: &ValidCluster, part: &str) -> Affinity {
    let same_component = PodAffinityTerm {
        label_selector: Some(selector(c.names(), part)),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..PodAffinityTerm::default()
    };
    let required = part == names::CONTROL && c.spec().control_plane.spread == Spread::Required;
    let pod_anti_affinity = if required {
        PodAntiAffinity {
            required_during_scheduling_ignored_during_execution: Some(vec![same_component]),
            ..PodAntiAffinity::default()
        }
    } else {
        let term = WeightedPodAffinityTerm { weight: 100, pod_affinity_term: same_component };
        PodAntiAffinity {
            preferred_during_scheduling_ignored_during_execution: Some(vec![term]),
            ..PodAntiAffinity::default()
        }
    };
    Affinity { pod_anti_affinity: Some(pod_anti_affinity), ..Affinity::default() }
}

fn probe(path: &str, period: i32, failures: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String("metrics".to_owned()),
            scheme: Some("HTTP".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period),
        timeout_seconds: Some(3),
        failure_threshold: Some(failures),
        success_threshold: Some(1),
        ..Probe::default()
    }
}

/// Builds a startup probe that allows `minutes`, since a node that was killed must first replay its
/// log.
pub(super) fn startup_probe(minutes: i32) -> Probe {
    probe("/livez", 2, minutes * 30)
}
/// Builds a liveness probe that restarts a process after a minute without an answer.
pub(super) fn liveness_probe() -> Probe {
    probe("/livez", 10, 6)
}
/// Builds a readiness probe that reacts within seconds, so that a stopping relay node gets no new
/// sessions.
pub(super) fn readiness_probe() -> Probe {
    probe("/readyz", 3, 2)
}

pub(super) fn variable(name: &str, value: String) -> EnvVar {
    EnvVar { name: name.to_owned(), value: Some(value), value_from: None }
}

pub(super) fn pod_name(variable: &str) -> EnvVar {
    pod_field(variable, "metadata.name")
}

/// Builds the variable that gives a control-plane node its zone. Kubernetes copies the label from
/// the Node to the pod when it schedules it, so nobody needs permission to read Nodes. Without the
/// label the variable is empty, and older images ignore it.
pub(super) fn zone() -> EnvVar {
    pod_field("SEALANE_ZONE", "metadata.labels['topology.kubernetes.io/zone']")
}

fn pod_field(variable: &str, path: &str) -> EnvVar {
    EnvVar {
        name: variable.to_owned(),
        value: None,
        value_from: Some(EnvVarSource {
            field_ref: Some(ObjectFieldSelector { api_version: Some("v1".to_owned()), field_path: path.to_owned() }),
            ..EnvVarSource::default()
        }),
    }
}

pub(super) fn port(name: &str, number: u16, host_port: Option<u16>) -> ContainerPort {
    ContainerPort {
        name: Some(name.to_owned()),
        container_port: number.into(),
        host_port: host_port.map(Into::into),
        protocol: Some("TCP".to_owned()),
        host_ip: None,
    }
}

pub(super) fn mount(name: &str, path: &str) -> VolumeMount {
    VolumeMount { name: name.to_owned(), mount_path: path.to_owned(), ..VolumeMount::default() }
}

pub(super) fn read_only(name: &str, path: &str) -> VolumeMount {
    VolumeMount { read_only: Some(true), ..mount(name, path) }
}

pub(super) fn config_volume(name: &str, config_map: String) -> Volume {
    Volume {
        name: name.to_owned(),
        config_map: Some(ConfigMapVolumeSource {
            name: config_map,
            default_mode: Some(MODE_WORLD_READABLE),
            ..ConfigMapVolumeSource::default()
        }),
        ..Volume::default()
    }
}

/// Mounts a whole Secret as a directory. Files mounted individually would not be updated when it
/// changes.
pub(super) fn secret_volume(name: &str, secret: String) -> Volume {
    Volume {
        name: name.to_owned(),
        secret: Some(SecretVolumeSource {
            secret_name: Some(secret),
            default_mode: Some(MODE_GROUP_READABLE),
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    }
}

/// Builds a writable scratch volume, because the root file system is read-only. It is in memory,
/// because cluster autoscalers do not remove a machine on which a pod has local files.
pub(super) fn scratch_volume(name: &str) -> Volume {
    Volume {
        name: name.to_owned(),
        empty_dir: Some(EmptyDirVolumeSource {
            size_limit: Some(Quantity("64Mi".to_owned())),
            medium: Some("Memory".to_owned()),
        }),
        ..Volume::default()
    }
}

/// Returns `None` for an empty list, because applying an empty list differs from omitting the
/// field.
pub(super) fn some<T: Clone>(list: &[T]) -> Option<Vec<T>> {
    (!list.is_empty()).then(|| list.to_vec())
}
