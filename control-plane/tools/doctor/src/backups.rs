//! Checks the latest run of `sealane backup`, and the age of the newest backup.
use super::{Finding, ok, relay_health::printable, warn};
use sealane_admin_client::text::{age, date};
use sealane_wire::v1;

const SUBJECT: &str = "backup";

pub(super) fn check(observations: &v1::Observations, settings: &v1::NoticesDocument, now_ms: u64) -> Option<Finding> {
    let newest = observations.newest_backup_ms().map(|at_ms| format!("the last good one is from {}", date(at_ms)));
    let known = newest.as_deref().unwrap_or("none has been made");
    if let Some(failed) = observations.failed_backup() {
        let text =
            format!("the latest run has failed, and {known}\n{}: {:?}", date(failed.at_ms), printable(&failed.failure));
        return Some(warn(SUBJECT, text, "correct the cause, and make a backup"));
    }
    if observations.lacks_recent_backup(settings, now_ms) {
        let text = format!("there is none from the last {}: {known}", age(settings.effective_max_backup_age_ms()));
        return Some(warn(
            SUBJECT,
            text,
            "does its job still run? If it runs less often, set maxBackupAge in Notices/site",
        ));
    }
    newest.map(|text| ok(SUBJECT, text))
}
