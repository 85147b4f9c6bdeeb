//! Brings this node's zone in the registry into line with its configuration.
//!
//! A node names its zone when it joins. This task covers a zone that was set or changed later, and
//! one that the cluster could not record because a member had an older cluster version.
use super::proposer::Proposer;
use crate::config::Zone;
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Interval between two comparisons, and so between two attempts to record the zone.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for committing the zone.
const DEADLINE: Duration = Duration::from_secs(10);

/// Records `zone` whenever the registry has another one for this node, until `stop`.
pub(crate) async fn run(zone: Zone, proposer: Proposer, stop: CancellationToken) {
    stop.run_until_cancelled(reconcile(zone.as_str(), &proposer)).await;
}

async fn reconcile(zone: &str, proposer: &Proposer) {
    let node = proposer.groups.node_id();
    let mut has_warned = false;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let registry = proposer.groups.registry();
        let recorded = registry.nodes.get(&node);
        if recorded.is_none_or(|n| n.zone == zone) || registry.refused(node) {
            continue;
        }
        let op = Op::SetZone(v1::SetZoneOp { node, zone: zone.to_owned() });
        let proposal = tokio::time::timeout(DEADLINE, proposer.propose(GroupId::META, op));
        let error = match proposal.await {
            Ok(Ok(committed)) => match committed.reply.result {
                Some(Answer::Refused(refusal)) => refusal.reason,
                _ => {
                    tracing::info!(zone, "zone recorded");
                    continue;
                }
            },
            Ok(Err(status)) => status.message().to_owned(),
            Err(timeout) => timeout.to_string(),
        };
        if std::mem::replace(&mut has_warned, true) {
            tracing::debug!(zone, error, "zone not recorded yet, will retry");
        } else {
            tracing::warn!(zone, error, "zone not recorded yet, will retry");
        }
    }
}
