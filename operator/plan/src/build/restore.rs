//! The Job that restores a backup.
use super::{
    BuildInput,
    backup_job::{self, JobCommand},
    files::Files,
    meta,
};
use crate::{certs::workloads_of, names::RESTORE, restore::SPEC_ANNOTATION};
use data_encoding::HEXLOWER;
use k8s_openapi::api::batch::v1::Job;
use sha2::{Digest, Sha256};

/// Builds the restore's Job, if it may run. It is not one of the [`Children`](super::Children) that
/// every pass applies, because a Job's template is immutable.
pub fn job(i: &BuildInput<'_>) -> Option<Job> {
    let n = i.cluster.names();
    let r = i.cluster.active_restore()?;
    let mut files = Files::default();
    let location = backup_job::directory(&r.job) + &r.backup;
    let mut args = vec!["restore".to_owned(), location, "--yes".to_owned()];
    if let Some(passphrase) = &r.passphrase_secret_ref {
        let path = files.add_secret(&passphrase.name, &passphrase.key);
        args.push(format!("--passphrase-file={path}"));
    }
    args.extend(r.hold.iter().map(|reason| format!("--hold={reason}")));
    // The workloads have the same names as in the old cluster, whose revocations must not hit their
    // new certificates. Only the certificates are mounted, without their keys.
    for workload in workloads_of(i.cluster, i.cluster.spec().control_plane.replicas) {
        let path = files.add_secret(&workload.secret, &workload.certificate_key);
        args.push(format!("--except={path}"));
    }
    let command = JobCommand {
        part: RESTORE,
        service_account: n.restore(),
        identity: n.restore_identity(),
        args,
        files,
        timeout_seconds: r.timeout_seconds,
    };
    let spec = backup_job::spec(i, &r.job, command);
    let json = serde_json::to_vec(&spec).expect("objects of the API are JSON");
    let digest = HEXLOWER.encode(&Sha256::digest(json));
    let mut metadata = meta(i.cluster, n.restore(), RESTORE);
    metadata.annotations = Some([(SPEC_ANNOTATION.to_owned(), digest)].into());
    Some(Job { metadata, spec: Some(spec), status: None })
}
