//! The status of scheduled backups, derived from their Jobs and pods.
//!
//! Kubernetes keeps only the last few Jobs, so the previous status supplies what they no longer
//! show.
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::{
    conditions::DesiredCondition,
    jobs::{JobRuns, outcome},
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use sealane_crd::{BackupStatus, condition, reason};

impl JobRuns {
    /// Returns `old`, updated with the Jobs that have finished since.
    pub fn backup_status(&self, old: &BackupStatus) -> BackupStatus {
        let mut new = old.clone();
        for job in &self.jobs {
            let completed = outcome(job, "Complete").and_then(|c| c.last_transition_time.clone());
            new.last_success_time = new.last_success_time.max(completed);
            if let Some(failed) = outcome(job, "Failed")
                && failed.last_transition_time > new.last_failure_time
            {
                new.last_failure_time = failed.last_transition_time.clone();
                let cause = self.cause(job, failed, "backup");
                new.last_failure = Some(format!("Job {}: {cause}", job.name_any()));
            }
        }
        new
    }

    /// Returns the condition BackupSucceeded. `status` is the result of [`Self::backup_status`].
    pub fn backup_condition(&self, status: &BackupStatus, now: Timestamp) -> DesiredCondition {
        let success = match &status.last_success_time {
            Some(at) => format!("the last successful backup finished at {}", at.0),
            None => "no backup has succeeded yet".to_owned(),
        };
        let is_latest = status.last_failure_time >= status.last_success_time;
        let failure = status.last_failure.as_ref().filter(|_| is_latest);
        let stuck = self.jobs.iter().find_map(|job| self.stuck(job, now));
        let (is, reason, message) = match (stuck, failure) {
            (Some(why), _) => (Some(false), reason::PODS_STUCK, format!("{why}; {success}")),
            (None, Some(why)) => (Some(false), reason::BACKUP_FAILED, format!("{why}; {success}")),
            (None, None) if status.last_success_time.is_some() => (Some(true), reason::READY, success),
            (None, None) => (None, reason::NO_BACKUP_YET, success),
        };
        DesiredCondition { type_: condition::BACKUP_SUCCEEDED, status: is, reason, message }
    }
}
