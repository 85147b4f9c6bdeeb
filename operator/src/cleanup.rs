//! The ordered shutdown of a deleted RelayCluster. The relay nodes stop first, while the control
//! plane can still take back their leases. The volumes, their key and the CA are kept.
//!
//! A finalizer would block the deletion of the namespace whenever the operator is gone before it.
//! So the garbage collector keeps the order, as it deletes an object only after all its owners:
//!
//! ```text
//! RelayCluster ─► relay Deployment ─► relay pods ─► anchor ─► StatefulSet, Services, NetworkPolicies
//! ```
//!
//! The anchor is an empty ConfigMap, so that only one object changes when relay pods come and go.
//!
//! The operator adds no finalizer, but honours the one that an older operator or a user has added,
//! with which `kubectl delete` waits for the relay nodes. It gives way to a deleted namespace.
use crate::{
    apply::ignore_missing,
    context::Context,
    controller::{ClusterMeta, Scope},
    events::{self, CONTROLLER},
    failure::Failure,
    metrics::Outcome,
    observe, policies,
};
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, StatefulSet},
        core::v1::{ConfigMap, Pod, Service},
        networking::v1::NetworkPolicy,
    },
    apimachinery::pkg::apis::meta::v1::OwnerReference,
    jiff::Timestamp,
};
use kube::{
    Api, Resource, ResourceExt,
    api::{ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams},
    runtime::controller::Action,
};
use sealane_crd::{FINALIZER, RelayCluster, condition};
use sealane_plan::{Names, names, observed::is_owned_by};
use serde_json::json;
use std::time::Duration;

/// The polling interval while relay nodes drain.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Seconds past its grace period after which a pod is no longer waited for, because its machine is
/// probably gone.
const MAX_OVERRUN_SECS: i64 = 60;
/// The reason of a cluster's last Event.
const DELETED: &str = "Deleted";

/// Updates the owner references that order a shutdown, and removes the finalizer when it is due.
/// A failure does not stop the pass, and the next one tries again.
pub(crate) async fn prepare(context: &Context, cluster: &RelayCluster) {
    const REASON: &str = "ShutdownNotOrdered";
    let prepared = async {
        finalize(context, cluster).await?;
        anchor_control_plane(context, cluster).await
    };
    match Box::pin(prepared).await {
        Ok(()) => context.events.clear_refusal(cluster, REASON),
        Err(failure) => {
            let note = failure.to_string();
            context.events.refused(cluster, "Reconcile", REASON, note).await;
        }
    }
}

/// Makes the relay pods owners of the anchor, and the anchor an owner of what they need to drain.
async fn anchor_control_plane(context: &Context, cluster: &RelayCluster) -> Result<(), Failure> {
    let names = names_of(cluster);
    let mut owners = relay_pods(context, &names).await?;
    if owners.is_empty() {
        return Ok(());
    }
    // After `--cascade=orphan`, the control plane must survive a replacement of the relay pods.
    owners.extend(relay_deployment(context, &names).await?);
    let name = anchor_name(&names);
    let anchor = Patch::Apply(json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": { "name": name, "ownerReferences": owners },
    }));
    let api: Api<ConfigMap> = Api::namespaced(context.client.clone(), names.namespace());
    let anchor = api.patch(&name, &PatchParams::apply(CONTROLLER).force(), &anchor).await;
    let anchor = anchor.map_err(Failure::api(format!("apply ConfigMap {name}")))?;

    let patch = json!({ "metadata": { "ownerReferences": [anchor.owner_ref(&())] } });
    let patch = Patch::Strategic(patch);
    let label = format!("{}={}", names::CLUSTER_LABEL, names.cluster());
    for kind in [
        ApiResource::erase::<StatefulSet>(&()),
        ApiResource::erase::<Service>(&()),
        ApiResource::erase::<NetworkPolicy>(&()),
    ] {
        let failure = || Failure::api(format!("add an owner to {}", kind.plural));
        let api: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), names.namespace(), &kind);
        let all = api.list_metadata(&ListParams::default().labels(&label)).await;
        for object in all.map_err(failure())? {
            let has_owner = |uid: Option<String>| is_owned_by(&object, uid.as_deref());
            if has_owner(cluster.uid()) && !has_owner(anchor.uid()) {
                let patched = api.patch(&object.name_any(), &events::as_operator(), &patch).await;
                ignore_missing(patched).map_err(failure())?;
            }
        }
    }
    Ok(())
}

/// Removes the finalizers that are due as the operator stops. Kubernetes deletes the pods of a
/// namespace first, so this is the last chance if the operator's own namespace is being deleted.
pub(crate) async fn before_exit(context: &Context, scope: &Scope) -> Result<(), Failure> {
    let api: Api<ClusterMeta> = scope.api(&context.client);
    let all = api.list(&ListParams::default()).await;
    for cluster in all.map_err(Failure::api("list RelayClusters"))? {
        finalize(context, &cluster).await?;
    }
    Ok(())
}

/// Removes the finalizer once the relay nodes of a deleted cluster have stopped, or as soon as its
/// namespace is being deleted.
async fn finalize<K>(context: &Context, cluster: &K) -> Result<(), Failure>
where
    K: Resource<DynamicType = ()>,
{
    if !cluster.finalizers().iter().any(|f| f == FINALIZER) {
        return Ok(());
    }
    let names = names_of(cluster);
    if !is_namespace_terminating(context, &names).await {
        if cluster.meta().deletion_timestamp.is_none() {
            return Ok(());
        }
        let name = names.relay();
        let api: Api<Deployment> = Api::namespaced(context.client.clone(), names.namespace());
        ignore_missing(api.delete(&name, &DeleteParams::background()).await)
            .map_err(Failure::api(format!("delete Deployment {name}")))?;
        if is_draining(context, cluster).await? {
            return Ok(());
        }
    }
    remove_finalizer(context, cluster).await
}

/// Asks with a dry run, because the operator has no permission to read namespaces.
async fn is_namespace_terminating(context: &Context, names: &Names) -> bool {
    let api: Api<ConfigMap> = Api::namespaced(context.client.clone(), names.namespace());
    let mut probe = ConfigMap::default();
    probe.metadata.generate_name = Some(anchor_name(names));
    let dry_run = PostParams { dry_run: true, ..PostParams::default() };
    let Err(kube::Error::Api(status)) = api.create(&dry_run, &probe).await else {
        return false;
    };
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    causes.any(|cause| cause.reason == "NamespaceTerminating")
}

/// Returns whether a deleted cluster still has relay pods, and says so in an Event.
async fn is_draining<K>(context: &Context, cluster: &K) -> Result<bool, Failure>
where
    K: Resource<DynamicType = ()>,
{
    let left = relay_pods(context, &names_of(cluster)).await?.len();
    if left > 0 {
        let note = format!("waiting for {left} relay nodes to finish their sessions and deliveries");
        context.events.waits(cluster, "Delete", "Draining", note).await;
    }
    Ok(left > 0)
}

async fn remove_finalizer(context: &Context, cluster: &impl Resource) -> Result<(), Failure> {
    let others: Vec<&String> = cluster.finalizers().iter().filter(|f| *f != FINALIZER).collect();
    // The resource version is a precondition, so that other controllers' finalizers are not lost.
    let patch = Patch::Merge(json!({ "metadata": {
        "resourceVersion": cluster.resource_version(),
        "finalizers": others,
    } }));
    let names = names_of(cluster);
    let api: Api<RelayCluster> = Api::namespaced(context.client.clone(), names.namespace());
    let patched = api.patch(names.cluster(), &events::as_operator(), &patch).await;
    ignore_missing(patched).map_err(Failure::api("remove the finalizer"))
}

/// Runs a reconciliation pass for a RelayCluster that no longer exists.
pub(crate) async fn deleted(context: &Context, cluster: &ClusterMeta) -> Result<(Outcome, Action), Failure> {
    let names = names_of(cluster);
    let all = [
        condition::READY,
        condition::STALLED,
        condition::AVAILABLE,
        condition::PROGRESSING,
        condition::DEGRADED,
        condition::QUORUM_HEALTHY,
        condition::BACKUP_SUCCEEDED,
        condition::RESTORED,
        condition::VOLUME_KEY_READY,
        condition::ADDRESS_TRUST_SAFE,
        condition::CA_PUBLISHED,
        condition::ZONE_REDUNDANT,
        condition::CERTIFICATES_READY,
        condition::POLICY_SYNCED,
    ];
    context.metrics.forget(names.namespace(), names.cluster(), &all);
    match policies::of_cluster(context, names.namespace(), names.cluster()).await {
        Ok(all) => {
            for p in all {
                policies::mark_orphaned(context, &p).await?;
            }
        }
        // The readable RelayPolicies get their status on their own next pass.
        Err(e @ Failure::Unreadable { .. }) => tracing::warn!(error = %e, "skipped a RelayPolicy"),
        Err(e) => return Err(e),
    }
    // Either the Deployment was orphaned, or its deletion will trigger another pass.
    if relay_deployment(context, &names).await?.is_some() {
        return Ok((Outcome::Settled, Action::await_change()));
    }
    if is_draining(context, cluster).await? {
        return Ok((Outcome::Moving, Action::requeue(DRAIN_POLL_INTERVAL)));
    }
    // The garbage collector would wait for ever for a pod on a dead machine.
    let name = anchor_name(&names);
    let api: Api<ConfigMap> = Api::namespaced(context.client.clone(), names.namespace());
    ignore_missing(api.delete(&name, &DeleteParams::background()).await)
        .map_err(Failure::api(format!("delete ConfigMap {name}")))?;
    let kept = format!(
        "the control plane's volumes, their key and the Secret {} are kept, \
         and a RelayCluster of the same name will adopt them. Delete them if you do not need the queue",
        names.ca()
    );
    context.events.waits(cluster, "Delete", DELETED, kept).await;
    context.events.forget(cluster, DELETED);
    Ok((Outcome::Settled, Action::await_change()))
}

fn names_of(cluster: &impl Resource) -> Names {
    Names::new(&cluster.namespace().unwrap_or_default(), &cluster.name_any())
}

fn anchor_name(names: &Names) -> String {
    format!("{}-shutdown-order", names.cluster())
}

async fn relay_deployment(context: &Context, names: &Names) -> Result<Option<OwnerReference>, Failure> {
    let api: Api<Deployment> = Api::namespaced(context.client.clone(), names.namespace());
    let found = api.get_metadata_opt(&names.relay()).await;
    let found = found.map_err(Failure::api("read the Deployment of relay nodes"))?;
    Ok(found.and_then(|deployment| deployment.owner_ref(&())))
}

/// Returns references to the relay pods that the control plane has to outlive.
async fn relay_pods(context: &Context, names: &Names) -> Result<Vec<OwnerReference>, Failure> {
    let pods: Vec<Pod> = observe::list(context, names, names::RELAY, "list pods of relay nodes").await?;
    let now = Timestamp::now().as_second();
    let awaited = pods.iter().filter(|pod| !is_late(pod, now));
    Ok(awaited.filter_map(|pod| pod.owner_ref(&())).collect())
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
