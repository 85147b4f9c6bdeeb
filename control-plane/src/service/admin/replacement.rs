//! Refuses to declare a node lost that a group cannot do without.
//!
//! The state machine refuses only what its log shows. Which replicas work now is known to the leaders.
use crate::registry::Registry;
use sealane_cluster_admin::Cluster;
use std::time::Duration;
use tonic::Status;

/// Timeout for the status of the other nodes. With the wait for elections, it stays below a client's timeout.
const STATUS_TIMEOUT: Duration = Duration::from_millis(2500);

/// Fails if replacing the node with this name or id would cost a group its majority in sync, or would repeat a
/// replacement that has succeeded. A request that names another node as the `spare` repeats nothing.
pub(super) async fn check(cluster: &Cluster, registry: &Registry, named: &str, spare: &str) -> Result<(), Status> {
    let mut living = registry.nodes.values().rev().filter(|n| !registry.refused(n.id));
    let Some(node) = living.find(|n| n.name == named || n.id.to_string() == named) else {
        return Ok(());
    };
    let survey = cluster.settled_survey(STATUS_TIMEOUT).await;
    let answered = survey.answered();
    let predecessor = registry.nodes.get(&node.replaces);
    let is_repeated =
        predecessor.is_some_and(|old| old.name == named) && ["", named, &node.id.to_string()].contains(&spare);
    if is_repeated && answered.contains(&node.id) {
        return Err(Status::failed_precondition(format!(
            "node: {named} has been replaced already, and the new node of this name is running. \
             --force replaces that one too"
        )));
    }
    let Some(group) = survey.group_that_needs(node.id) else {
        return Ok(());
    };
    let is_missing = |id: &&u64| !answered.contains(id) || group.out_of_sync(**id).is_some();
    let missing: Vec<&str> =
        group.voters.iter().filter(is_missing).filter_map(|id| Some(&registry.nodes.get(id)?.name[..])).collect();
    if missing.is_empty() {
        // The group has too few replicas to lose one, which the state machine explains.
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "node: {} is running, and without it group {} would have no majority in sync and take no mail. \
         Down or not in sync: {}. Check the name; --force replaces the node all the same",
        node.name,
        group.group,
        missing.join(", ")
    )))
}
