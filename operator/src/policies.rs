//! Applies a cluster's RelayPolicies to its control plane, and writes their statuses. sealane-plan
//! does the merging.
mod cluster_index;
mod ownership;
mod releases;

pub(crate) use cluster_index::ClusterIndex;
pub(crate) use ownership::{Idle, update_owners};

use crate::{
    context::Context,
    control_client::{CallError, ControlPlane},
    controller::{self, PolicyMeta},
    failure::Failure,
    status,
};
use k8s_openapi::{api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{
    Api, Resource, ResourceExt,
    core::DeserializeGuard,
    runtime::{controller::Action, watcher::Event},
};
use ownership::Ownership;
use releases::Selection;
use sealane_config::relay::ClientAddress;
use sealane_crd::{PolicyOwnership, RelayCluster, RelayPolicy, RelayPolicyStatus};
use sealane_plan::{
    conditions::{DesiredCondition, PolicyState},
    lost_addresses,
    policy::{self, PolicyFault, PolicyInput, Verifiers, readiness},
};
use sealane_policy::Password;
use sealane_runtime::blocking;
use sealane_wire::v1::{self, document::Kind};
use std::{
    collections::hash_map::DefaultHasher,
    hash::{Hash, Hasher},
    sync::Arc,
    time::Duration,
};

/// The interval between checks of whether a RelayPolicy's cluster exists.
const ORPHAN_CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// The kinds of live documents that a pass may remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Extent {
    AllKinds,
    /// A release without RelayPolicies has restored a backup. The Submitters of former RelayPolicies
    /// must not send again, but the restored mail still needs its routes and TLS rules.
    Submitters,
}

/// Why the merged policy is not in effect.
#[derive(Debug)]
enum ApplyError {
    /// The control plane refused a document of the RelayPolicy `name`, which has to be corrected.
    Invalid { name: String, fault: PolicyFault },
    /// A later attempt may succeed. The text gives the reason for the delay.
    Pending(String),
}

impl From<String> for ApplyError {
    fn from(why: String) -> Self {
        Self::Pending(why)
    }
}

/// Hashes the metadata that changes when a user edits or deletes the policy, so that status updates
/// can be filtered out.
pub(crate) fn changed<K: Resource>(policy: &K) -> Option<u64> {
    let meta = policy.meta();
    let mut hasher = DefaultHasher::new();
    meta.generation.hash(&mut hasher);
    meta.annotations.hash(&mut hasher);
    meta.deletion_timestamp.is_some().hash(&mut hasher);
    Some(hasher.finish())
}

/// Gives a deleted object a deletion timestamp. A delete event carries the object's last state,
/// which [`changed`] would otherwise filter out as unchanged.
pub(crate) fn marked<K: Resource>(event: Event<K>) -> Event<K> {
    match event {
        Event::Delete(mut policy) => {
            let since = &mut policy.meta_mut().deletion_timestamp;
            since.get_or_insert_with(|| Time(Timestamp::now()));
            Event::Delete(policy)
        }
        other => other,
    }
}

/// Lists a cluster's RelayPolicies, except those being deleted. Fails if any policy in the
/// namespace is unparsable: it could belong to this cluster, and a partial policy could send mail
/// where it must not go.
pub(crate) async fn of_cluster(context: &Context, namespace: &str, cluster: &str) -> Result<Vec<RelayPolicy>, Failure> {
    let api: Api<DeserializeGuard<RelayPolicy>> = Api::namespaced(context.client.clone(), namespace);
    let all = api.list(&Default::default()).await.map_err(Failure::api("list RelayPolicies"))?;
    let stays = all.items.into_iter().filter(|p| p.meta().deletion_timestamp.is_none());
    let mut ours = Vec::new();
    for policy in stays {
        let policy = policy.0.map_err(Failure::unreadable::<RelayPolicy>)?;
        if policy.spec.cluster_ref.name == cluster {
            ours.push(policy);
        }
    }
    Ok(ours)
}

/// Applies the merged policy to the control plane if it differs, and updates each RelayPolicy's
/// status. `control` is `None` if no node answers or changes are not allowed, and `why_not` then
/// gives the reason. `is_restored` is whether the live policy is still that of a backup.
pub(crate) async fn sync(
    context: &Context,
    cluster: &RelayCluster,
    control: Option<&ControlPlane>,
    why_not: &str,
    is_restored: bool,
) -> Result<PolicyState, Failure> {
    let namespace = cluster.namespace().unwrap_or_default();
    let Selection { current: policies, retired, emptied, incomplete, has_release } =
        releases::select(context, cluster).await?;
    let has_none = policies.is_empty() && retired.is_empty() && emptied.is_empty() && incomplete.is_none();
    let extent = if has_none { Extent::Submitters } else { Extent::AllKinds };
    if has_none && !(is_restored && has_release) {
        if let Some(control) = control {
            update_owners(control, Idle::Release).await;
        }
        return Ok(PolicyState::NotManaged);
    }
    let inputs: Vec<PolicyInput> =
        policies.iter().map(|p| PolicyInput { name: p.name_any(), spec: p.spec.clone() }).collect();
    let verifiers = verifiers(context, &namespace, &inputs).await?;
    let mut merged = policy::merge(&inputs, &verifiers);
    if lost_addresses::client_address(&cluster.spec.relay.expose) == ClientAddress::Ignored {
        merged.refuse_trust_by_address(&inputs);
    }
    let is_blocked = incomplete.is_some() || merged.documents.is_none();
    if let Some(control) = control.filter(|_| is_blocked) {
        update_owners(control, Idle::Renew(cluster.spec.policy_ownership)).await;
    }
    let state = match (incomplete, control, &merged.documents) {
        (Some(why), ..) => PolicyState::Pending { merged, why },
        (None, _, None) => PolicyState::Refused(merged),
        (None, None, _) => PolicyState::Pending { merged, why: why_not.to_owned() },
        (None, Some(control), Some(wanted)) => {
            match apply_differences(context, cluster, control, &inputs, wanted, &merged.passwords, extent).await {
                Ok(revision) => PolicyState::Live { merged, revision },
                Err(ApplyError::Invalid { name, fault }) => {
                    merged.add_fault(&name, fault);
                    PolicyState::Refused(merged)
                }
                Err(ApplyError::Pending(why)) => PolicyState::Pending { merged, why },
            }
        }
    };
    if let PolicyState::Live { .. } = state {
        releases::delete(context, cluster, &retired).await?;
        for inventory in &emptied {
            releases::mark_complete(context, &namespace, inventory).await?;
        }
    }
    update_statuses(context, cluster, &policies, &state).await?;
    Ok(state)
}

/// Reads the Secret values that the documents refer to. A value that is not UTF-8 counts as absent.
async fn verifiers(context: &Context, namespace: &str, inputs: &[PolicyInput]) -> Result<Verifiers, Failure> {
    let api: Api<Secret> = Api::namespaced(context.client.clone(), namespace);
    let mut found = Verifiers::new();
    let mut last: Option<(String, Option<Secret>)> = None;
    // The references are sorted by Secret name, so each Secret is read only once.
    for (name, key) in policy::wanted_secrets(inputs) {
        if last.as_ref().is_none_or(|(read, _)| *read != name) {
            let secret = api.get_opt(&name).await;
            let secret = secret.map_err(Failure::api(format!("read Secret {name}")))?;
            last = Some((name.clone(), secret));
        }
        let secret = last.as_ref().and_then(|(_, s)| s.as_ref());
        let value = secret.and_then(|s| s.data.as_ref()?.get(&key));
        let text = value.and_then(|v| String::from_utf8(v.0.clone()).ok());
        found.insert((name, key), text);
    }
    Ok(found)
}

/// Compares the documents of `inputs`, which are `wanted`, with the live policy, and applies the
/// differences. Returns the revision that has them, or why there is none yet.
async fn apply_differences(
    context: &Context,
    cluster: &RelayCluster,
    control: &ControlPlane,
    inputs: &[PolicyInput],
    wanted: &[v1::Document],
    passwords: &[Password],
    extent: Extent,
) -> Result<u64, ApplyError> {
    // When a release drops the last RelayPolicy, remove only the documents that came from one. An
    // invalid entry has never replaced the policy of the command line.
    let mode = match inputs {
        [] => PolicyOwnership::Shared,
        _ => cluster.spec.policy_ownership,
    };
    let mut ownership = Ownership::read(control, mode, inputs).await?;
    let mut live = control.policy().await.map_err(|e| {
        context.metrics.control_plane_error("Policy/Get");
        e.to_string()
    })?;
    let mut wanted = wanted.to_vec();
    blocking::in_place(|| policy::passwords::hash(&mut wanted, passwords, &live.documents, rand::random))?;
    ownership.retain_managed(&mut live.documents);
    if extent == Extent::Submitters {
        let is_submitter = |d: &v1::Document| matches!(d.kind, Some(Kind::Submitter(_)));
        live.documents.retain(is_submitter);
    }
    let mut revision = live.revision;
    if let Some(change) = policy::difference(&live.documents, &wanted) {
        if !change.only_secrets {
            ownership.begin_change(&live.documents).await?;
        }
        let request = v1::PolicyApplyRequest {
            documents: change.documents,
            expected_revision: live.revision,
            dry_run: change.only_secrets,
            remove: change.remove,
            ..Default::default()
        };
        revision = apply(context, cluster, control, inputs, request).await?;
    }
    ownership.confirm().await?;
    Ok(revision)
}

/// Sends a change, and returns the resulting revision. A dry run is followed by the change itself
/// if it finds a difference.
async fn apply(
    context: &Context,
    cluster: &RelayCluster,
    control: &ControlPlane,
    inputs: &[PolicyInput],
    mut request: v1::PolicyApplyRequest,
) -> Result<u64, ApplyError> {
    let mut reply = control.apply_policy(request.clone()).await;
    if request.dry_run && reply.as_ref().is_ok_and(|r| !r.updated.is_empty()) {
        request.dry_run = false;
        reply = control.apply_policy(request.clone()).await;
    }
    let reply = reply.map_err(|e| {
        context.metrics.control_plane_error("Policy/Apply");
        match e {
            CallError::Refused(why) => {
                let sent = &request.documents;
                if let Some((name, fault)) = policy::refused_document(&why, sent, inputs) {
                    return ApplyError::Invalid { name, fault };
                }
                let why = policy::redacted_refusal(&why, sent, inputs);
                ApplyError::Pending(CallError::Refused(why).to_string())
            }
            other => ApplyError::Pending(other.to_string()),
        }
    })?;
    if !request.dry_run {
        context.metrics.policy_applied();
        let changed = reply.created.len() + reply.updated.len();
        let removed = reply.removed.len();
        let note = format!("policy revision {}: {changed} documents written, {removed} removed", reply.revision);
        context.events.completed(cluster, "ApplyPolicy", "PolicyApplied", note).await;
    }
    Ok(reply.revision)
}

/// Publishes Events for rejected policies, and writes the status of every RelayPolicy.
async fn update_statuses(
    context: &Context,
    cluster: &RelayCluster,
    policies: &[RelayPolicy],
    state: &PolicyState,
) -> Result<(), Failure> {
    let merged = match state {
        PolicyState::NotManaged => return Ok(()),
        PolicyState::Refused(m) | PolicyState::Live { merged: m, .. } | PolicyState::Pending { merged: m, .. } => m,
    };
    match merged.refusal() {
        Some(why) => {
            let note = format!("the current policy stays in force: {why}");
            context.events.refused(cluster, "ApplyPolicy", "PolicyRefused", note).await;
        }
        None => context.events.clear_refusal(cluster, "PolicyRefused"),
    }
    for verdict in &merged.verdicts {
        let Some(p) = policies.iter().find(|p| p.name_any() == verdict.name) else {
            continue;
        };
        let faults: Vec<String> = [verdict.invalid(), verdict.conflict()].into_iter().flatten().collect();
        if faults.is_empty() {
            context.events.clear_refusal(p, "PolicyRefused");
        } else {
            let note = faults.join("; ");
            context.events.refused(p, "ApplyPolicy", "PolicyRefused", note).await;
        }
        let old = p.status.clone().unwrap_or_default();
        let new = RelayPolicyStatus {
            observed_generation: p.meta().generation,
            conditions: status::conditions(p, &old.conditions, &readiness::after_pass(p, verdict, state)),
            revision: match state {
                PolicyState::Live { revision, .. } => Some(*revision),
                // Keep the old revision, which is still in effect.
                _ => old.revision,
            },
            documents: verdict.documents,
            warnings: verdict.warnings.clone(),
        };
        status::write(context, p, &old, &new).await?;
    }
    Ok(())
}

/// Checks whether a RelayPolicy's cluster exists, and updates the policy's status if it does not.
pub(crate) async fn orphan(found: Arc<PolicyMeta>, context: Arc<Context>) -> Result<Action, Failure> {
    let namespace = found.namespace().unwrap_or_default();
    let name = found.name_any();
    let api: Api<RelayPolicy> = Api::namespaced(context.client.clone(), &namespace);
    let policy = api.get_opt(&name).await;
    let Some(policy) = policy.map_err(Failure::api("read the RelayPolicy"))? else {
        return Ok(Action::await_change());
    };
    let cluster = &policy.spec.cluster_ref.name;
    let api: Api<RelayCluster> = Api::namespaced(context.client.clone(), &namespace);
    let there = api.get_metadata_opt(cluster).await;
    let there = there.map_err(Failure::api(format!("read RelayCluster {cluster}")))?;
    if there.is_none_or(|c| c.metadata.deletion_timestamp.is_some()) {
        mark_orphaned(&context, &policy).await?;
    }
    context.backoff.succeeded(&controller::key(&*found, "RelayPolicy"));
    Ok(Action::requeue(ORPHAN_CHECK_INTERVAL))
}

/// Records in a RelayPolicy's status that its cluster does not exist.
pub(crate) async fn mark_orphaned(context: &Context, policy: &RelayPolicy) -> Result<(), Failure> {
    let wanted = readiness::orphaned(&policy.spec.cluster_ref.name);
    mark_unapplied(context, policy, &wanted, None).await
}

/// Records in a cluster's unapplied RelayPolicies that it is stalled. Helm would otherwise wait for
/// them until its timeout, although the cluster has failed.
pub(crate) async fn mark_stalled(context: &Context, cluster: &RelayCluster, why: &str) -> Result<(), Failure> {
    let namespace = cluster.namespace().unwrap_or_default();
    let name = cluster.name_any();
    let wanted = readiness::cluster_stalled(&name, why);
    for policy in of_cluster(context, &namespace, &name).await? {
        if !readiness::is_ready(&policy) {
            let revision = policy.status.as_ref().and_then(|status| status.revision);
            mark_unapplied(context, &policy, &wanted, revision).await?;
        }
    }
    Ok(())
}

async fn mark_unapplied(
    context: &Context,
    policy: &RelayPolicy,
    wanted: &[DesiredCondition],
    revision: Option<u64>,
) -> Result<(), Failure> {
    let old = policy.status.clone().unwrap_or_default();
    let new = RelayPolicyStatus {
        observed_generation: policy.meta().generation,
        conditions: status::conditions(policy, &old.conditions, wanted),
        revision,
        documents: u32::try_from(policy.spec.documents.len()).unwrap_or(u32::MAX),
        warnings: Vec::new(),
    };
    status::write(context, policy, &old, &new).await
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_deletion_is_a_change_though_the_object_is_as_it_was() {
        let policy: RelayPolicy = serde_json::from_value(json!({
            "apiVersion": "sealane.io/v1alpha1", "kind": "RelayPolicy",
            "metadata": {"name": "p", "namespace": "ns", "generation": 1},
            "spec": {"clusterRef": {"name": "c"}}
        }))
        .unwrap();
        let after = |event| match marked(event) {
            Event::Apply(p) | Event::Delete(p) => changed(&p),
            _ => None,
        };
        let before = changed(&policy);
        assert_eq!(after(Event::Apply(policy.clone())), before);
        assert_ne!(after(Event::Delete(policy)), before);
    }
}
