//! Performs the one disruptive step of a reconciliation pass, and expands volumes. Every action is
//! safe to repeat: a deletion names the uid that was observed, and the control plane applies a
//! membership change only once.
use crate::{apply::ignore_missing, context::Context, failure::Failure, observe::Observation};
use k8s_openapi::{
    NamespaceResourceScope,
    api::{
        apps::v1::StatefulSet,
        core::v1::{PersistentVolumeClaim, Pod},
    },
};
use kube::{
    Api, Resource, ResourceExt,
    api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions, PropagationPolicy},
};
use sealane_crd::{RelayCluster, reason};
use sealane_plan::{
    PlanStep,
    plan::{Plan, Waiting},
};
use sealane_wire::v1::change_node_request::Action;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::fmt::Debug;

/// The Event reason for a step that the control plane or a PodDisruptionBudget refused.
const STEP_REFUSED: &str = "StepRefused";
/// The HTTP status of an eviction that a PodDisruptionBudget does not allow yet.
const EVICTION_BLOCKED: u16 = 429;
/// The HTTP status of an eviction when several budgets select the pod, which blocks it permanently.
const MULTIPLE_BUDGETS: u16 = 500;
/// The Event reason for a volume that cannot be expanded.
const GROWTH_REFUSED: &str = "VolumeGrowthRefused";
/// The refusal of a step that needs the control plane, if no node of it answered.
const NO_ANSWER: &str = "no control-plane node is reachable";

/// Performs the plan's step. If the step is refused, changes the plan to waiting.
pub(crate) async fn act(
    context: &Context,
    cluster: &RelayCluster,
    seen: &Observation,
    plan: &mut Plan,
) -> Result<(), Failure> {
    let Some(step) = plan.step.clone() else {
        return Ok(());
    };
    if let Err(why) = perform_step(context, cluster, seen, &step).await? {
        let message = format!("{step}: {why}");
        context.events.refused(cluster, step.reason(), STEP_REFUSED, message.clone()).await;
        plan.step = None;
        plan.waiting = Some(Waiting { reason: reason::WAITING, message });
        return Ok(());
    }
    context.events.clear_refusal(cluster, STEP_REFUSED);
    context.metrics.step(step.reason());
    context.events.completed(cluster, step.reason(), step.reason(), step.to_string()).await;
    Ok(())
}

/// Performs one step. The outer error is a failed request. The inner one is a refusal by the
/// control plane or by a PodDisruptionBudget.
async fn perform_step(
    context: &Context,
    cluster: &RelayCluster,
    seen: &Observation,
    step: &PlanStep,
) -> Result<Result<(), String>, Failure> {
    match step {
        PlanStep::AddMember { name } => Ok(change(context, seen, Action::Add, name).await),
        PlanStep::RemoveMember { name } => Ok(change(context, seen, Action::Remove, name).await),
        PlanStep::RaiseCopies { copies } => Ok(raise_copies(context, seen, *copies).await),
        PlanStep::RestartPod { name, uid, works: true } => evict(context, cluster, name, uid).await,
        PlanStep::RestartPod { name, uid, .. } => {
            delete::<Pod>(context, cluster, name, Some(uid.clone()), None).await.map(Ok)
        }
        PlanStep::DeleteVolume { name, uid } => {
            delete::<PersistentVolumeClaim>(context, cluster, name, Some(uid.clone()), None).await.map(Ok)
        }
        PlanStep::RecreateStatefulSet => {
            let Some(set) = &seen.stateful_set else {
                return Ok(Ok(()));
            };
            let around = Some(PropagationPolicy::Orphan);
            delete::<StatefulSet>(context, cluster, &set.name_any(), set.uid(), around).await.map(Ok)
        }
        // These steps were already done by applying the StatefulSet.
        PlanStep::CreateControlPlane { .. } | PlanStep::RaiseReplicas { .. } | PlanStep::LowerReplicas { .. } => {
            Ok(Ok(()))
        }
    }
}

async fn change(context: &Context, seen: &Observation, action: Action, name: &str) -> Result<(), String> {
    let Some(control) = &seen.control else {
        return Err(NO_ANSWER.to_owned());
    };
    let changed = control.change_node(action, name).await;
    if changed.is_err() {
        context.metrics.control_plane_error("Admin/ChangeNode");
    }
    changed.map(drop).map_err(|e| e.to_string())
}

async fn raise_copies(context: &Context, seen: &Observation, copies: u32) -> Result<(), String> {
    let control = seen.control.as_ref().ok_or(NO_ANSWER)?;
    control.want_copies(copies).await.map_err(|e| {
        context.metrics.control_plane_error("Admin/WantCopies");
        e.to_string()
    })
}

/// Evicts a pod, with its normal grace period. `Api::evict` is not used, because it sends the
/// precondition under a field name that the API server does not know.
async fn evict(
    context: &Context,
    cluster: &RelayCluster,
    name: &str,
    uid: &str,
) -> Result<Result<(), String>, Failure> {
    let namespace = cluster.namespace().unwrap_or_default();
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), &namespace);
    let eviction = json!({
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": { "name": name },
        "deleteOptions": { "preconditions": { "uid": uid } },
    });
    let evicted: kube::Result<Value> =
        pods.create_subresource("eviction", name, &PostParams::default(), &eviction).await;
    match evicted {
        Err(kube::Error::Api(s)) if [EVICTION_BLOCKED, MULTIPLE_BUDGETS].contains(&s.code) => Ok(Err(s.message)),
        other => ignore_missing(other).map(Ok).map_err(Failure::api(format!("evict pod {name}"))),
    }
}

async fn delete<K>(
    context: &Context,
    cluster: &RelayCluster,
    name: &str,
    uid: Option<String>,
    propagation_policy: Option<PropagationPolicy>,
) -> Result<(), Failure>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let namespace = cluster.namespace().unwrap_or_default();
    let api: Api<K> = Api::namespaced(context.client.clone(), &namespace);
    let this_one = DeleteParams {
        propagation_policy,
        preconditions: Some(Preconditions { uid, resource_version: None }),
        ..DeleteParams::default()
    };
    let deleted = api.delete(name, &this_one).await;
    ignore_missing(deleted).map_err(Failure::api(format!("delete {} {name}", K::kind(&()))))
}

/// Expands the volumes that the plan lists. If the StorageClass refuses, records that in the plan
/// as needing manual intervention, and lets the pass continue.
pub(crate) async fn grow(context: &Context, cluster: &RelayCluster, plan: &mut Plan) {
    let namespace = cluster.namespace().unwrap_or_default();
    let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), &namespace);
    let mut failed = None;
    for g in &plan.grow {
        let patch = json!({ "spec": { "resources": { "requests": { "storage": g.storage } } } });
        match api.patch(&g.name, &PatchParams::default(), &Patch::Merge(&patch)).await {
            Ok(_) => {
                let note = format!("requested the expansion of volume {} to {}", g.name, g.storage);
                context.events.completed(cluster, "GrowVolume", "VolumeGrows", note).await;
            }
            Err(kube::Error::Api(s)) if s.is_not_found() => {}
            Err(e) => {
                // Report only the first failure, since all volumes have the same StorageClass.
                let failure = Failure::api(format!("expand the volume {}", g.name))(e);
                failed = failed.or(Some(failure));
            }
        }
    }
    let Some(failure) = failed else {
        context.events.clear_refusal(cluster, GROWTH_REFUSED);
        return;
    };
    let note = format!(
        "{failure}. Volumes can be expanded if their StorageClass has allowVolumeExpansion: true, which may be set at \
         any time if its driver supports it. Otherwise restore a backup into another RelayCluster with larger volumes"
    );
    context.events.refused(cluster, "GrowVolume", GROWTH_REFUSED, note.clone()).await;
    if failure.is_refusal() {
        plan.refused(note);
    }
}
