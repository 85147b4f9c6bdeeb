//! Runs the Job of `spec.restore` as `sealane_plan::restore` decides, and withdraws its identity.
//!
//! Only the Job reads the backup, its passphrase and the credentials for S3. A cluster without a
//! restore makes no request here.
use crate::{
    apply::ignore_missing,
    certificates,
    context::Context,
    events::CONTROLLER,
    failure::Failure,
    observe::{self, Observation},
};
use k8s_openapi::{api::batch::v1::Job, jiff::Timestamp};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, PostParams, Preconditions},
};
use sealane_plan::{
    Plan, ValidCluster,
    certs::CertState,
    names,
    plan::Quorum,
    restore::{self, JobAction, RestoreInput, RestoreProgress, VolumeContents},
};
use sealane_wire::v1::restore_record::State;

/// Takes the restore's next step, and returns its progress. `wanted` is the Job that the spec asks
/// for. Call this after the cluster's objects have been applied.
pub(crate) async fn advance(
    context: &Context,
    valid: &ValidCluster,
    seen: &Observation,
    plan: &Plan,
    certs: &CertState,
    wanted: Option<&Job>,
) -> Result<Option<RestoreProgress>, Failure> {
    if valid.spec().restore.is_none() && valid.restore_phase().is_none() {
        return Ok(None);
    }
    let n = valid.names();
    if valid.active_restore().is_none() {
        certificates::withdraw_privileged(context, valid, &n.restore(), &n.restore_identity()).await?;
    }
    let runs = observe::jobs(context, n, names::RESTORE).await?;
    let is_settled = plan.quorum == Quorum::Healthy && plan.step.is_none() && plan.waiting.is_none();
    let replies = seen.replies.as_ref().filter(|_| plan.quorum.accepts_mail());
    let (progress, action) = restore::decide(&RestoreInput {
        cluster: valid,
        has_relays: seen.observed.relays.is_some(),
        contents: match replies.map(|r| (r.restore_state, r.policy_revision)) {
            None => VolumeContents::Unknown,
            Some((State::Unspecified, 0)) => VolumeContents::Empty,
            Some((State::Restoring, _)) => VolumeContents::PartlyRestored,
            Some(_) => VolumeContents::InUse,
        },
        can_start: is_settled && !matches!(certs, CertState::Missing(_)),
        wanted,
        runs: &runs,
        now: Timestamp::now(),
    });
    if let Some(action) = action {
        perform(&Api::namespaced(context.client.clone(), n.namespace()), action).await?;
    }
    Ok(progress)
}

async fn perform(api: &Api<Job>, action: JobAction<'_>) -> Result<(), Failure> {
    match action {
        JobAction::Create(job) => {
            let post = PostParams { field_manager: Some(CONTROLLER.to_owned()), ..PostParams::default() };
            let created = api.create(&post, job).await.map(drop);
            created.map_err(Failure::api(format!("create Job {}", job.name_any())))
        }
        JobAction::Delete(job) => {
            let name = job.name_any();
            let this_one =
                DeleteParams::foreground().preconditions(Preconditions { uid: job.uid(), resource_version: None });
            let deleted = ignore_missing(api.delete(&name, &this_one).await);
            deleted.map_err(Failure::api(format!("delete Job {name}")))
        }
    }
}
