//! Explains why the Job of a backup or a restore has failed, or does not start.
use crate::observed::is_owned_by;
use k8s_openapi::{
    api::{
        batch::v1::{Job, JobCondition},
        core::v1::Pod,
    },
    jiff::{SignedDuration, Timestamp},
};
use kube::ResourceExt;

/// How long a Job may be without a running pod before it counts as stuck. Attaching a volume or
/// adding a machine normally takes less.
const STUCK_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);
/// Maximum length of a cause, in characters.
const MAX_CAUSE_CHARS: usize = 1000;

/// The Jobs and pods that have the labels of one component.
#[derive(Debug, Clone, Default)]
pub struct JobRuns {
    /// The Jobs, whoever started them.
    pub jobs: Vec<Job>,
    /// The pods of those Jobs.
    pub pods: Vec<Pod>,
}

impl JobRuns {
    fn newest_pod(&self, job: &Job) -> Option<&Pod> {
        let uid = job.metadata.uid.as_deref();
        let pods = self.pods.iter().filter(|pod| is_owned_by(*pod, uid));
        pods.max_by_key(|pod| &pod.metadata.creation_timestamp)
    }

    /// Returns why a Job failed: the error of its last pod, or else what the Job itself reports.
    /// `field` is the field of the spec that configures it.
    pub(crate) fn cause(&self, job: &Job, failed: &JobCondition, field: &str) -> String {
        if failed.reason.as_deref() == Some("DeadlineExceeded") {
            return format!(
                "it did not finish within {field}.timeoutSeconds. \
                 If it never started, check that its volume and Secrets exist"
            );
        }
        let own = self.newest_pod(job).and_then(error_of);
        let cause = own.or_else(|| failed.message.clone()).unwrap_or_default();
        cause.chars().take(MAX_CAUSE_CHARS).collect()
    }

    /// Returns why an unfinished Job has been without a running pod for too long, if it has.
    pub(crate) fn stuck(&self, job: &Job, now: Timestamp) -> Option<String> {
        let pod = self.newest_pod(job);
        let newest = pod.map_or(&job.metadata, |pod| &pod.metadata);
        let age = now.duration_since(newest.creation_timestamp.as_ref()?.0);
        let end = outcome(job, "Complete").or(outcome(job, "Failed"));
        if end.is_some() || age < STUCK_TIMEOUT {
            return None;
        }
        let Some(pod) = pod else {
            return Some(format!("Job {} has no pod: its events say why", job.name_any()));
        };
        let status = pod.status.as_ref().filter(|s| s.phase.as_deref() == Some("Pending"))?;
        let mut conditions = status.conditions.iter().flatten();
        let unscheduled = conditions.find(|c| c.type_ == "PodScheduled" && c.status == "False");
        let why = unscheduled.and_then(|c| c.message.as_deref());
        let why = why.unwrap_or("its events say why");
        Some(format!("pod {} does not start: {why}", pod.name_any()))
    }
}

/// Returns a Job's condition of this type, if it is true.
pub(crate) fn outcome<'a>(job: &'a Job, type_: &str) -> Option<&'a JobCondition> {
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
