//! Deletes the data of replicas that were moved to other nodes.
//!
//! This is safe for three reasons. The group's leader has reported a membership without this node
//! that every member's log holds, so no member counts this node's vote. The transport refuses vote
//! requests on a node that was left out, so no former member can collect that vote either. And the
//! stored vote is kept.
//!
//! The replica is stopped before the metadata group gives its final confirmation. From that entry
//! on, this node can only be added again as an empty replica, so no leader sees its log go
//! backwards.
use super::proposer::Proposer;
use crate::raft::Groups;
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for the metadata group's confirmation. Without it the replica is kept for now.
const DEADLINE: Duration = Duration::from_secs(5);

/// Periodically deletes the replicas that this node no longer needs, until `stop`.
pub(crate) async fn run(groups: Arc<Groups>, proposer: Proposer, stop: CancellationToken) {
    loop {
        tokio::select! {
            () = tokio::time::sleep(POLL_INTERVAL) => {}
            () = stop.cancelled() => return,
        }
        for group in groups.iter().filter(|g| g.id() != GroupId::META) {
            if stop.is_cancelled() || !is_obsolete(&groups, group.id()) {
                continue;
            }
            let may_delete = may_delete(&groups, &proposer, group.id());
            match groups.forget(group.id(), may_delete).await {
                Ok(true) => {
                    tracing::info!(group = %group.id(), "a replica that was moved away is deleted");
                }
                Ok(false) => {}
                Err(e) => {
                    tracing::error!(
                        group = %group.id(),
                        error = %format!("{e:#}"),
                        "a replica that was moved away is not deleted"
                    );
                }
            }
        }
    }
}

/// Returns whether this node stores data of a group that it no longer belongs to, according to both
/// the registry and its own log.
fn is_obsolete(groups: &Groups, id: GroupId) -> bool {
    let me = groups.node_id();
    let registry = groups.registry();
    let Some(view) = groups.group(id).map(|g| g.view()) else {
        return false;
    };
    let everywhere = registry.reports.get(&id).is_some_and(|r| r.everywhere);
    let stored = view.last_log > 0 || view.applied > 0;
    stored && everywhere && registry.left_out(id, me, view.membership)
}

/// Decides, with the replica stopped, whether it may be deleted. Repeats the local check, then asks
/// the metadata group to confirm.
async fn may_delete(groups: &Groups, proposer: &Proposer, id: GroupId) -> bool {
    if !is_obsolete(groups, id) {
        return false;
    }
    let op = Op::ForgetReplica(v1::ForgetReplicaOp { group: id.0, node: groups.node_id() });
    let asked = tokio::time::timeout(DEADLINE, proposer.propose(GroupId::META, op)).await;
    let Ok(Ok(committed)) = asked else {
        return false;
    };
    matches!(committed.reply.result, Some(Answer::Counted(c)) if c.effective > 0)
}
