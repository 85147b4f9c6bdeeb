//! Conditions of both resources. `docs/conditions.md` says what each means and what to do.
mod ready;
#[cfg(test)]
mod tests;
mod zones;

pub use ready::relays_have_started;
pub use zones::zone_redundant;

use crate::{
    certs::{CertFacts, CertPlan, CertState, ServerCertFacts},
    observed::RelayFacts,
    plan::{Plan, Quorum},
    policy::{Merged, PolicyVerdict},
    validate::SpecError,
};
use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
    jiff::Timestamp,
};
use sealane_crd::{condition, reason};
use sealane_types::DAY_SECONDS;

/// Remaining validity, in seconds, below which the SMTP server certificate is reported as expiring.
/// The operator does not renew it, and a timely renewal happens well before this.
const EXPIRY_WARNING_SECS: u64 = 14 * DAY_SECONDS;

/// Returns the warning threshold for a certificate, in seconds: `EXPIRY_WARNING_SECS`, or a quarter
/// of its validity if that is less.
fn expiry_warning_secs(c: &CertFacts) -> u64 {
    EXPIRY_WARNING_SECS.min(c.not_after.saturating_sub(c.not_before) / 4)
}

/// A condition to set, without its transition time and generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredCondition {
    /// One of [`sealane_crd::condition`].
    pub type_: &'static str,
    /// The status, where `None` means Unknown.
    pub status: Option<bool>,
    /// One of [`sealane_crd::reason`].
    pub reason: &'static str,
    /// A human-readable explanation.
    pub message: String,
}

pub(crate) fn wanted(
    type_: &'static str,
    status: Option<bool>,
    reason: &'static str,
    message: impl Into<String>,
) -> DesiredCondition {
    DesiredCondition { type_, status, reason, message: message.into() }
}

/// The state of a cluster's policy.
#[derive(Debug, Clone, PartialEq)]
pub enum PolicyState {
    /// No RelayPolicy names the cluster.
    NotManaged,
    /// The RelayPolicies are invalid or in conflict, so none is applied.
    Refused(Merged),
    /// The policy is valid and in effect.
    Live {
        /// The merged RelayPolicies.
        merged: Merged,
        /// The control plane's policy revision.
        revision: u64,
    },
    /// The policy is valid, but not in effect yet.
    Pending {
        /// The merged RelayPolicies.
        merged: Merged,
        /// A human-readable reason for the delay.
        why: String,
    },
}

/// The inputs from which a RelayCluster's conditions are computed.
#[derive(Debug, Clone, Copy)]
pub struct ClusterView<'a> {
    /// The plan of this reconciliation pass.
    pub plan: &'a Plan,
    /// The relay nodes' Deployment, or `None` if it does not exist yet.
    pub relays: Option<&'a RelayFacts>,
    /// `spec.relay.replicas`.
    pub relays_wanted: u32,
    /// Whether the cluster has never had a policy, and the [relay nodes run](relays_have_started).
    pub relays_await_policy: bool,
    /// The plan for the workload certificates.
    pub certs: &'a CertPlan,
    /// The certificate that SMTP clients see.
    pub public: &'a ServerCertFacts,
    /// `spec.relay.certificate.secretName`.
    pub public_secret: &'a str,
    /// `spec.relay.hostname`.
    pub hostname: &'a str,
    /// The state of the policy.
    pub policy: &'a PolicyState,
    /// The current time, in seconds since the Unix epoch.
    pub now: u64,
}

/// Formats the status message for an invalid spec.
pub fn refusal(errors: &[SpecError]) -> String {
    let all: Vec<String> = errors.iter().map(ToString::to_string).collect();
    format!("the spec is invalid, and nothing is changed until it is corrected: {}", all.join("; "))
}

/// Returns the conditions of a RelayCluster with an invalid spec, when its running state cannot be
/// observed.
pub fn refused(errors: &[SpecError]) -> Vec<DesiredCondition> {
    let message = refusal(errors);
    let is = |type_, status| wanted(type_, Some(status), reason::INVALID, &message);
    vec![
        is(condition::PROGRESSING, false),
        is(condition::DEGRADED, true),
        is(condition::READY, false),
        is(condition::STALLED, true),
    ]
}

/// Returns the conditions of a RelayCluster whose pass ended early, because the API server rejected
/// a request. It is not stalled, because the missing permission may be part of the same release.
pub fn rejected(message: &str) -> Vec<DesiredCondition> {
    let is = |type_, status| wanted(type_, Some(status), reason::INVALID, message);
    vec![is(condition::DEGRADED, true), is(condition::READY, false), is(condition::STALLED, false)]
}

/// All conditions of a RelayCluster.
pub fn cluster(v: &ClusterView<'_>) -> Vec<DesiredCondition> {
    vec![
        ready::ready(v),
        ready::stalled(v),
        available(v),
        progressing(v),
        degraded(v),
        quorum(&v.plan.quorum),
        certificates(v),
        policy(v.policy),
    ]
}

fn available(v: &ClusterView<'_>) -> DesiredCondition {
    let no = |reason, message: String| wanted(condition::AVAILABLE, Some(false), reason, message);
    match &v.plan.quorum {
        Quorum::Lost(why) => return no(reason::NO_QUORUM, why.clone()),
        Quorum::Unknown { reason, message } => return no(*reason, message.clone()),
        Quorum::Healthy | Quorum::Reduced(_) => {}
    }
    let ready = v.relays.map_or(0, |r| r.ready);
    if ready > 0 {
        let message = format!("{ready} relay nodes are accepting mail");
        return wanted(condition::AVAILABLE, Some(true), reason::READY, message);
    }
    let why = if v.relays_wanted == 0 {
        "spec.relay.replicas is 0: no mail is accepted or delivered, and the queue is kept".to_owned()
    } else if v.relays.is_none() {
        "the relay nodes have not been created yet: see the condition Progressing".to_owned()
    } else {
        "no relay node is ready: check their logs. A relay node becomes ready only when there is a policy".to_owned()
    };
    no(reason::NO_RELAYS, why)
}

fn progressing(v: &ClusterView<'_>) -> DesiredCondition {
    let is = |status, reason, message: String| wanted(condition::PROGRESSING, Some(status), reason, message);
    if let Some(step) = &v.plan.step {
        return is(true, reason::STEPPING, step.to_string());
    }
    if let Some(w) = &v.plan.waiting {
        let halted = [reason::PAUSED, reason::INVALID].contains(&w.reason);
        return is(!halted, w.reason, w.message.clone());
    }
    match v.relays {
        None => is(true, reason::ROLLING, "the relay nodes are being created".to_owned()),
        Some(r) if !r.is_complete() => is(
            true,
            reason::ROLLING,
            format!("relay nodes: {} of {} are up to date, and {} are ready", r.updated, r.replicas, r.ready),
        ),
        Some(_) => is(false, reason::SETTLED, "the cluster matches its spec".to_owned()),
    }
}

fn degraded(v: &ClusterView<'_>) -> DesiredCondition {
    let is = |reason, message: String| wanted(condition::DEGRADED, Some(true), reason, message);
    if let Some(first) = v.plan.problems.first() {
        let all: Vec<&str> = v.plan.problems.iter().map(|t| t.message.as_str()).collect();
        return is(first.reason, all.join("; "));
    }
    if let CertState::Problem(why) = &v.certs.state {
        return is(reason::MISSING, why.clone());
    }
    if let Some(w) = public(v) {
        return is(w.0, w.1);
    }
    if let PolicyState::Refused(merged) = v.policy {
        return is(reason::INVALID, merged.refusal().unwrap_or_default());
    }
    // Without a policy, the Deployment exceeds its progress deadline although nothing is wrong.
    if let Some(why) = v.relays.and_then(|r| r.problem.as_ref())
        && !v.relays_await_policy
    {
        return is(reason::PODS_STUCK, format!("relay nodes: {why}"));
    }
    wanted(condition::DEGRADED, Some(false), reason::READY, "no intervention is needed")
}

fn quorum(q: &Quorum) -> DesiredCondition {
    let is = |status, reason, message: String| wanted(condition::QUORUM_HEALTHY, status, reason, message);
    match q {
        Quorum::Healthy => {
            is(Some(true), reason::READY, "every group has a leader, and all its voters are ready".to_owned())
        }
        Quorum::Reduced(why) => is(Some(false), reason::MEMBER_DOWN, why.clone()),
        Quorum::Lost(why) => is(Some(false), reason::NO_QUORUM, why.clone()),
        Quorum::Unknown { reason, message } => is(None, *reason, message.clone()),
    }
}

/// Returns the reason and message for a problem with the SMTP server certificate, if there is one.
fn public(v: &ClusterView<'_>) -> Option<(&'static str, String)> {
    let secret = v.public_secret;
    match v.public {
        ServerCertFacts::Missing => Some((
            reason::MISSING,
            format!(
                "spec.relay.certificate.secretName: there is no Secret {secret:?}; relay nodes do not start without it"
            ),
        )),
        ServerCertFacts::Unusable(why) => {
            Some((reason::MISSING, format!("spec.relay.certificate.secretName: the Secret {secret:?}: {why}")))
        }
        ServerCertFacts::Present { matches_hostname: false, .. } => Some((
            reason::INVALID,
            format!(
                "the certificate in the Secret {secret:?} is not valid for {:?}: clients that verify it refuse to send",
                v.hostname
            ),
        )),
        ServerCertFacts::Present { cert, .. } if cert.not_after <= v.now => Some((
            reason::EXPIRING,
            format!("the certificate in the Secret {secret:?} has expired: clients that verify it refuse to send"),
        )),
        ServerCertFacts::Present { cert, .. } if cert.not_after < v.now.saturating_add(expiry_warning_secs(cert)) => {
            Some((
                reason::EXPIRING,
                format!("the certificate in the Secret {secret:?} expires soon and has not been renewed"),
            ))
        }
        ServerCertFacts::Present { .. } | ServerCertFacts::Acme => None,
    }
}

fn certificates(v: &ClusterView<'_>) -> DesiredCondition {
    let is = |status, reason, message: String| wanted(condition::CERTIFICATES_READY, Some(status), reason, message);
    let waiting = v.plan.waiting.as_ref();
    if waiting.is_some_and(|w| w.reason == reason::PAUSED) && !v.certs.actions.is_empty() {
        let why = "certificates are due for renewal, but none is issued while spec.paused is true".to_owned();
        return is(false, reason::EXPIRING, why);
    }
    let over = v.certs.workload_not_after.is_some_and(|at| at <= v.now);
    match &v.certs.state {
        CertState::Problem(why) => return is(false, reason::MISSING, why.clone()),
        CertState::Missing(why) => return is(false, reason::ISSUING, why.clone()),
        _ if over => {
            let why = "a workload certificate has expired and is being replaced".to_owned();
            return is(false, reason::EXPIRING, why);
        }
        CertState::Ready | CertState::Rotating(_) => {}
    }
    if let Some((reason, why)) = public(v) {
        return is(false, reason, why);
    }
    let fine =
        "the cluster's certificates exist, and none expires soon. Additional ones and those of ACME are not checked";
    match &v.certs.state {
        CertState::Rotating(why) => is(true, reason::ROTATING, why.clone()),
        _ => is(true, reason::READY, fine.to_owned()),
    }
}

fn policy(p: &PolicyState) -> DesiredCondition {
    let is = |status, reason, message: String| wanted(condition::POLICY_SYNCED, status, reason, message);
    match p {
        PolicyState::NotManaged => is(
            None,
            reason::NOT_MANAGED,
            "no RelayPolicy names this cluster, so the operator leaves its policy as it is, including any submitters. \
             Manage it with `sealane policy`"
                .to_owned(),
        ),
        PolicyState::Refused(m) => is(
            Some(false),
            reason::INVALID,
            format!(
                "no RelayPolicy is applied, and the current policy stays in effect: {}",
                m.refusal().unwrap_or_default()
            ),
        ),
        PolicyState::Live { merged, revision } => is(
            Some(true),
            reason::APPLIED,
            match merged.verdicts.len() {
                1 => format!("1 RelayPolicy is in effect as revision {revision}"),
                n => format!("{n} RelayPolicies are in effect as revision {revision}"),
            },
        ),
        PolicyState::Pending { why, .. } => is(Some(false), reason::PENDING, why.clone()),
    }
}

/// Conditions of one RelayPolicy of a cluster.
pub fn policy_conditions(verdict: &PolicyVerdict, state: &PolicyState) -> Vec<DesiredCondition> {
    let valid = match verdict.invalid() {
        None => {
            wanted(condition::VALID, Some(true), reason::VALID, format!("{} documents are valid", verdict.documents))
        }
        Some(why) => wanted(condition::VALID, Some(false), reason::INVALID, why),
    };
    let conflict = match verdict.conflict() {
        None => wanted(
            condition::CONFLICT,
            Some(false),
            reason::NO_CONFLICT,
            "no other RelayPolicy has a document of the same kind and name",
        ),
        Some(why) => wanted(condition::CONFLICT, Some(true), reason::CONFLICT, why),
    };
    let synced = match state {
        PolicyState::Live { revision, .. } => {
            wanted(condition::SYNCED, Some(true), reason::APPLIED, format!("in effect in revision {revision}"))
        }
        PolicyState::Pending { why, .. } => wanted(condition::SYNCED, Some(false), reason::PENDING, why.clone()),
        PolicyState::Refused(_) if !verdict.faults.is_empty() => wanted(
            condition::SYNCED,
            Some(false),
            reason::INVALID,
            "this RelayPolicy was rejected, and the current policy stays in effect",
        ),
        PolicyState::Refused(m) => wanted(
            condition::SYNCED,
            Some(false),
            reason::OTHERS_REFUSED,
            format!(
                "all RelayPolicies of a cluster are applied together, and another one was rejected: {}",
                m.refusal().unwrap_or_default()
            ),
        ),
        PolicyState::NotManaged => {
            wanted(condition::SYNCED, None, reason::PENDING, "this RelayPolicy has not been reconciled yet")
        }
    };
    vec![valid, conflict, synced]
}

/// Conditions of a RelayPolicy that names a RelayCluster which does not exist.
pub fn orphaned(cluster: &str) -> Vec<DesiredCondition> {
    vec![wanted(
        condition::SYNCED,
        Some(false),
        reason::NO_CLUSTER,
        format!("spec.clusterRef.name: there is no RelayCluster {cluster:?} in this namespace"),
    )]
}

/// Merges `new` into the `old` conditions, sorted by type. A condition's transition time changes
/// only when its status does.
pub fn update(old: &[Condition], new: &[DesiredCondition], generation: i64, now: Timestamp) -> Vec<Condition> {
    let mut all: Vec<Condition> = old.iter().filter(|c| !new.iter().any(|w| w.type_ == c.type_)).cloned().collect();
    for w in new {
        let status = match w.status {
            Some(true) => "True",
            Some(false) => "False",
            None => "Unknown",
        };
        let before = old.iter().find(|c| c.type_ == w.type_ && c.status == status);
        all.push(Condition {
            type_: w.type_.to_owned(),
            status: status.to_owned(),
            reason: w.reason.to_owned(),
            message: truncated(&w.message),
            observed_generation: Some(generation),
            last_transition_time: before.map_or(Time(now), |c| c.last_transition_time.clone()),
        });
    }
    all.sort_by(|a, b| a.type_.cmp(&b.type_));
    all
}

/// Truncates a message to a readable 2000 characters, well below Kubernetes' limit of 32768 bytes.
fn truncated(s: &str) -> String {
    const MAX_MESSAGE_CHARS: usize = 2000;
    if s.chars().count() <= MAX_MESSAGE_CHARS {
        return s.to_owned();
    }
    let mut text: String = s.chars().take(MAX_MESSAGE_CHARS).collect();
    text.push('…');
    text
}
