//! The status of scheduled backups, derived from their Jobs and pods.
//!
//! Kubernetes keeps only the last few Jobs, so the previous status supplies what they no longer
//! show.
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::conditions::DesiredCondition;
use k8s_openapi::{
    api::{
        batch::v1::{Job, JobCondition},
        core::v1::Pod,
    },
    jiff::{SignedDuration, Timestamp},
};
use kube::ResourceExt;
use sealane_crd::{BackupStatus, condition, reason};

/// How long a Job may be without a running pod before it counts as stuck. Attaching a volume or
/// adding a machine normally takes less.
const STUCK_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);
/// Maximum length of a cause, in characters.
const MAX_CAUSE_CHARS: usize = 1000;

/// The Jobs and pods that have the backups' labels.
#[derive(Debug, Clone, Default)]
pub struct BackupRuns {
    /// The Jobs, whether the CronJob or a person started them.
    pub jobs: Vec<Job>,
    /// The pods of those Jobs.
    pub pods: Vec<Pod>,
}

impl BackupRuns {
    /// Returns `old`, updated with the Jobs that have finished since.
    pub fn status(&self, old: &BackupStatus) -> BackupStatus {
        let mut new = old.clone();
        for job in &self.jobs {
            let completed = outcome(job, "Complete").and_then(|c| c.last_transition_time.clone());
            new.last_success_time = new.last_success_time.max(completed);
            if let Some(failed) = outcome(job, "Failed")
                && failed.last_transition_time > new.last_failure_time
            {
                new.last_failure_time = failed.last_transition_time.clone();
                let cause = self.cause(job, failed);
                new.last_failure = Some(format!("Job {}: {cause}", job.name_any()));
            }
        }
        new
    }

    /// Returns the condition BackupSucceeded. `status` is the result of [`Self::status`].
    pub fn condition(&self, status: &BackupStatus, now: Timestamp) -> DesiredCondition {
        let success = match &status.last_success_time {
            Some(at) => format!("the last successful backup finished at {}", at.0),
            None => "no backup has succeeded yet".to_owned(),
        };
        let is_latest = status.last_failure_time >= status.last_success_time;
        let failure = status.last_failure.as_ref().filter(|_| is_latest);
        let stuck = self.jobs.iter().find_map(|job| self.stuck(job, now));
        let (is, reason, message) = match (stuck, failure) {
            (Some(why), _) => (Some(false), reason::PODS_STUCK, format!("{why}; {success}")),
            (None, Some(why)) => (
                Some(false),
                reason::BACKUP_FAILED,
                format!("{why}; {success}"),
            ),
            (None, None) if status.last_success_time.is_some() => {
                (Some(true), reason::READY, success)
            }
            (None, None) => (None, reason::NO_BACKUP_YET, success),
        };
        DesiredCondition {
            type_: condition::BACKUP_SUCCEEDED,
            status: is,
            reason,
            message,
        }
    }

    fn newest_pod(&self, job: &Job) -> Option<&Pod> {
        let uid = job.metadata.uid.as_ref();
        let is_its = |pod: &&Pod| pod.owner_references().iter().any(|o| Some(&o.uid) == uid);
        let pods = self.pods.iter().filter(is_its);
        pods.max_by_key(|pod| &pod.metadata.creation_timestamp)
    }

    /// Returns why a Job failed: the error of its last pod, or else what the Job itself reports.
    fn cause(&self, job: &Job, failed: &JobCondition) -> String {
        if failed.reason.as_deref() == Some("DeadlineExceeded") {
            return "it did not finish within backup.timeoutSeconds. If it never started, check that the volume and the passphrase's Secret exist".to_owned();
        }
        let own = self.newest_pod(job).and_then(error_of);
        let cause = own.or_else(|| failed.message.clone()).unwrap_or_default();
        cause.chars().take(MAX_CAUSE_CHARS).collect()
    }

    /// Returns why an unfinished Job has been without a running pod for too long, if it has.
    fn stuck(&self, job: &Job, now: Timestamp) -> Option<String> {
        let pod = self.newest_pod(job);
        let newest = pod.map_or(&job.metadata, |pod| &pod.metadata);
        let age = now.duration_since(newest.creation_timestamp.as_ref()?.0);
        let end = outcome(job, "Complete").or(outcome(job, "Failed"));
        if end.is_some() || age < STUCK_TIMEOUT {
            return None;
        }
        let Some(pod) = pod else {
            return Some(format!(
                "Job {} has no pod: its events say why",
                job.name_any()
            ));
        };
        let status = pod
            .status
            .as_ref()
            .filter(|s| s.phase.as_deref() == Some("Pending"))?;
        let mut conditions = status.conditions.iter().flatten();
        let unscheduled = conditions.find(|c| c.type_ == "PodScheduled" && c.status == "False");
        let why = unscheduled.and_then(|c| c.message.as_deref());
        let why = why.unwrap_or("its events say why");
        Some(format!("pod {} does not start: {why}", pod.name_any()))
    }
}

/// Returns a Job's condition of this type, if it is true.
fn outcome<'a>(job: &'a Job, type_: &str) -> Option<&'a JobCondition> {
    let mut conditions = job.status.as_ref()?.conditions.iter().flatten();
    conditions.find(|c| c.type_ == type_ && c.status == "True")
}

/// Returns why a pod failed: its eviction, the last output of its container, or a reason such as
/// OOMKilled.
fn error_of(pod: &Pod) -> Option<String> {
    let status = pod.status.as_ref()?;
    if status.message.is_some() {
        return status.message.clone();
    }
    let lists = [&status.container_statuses, &status.init_container_statuses];
    let containers = lists.into_iter().flatten().flatten();
    let mut ended = containers.filter_map(|c| c.state.as_ref()?.terminated.as_ref());
    let end = ended.find(|end| end.exit_code != 0)?;
    let reason = end.reason.as_deref().unwrap_or("Error");
    Some(match end.message.as_deref().map(str::trim) {
        Some(output) if !output.is_empty() => output.to_owned(),
        _ => format!("{reason}, exit code {}", end.exit_code),
    })
}
