//! One reconciliation pass over a RelayCluster: observe, plan, take at most one step, and write the
//! status.
use crate::{
    act, apply, backups, certificates, cleanup,
    context::Context,
    controller::{self, ClusterMeta},
    failure::Failure,
    metrics::Outcome,
    observe, policies, restore, senders,
    status::{self, StatusInput},
    volume_key,
};
use kube::{Api, Resource, ResourceExt, runtime::controller::Action};
use sealane_crd::{RelayCluster, RelayClusterStatus, RestoreStatus, condition, reason};
use sealane_plan::{
    Plan, SpecError, ValidCluster, build,
    certs::{CertPlan, CertState},
    conditions::{self, DesiredCondition, PolicyState},
    observation_only,
    observed::RelayFacts,
    plan,
    plan::Quorum,
    policy::Merged,
    restore::{RestoreProgress, blocks_clients, blocks_policies, has_backups_policy},
    validate,
};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, timeout};
use tracing::Instrument;

/// Timeout for a whole pass, after which it is aborted and retried.
const PASS_TIMEOUT: Duration = Duration::from_secs(120);
/// The delay before the next pass while a change is in progress.
const MIN_REQUEUE_DELAY: Duration = Duration::from_secs(3);
/// The maximum delay between passes. Polling is needed because the control plane and user-supplied
/// Secrets are not watched.
const MAX_REQUEUE_DELAY: Duration = Duration::from_secs(60);
/// The Event reason for an invalid spec.
const SPEC_REFUSED: &str = "SpecRefused";
/// The Event reason for a failed pass.
const PASS_FAILED: &str = "PassFailed";
/// The Event reason for a Secret that does not open every volume.
const KEY_LOST: &str = "VolumeKeyLost";

/// Runs one reconciliation pass, with a timeout, and records its outcome.
pub(crate) async fn pass(cluster: Arc<ClusterMeta>, context: Arc<Context>) -> Result<Action, Failure> {
    let begun = Instant::now();
    let namespace = cluster.namespace().unwrap_or_default();
    let name = cluster.name_any();
    let span = tracing::info_span!(target: "sealane_operator", "pass", %namespace, %name);
    let made = timeout(PASS_TIMEOUT, Box::pin(reconcile(&cluster, &context)).instrument(span)).await;
    match made.unwrap_or(Err(Failure::TimedOut(PASS_TIMEOUT))) {
        Ok((outcome, action)) => {
            context.metrics.pass(outcome, begun.elapsed());
            context.backoff.succeeded(&controller::key(&*cluster, "RelayCluster"));
            context.events.clear_refusal(&*cluster, PASS_FAILED);
            Ok(action)
        }
        Err(failure) => {
            context.metrics.pass(Outcome::Failed, begun.elapsed());
            if failure.is_refusal() {
                report_failure(&context, &cluster, &failure).await;
            }
            Err(failure)
        }
    }
}

async fn reconcile(cluster: &ClusterMeta, context: &Context) -> Result<(Outcome, Action), Failure> {
    let namespace = cluster.namespace().unwrap_or_default();
    let name = cluster.name_any();
    let api: Api<RelayCluster> = Api::namespaced(context.client.clone(), &namespace);
    let fresh = api.get_opt(&name).await;
    let Some(fresh) = fresh.map_err(Failure::api("read the RelayCluster"))? else {
        return Box::pin(cleanup::deleted(context, cluster)).await;
    };
    cleanup::prepare(context, &fresh).await;
    if fresh.meta().deletion_timestamp.is_some() {
        return Ok((Outcome::Moving, Action::requeue(MIN_REQUEUE_DELAY)));
    }
    match validate(&fresh) {
        Ok(valid) => {
            context.events.clear_refusal(&fresh, SPEC_REFUSED);
            Box::pin(reconcile_cluster(context, &fresh, &valid, None)).await
        }
        Err(errors) => Box::pin(refuse(context, &fresh, &errors)).await,
    }
}

/// Handles an invalid spec, from which nothing is built. Where possible, a running cluster still
/// gets its certificates renewed, its policy applied and its status updated.
async fn refuse(context: &Context, cluster: &RelayCluster, errors: &[SpecError]) -> Result<(Outcome, Action), Failure> {
    let why = conditions::refusal(errors);
    context.events.refused(cluster, "Validate", SPEC_REFUSED, why.clone()).await;
    let runs = cluster.status.as_ref().is_some_and(|s| s.founded);
    if let Some(known) = observation_only(cluster, errors).filter(|_| runs) {
        return Box::pin(reconcile_cluster(context, cluster, &known, Some(why))).await;
    }
    write_conditions(context, cluster, &conditions::refused(errors)).await?;
    policies::mark_stalled(context, cluster, &why).await?;
    Ok((Outcome::Refused, Action::requeue(MAX_REQUEUE_DELAY)))
}

/// Reconciles a cluster. If `halted` gives a reason, its objects are not applied and no step is
/// taken.
async fn reconcile_cluster(
    context: &Context,
    cluster: &RelayCluster,
    valid: &ValidCluster,
    halted: Option<String>,
) -> Result<(Outcome, Action), Failure> {
    let paused = valid.spec().paused;
    let mut seen = observe::observe(context, cluster, valid).await?;
    let mut plan = plan(&seen.observed);
    let secrets = std::mem::take(&mut seen.secrets);
    let (certificates, unwritten) = certificates::ensure(context, cluster, valid, secrets, plan.ordinals).await?;
    let key = volume_key::check(context, cluster, valid, &seen).await?;
    let wrong_key = key.as_ref().filter(|c| c.status == Some(false));
    let is_idle = halted.is_some() || paused || wrong_key.is_some() || seen.observed.is_foreign_cluster();
    let changed = match unwritten {
        Some(failure) => Err(failure),
        None if is_idle => Ok(None),
        None => {
            let certs = &certificates.plan.state;
            let has_key = key.is_some();
            let change = change(context, cluster, valid, &seen, &mut plan, certs, has_key);
            Box::pin(change).await.map(Some)
        }
    };
    let (changed, mut failed) = match changed {
        Ok(changed) => (changed, None),
        // Make no further changes to the objects, but still apply the policy and update the status.
        Err(failure) => {
            plan.step = None;
            if failure.is_refusal() {
                plan.refused(failure.to_string());
            } else {
                plan.failed(failure.to_string());
            }
            (None, Some(failure))
        }
    };
    if let Some(key) = wrong_key {
        plan.step = None;
        plan.refused(key.message.clone());
        let events = &context.events;
        let note = key.message.clone();
        events.refused(cluster, "Reconcile", KEY_LOST, note).await;
    } else {
        context.events.clear_refusal(cluster, KEY_LOST);
    }
    if let Some(why) = halted {
        plan.halt(why);
    }
    let policy = match sync_policies(context, cluster, valid, &seen, &plan).await {
        Ok(policy) => policy,
        // The live policy stays in effect, and the status gets the reason.
        Err(failure) => {
            let why = failure.to_string();
            if failure.is_refusal() {
                plan.refused(why.clone());
            }
            failed = failed.or(Some(failure));
            PolicyState::Pending { merged: Merged::default(), why }
        }
    };
    let control = seen.control.as_ref().filter(|_| !seen.observed.is_foreign_cluster());
    let mut optional =
        Box::pin(senders::follow_policy(context, valid, control, certificates.service_ca.as_deref())).await;
    optional.push((condition::VOLUME_KEY_READY, key));
    let relays = changed.as_ref().map_or(&seen.observed.relays, |c| &c.relays);
    let input = StatusInput {
        valid,
        observed: &seen.observed,
        relays: relays.as_ref(),
        relay_pods: seen.relay_pods.as_deref(),
        plan: &plan,
        certificates: &certificates,
        replies: seen.replies.as_ref(),
        policy: &policy,
    };
    let status_written = update_status(context, cluster, &input, changed.as_ref(), optional).await;
    match failed {
        Some(failure) => Err(failure),
        None => status_written.map(|()| next(&plan, &certificates.plan, &policy)),
    }
}

/// Applies the RelayPolicies if that is allowed now, and updates their statuses.
async fn sync_policies(
    context: &Context,
    cluster: &RelayCluster,
    valid: &ValidCluster,
    seen: &observe::Observation,
    plan: &Plan,
) -> Result<PolicyState, Failure> {
    // Helm reports a failure only once no object of the release is still in progress.
    if let Some(failed) = plan.failed_restore() {
        policies::mark_stalled(context, cluster, &failed.message).await?;
        return Ok(PolicyState::Pending {
            merged: Merged::default(),
            why: "the restore has failed: see the condition Restored".to_owned(),
        });
    }
    let (control, why_not) = if seen.observed.is_foreign_cluster() {
        (None, "the control plane belongs to a different cluster: see the condition Degraded")
    } else if blocks_policies(valid, seen.observed.relays.is_some()) {
        (None, "policies are applied after the restore: see the RelayCluster's condition Restored")
    } else if valid.spec().paused {
        if let Some(control) = &seen.control {
            policies::update_owners(control, policies::Idle::Suspend).await;
        }
        (None, "spec.paused: nothing is applied until it is false")
    } else {
        (seen.control.as_ref(), "no control-plane node answers")
    };
    let is_restored = has_backups_policy(valid, seen.observed.relays.is_some());
    policies::sync(context, cluster, control, why_not, is_restored).await
}

/// The state after a pass has made its changes.
struct Changed {
    relays: Option<RelayFacts>,
    restore: Option<RestoreProgress>,
}

/// Builds and applies the objects, takes the plan's step, and advances a restore. `has_key` is
/// whether the Secret with the volume key exists and is used.
async fn change(
    context: &Context,
    cluster: &RelayCluster,
    valid: &ValidCluster,
    seen: &observe::Observation,
    plan: &mut Plan,
    certs: &CertState,
    has_key: bool,
) -> Result<Changed, Failure> {
    let apis = context.apis().await?;
    let encrypted = has_key || volume_key::create(context, cluster, valid, seen).await?;
    let token_issuer = senders::token_issuer(context, valid).await?;
    let input = build::BuildInput { token_issuer: token_issuer.as_ref(), ..plan.build_input(valid, apis, encrypted) };
    let stored = cluster.status.as_ref().map_or(&[][..], |s| &s.conditions);
    let awaits_restore = blocks_clients(valid, seen.observed.relays.is_some(), stored);
    let objects =
        if awaits_restore { build::build(&input).objects_during_restore() } else { build::build(&input).objects() };
    let job = build::restore_job(&input);
    let mut kinds = build::kinds(apis);
    kinds.extend(backups::in_use(cluster).then(build::cron_job_api));
    backups::withdraw_identity(context, cluster, valid).await?;
    let applied = apply::apply(context, valid, &objects, kinds).await?;
    certificates::withdraw_console(context, cluster, valid).await?;
    let (set, relays) = observe::workloads(&applied)?;
    plan.after_applying(seen.observed.stateful_set.as_ref(), set.as_ref());
    act::grow(context, cluster, plan).await;
    act::act(context, cluster, seen, plan).await?;
    let restore = restore::advance(context, valid, seen, plan, certs, job.as_ref()).await?;
    if let Some(restore) = restore.as_ref().filter(|_| awaits_restore) {
        restore.delay(plan);
    }
    Ok(Changed { relays, restore })
}

/// Writes the cluster's status and its condition metrics. `optional` has conditions that only some clusters have.
async fn update_status(
    context: &Context,
    cluster: &RelayCluster,
    seen: &StatusInput<'_>,
    changed: Option<&Changed>,
    optional: Vec<(&'static str, Option<DesiredCondition>)>,
) -> Result<(), Failure> {
    let mut new = status::of_cluster(cluster, seen);
    new.console_identity =
        cluster.spec.console.is_some() || (certificates::has_console_identity(cluster) && changed.is_none());
    if let Some(Changed { restore, .. }) = changed {
        new.restore = restore.as_ref().map(|r| RestoreStatus { phase: r.phase });
        let restored = restore.as_ref().map(|r| r.condition.clone());
        status::set(context, cluster, &mut new, condition::RESTORED, restored);
    }
    for (type_, wanted) in optional {
        status::set(context, cluster, &mut new, type_, wanted);
    }
    backups::report(context, cluster, seen.valid.names(), &mut new).await;
    // The nodes were queried before this pass applied the policy, so their revision may be
    // outdated.
    if let PolicyState::Live { revision, .. } = seen.policy {
        new.policy_revision = new.policy_revision.max(Some(*revision));
    }
    let old = cluster.status.clone().unwrap_or_default();
    publish(context, cluster, &old, &new).await
}

/// Writes the status, and exports its conditions as metrics for alerting.
async fn publish(
    context: &Context,
    cluster: &RelayCluster,
    old: &RelayClusterStatus,
    new: &RelayClusterStatus,
) -> Result<(), Failure> {
    let namespace = cluster.namespace().unwrap_or_default();
    let name = cluster.name_any();
    for c in &new.conditions {
        let metrics = &context.metrics;
        metrics.condition(&namespace, &name, &c.type_, &c.status);
    }
    match status::write(context, cluster, old, new).await {
        // With `crds.check=false`, the CRD may be older than this field.
        Err(failure) if failure.to_string().contains("volumeKeyFingerprint") => {
            let mut new = new.clone();
            for member in &mut new.members {
                member.volume_key_fingerprint = None;
            }
            status::write(context, cluster, old, &new).await
        }
        written => written,
    }
}

/// Returns the outcome of this pass, and when to run the next one.
fn next(plan: &Plan, certs: &CertPlan, policy: &PolicyState) -> (Outcome, Action) {
    let reason = plan.waiting.as_ref().map(|w| w.reason);
    let missing = matches!(certs.state, CertState::Missing(_));
    let pending = matches!(policy, PolicyState::Pending { .. });
    match reason {
        Some(reason::PAUSED) => return (Outcome::Settled, Action::requeue(MAX_REQUEUE_DELAY)),
        Some(reason::INVALID) => return (Outcome::Refused, Action::requeue(MAX_REQUEUE_DELAY)),
        _ => {}
    }
    if plan.step.is_some() || reason.is_some() || missing || pending {
        return (Outcome::Moving, Action::requeue(MIN_REQUEUE_DELAY));
    }
    // Poll quickly, because nothing notifies us when the control plane recovers.
    if plan.quorum != Quorum::Healthy {
        return (Outcome::Settled, Action::requeue(MIN_REQUEUE_DELAY));
    }
    let now = u64::try_from(jiff::Timestamp::now().as_second()).unwrap_or(0);
    let due = Duration::from_secs(certs.recheck_at.saturating_sub(now));
    (Outcome::Settled, Action::requeue(due.clamp(MIN_REQUEUE_DELAY, MAX_REQUEUE_DELAY)))
}

/// Reports a failure that needs manual intervention, such as a rejected or forbidden request, as an
/// Event and as the condition Degraded.
async fn report_failure(context: &Context, cluster: &ClusterMeta, failure: &Failure) {
    let note = failure.to_string();
    context.events.refused(cluster, "Reconcile", PASS_FAILED, note.clone()).await;
    let api: Api<RelayCluster> = Api::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    // Read the resource again, so that the write keeps the rest of its current status.
    let written = match api.get_opt(&cluster.name_any()).await {
        // The pass has already written this failure into the status.
        Ok(Some(fresh)) if is_reported(&fresh, &note) => Ok(()),
        Ok(Some(fresh)) => write_conditions(context, &fresh, &conditions::rejected(&note)).await,
        Ok(None) => Ok(()),
        Err(e) => Err(Failure::api("read the RelayCluster")(e)),
    };
    if let Err(e) = written {
        tracing::warn!(error = %e, "cannot write the failure to the status");
    }
}

/// Whether the condition Degraded already has this message, alone or as part of a longer one.
fn is_reported(cluster: &RelayCluster, message: &str) -> bool {
    let mut all = cluster.status.iter().flat_map(|s| &s.conditions);
    all.any(|c| c.type_ == condition::DEGRADED && c.message.contains(message))
}

/// Updates the given conditions, and leaves the rest of the status unchanged.
async fn write_conditions(
    context: &Context,
    cluster: &RelayCluster,
    wanted: &[DesiredCondition],
) -> Result<(), Failure> {
    let old = cluster.status.clone().unwrap_or_default();
    let new = RelayClusterStatus {
        observed_generation: cluster.meta().generation,
        conditions: status::conditions(cluster, &old.conditions, wanted),
        ..old.clone()
    };
    publish(context, cluster, &old, &new).await
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
