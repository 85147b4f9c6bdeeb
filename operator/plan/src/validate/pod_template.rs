//! Validates a `podTemplate`: its form, and that it leaves the operator's parts of the pod alone.
//! The API server checks the rest when the workload is applied.
use super::Errors;
use crate::pod_additions::PodAdditions;
use sealane_crd::PodTemplate;
use std::collections::BTreeSet;

/// The prefix of the volumes that hold the files of a configuration.
const VOLUME_PREFIX: &str = "sealane-";
/// The directories in which the operator mounts volumes.
const DIRECTORIES: [&str; 2] = ["/etc/sealane", "/var/lib/sealane"];
/// The variables through which the operator tells a program who and where it is.
const VARIABLES: [&str; 7] =
    ["POD_NAME", "SEALANE_NAME", "SEALANE_CONFIG", "SEALANE_CONTROL", "SEALANE_CERT", "SEALANE_KEY", "SEALANE_CA"];

/// The names that the operator uses in one kind of pod.
#[derive(Debug)]
pub(super) struct OwnNames {
    /// The field of the spec that has the `podTemplate`.
    pub(super) part: &'static str,
    pub(super) container: &'static str,
    pub(super) volumes: &'static [&'static str],
}

pub(super) const RELAY: OwnNames =
    OwnNames { part: "relay", container: crate::names::RELAY, volumes: &["config", "identity", "certificate", "tmp"] };

pub(super) const CONTROL: OwnNames = OwnNames {
    part: "controlPlane",
    container: crate::names::CONTROL,
    volumes: &["config", "identity", "data", "volume-key", "tmp"],
};

pub(super) const BACKUP: OwnNames =
    OwnNames { part: "backup", container: crate::names::BACKUP, volumes: &["identity", "backups"] };

pub(super) const RESTORE: OwnNames = OwnNames { part: "restore", container: crate::names::RESTORE, ..BACKUP };

pub(super) const CONSOLE: OwnNames =
    OwnNames { part: "console", container: crate::names::CONSOLE, volumes: &["config", "identity"] };

pub(super) fn check(e: &mut Errors, own: &OwnNames, template: Option<&PodTemplate>) {
    let mut check = |ok: bool, field: &str, reason: &str| {
        e.check(ok, &format!("{}.podTemplate.{field}", own.part), reason);
    };
    let more = match template.map(PodAdditions::try_from) {
        None => return,
        Some(Ok(more)) => more,
        Some(Err(wrong)) => return check(false, &wrong.field, &wrong.reason),
    };

    for (n, variable) in more.env.iter().enumerate() {
        let is_free = !VARIABLES.contains(&variable.name.as_str());
        check(is_free, &format!("env[{n}].name"), "is set by the operator");
    }

    let mut volumes: BTreeSet<&str> = own.volumes.iter().copied().collect();
    for (n, volume) in more.volumes.iter().enumerate() {
        check(
            !volume.name.starts_with(VOLUME_PREFIX) && volumes.insert(&volume.name),
            &format!("volumes[{n}].name"),
            &format!("must be unique, and not begin with {VOLUME_PREFIX}. The operator has {}", own.volumes.join(", ")),
        );
    }

    const NO_VOLUME: &str = "there is no such volume: add it to podTemplate.volumes";
    for (n, mount) in more.volume_mounts.iter().enumerate() {
        let field = |name: &str| format!("volumeMounts[{n}].{name}");
        check(volumes.contains(&*mount.name), &field("name"), NO_VOLUME);
        check(
            is_free_path(&mount.mount_path),
            &field("mountPath"),
            &format!("must be an absolute path other than /tmp, outside {}", DIRECTORIES.join(" and ")),
        );
    }

    let mut containers = BTreeSet::from([own.container]);
    for (list, all) in [("initContainers", &more.init_containers), ("sidecars", &more.sidecars)] {
        for (n, container) in all.iter().enumerate() {
            let field = |name: &str| format!("{list}[{n}].{name}");
            check(
                !container.name.is_empty() && containers.insert(&container.name),
                &field("name"),
                "needs a name that no other container of the pod has",
            );
            check(container.image.is_some(), &field("image"), "is missing");
            for (m, mount) in container.volume_mounts.iter().flatten().enumerate() {
                let field = field(&format!("volumeMounts[{m}].name"));
                check(volumes.contains(&*mount.name), &field, NO_VOLUME);
            }
        }
    }
}

/// Whether a volume at `path` leaves the operator's mounts alone.
fn is_free_path(path: &str) -> bool {
    let path = std::path::Path::new(path);
    let mut own = DIRECTORIES.iter();
    path.has_root() && path != "/tmp" && !own.any(|directory| path.starts_with(directory))
}
