//! Names the relays whose policy is behind (INV-20).
//!
//! The nodes are asked which revision each relay has, because a relay that reaches only nodes that are cut off
//! does not know that it is behind.
use super::{Finding, fail, relay_health::printable, warn};
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT};
use sealane_runtime::world::now_ms;
use sealane_wire::v1::{self, node_info::Kind, policy_client::PolicyClient};
use std::collections::BTreeMap;

/// The time that a change may take to reach a relay, in milliseconds.
const MAX_LAG_MS: u64 = 15_000;
/// The number of recent changes among which one of that age is looked for.
const MAX_CHANGES: u32 = 32;

/// The revisions of the policy that the relays have, and should have.
#[derive(Debug)]
pub(super) struct Revisions {
    /// The revision in force at each relay. 0: it has not said.
    relays: BTreeMap<String, u64>,
    /// The latest revision that has had the time to reach every relay.
    due: u64,
}

pub(super) async fn fetch(cluster: &Cluster) -> Revisions {
    let began_ms = now_ms();
    let ask = |channel| async move {
        PolicyClient::new(channel).history(v1::PolicyHistoryRequest { before: 0, limit: MAX_CHANGES }).await
    };
    let (lists, histories) = tokio::join!(cluster.all_node_lists(), cluster.ask_all(NODE_TIMEOUT, ask));
    let mut relays = BTreeMap::new();
    for relay in lists.into_iter().flat_map(|list| list.nodes).filter(|node| node.kind() == Kind::Relay) {
        let known = relays.entry(relay.name).or_default();
        *known = relay.policy_revision.max(*known);
    }
    let changes = histories.replies.into_iter().flat_map(|history| history.changes);
    let due = changes.filter(|change| began_ms.saturating_sub(change.at_ms) > MAX_LAG_MS);
    Revisions { relays, due: due.map(|change| change.revision).max().unwrap_or(0) }
}

/// Returns a warning for each relay that is behind. They are failures if all relays defer mail.
pub(super) fn check(revisions: &Revisions, reports: &[v1::RelayReport]) -> Vec<Finding> {
    const HELP: &str = "its log says why. Does it reach a node that has a majority, and is it of the same release?";
    let Revisions { relays, due } = revisions;
    let defers = |name: &String| reports.iter().any(|report| report.relay == *name && report.policy_is_outdated);
    let deferral = if relays.keys().all(defers) { fail } else { warn };
    let finding = |(name, revision): (&String, &u64)| {
        let relay = printable(name);
        if defers(name) {
            let text = format!("{relay} defers all mail, because it cannot fetch the current policy");
            return Some(deferral("relay node", text, HELP).about(name));
        }
        let text = format!("{relay} is behind: it has revision {revision} of the policy, and not {due}");
        (1..*due).contains(revision).then(|| warn("relay node", text, HELP).about(name))
    };
    relays.iter().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity;

    #[test]
    fn relays_that_are_behind_are_named_and_fail_only_if_all_defer() {
        let found = |relays: &[(&str, u64)]| {
            let relays = relays.iter().map(|(name, revision)| ((*name).to_owned(), *revision)).collect();
            let report = v1::RelayReport { relay: "stuck".into(), policy_is_outdated: true, ..Default::default() };
            let all = check(&Revisions { relays, due: 8 }, &[report]);
            Vec::from_iter(all.into_iter().map(|finding| (finding.severity, finding.text)))
        };
        let behind = "old is behind: it has revision 7 of the policy, and not 8".to_owned();
        let defers = "stuck defers all mail, because it cannot fetch the current policy".to_owned();
        let mixed = found(&[("current", 8), ("old", 7), ("starting", 0), ("stuck", 0)]);
        assert_eq!(mixed, [(Severity::Warn, behind), (Severity::Warn, defers.clone())]);
        assert_eq!(found(&[("stuck", 7)]), [(Severity::Fail, defers)]);
    }
}
