//! A RelayPolicy's conditions Ready and Stalled, which Helm and Flux read through kstatus. They
//! wait while Ready is False, and fail if Stalled is True.
use super::PolicyVerdict;
use crate::conditions::{self, DesiredCondition, PolicyState};
use sealane_crd::{RelayPolicy, condition, reason};

/// Returns the conditions to set on a RelayPolicy after a pass over its cluster.
pub fn after_pass(policy: &RelayPolicy, verdict: &PolicyVerdict, state: &PolicyState) -> Vec<DesiredCondition> {
    let all = conditions::policy_conditions(verdict, state);
    match state {
        // The documents stay in effect while the cluster is paused or does not answer.
        PolicyState::Pending { .. } if is_ready(policy) => all,
        PolicyState::Refused(merged) => summarized(all, merged.is_stalled()),
        _ => summarized(all, false),
    }
}

/// Returns the conditions of a RelayPolicy whose cluster does not exist, perhaps not yet.
pub fn orphaned(cluster: &str) -> Vec<DesiredCondition> {
    summarized(conditions::orphaned(cluster), false)
}

/// Returns the conditions of a RelayPolicy whose cluster is stalled, for the reason `why`.
pub fn cluster_stalled(cluster: &str, why: &str) -> Vec<DesiredCondition> {
    let synced = DesiredCondition {
        type_: condition::SYNCED,
        status: Some(false),
        reason: reason::PENDING,
        message: format!("not applied while the RelayCluster {cluster} is stalled: {why}"),
    };
    summarized(vec![synced], true)
}

/// Whether the policy's current generation was found to be in effect.
pub fn is_ready(policy: &RelayPolicy) -> bool {
    policy.status.iter().flat_map(|s| &s.conditions).any(|c| {
        c.type_ == condition::READY && c.status == "True" && c.observed_generation == policy.metadata.generation
    })
}

/// Adds Ready and Stalled. Helm prints only their message, so it is the most specific one.
fn summarized(mut all: Vec<DesiredCondition>, is_stalled: bool) -> Vec<DesiredCondition> {
    let cause = all.iter().find(|c| match c.type_ {
        condition::VALID => c.status == Some(false),
        condition::CONFLICT => c.status == Some(true),
        _ => true,
    });
    if let Some(cause) = cause.cloned() {
        let is_ready = cause.reason == reason::APPLIED;
        for (type_, status) in [(condition::READY, is_ready), (condition::STALLED, is_stalled)] {
            all.push(DesiredCondition { type_, status: Some(status), ..cause.clone() });
        }
    }
    all
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::policy::{PolicyInput, Verifiers, merge};
    use k8s_openapi::jiff::Timestamp;
    use serde_json::{Value, json};

    fn policy(document: Value) -> RelayPolicy {
        let spec = json!({ "clusterRef": { "name": "mail" }, "documents": [document] });
        serde_json::from_value(json!({ "metadata": { "generation": 1 }, "spec": spec })).unwrap()
    }

    /// Updates the status as a pass does, in which the control plane answers with `revision` or not
    /// at all. Returns the types of the conditions that are True.
    fn pass(policy: &mut RelayPolicy, revision: Option<u64>) -> Vec<String> {
        let name = "p".to_owned();
        let spec = policy.spec.clone();
        let merged = merge(&[PolicyInput { name, spec }], &Verifiers::new());
        let verdict = merged.verdicts[0].clone();
        let why = "paused".to_owned();
        let state = match revision {
            _ if merged.documents.is_none() => PolicyState::Refused(merged),
            Some(revision) => PolicyState::Live { merged, revision },
            None => PolicyState::Pending { merged, why },
        };
        let new = after_pass(policy, &verdict, &state);
        let generation = policy.metadata.generation.unwrap();
        let all = &mut policy.status.get_or_insert_default().conditions;
        *all = conditions::update(all, &new, generation, Timestamp::UNIX_EPOCH);
        let set = all.iter().filter(|c| c.status == "True");
        set.map(|c| c.type_.clone()).collect()
    }

    #[test]
    fn a_policy_is_ready_once_its_generation_has_been_applied() {
        let mut policy = policy(json!({ "kind": "Domain", "name": "a.example" }));
        assert_eq!(pass(&mut policy, None), ["Valid"]);
        assert_eq!(pass(&mut policy, Some(1)), ["Ready", "Synced", "Valid"]);
        assert_eq!(pass(&mut policy, None), ["Ready", "Valid"]);
        policy.metadata.generation = Some(2);
        assert_eq!(pass(&mut policy, None), ["Valid"]);
    }

    #[test]
    fn an_invalid_document_stalls_but_a_missing_secret_does_not() {
        let invalid = json!({ "kind": "Domain", "name": "not a domain" });
        assert_eq!(pass(&mut policy(invalid), Some(1)), ["Stalled"]);
        let secret = json!({ "name": "later", "key": "app" });
        let app = json!({ "kind": "Submitter", "name": "a", "passwordVerifierSecretRef": secret });
        assert!(pass(&mut policy(app), Some(1)).is_empty());
    }
}
