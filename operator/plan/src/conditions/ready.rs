//! The conditions Ready and Stalled of a RelayCluster, from which kstatus tells Helm and Flux whether
//! to wait, to succeed or to fail.
use super::{ClusterView, DesiredCondition, PolicyState, degraded, policy, progressing, quorum, wanted};
use crate::{certs::CertState, observed::RelayFacts, plan::Quorum};
use k8s_openapi::api::core::v1::Pod;
use sealane_crd::{condition, reason};

/// Whether all relay pods have passed their startup probe, including one with the newest template.
/// Without a policy no pod becomes ready, so a rollout gets no further than that.
pub fn relays_have_started(relays: &RelayFacts, pods: &[Pod]) -> bool {
    let has_started = |pod: &Pod| {
        let status = pod.status.as_ref();
        let containers = status.and_then(|s| s.container_statuses.as_ref());
        containers.is_some_and(|all| all.iter().all(|c| c.started == Some(true)))
    };
    let live = pods.iter().filter(|p| p.metadata.deletion_timestamp.is_none());
    let started = live.filter(|pod| has_started(pod)).count();
    relays.observed_generation >= relays.generation
        && relays.updated > 0
        && started >= relays.total.max(relays.replicas) as usize
}

pub(super) fn stalled(v: &ClusterView<'_>) -> DesiredCondition {
    let is = |status, reason, message: &str| wanted(condition::STALLED, Some(status), reason, message);
    if let Some(invalid) = v.plan.waiting.iter().find(|w| w.reason == reason::INVALID) {
        return is(true, invalid.reason, &invalid.message);
    }
    if let Some(failed) = v.plan.failed_restore() {
        return is(true, failed.reason, &failed.message);
    }
    match v.policy {
        PolicyState::Refused(merged) if merged.is_stalled() => is(true, reason::INVALID, &policy(v.policy).message),
        _ => is(false, reason::READY, "the spec is valid"),
    }
}

pub(super) fn ready(v: &ClusterView<'_>) -> DesiredCondition {
    let is = |status, reason, message: &str| wanted(condition::READY, Some(status), reason, message);
    // The release that pauses a working cluster must be able to finish.
    if let Some(paused) = v.plan.waiting.iter().find(|w| w.reason == reason::PAUSED) {
        let works = v.plan.quorum.accepts_mail() && v.relays.is_some();
        return is(works, paused.reason, &paused.message);
    }
    let Some((reason, message)) = obstacle(v) else {
        return if v.relays_await_policy {
            is(true, reason::NO_POLICY, "all pods are running, and mail is accepted once there is a policy")
        } else {
            is(true, reason::READY, "all pods are up to date and ready")
        };
    };
    // Tools show only this message, and the problem in Degraded is often why the wait does not end.
    let problem = degraded(v);
    match problem.status {
        Some(true) if problem.message.contains(&message) => is(false, problem.reason, &problem.message),
        Some(true) if !message.contains(&problem.message) => {
            is(false, reason, &format!("{message}; {}", problem.message))
        }
        _ => is(false, reason, &message),
    }
}

/// Returns the reason and message of the first thing that keeps the spec from being in effect.
fn obstacle(v: &ClusterView<'_>) -> Option<(&'static str, String)> {
    let of = |c: DesiredCondition| Some((c.reason, c.message));
    if v.plan.step.is_some() || v.plan.waiting.is_some() {
        return of(progressing(v));
    }
    if v.plan.quorum != Quorum::Healthy {
        return of(quorum(&v.plan.quorum));
    }
    if !v.plan.control_current {
        return Some((reason::WAITING, "a control-plane pod is not ready".to_owned()));
    }
    if let CertState::Missing(why) = &v.certs.state {
        return Some((reason::ISSUING, why.clone()));
    }
    if let PolicyState::Pending { .. } | PolicyState::Refused(_) = v.policy {
        return of(policy(v.policy));
    }
    if !v.relays_await_policy && !v.relays.is_some_and(RelayFacts::is_complete) {
        return of(progressing(v));
    }
    None
}
