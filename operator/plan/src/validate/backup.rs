//! Validates `spec.backup`. The API server checks the schedule and its time zone when the CronJob
//! is applied.
use super::{Errors, object_name, pod_template, resources};
use crate::file_reference::FileReference;
use sealane_crd::Backup;
use serde_json::json;

/// Minimum memory of a backup pod, in bytes. Deriving the key alone takes 256 MiB.
const MIN_MEMORY: u64 = 384 << 20;

pub(super) fn check(e: &mut Errors, b: &Backup) {
    object_name(e, "backup.claimName", &b.claim_name);
    if let Err(why) = FileReference::parse(&json!({ "secretKeyRef": b.passphrase_secret_ref })) {
        e.check(false, "backup.passphraseSecretRef", why);
    }
    e.check(b.keep >= 1, "backup.keep", "must be at least 1");
    if let Some(limit) = resources(e, "backup", &b.resources) {
        e.check(
            limit >= MIN_MEMORY,
            "backup.resources.limits.memory",
            format!("needs at least {}Mi", MIN_MEMORY >> 20),
        );
    }
    pod_template::check(e, &pod_template::BACKUP, b.pod_template.as_ref());
}
