//! Finds out which control-plane nodes are unreachable, and since when.
//!
//! The other nodes decide, because this machine may be able to reach only some addresses, as
//! through a forwarded port. Its own connections decide only where all other nodes are too old to
//! report on their peers.
use crate::{Cluster, NodeChannel, states::NodeState};
use sealane_wire::v1::{self, admin_client::AdminClient};
use std::{collections::BTreeSet, time::Duration};
use tonic::{Response, Status};

/// Timeout for one node's answer. It includes the second for which the node waits for its peers.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether a member of the cluster answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reachability {
    Reachable,
    /// `since_ms` is a wall-clock time, or `None` if no node knows it.
    Unreachable {
        since_ms: Option<u64>,
    },
}

/// The replies of all nodes that answered. That of an older node lists no peers.
#[derive(Debug, Default)]
pub struct PeerReports(pub Vec<v1::ListPeersReply>);

impl Cluster {
    /// Asks all nodes at once which of their peers answer them.
    pub async fn peer_reports(&self) -> PeerReports {
        let mut replies = self.ask_all(RESPONSE_TIMEOUT, ask).await.replies;
        // Another cluster has the same node ids. An older node names none.
        let ours = replies.first().map(|reply| reply.cluster_id.clone()).unwrap_or_default();
        replies.retain(|reply| ours.is_empty() || [&ours[..], ""].contains(&&reply.cluster_id[..]));
        PeerReports(replies)
    }
}

impl PeerReports {
    /// Returns the pairs of node ids in which the first cannot call the second, although that is reachable.
    pub fn missing_links(&self, nodes: &[v1::NodeInfo]) -> Vec<(u64, u64)> {
        let is_reachable = |id: u64| {
            let node = nodes.iter().find(|node| node.node_id == id);
            node.and_then(|node| self.of(node)) == Some(Reachability::Reachable)
        };
        let mut links = BTreeSet::new();
        for reply in &self.0 {
            let silent = reply.peers.iter().filter(|p| p.unreachable && is_reachable(p.node_id));
            links.extend(silent.map(|peer| (reply.answered_by, peer.node_id)));
        }
        links.into_iter().collect()
    }

    /// Returns `None` for a relay, for a node that is lost or removed, and if no node answered.
    pub fn of(&self, node: &v1::NodeInfo) -> Option<Reachability> {
        let id = node.node_id;
        if id == 0 || NodeState::of(node).is_gone() || self.0.is_empty() {
            return None;
        }
        let peers = self.0.iter().flat_map(|reply| &reply.peers);
        let views: Vec<&v1::PeerStatus> = peers.filter(|p| p.node_id == id).collect();
        let reachable = if views.iter().any(|view| view.first_miss_ms == 0) {
            true
        } else {
            // A node that answers us is cut off only if a peer has missed it for long enough.
            let answers_us = self.0.iter().any(|reply| reply.answered_by == id);
            answers_us && !views.iter().any(|view| view.unreachable)
        };
        if reachable {
            return Some(Reachability::Reachable);
        }
        // A node that restarted during the outage has had no answer, and knows only a later time.
        let answers = views.iter().map(|view| view.last_answer_ms);
        let last_answer = answers.max().filter(|ms| *ms > 0);
        let since_ms = last_answer.or(views.iter().map(|view| view.first_miss_ms).min());
        Some(Reachability::Unreachable { since_ms })
    }
}

async fn ask(channel: NodeChannel) -> Result<Response<v1::ListPeersReply>, Status> {
    let mut client = AdminClient::new(channel);
    if let Ok(reply) = client.list_peers(v1::ListPeersRequest {}).await {
        return Ok(reply);
    }
    // An older node refuses that call, but can tell us who it is.
    let status = client.cluster_status(v1::ClusterStatusRequest {}).await?;
    Ok(status.map(|status| v1::ListPeersReply {
        answered_by: status.answered_by,
        peers: Vec::new(),
        cluster_id: status.cluster_id,
    }))
}

#[cfg(test)]
mod tests {
    use super::{Reachability::*, *};

    fn node(id: u64) -> v1::NodeInfo {
        v1::NodeInfo {
            kind: v1::node_info::Kind::ControlPlane.into(),
            node_id: id,
            name: format!("n{id}"),
            address: format!("a{id}:1"),
            state: "active".into(),
            ..Default::default()
        }
    }

    /// Builds a reply from the id, last answer and first miss of each peer.
    fn reply(by: u64, peers: &[(u64, u64, u64)]) -> v1::ListPeersReply {
        let peer = |&(node_id, last_answer_ms, first_miss_ms)| v1::PeerStatus {
            node_id,
            last_answer_ms,
            first_miss_ms,
            unreachable: false,
        };
        v1::ListPeersReply { answered_by: by, peers: peers.iter().map(peer).collect(), cluster_id: String::new() }
    }

    fn third(replies: &[v1::ListPeersReply]) -> Option<Reachability> {
        PeerReports(replies.to_vec()).of(&node(3))
    }

    fn since(ms: u64) -> Option<Reachability> {
        Some(Unreachable { since_ms: Some(ms) })
    }

    #[test]
    fn a_dead_node_is_unreachable_since_its_last_answer_to_any_node() {
        let restarted = reply(4, &[(3, 0, 90)]);
        let all = [reply(1, &[(3, 10, 15)]), reply(2, &[(3, 12, 17)]), restarted];
        assert_eq!(third(&all), since(12));
        assert_eq!(third(&all[2..]), since(90));
    }

    #[test]
    fn a_node_that_only_this_machine_cannot_reach_is_reachable() {
        let all = [reply(1, &[(3, 10, 15)]), reply(2, &[(3, 20, 0)])];
        assert_eq!(third(&all), Some(Reachable));
    }

    #[test]
    fn a_node_that_answers_only_this_machine_is_unreachable_once_its_peers_are_sure() {
        let mut all = [reply(1, &[(3, 10, 15)]), reply(3, &[(1, 10, 15)])];
        assert_eq!(third(&all), Some(Reachable));
        all[0].peers[0].unreachable = true;
        assert_eq!(third(&all), since(10));
    }

    #[test]
    fn among_older_nodes_our_own_connection_decides() {
        let all = [reply(1, &[]), reply(3, &[])];
        assert_eq!(third(&all), Some(Reachable));
        assert_eq!(third(&all[..1]), Some(Unreachable { since_ms: None }));
    }

    #[test]
    fn nothing_is_claimed_without_a_reply_or_of_a_removed_node() {
        assert_eq!(third(&[]), None);
        let mut removed = node(3);
        removed.state = "removed".into();
        assert_eq!(PeerReports(vec![reply(1, &[])]).of(&removed), None);
    }
}
