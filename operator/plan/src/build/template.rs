//! Applies `spec.runAs` and a `podTemplate` to a pod that is otherwise complete. Without them, the
//! pod stays exactly as it is.
use super::pod::{MODE_WORLD_READABLE, container_security};
use crate::{ValidCluster, pod_additions::PodAdditions};
use k8s_openapi::{
    DeepMerge,
    api::core::v1::{Affinity, Container, PodSpec, SecurityContext},
};
use sealane_crd::{PodTemplate, RunAs};

pub(super) fn apply(c: &ValidCluster, template: Option<&PodTemplate>, pod: &mut PodSpec) {
    if c.spec().run_as == Some(RunAs::Platform) {
        leave_ids_to_the_platform(pod);
    }
    if let Some(template) = template {
        add(template.try_into().expect("the spec is validated"), pod);
    }
}

fn leave_ids_to_the_platform(pod: &mut PodSpec) {
    if let Some(security) = &mut pod.security_context {
        security.run_as_user = None;
        security.run_as_group = None;
        security.fs_group = None;
    }
    // Unless the platform assigns an fsGroup, the files belong to root's group. Only containers
    // that mount a volume see its files, whatever their mode.
    let volumes = pod.volumes.iter_mut().flatten();
    for secret in volumes.filter_map(|volume| volume.secret.as_mut()) {
        secret.default_mode = Some(MODE_WORLD_READABLE);
    }
}

fn add(more: PodAdditions, pod: &mut PodSpec) {
    let main = pod.containers.first_mut().expect("a pod has a container");
    append(&mut main.env, more.env);
    append(&mut main.env_from, more.env_from);
    append(&mut main.volume_mounts, more.volume_mounts);
    append(&mut pod.volumes, more.volumes);
    // A native sidecar stops after the main container, so a hook still answers during the drain.
    let sidecars =
        more.sidecars.into_iter().map(|sidecar| Container { restart_policy: Some("Always".to_owned()), ..sidecar });
    let containers = more.init_containers.into_iter().chain(sidecars);
    append(&mut pod.init_containers, containers.map(restricted).collect());
    if let Some(affinity) = more.affinity {
        pod.affinity = Some(with_anti_affinity(affinity, pod.affinity.take()));
    }
    if !more.topology_spread_constraints.is_empty() {
        pod.topology_spread_constraints = Some(more.topology_spread_constraints);
    }
    pod.security_context.merge_from(more.security_context);
    append(&mut pod.host_aliases, more.host_aliases);
    pod.dns_config = more.dns_config;
    pod.runtime_class_name = more.runtime_class_name;
    pod.scheduler_name = more.scheduler_name;
}

/// Appends to a list, which stays absent if there is nothing to append.
fn append<T>(list: &mut Option<Vec<T>>, more: Vec<T>) {
    if !more.is_empty() {
        list.get_or_insert_default().extend(more);
    }
}

/// Gives a container without a security context the one that `restricted` namespaces require.
fn restricted(mut container: Container) -> Container {
    container
        .security_context
        .get_or_insert_with(|| SecurityContext { read_only_root_filesystem: None, ..container_security() });
    container
}

/// Adds the anti-affinity terms of `ours` to `affinity`.
fn with_anti_affinity(mut affinity: Affinity, ours: Option<Affinity>) -> Affinity {
    if let Some(ours) = ours.and_then(|ours| ours.pod_anti_affinity) {
        let anti = affinity.pod_anti_affinity.get_or_insert_default();
        append(
            &mut anti.required_during_scheduling_ignored_during_execution,
            ours.required_during_scheduling_ignored_during_execution.unwrap_or_default(),
        );
        append(
            &mut anti.preferred_during_scheduling_ignored_during_execution,
            ours.preferred_during_scheduling_ignored_during_execution.unwrap_or_default(),
        );
    }
    affinity
}
