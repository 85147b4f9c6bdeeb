//! Finds out which policy revision each relay is using, and waits for a new one to take effect.
use crate::{Connection, commands::operate::node};
use anyhow::bail;
use sealane_wire::v1::{self, node_info::Kind};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The polling interval while waiting for the relays.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Overall timeout for all relays to adopt a revision.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(60);

/// Fills in the relays' policy revisions by querying all nodes, because each relay reports its
/// revision to only one node.
pub(crate) async fn with_revisions(connection: &Connection, reply: v1::ListNodesReply) -> v1::ListNodesReply {
    let cluster = connection.cluster().await.unwrap_or_default();
    cluster.with_revisions(reply).await
}

/// Describes the relays that are using a revision older than `revision`.
fn behind(nodes: &[v1::NodeInfo], revision: u64) -> Vec<String> {
    let relays = nodes.iter().filter(|n| n.kind() == Kind::Relay);
    let late = relays.filter(|n| n.policy_revision < revision);
    late.map(|n| match n.policy_revision {
        0 => format!("{} does not say", n.name),
        other => format!("{} has {other}", n.name),
    })
    .collect()
}

pub(crate) async fn until_in_force(connection: &Connection, revision: u64) -> anyhow::Result<()> {
    let until = Instant::now() + ROLLOUT_TIMEOUT;
    loop {
        let reply = with_revisions(connection, node::fetch_nodes(connection).await?).await;
        let late = behind(&reply.nodes, revision);
        if late.is_empty() {
            return Ok(());
        }
        if Instant::now() >= until {
            bail!("revision {revision} is applied, and not in force at all relays: {}", late.join(", "));
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relays_that_are_behind_are_named() {
        let node = |name: &str, kind: Kind, policy_revision| v1::NodeInfo {
            name: name.to_owned(),
            kind: kind.into(),
            policy_revision,
            ..Default::default()
        };
        let nodes = [
            node("control-plane-1", Kind::ControlPlane, 0),
            node("relay-1", Kind::Relay, 8),
            node("relay-2", Kind::Relay, 7),
            node("relay-3", Kind::Relay, 0),
        ];
        let late = behind(&nodes, 8);
        assert_eq!(late, ["relay-2 has 7", "relay-3 does not say"]);
        assert!(behind(&nodes[..2], 8).is_empty());
    }
}
