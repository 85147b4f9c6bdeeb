//! The finalizer, which shuts a deleted RelayCluster down in order. The relay nodes stop first,
//! while the control plane can still take back their leases. Kubernetes then deletes the rest
//! through owner references. The volumes, their key and the CA are kept (docs/kubernetes.md).
use crate::{
    apply::ignore_missing, context::Context, events::CONTROLLER, failure::Failure,
    metrics::Outcome, observe, policies,
};
use k8s_openapi::{
    api::{apps::v1::Deployment, autoscaling::v2::HorizontalPodAutoscaler, core::v1::Pod},
    jiff::Timestamp,
};
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, Patch, PatchParams},
    runtime::controller::Action,
};
use sealane_crd::{FINALIZER, RelayCluster, condition};
use sealane_plan::{Names, names};
use serde_json::json;
use std::time::Duration;

/// The polling interval while relay nodes drain.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Seconds past its grace period after which a pod is no longer waited for, because its machine is
/// probably gone.
const MAX_OVERRUN_SECS: i64 = 60;

/// Adds the finalizer if it is missing, and returns the updated resource.
pub(crate) async fn add_finalizer(
    api: &Api<RelayCluster>,
    cluster: RelayCluster,
) -> Result<RelayCluster, Failure> {
    if cluster.finalizers().iter().any(|f| f == FINALIZER) {
        return Ok(cluster);
    }
    let mut finalizers = cluster.finalizers().to_vec();
    finalizers.push(FINALIZER.to_owned());
    write(api, &cluster, &finalizers).await
}

/// Writes the list of finalizers. The resource version is a precondition, so that other
/// controllers' finalizers are not lost.
async fn write(
    api: &Api<RelayCluster>,
    cluster: &RelayCluster,
    finalizers: &[String],
) -> Result<RelayCluster, Failure> {
    let patch = json!({ "metadata": {
        "resourceVersion": cluster.resource_version(),
        "finalizers": finalizers,
    } });
    let ours = PatchParams {
        field_manager: Some(CONTROLLER.to_owned()),
        ..PatchParams::default()
    };
    let written = api
        .patch(&cluster.name_any(), &ours, &Patch::Merge(&patch))
        .await;
    written.map_err(Failure::api("write the finalizer"))
}

/// Runs a reconciliation pass for a RelayCluster that is being deleted.
pub(crate) async fn finalize(
    context: &Context,
    api: &Api<RelayCluster>,
    cluster: &RelayCluster,
) -> Result<(Outcome, Action), Failure> {
    if !cluster.finalizers().iter().any(|f| f == FINALIZER) {
        return Ok((Outcome::Settled, Action::await_change()));
    }
    let namespace = cluster.namespace().unwrap_or_default();
    let names = Names::new(&namespace, &cluster.name_any());
    let left = drain(context, &names).await?;
    if left > 0 {
        let note = format!("{left} relay nodes finish their sessions and deliveries first");
        context
            .events
            .waits(cluster, "Delete", "Draining", note)
            .await;
        return Ok((Outcome::Moving, Action::requeue(DRAIN_POLL_INTERVAL)));
    }
    match policies::of_cluster(context, &namespace, &cluster.name_any()).await {
        Ok(all) => {
            for p in all {
                policies::mark_orphaned(context, &p).await?;
            }
        }
        // Do not block the deletion on this. The readable RelayPolicies get their status on their
        // own next pass.
        Err(e @ Failure::Unreadable { .. }) => tracing::warn!(error = %e, "a RelayPolicy is left"),
        Err(e) => return Err(e),
    }
    let kept = format!(
        "the volumes of the control plane, their key and the Secret {} stay: a RelayCluster of the same name takes them over with the queue. Delete them if the queue is not needed",
        names.ca()
    );
    context
        .events
        .completed(cluster, "Delete", "Deleted", kept)
        .await;
    let others: Vec<String> = cluster
        .finalizers()
        .iter()
        .filter(|f| *f != FINALIZER)
        .cloned()
        .collect();
    match write(api, cluster, &others).await {
        Ok(_) => {}
        Err(Failure::Api {
            cause: kube::Error::Api(s),
            ..
        }) if s.is_not_found() => {}
        Err(e) => return Err(e),
    }
    context.events.forget(cluster);
    let all = [
        condition::AVAILABLE,
        condition::PROGRESSING,
        condition::DEGRADED,
        condition::QUORUM_HEALTHY,
        condition::BACKUP_SUCCEEDED,
        condition::ZONE_REDUNDANT,
        condition::CERTIFICATES_READY,
        condition::POLICY_SYNCED,
    ];
    context.metrics.forget(&namespace, names.cluster(), &all);
    Ok((Outcome::Settled, Action::await_change()))
}

/// Deletes the relay nodes' Deployment and autoscaler, and returns the number of pods that are
/// still draining.
async fn drain(context: &Context, names: &Names) -> Result<usize, Failure> {
    let relay = names.relay();
    let scalers: Api<HorizontalPodAutoscaler> =
        Api::namespaced(context.client.clone(), names.namespace());
    ignore_missing(scalers.delete(&relay, &DeleteParams::background()).await).map_err(
        Failure::api(format!("delete HorizontalPodAutoscaler {relay}")),
    )?;
    let deployments: Api<Deployment> = Api::namespaced(context.client.clone(), names.namespace());
    ignore_missing(
        deployments
            .delete(&relay, &DeleteParams::background())
            .await,
    )
    .map_err(Failure::api(format!("delete Deployment {relay}")))?;
    let pods: Vec<Pod> =
        observe::list(context, names, names::RELAY, "list pods of relay nodes").await?;
    let now = Timestamp::now().as_second();
    Ok(pods.iter().filter(|p| !is_late(p, now)).count())
}

/// Whether a pod has overrun its grace period by more than `MAX_OVERRUN_SECS`. Its deletion
/// timestamp marks the end of that period.
fn is_late(pod: &Pod, now: i64) -> bool {
    let end = pod.meta().deletion_timestamp.as_ref();
    end.is_some_and(|end| now - end.0.as_second() > MAX_OVERRUN_SECS)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_relay_node_has_its_grace_period_however_long_ago_the_cluster_was_deleted() {
        let pod = |end: serde_json::Value| -> Pod {
            serde_json::from_value(json!({ "metadata": { "deletionTimestamp": end } })).unwrap()
        };
        let now = "2026-12-17T10:00:00Z".parse::<Timestamp>().unwrap();
        for (end, late) in [
            (json!(null), false),
            (json!("2026-12-17T10:03:00Z"), false),
            (json!("2026-12-17T09:59:30Z"), false),
            (json!("2026-12-17T09:58:00Z"), true),
        ] {
            assert_eq!(is_late(&pod(end.clone()), now.as_second()), late, "{end}");
        }
    }
}
