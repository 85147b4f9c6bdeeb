//! One reconciliation pass over a RelayCluster: observe, plan, take at most one step, and write the
//! status.
use crate::{
    act, apply, backups, certificates, cleanup,
    context::Context,
    controller::{self, ClusterMeta},
    failure::Failure,
    metrics::Outcome,
    observe, policies,
    status::{self, StatusInput},
    volume_key,
};
use kube::{Api, Resource, ResourceExt, runtime::controller::Action};
use sealane_crd::{RelayCluster, RelayClusterStatus, condition, reason};
use sealane_plan::{
    Plan, SpecError, ValidCluster, build,
    certs::{CertPlan, CertState},
    conditions::{self, DesiredCondition, PolicyState},
    observation_only,
    observed::RelayFacts,
    plan,
    plan::Quorum,
    policy::Merged,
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

/// Runs one reconciliation pass, with a timeout, and records its outcome.
pub(crate) async fn pass(
    cluster: Arc<ClusterMeta>,
    context: Arc<Context>,
) -> Result<Action, Failure> {
    let begun = Instant::now();
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let span = tracing::info_span!(target: "sealane_operator", "pass", %namespace, %name);
    let made = timeout(
        PASS_TIMEOUT,
        Box::pin(reconcile(&cluster, &context)).instrument(span),
    )
    .await;
    match made.unwrap_or(Err(Failure::TimedOut(PASS_TIMEOUT))) {
        Ok((outcome, action)) => {
            context.metrics.pass(outcome, begun.elapsed());
            context
                .backoff
                .succeeded(&controller::key(&*cluster, "RelayCluster"));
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
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let api: Api<RelayCluster> = Api::namespaced(context.client.clone(), &namespace);
    let fresh = api.get_opt(&name).await;
    let Some(fresh) = fresh.map_err(Failure::api("read the RelayCluster"))? else {
        return Ok((Outcome::Settled, Action::await_change()));
    };
    if fresh.meta().deletion_timestamp.is_some() {
        return cleanup::finalize(context, &api, &fresh).await;
    }
    let fresh = cleanup::add_finalizer(&api, fresh).await?;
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
async fn refuse(
    context: &Context,
    cluster: &RelayCluster,
    errors: &[SpecError],
) -> Result<(Outcome, Action), Failure> {
    let why = conditions::refusal(errors);
    context
        .events
        .refused(cluster, "Validate", SPEC_REFUSED, why.clone())
        .await;
    let runs = cluster.status.as_ref().is_some_and(|s| s.founded);
    if let Some(known) = observation_only(cluster, errors).filter(|_| runs) {
        return Box::pin(reconcile_cluster(context, cluster, &known, Some(why))).await;
    }
    write_conditions(context, cluster, &conditions::refused(errors)).await?;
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
    let (certificates, unwritten) =
        certificates::ensure(context, cluster, valid, secrets, plan.ordinals).await?;
    let another = seen.observed.is_foreign_cluster();
    let is_idle = halted.is_some() || paused || another;
    let changed = match unwritten {
        Some(failure) => Err(failure),
        None if is_idle => Ok(seen.observed.relays.clone()),
        None => Box::pin(change(context, cluster, valid, &seen, &mut plan)).await,
    };
    let (relays, mut failed) = match changed {
        Ok(relays) => (relays, None),
        // Make no further changes to the objects, but still apply the policy and update the status.
        Err(failure) => {
            plan.step = None;
            if failure.is_refusal() {
                plan.refused(failure.to_string());
            } else {
                plan.failed(failure.to_string());
            }
            (seen.observed.relays.clone(), Some(failure))
        }
    };
    let console_identity = cluster.spec.console.is_some()
        || (certificates::has_console_identity(cluster) && (is_idle || failed.is_some()));
    if let Some(why) = halted {
        plan.halt(why);
    }
    if let Some(control) = seen.control.as_ref().filter(|_| paused && !another) {
        policies::update_owners(control, policies::Idle::Suspend).await;
    }
    let control = seen.control.as_ref().filter(|_| !paused && !another);
    let why_not = match (paused, another) {
        (true, _) => "spec.paused: nothing is applied until it is false",
        (_, true) => "the control plane that answers is of another cluster: see Degraded",
        _ => "no control-plane node answers",
    };
    let policy = match policies::sync(context, cluster, control, why_not).await {
        Ok(policy) => policy,
        // The live policy stays in effect, and the status gets the reason.
        Err(failure) => {
            let why = failure.to_string();
            if failure.is_refusal() {
                plan.refused(why.clone());
            }
            failed = failed.or(Some(failure));
            PolicyState::Pending {
                merged: Merged::default(),
                why,
            }
        }
    };
    let status_written = update_status(
        context,
        cluster,
        &StatusInput {
            valid,
            observed: &seen.observed,
            relays: relays.as_ref(),
            plan: &plan,
            certificates: &certificates,
            replies: seen.replies.as_ref(),
            policy: &policy,
        },
        console_identity,
    )
    .await;
    match failed {
        Some(failure) => Err(failure),
        None => status_written.map(|()| next(&plan, &certificates.plan, &policy)),
    }
}

/// Builds and applies the objects, and takes the plan's step. Returns the resulting state of the
/// relay Deployment.
async fn change(
    context: &Context,
    cluster: &RelayCluster,
    valid: &ValidCluster,
    seen: &observe::Observation,
    plan: &mut Plan,
) -> Result<Option<RelayFacts>, Failure> {
    let apis = context.apis().await?;
    let encrypted = volume_key::ensure(context, cluster, valid, seen).await?;
    let children = build::build(&plan.build_input(valid, apis, encrypted));
    let mut kinds = build::kinds(apis);
    kinds.extend(backups::in_use(cluster).then(build::cron_job_api));
    backups::withdraw_identity(context, cluster, valid).await?;
    let applied = apply::apply(context, valid, &children, kinds).await?;
    certificates::withdraw_console(context, cluster, valid).await?;
    let (set, relays) = observe::workloads(&applied)?;
    plan.after_applying(seen.observed.stateful_set.as_ref(), set.as_ref());
    act::grow(context, cluster, plan).await;
    act::act(context, cluster, seen, plan).await?;
    Ok(relays)
}

/// Writes the cluster's status and its condition metrics.
async fn update_status(
    context: &Context,
    cluster: &RelayCluster,
    seen: &StatusInput<'_>,
    console_identity: bool,
) -> Result<(), Failure> {
    let mut new = status::of_cluster(cluster, seen);
    new.console_identity = console_identity;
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
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    for c in &new.conditions {
        let metrics = &context.metrics;
        metrics.condition(&namespace, &name, &c.type_, &c.status);
    }
    status::write(context, cluster, old, new).await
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
    (
        Outcome::Settled,
        Action::requeue(due.clamp(MIN_REQUEUE_DELAY, MAX_REQUEUE_DELAY)),
    )
}

/// Reports a failure that needs manual intervention, such as a rejected or forbidden request, as an
/// Event and as the condition Degraded.
async fn report_failure(context: &Context, cluster: &ClusterMeta, failure: &Failure) {
    let note = failure.to_string();
    context
        .events
        .refused(cluster, "Reconcile", PASS_FAILED, note.clone())
        .await;
    let degraded = DesiredCondition {
        type_: condition::DEGRADED,
        status: Some(true),
        reason: reason::INVALID,
        message: note,
    };
    let api: Api<RelayCluster> = Api::namespaced(
        context.client.clone(),
        &cluster.namespace().unwrap_or_default(),
    );
    // Read the resource again, so that the write keeps the rest of its current status.
    let written = match api.get_opt(&cluster.name_any()).await {
        // The pass has already written this failure into the status.
        Ok(Some(fresh)) if has_condition(&fresh, &degraded) => Ok(()),
        Ok(Some(fresh)) => write_conditions(context, &fresh, &[degraded]).await,
        Ok(None) => Ok(()),
        Err(e) => Err(Failure::api("read the RelayCluster")(e)),
    };
    if let Err(e) = written {
        tracing::warn!(error = %e, "the failure is not in the status");
    }
}

/// Whether the status already has this condition's message, alone or as part of a longer one.
fn has_condition(cluster: &RelayCluster, wanted: &DesiredCondition) -> bool {
    let mut all = cluster.status.iter().flat_map(|s| &s.conditions);
    all.any(|c| c.type_ == wanted.type_ && c.message.contains(&wanted.message))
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
