//! Observes scheduled backups, and withdraws their identity when the spec no longer has them.
//!
//! `status.backup` exists for as long as the spec or the CronJob does. A cluster with neither makes
//! no request here, so the operator needs no permission for CronJobs or Jobs until backups are used.
use crate::{certificates, context::Context, failure::Failure, observe};
use k8s_openapi::{api::batch::v1::CronJob, jiff::Timestamp};
use kube::Api;
use sealane_crd::{BackupStatus, RelayCluster, RelayClusterStatus, condition, reason};
use sealane_plan::{Names, ValidCluster, conditions::DesiredCondition, jobs::JobRuns, names};

fn old_status(cluster: &RelayCluster) -> Option<&BackupStatus> {
    cluster.status.as_ref()?.backup.as_ref()
}

/// Whether the cluster has a CronJob, or is to get one.
pub(crate) fn in_use(cluster: &RelayCluster) -> bool {
    cluster.spec.backup.is_some() || old_status(cluster).is_some()
}

/// Sets `backup` and the condition BackupSucceeded in `status`, or removes them. A failed request
/// is reported in the condition, and does not fail the pass.
pub(crate) async fn report(context: &Context, cluster: &RelayCluster, names: &Names, status: &mut RelayClusterStatus) {
    if !in_use(cluster) {
        return;
    }
    let old = old_status(cluster).cloned().unwrap_or_default();
    let (new, wanted) = match runs(context, cluster, names).await {
        Ok(Some(runs)) => {
            let new = runs.backup_status(&old);
            let wanted = runs.backup_condition(&new, Timestamp::now());
            (new, wanted)
        }
        Ok(None) => {
            crate::status::set(context, cluster, status, condition::BACKUP_SUCCEEDED, None);
            return;
        }
        Err(failure) => {
            let unknown = DesiredCondition {
                type_: condition::BACKUP_SUCCEEDED,
                status: None,
                reason: reason::WAITING,
                message: failure.to_string(),
            };
            (old, unknown)
        }
    };
    status.backup = Some(new);
    status.conditions = crate::status::conditions(cluster, &status.conditions, &[wanted]);
}

/// Reads the Jobs and their pods. Returns `None` once backups are gone from the spec and the
/// CronJob is deleted.
async fn runs(context: &Context, cluster: &RelayCluster, names: &Names) -> Result<Option<JobRuns>, Failure> {
    if cluster.spec.backup.is_none() {
        let api: Api<CronJob> = Api::namespaced(context.client.clone(), names.namespace());
        let left = api.get_metadata_opt(&names.backup()).await;
        let left = left.map_err(Failure::api("read the backups' CronJob"))?;
        if left.is_none() {
            return Ok(None);
        }
    }
    observe::jobs(context, names, names::BACKUP).await.map(Some)
}

/// Empties the backups' identity Secret after they were removed from the spec.
pub(crate) async fn withdraw_identity(
    context: &Context,
    cluster: &RelayCluster,
    valid: &ValidCluster,
) -> Result<(), Failure> {
    if cluster.spec.backup.is_some() || !in_use(cluster) {
        return Ok(());
    }
    certificates::withdraw(context, valid, &valid.names().backup_identity()).await
}
