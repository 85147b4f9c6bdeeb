//! Chooses the node to query for each shard. The leader is preferred, because only it knows why
//! mail is waiting.
use crate::{Connection, connect::cause};
use futures_util::future::join_all;
use sealane_wire::v1::{self, admin_client::AdminClient};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tonic::transport::Channel;

/// Timeout for one node's answer.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(10);

/// A reachable control-plane node and its view of the cluster.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) address: String,
    pub(crate) channel: Channel,
    status: v1::ClusterStatusReply,
}

/// Returns all reachable nodes. Unreachable ones are reported on standard error.
pub(crate) async fn reachable(connection: &Connection) -> anyhow::Result<Vec<Node>> {
    let asked = connection
        .all_nodes()
        .await?
        .into_iter()
        .map(|(address, channel)| async move {
            let mut client = AdminClient::new(channel.clone());
            let status = client.cluster_status(v1::ClusterStatusRequest {});
            let why = match tokio::time::timeout(NODE_TIMEOUT, status).await {
                Ok(Ok(status)) => {
                    return Some(Node {
                        address,
                        channel,
                        status: status.into_inner(),
                    });
                }
                Ok(Err(s)) => cause(&s),
                Err(_) => "no answer".to_owned(),
            };
            eprintln!("not reached: {address}: {why}");
            None
        });
    Ok(join_all(asked).await.into_iter().flatten().collect())
}

/// Returns the numbers of all shards.
pub(crate) fn shards(nodes: &[Node]) -> BTreeSet<u32> {
    let groups = nodes.iter().flat_map(|n| &n.status.groups);
    groups.map(|g| g.group).filter(|g| *g != 0).collect()
}

/// Maps each shard to its leader or, failing that, to a node with a replica.
pub(crate) fn best(nodes: &[Node]) -> BTreeMap<u32, &Node> {
    let best = best_of(nodes.iter().map(|n| &n.status));
    let best = best.into_iter();
    best.filter_map(|(shard, n)| Some((shard, nodes.get(n)?)))
        .collect()
}

/// Maps each shard to the index of the best node in `answers`.
fn best_of<'a>(answers: impl Iterator<Item = &'a v1::ClusterStatusReply>) -> BTreeMap<u32, usize> {
    let mut best: BTreeMap<u32, ((bool, u64), usize)> = BTreeMap::new();
    for (n, status) in answers.enumerate() {
        for g in status.groups.iter().filter(|g| g.held && g.group != 0) {
            // Compare terms too, because a deposed leader may still claim to lead.
            let rank = (g.leader == status.answered_by, g.term);
            if best.get(&g.group).is_none_or(|(known, _)| rank > *known) {
                best.insert(g.group, (rank, n));
            }
        }
    }
    best.into_iter().map(|(g, (_, n))| (g, n)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a node's status from (group, leader, term) triples.
    fn answer(node: u64, groups: &[(u32, u64, u64)]) -> v1::ClusterStatusReply {
        let groups = groups.iter().map(|(group, leader, term)| v1::GroupStatus {
            group: *group,
            leader: *leader,
            term: *term,
            held: true,
            ..Default::default()
        });
        v1::ClusterStatusReply {
            answered_by: node,
            groups: groups.collect(),
            ..Default::default()
        }
    }

    #[test]
    fn the_newest_leader_of_a_shard_is_preferred_over_other_replicas() {
        let answers = [
            answer(1, &[(0, 1, 1), (1, 1, 4), (2, 3, 1)]),
            answer(2, &[(1, 2, 5), (2, 3, 1)]),
        ];
        let best = best_of(answers.iter());
        assert_eq!(best, BTreeMap::from([(1, 1), (2, 0)]));
    }
}
