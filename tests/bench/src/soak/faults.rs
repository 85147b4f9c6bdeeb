//! The faults of the long run, and their order.
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::{membership, wait};
use serde::Serialize;
use tokio::time::sleep;

use super::rounds::Round;

pub(super) const NODES: [&str; 3] = [SPARED_NODE, "control-plane-2", "control-plane-3"];
pub(super) const SPARED_NODE: &str = "control-plane-1";
pub(super) const SPARED_RELAY: &str = "relay-node-1";
const OTHER_RELAY: &str = "relay-node-2";
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(300);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(super) enum Fault {
    KillNode,
    /// Two nodes cannot reach each other.
    MissingLink,
    KillRelay,
    /// A node is killed, and joins again with an empty volume.
    Replace,
    KillAll,
}

impl Fault {
    pub(super) const CYCLE: [Self; 4] = [Self::KillNode, Self::MissingLink, Self::KillRelay, Self::Replace];

    /// Chooses the fault that follows `rounds`, when `accepted` of all `messages` have been accepted.
    pub(super) fn next(rounds: &[Round], accepted: usize, messages: usize) -> Self {
        let kills_of_all = rounds.iter().filter(|round| round.fault == Self::KillAll).count();
        let per_round = accepted / (rounds.len() + 1);
        let is_due = match kills_of_all {
            0 => accepted >= messages / 4,
            1 => messages - accepted <= 2 * per_round,
            _ => false,
        };
        if is_due { Self::KillAll } else { Self::CYCLE[(rounds.len() - kills_of_all) % Self::CYCLE.len()] }
    }

    /// Lets the fault last for `time`, ends it, and waits until the cluster has recovered.
    pub(super) async fn inject(self, cluster: &mut Cluster, round: usize, time: Duration) -> Result<()> {
        let node = NODES[1 + round / Self::CYCLE.len() % 2];
        match self {
            Self::KillNode => kill(cluster, &[node], time).await?,
            Self::KillRelay => kill(cluster, &[OTHER_RELAY], time).await?,
            // They start again at once, so that the pause is the time that they need.
            Self::KillAll => kill(cluster, &NODES, Duration::ZERO).await?,
            Self::MissingLink => {
                let namespaces = cluster.namespaces.as_ref().context("namespaces")?;
                namespaces.cut(node, SPARED_NODE)?;
                sleep(time).await;
                ensure!(namespaces.heal(node)? > 0, "no packet was dropped");
            }
            Self::Replace => {
                let old = membership::joined(cluster, node, "active").await?;
                cluster.kill(node)?;
                cluster.empty_volume(node)?;
                cluster.start(node)?;
                wait::until("a new id", RECOVERY_TIMEOUT, || async {
                    ensure!(membership::joined(cluster, node, "active").await? != old);
                    Ok(())
                })
                .await?;
            }
        }
        recovered(cluster).await
    }
}

async fn kill(cluster: &mut Cluster, names: &[&str], time: Duration) -> Result<()> {
    names.iter().try_for_each(|name| cluster.kill(name))?;
    sleep(time).await;
    names.iter().try_for_each(|name| cluster.start(name))
}

/// Waits until the cluster can bear the next fault.
pub(super) async fn recovered(cluster: &mut Cluster) -> Result<()> {
    for name in cluster.layout.names() {
        cluster.ready(&name, RECOVERY_TIMEOUT).await?;
    }
    membership::balanced(cluster, &NODES).await?;
    cluster.wait_in_sync(RECOVERY_TIMEOUT).await
}
