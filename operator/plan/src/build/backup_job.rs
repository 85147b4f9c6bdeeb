//! The Job that backups and restores share. It runs `sealane` with access to the backups' location.
use super::{
    BuildInput, config,
    files::Files,
    labels,
    pod::{container_security, mount, pod_security, read_only, secret_volume, some, variable},
    s3, template,
};
use crate::names::RESTORE;
use k8s_openapi::{
    api::{
        batch::v1::JobSpec,
        core::v1::{Container, PersistentVolumeClaimVolumeSource, PodSpec, PodTemplateSpec, Volume, VolumeMount},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use sealane_crd::BackupJob;

/// Mount path of the volume for the backups.
const BACKUPS: &str = "/var/lib/sealane/backups";
/// How many more pods a Job starts after its first has failed.
const RETRIES: i32 = 2;

/// What a Job runs, and as whom.
pub(super) struct JobCommand {
    /// The name of the component and of the container.
    pub(super) part: &'static str,
    pub(super) service_account: String,
    /// The Secret with the workload identity.
    pub(super) identity: String,
    pub(super) args: Vec<String>,
    /// The files that `args` refer to.
    pub(super) files: Files,
    pub(super) timeout_seconds: u32,
}

/// Returns the location of the backups as `sealane` takes it, with a final slash.
pub(super) fn directory(job: &BackupJob) -> String {
    let url = job.s3.as_ref().map(|s3| s3.url.trim_end_matches('/'));
    format!("{}/", url.unwrap_or(BACKUPS))
}

pub(super) fn spec(i: &BuildInput<'_>, job: &BackupJob, command: JobCommand) -> JobSpec {
    let mut pod_labels = job.pod_labels.clone();
    pod_labels.extend(labels(i.cluster.names(), command.part));
    JobSpec {
        backoff_limit: Some(RETRIES),
        active_deadline_seconds: Some(command.timeout_seconds.into()),
        template: PodTemplateSpec {
            metadata: Some(ObjectMeta {
                labels: Some(pod_labels),
                annotations: (!job.pod_annotations.is_empty()).then(|| job.pod_annotations.clone()),
                ..ObjectMeta::default()
            }),
            spec: Some(pod_spec(i, job, command)),
        },
        ..JobSpec::default()
    }
}

fn pod_spec(i: &BuildInput<'_>, job: &BackupJob, mut command: JobCommand) -> PodSpec {
    let pull_secrets = i.cluster.spec().image_pull_secrets.iter();
    let mut container = container(i, job, &command);
    let mut volumes = vec![secret_volume("identity", command.identity)];
    if let Some(claim) = &job.claim_name {
        volumes.push(Volume {
            name: "backups".to_owned(),
            persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
                claim_name: claim.clone(),
                read_only: None,
            }),
            ..Volume::default()
        });
        let mounts = container.volume_mounts.get_or_insert_default();
        mounts.push(VolumeMount { read_only: (command.part == RESTORE).then_some(true), ..mount("backups", BACKUPS) });
    }
    if let Some(location) = &job.s3 {
        s3::configure(location, &mut container, &mut volumes, &mut command.files);
    }
    let mut pod = PodSpec {
        service_account_name: Some(command.service_account),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        // A failed pod stays, with the cause in its status.
        restart_policy: Some("Never".to_owned()),
        security_context: Some(pod_security()),
        image_pull_secrets: some(&pull_secrets.map(Into::into).collect::<Vec<_>>()),
        node_selector: (!job.node_selector.is_empty()).then(|| job.node_selector.clone()),
        tolerations: some(&job.tolerations),
        containers: vec![container],
        volumes: Some(volumes),
        ..PodSpec::default()
    };
    command.files.mount(&mut pod);
    template::apply(i.cluster, job.pod_template.as_ref(), &mut pod);
    pod
}

fn container(i: &BuildInput<'_>, job: &BackupJob, command: &JobCommand) -> Container {
    let n = i.cluster.names();
    Container {
        name: command.part.to_owned(),
        // Like the relay nodes, this client is upgraded after the control plane.
        image: Some(i.relay_image.to_owned()),
        image_pull_policy: Some(i.cluster.spec().image_pull_policy.as_str().to_owned()),
        command: Some(vec![config::ADMIN_PROGRAM.to_owned()]),
        args: Some(command.args.clone()),
        env: Some(vec![
            variable("SEALANE_CONTROL", n.control_client_address()),
            variable("SEALANE_CERT", format!("{}/tls.crt", config::IDENTITY)),
            variable("SEALANE_KEY", format!("{}/tls.key", config::IDENTITY)),
            variable("SEALANE_CA", format!("{}/ca.crt", config::IDENTITY)),
        ]),
        resources: Some(job.resources.clone()),
        security_context: Some(container_security()),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(vec![read_only("identity", config::IDENTITY)]),
        ..Container::default()
    }
}
