//! Validates `spec.backup` and `spec.restore`. The API server checks the schedule and its time zone
//! when the CronJob is applied.
use super::{
    Errors, is_plain_https, object_name,
    pod_template::{self, OwnNames},
    resources,
};
use crate::file_reference::FileReference;
use sealane_crd::{Backup, BackupJob, Restore, S3Location, SecretKey};
use serde_json::json;

/// Minimum memory of a backup pod, in bytes. Deriving the key alone takes 256 MiB.
const MIN_MEMORY: u64 = 384 << 20;

pub(super) fn check(e: &mut Errors, b: &Backup) {
    e.check(b.keep >= 1, "backup.keep", "must be at least 1");
    job(e, &pod_template::BACKUP, &b.job, Some(&b.passphrase_secret_ref));
}

pub(super) fn check_restore(e: &mut Errors, r: &Restore) {
    e.check(
        !r.backup.is_empty() && !r.backup.contains('/'),
        "restore.backup",
        "write only the file name, without a directory or URL",
    );
    job(e, &pod_template::RESTORE, &r.job, r.passphrase_secret_ref.as_ref());
}

fn job(e: &mut Errors, own: &OwnNames, job: &BackupJob, passphrase: Option<&SecretKey>) {
    let part = own.part;
    match (&job.claim_name, &job.s3) {
        (Some(claim), None) => object_name(e, &format!("{part}.claimName"), claim),
        (None, Some(location)) => s3(e, &format!("{part}.s3"), location),
        _ => e.check(false, part, "give either claimName or s3"),
    }
    if let Some(passphrase) = passphrase
        && let Err(why) = FileReference::parse(&json!({ "secretKeyRef": passphrase }))
    {
        e.check(false, &format!("{part}.passphraseSecretRef"), why);
    }
    if let Some(limit) = resources(e, part, &job.resources) {
        e.check(
            limit >= MIN_MEMORY,
            &format!("{part}.resources.limits.memory"),
            format!("needs at least {}Mi", MIN_MEMORY >> 20),
        );
    }
    pod_template::check(e, own, job.pod_template.as_ref());
}

fn s3(e: &mut Errors, field: &str, s3: &S3Location) {
    let path = s3.url.trim_end_matches('/').strip_prefix("s3://");
    e.check(
        path.is_some_and(|path| !path.split('/').any(str::is_empty)),
        &format!("{field}.url"),
        "write s3://BUCKET or s3://BUCKET/PREFIX",
    );
    e.check(
        s3.credentials_secret_ref.is_some() != s3.web_identity.is_some(),
        field,
        "give either credentialsSecretRef or webIdentity",
    );
    let sts = s3.web_identity.as_ref().and_then(|w| w.sts_endpoint.as_deref());
    for (name, url) in [("endpoint", s3.endpoint.as_deref()), ("webIdentity.stsEndpoint", sts)] {
        e.check(url.is_none_or(is_plain_https), &format!("{field}.{name}"), "write https://HOST or https://HOST:PORT");
    }
    if let Some(name) = &s3.ca_secret {
        object_name(e, &format!("{field}.caSecret"), name);
    }
}
