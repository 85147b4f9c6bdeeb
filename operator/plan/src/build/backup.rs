//! The CronJob that makes backups.
use super::{
    BuildInput,
    backup_job::{self, JobCommand},
    files::Files,
    labels, meta,
};
use crate::names::BACKUP;
use k8s_openapi::{
    api::batch::v1::{CronJob, CronJobSpec, JobTemplateSpec},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use sealane_crd::Backup;

/// How many characters of the RelayCluster's uid the files' names have.
const UID_CHARS: usize = 8;

pub(super) fn cron_job(i: &BuildInput<'_>, b: &Backup) -> CronJob {
    let n = i.cluster.names();
    // The retention deletes only within a series. The uid keeps this series apart from those of other
    // clusters at the same location, including the one that this cluster was restored from.
    let uid: String = i.cluster.uid().chars().take(UID_CHARS).collect();
    let mut files = Files::default();
    let passphrase = &b.passphrase_secret_ref;
    let passphrase = files.add_secret(&passphrase.name, &passphrase.key);
    let command = JobCommand {
        part: BACKUP,
        service_account: n.backup(),
        identity: n.backup_identity(),
        args: vec![
            "backup".to_owned(),
            "rotate".to_owned(),
            format!("--dir={}", backup_job::directory(&b.job)),
            format!("--name={}-{uid}", n.cluster()),
            format!("--keep={}", b.keep),
            format!("--passphrase-file={passphrase}"),
        ],
        files,
        timeout_seconds: b.timeout_seconds,
    };
    let job = backup_job::spec(i, &b.job, command);
    CronJob {
        metadata: meta(i.cluster, n.backup(), BACKUP),
        spec: Some(CronJobSpec {
            schedule: b.schedule.trim().to_owned(),
            time_zone: Some(b.time_zone.clone()),
            suspend: Some(b.suspend),
            concurrency_policy: Some("Forbid".to_owned()),
            job_template: JobTemplateSpec {
                // The operator finds the Jobs by these labels, also those started by hand.
                metadata: Some(ObjectMeta { labels: Some(labels(n, BACKUP)), ..ObjectMeta::default() }),
                spec: Some(job),
            },
            ..CronJobSpec::default()
        }),
        status: None,
    }
}
