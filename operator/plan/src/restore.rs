//! Decides the course of the restore that `spec.restore` declares.
//!
//! ```text
//!   Pending ── the volumes are empty, or partly restored ──► Restoring ── the Job succeeds ──► Completed
//!      └────── the cluster is in use ──► Skipped ◄── spec.restore is removed ──┘
//! ```
//!
//! A phase takes effect only after it has been stored in the status, so a crash never leaves a Job,
//! an identity or a relay node that the next pass does not expect. `sealane restore` resumes and is
//! idempotent, so its Job may be deleted or replaced at any time.
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::{
    Plan, ValidCluster,
    conditions::{DesiredCondition, wanted},
    jobs::{JobRuns, outcome},
    observed::is_owned_by,
    plan::{Problem, Waiting},
};
use k8s_openapi::{api::batch::v1::Job, apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};
use kube::ResourceExt;
use sealane_crd::{
    RestorePhase::{self, Completed, Pending, Restoring, Skipped},
    condition, reason,
};

/// The annotation of the Job with a digest of its spec.
pub(crate) const SPEC_ANNOTATION: &str = "sealane.io/spec";

/// What the control plane's volumes hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VolumeContents {
    /// The control plane has no quorum to say so.
    Unknown,
    /// The cluster has never had a policy, and thus no mail.
    Empty,
    /// A restore has begun, and has not ended.
    PartlyRestored,
    /// The cluster has a policy, or an earlier restore has ended.
    InUse,
}

/// The input of [`decide`].
#[derive(Debug, Clone, Copy)]
pub struct RestoreInput<'a> {
    /// The validated RelayCluster, with the stored phase.
    pub cluster: &'a ValidCluster,
    /// Whether the relay nodes' Deployment exists.
    pub has_relays: bool,
    /// What the control plane reports.
    pub contents: VolumeContents,
    /// Whether the control plane is healthy and settled, and all identities are issued.
    pub can_start: bool,
    /// The result of [`restore_job`](crate::build::restore_job).
    pub wanted: Option<&'a Job>,
    /// The restore's Job and its pods.
    pub runs: &'a JobRuns,
    /// The current time.
    pub now: Timestamp,
}

/// A change to the restore's Job.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum JobAction<'a> {
    /// Create this Job.
    Create(&'a Job),
    /// Delete this Job in the foreground, so that it exists for as long as one of its pods does.
    Delete(&'a Job),
}

/// The state of a restore, for the status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreProgress {
    /// The phase to store.
    pub phase: RestorePhase,
    /// The condition Restored.
    pub condition: DesiredCondition,
}

impl RestoreProgress {
    fn new(phase: RestorePhase, reason: &'static str, message: impl Into<String>) -> Self {
        let is_restored = Some(phase == Completed);
        Self { phase, condition: wanted(condition::RESTORED, is_restored, reason, message) }
    }

    /// Records in `plan` that the cluster is waiting for this restore, and whether that is stuck.
    pub fn delay(&self, plan: &mut Plan) {
        let DesiredCondition { reason, message, .. } = self.condition.clone();
        plan.waiting.get_or_insert_with(|| Waiting {
            reason: reason::RESTORING,
            message: match self.phase {
                Completed => {
                    "the backup has been restored, and the relay nodes start once the RelayPolicies are applied"
                        .to_owned()
                }
                _ => message.clone(),
            },
        });
        if [reason::RESTORE_FAILED, reason::PODS_STUCK].contains(&reason) {
            plan.problems.insert(0, Problem { reason, message });
        }
    }
}

/// Whether the RelayPolicies must wait for a restore. A cluster that has relay nodes never waits, so
/// `spec.restore` cannot interrupt its mail.
pub fn blocks_policies(cluster: &ValidCluster, has_relays: bool) -> bool {
    !has_relays
        && match cluster.restore_phase() {
            None => cluster.spec().restore.is_some(),
            Some(Pending | Restoring) => true,
            Some(Completed | Skipped) => false,
        }
}

/// Whether the policy comes from a backup, or is about to, and no relay node has used it yet.
pub fn has_backups_policy(cluster: &ValidCluster, has_relays: bool) -> bool {
    let is_restored = cluster.restore_phase() == Some(Completed);
    blocks_policies(cluster, has_relays) || (is_restored && !has_relays)
}

/// Whether the relay nodes, the console and scheduled backups must wait for a restore. They also wait
/// until the RelayPolicies have replaced the backup's policy, which may allow a submitter who has
/// been removed since. `stored` are the conditions in the status.
pub fn blocks_clients(cluster: &ValidCluster, has_relays: bool, stored: &[Condition]) -> bool {
    let is_unsynced = |c: &Condition| c.type_ == condition::POLICY_SYNCED && c.status == "False";
    match cluster.restore_phase() {
        Some(Completed) => !has_relays && stored.iter().any(is_unsynced),
        _ => blocks_policies(cluster, has_relays),
    }
}

/// Returns the progress to store, and the change to the Job. There is no progress once the restore
/// has ended and is gone from the spec.
pub fn decide<'a>(i: &RestoreInput<'a>) -> (Option<RestoreProgress>, Option<JobAction<'a>>) {
    // The Job of a deleted RelayCluster of the same name says nothing about these volumes.
    let is_ours = |job: &&Job| is_owned_by(*job, Some(i.cluster.uid()));
    let job = i.runs.jobs.iter().find(is_ours);
    let has_succeeded = job.is_some_and(|job| outcome(job, "Complete").is_some());
    let is_declared = i.cluster.spec().restore.is_some();
    let delete = job.map(JobAction::Delete);
    let (progress, action) = match i.cluster.restore_phase().unwrap_or(Pending) {
        Completed if !i.has_relays => (completed(), None),
        Completed | Skipped if !is_declared => return (None, delete),
        Completed => (completed(), None),
        Skipped => (skipped(), None),
        Restoring if has_succeeded => (completed(), None),
        phase if !is_declared => (cancel(i, phase, job), delete),
        Pending => (begin(i), None),
        Restoring => run(i, job),
    };
    (Some(progress), action)
}

fn completed() -> RestoreProgress {
    RestoreProgress::new(Completed, reason::READY, "the backup has been restored")
}

fn skipped() -> RestoreProgress {
    let message = "spec.restore is ignored, because the cluster was already in use. \
                   A backup is restored only into a new RelayCluster with empty volumes";
    RestoreProgress::new(Skipped, reason::NOT_EMPTY, message)
}

fn awaiting_control_plane(phase: RestorePhase) -> RestoreProgress {
    let message = "the restore is waiting for the control plane and the certificates";
    RestoreProgress::new(phase, reason::RESTORING, message)
}

fn begin(i: &RestoreInput<'_>) -> RestoreProgress {
    match (i.has_relays, i.contents) {
        (true, _) | (_, VolumeContents::InUse) => skipped(),
        (_, VolumeContents::Unknown) => awaiting_control_plane(Pending),
        (_, VolumeContents::Empty | VolumeContents::PartlyRestored) => awaiting_control_plane(Restoring),
    }
}

fn run<'a>(i: &RestoreInput<'a>, job: Option<&'a Job>) -> (RestoreProgress, Option<JobAction<'a>>) {
    let name = i.cluster.names().restore();
    let progress = |reason, message: String| RestoreProgress::new(Restoring, reason, message);
    let running = progress(reason::RESTORING, format!("Job {name} is restoring the backup"));
    let Some(job) = job else {
        return if i.can_start {
            (running, i.wanted.map(JobAction::Create))
        } else {
            (awaiting_control_plane(Restoring), None)
        };
    };
    let digest = |job: &'a Job| job.annotations().get(SPEC_ANNOTATION);
    if job.metadata.deletion_timestamp.is_some() || digest(job) != i.wanted.and_then(digest) {
        let replacing = progress(reason::RESTORING, format!("Job {name} is being replaced"));
        return (replacing, Some(JobAction::Delete(job)));
    }
    if let Some(failed) = outcome(job, "Failed") {
        let cause = i.runs.cause(job, failed, "restore");
        let message = format!("Job {name} failed: {cause}. To try again, correct spec.restore, or delete the Job");
        return (progress(reason::RESTORE_FAILED, message), None);
    }
    let stuck = i.runs.stuck(job, i.now);
    (stuck.map_or(running, |why| progress(reason::PODS_STUCK, why)), None)
}

/// Ends a restore that was removed from the spec, unless it has written a part of the backup.
fn cancel(i: &RestoreInput<'_>, phase: RestorePhase, job: Option<&Job>) -> RestoreProgress {
    let cancelling = |phase| RestoreProgress::new(phase, reason::RESTORING, "the restore is being cancelled");
    match (job, i.contents) {
        (Some(_), _) | (None, VolumeContents::Unknown) => cancelling(phase),
        // `contents` was read before the Job was seen to be gone, so it is read once more.
        (None, _) if phase == Restoring => cancelling(Pending),
        (None, VolumeContents::Empty | VolumeContents::InUse) => cancelling(Skipped),
        (None, VolumeContents::PartlyRestored) => {
            let message = "spec.restore was removed, but the backup is only partly restored. \
                           Put spec.restore back to continue, or delete the RelayCluster and its volumes";
            RestoreProgress::new(phase, reason::RESTORE_FAILED, message)
        }
    }
}
