//! Finds out which policy revision each relay is using, and waits for a new one to take effect.
use crate::{Connection, node};
use anyhow::bail;
use futures_util::future::join_all;
use sealane_wire::v1::{self, admin_client::AdminClient, node_info::Kind};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// The polling interval while waiting for the relays.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for one node's answer. A slower node is ignored.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Overall timeout for all relays to adopt a revision.
const ROLLOUT_TIMEOUT: Duration = Duration::from_secs(60);

/// Fills in the relays' policy revisions by querying all nodes, because each relay reports its
/// revision to only one node.
pub(crate) async fn with_revisions(
    connection: &Connection,
    mut reply: v1::ListNodesReply,
) -> v1::ListNodesReply {
    let nodes = connection.all_nodes().await.unwrap_or_default();
    let answers = join_all(nodes.into_iter().map(|(_, channel)| async move {
        let mut client = AdminClient::new(channel);
        let asked = timeout(RESPONSE_TIMEOUT, client.list_nodes(v1::ListNodesRequest {}));
        asked.await.ok()?.ok().map(tonic::Response::into_inner)
    }));
    let mut known: BTreeMap<String, u64> = BTreeMap::new();
    for n in answers.await.into_iter().flatten().flat_map(|a| a.nodes) {
        let revision = known.entry(n.name).or_default();
        *revision = n.policy_revision.max(*revision);
    }
    for n in reply.nodes.iter_mut().filter(|n| n.kind() == Kind::Relay) {
        let revision = known.get(&n.name).copied().unwrap_or_default();
        n.policy_revision = revision.max(n.policy_revision);
    }
    reply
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

pub(super) async fn until_in_force(connection: &Connection, revision: u64) -> anyhow::Result<()> {
    let until = Instant::now() + ROLLOUT_TIMEOUT;
    loop {
        let reply = with_revisions(connection, node::fetch_nodes(connection).await?).await;
        let late = behind(&reply.nodes, revision);
        if late.is_empty() {
            return Ok(());
        }
        if Instant::now() >= until {
            bail!(
                "revision {revision} is applied, and not in force at all relays: {}",
                late.join(", ")
            );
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
