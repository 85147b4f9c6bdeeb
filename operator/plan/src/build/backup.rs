//! The CronJob that makes backups.
use super::{
    BuildInput, config,
    files::Files,
    labels, meta,
    pod::{container_security, mount, pod_security, read_only, secret_volume, some},
    template,
};
use crate::{file_reference::FileReference, names::BACKUP};
use k8s_openapi::{
    api::{
        batch::v1::{CronJob, CronJobSpec, JobSpec, JobTemplateSpec},
        core::v1::{
            Container, EnvVar, PersistentVolumeClaimVolumeSource, PodSpec, PodTemplateSpec, Volume,
        },
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use sealane_crd::Backup;

/// Mount path of the volume for the backups.
const BACKUPS: &str = "/var/lib/sealane/backups";
/// How many more pods a Job starts after its first has failed.
const RETRIES: i32 = 2;
/// How many characters of the RelayCluster's uid the files' names have.
const UID_CHARS: usize = 8;

pub(super) fn cron_job(i: &BuildInput<'_>, b: &Backup) -> CronJob {
    let n = i.cluster.names();
    let mut pod_labels = b.pod_labels.clone();
    pod_labels.extend(labels(n, BACKUP));
    let job = JobSpec {
        backoff_limit: Some(RETRIES),
        active_deadline_seconds: Some(b.timeout_seconds.into()),
        template: PodTemplateSpec {
            metadata: Some(ObjectMeta {
                labels: Some(pod_labels),
                annotations: (!b.pod_annotations.is_empty()).then(|| b.pod_annotations.clone()),
                ..ObjectMeta::default()
            }),
            spec: Some(pod_spec(i, b)),
        },
        ..JobSpec::default()
    };
    CronJob {
        metadata: meta(i.cluster, n.backup(), BACKUP),
        spec: Some(CronJobSpec {
            schedule: b.schedule.trim().to_owned(),
            time_zone: Some(b.time_zone.clone()),
            suspend: Some(b.suspend),
            concurrency_policy: Some("Forbid".to_owned()),
            job_template: JobTemplateSpec {
                // The operator finds the Jobs by these labels, also those started by hand.
                metadata: Some(ObjectMeta {
                    labels: Some(labels(n, BACKUP)),
                    ..ObjectMeta::default()
                }),
                spec: Some(job),
            },
            ..CronJobSpec::default()
        }),
        status: None,
    }
}

fn pod_spec(i: &BuildInput<'_>, b: &Backup) -> PodSpec {
    let n = i.cluster.names();
    let pull_secrets = i.cluster.spec().image_pull_secrets.iter();
    let mut files = Files::default();
    let passphrase = files.add(FileReference::SecretKeyRef {
        name: b.passphrase_secret_ref.name.clone(),
        key: b.passphrase_secret_ref.key.clone(),
    });
    let backups = Volume {
        name: "backups".to_owned(),
        persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
            claim_name: b.claim_name.clone(),
            read_only: None,
        }),
        ..Volume::default()
    };
    let mut pod = PodSpec {
        service_account_name: Some(n.backup()),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        // A failed pod stays, with the cause in its status.
        restart_policy: Some("Never".to_owned()),
        security_context: Some(pod_security()),
        image_pull_secrets: some(&pull_secrets.map(Into::into).collect::<Vec<_>>()),
        node_selector: (!b.node_selector.is_empty()).then(|| b.node_selector.clone()),
        tolerations: some(&b.tolerations),
        containers: vec![container(i, b, &passphrase)],
        volumes: Some(vec![
            secret_volume("identity", n.backup_identity()),
            backups,
        ]),
        ..PodSpec::default()
    };
    files.mount(&mut pod);
    template::apply(i.cluster, b.pod_template.as_ref(), &mut pod);
    pod
}

fn container(i: &BuildInput<'_>, b: &Backup, passphrase_file: &str) -> Container {
    let n = i.cluster.names();
    // A RelayCluster that is created again starts empty. Under the same series name, its backups
    // would replace those that it is to be restored from.
    let uid: String = i.cluster.uid().chars().take(UID_CHARS).collect();
    let variable = |name: &str, value: String| EnvVar {
        name: name.to_owned(),
        value: Some(value),
        value_from: None,
    };
    Container {
        name: BACKUP.to_owned(),
        // Like the relay nodes, this client is upgraded after the control plane.
        image: Some(i.relay_image.to_owned()),
        image_pull_policy: Some(i.cluster.spec().image_pull_policy.as_str().to_owned()),
        command: Some(vec![config::ADMIN_PROGRAM.to_owned()]),
        args: Some(vec![
            "backup".to_owned(),
            "rotate".to_owned(),
            format!("--dir={BACKUPS}/"),
            format!("--name={}-{uid}", n.cluster()),
            format!("--keep={}", b.keep),
            format!("--passphrase-file={passphrase_file}"),
        ]),
        env: Some(vec![
            variable("SEALANE_CONTROL", n.control_client_address()),
            variable("SEALANE_CERT", format!("{}/tls.crt", config::IDENTITY)),
            variable("SEALANE_KEY", format!("{}/tls.key", config::IDENTITY)),
            variable("SEALANE_CA", format!("{}/ca.crt", config::IDENTITY)),
        ]),
        resources: Some(b.resources.clone()),
        security_context: Some(container_security()),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(vec![
            read_only("identity", config::IDENTITY),
            mount("backups", BACKUPS),
        ]),
        ..Container::default()
    }
}
