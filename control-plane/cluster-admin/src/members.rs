//! The list of nodes, completed with what only single nodes know.
use crate::{CallError, Cluster, NodeChannel, Reachability};
use sealane_wire::v1::{self, admin_client::AdminClient, node_info::Kind};
use std::{collections::BTreeMap, time::Duration};
use tonic::{Response, Status};

/// Timeout for one node's list of relays. A slower node is ignored.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Returns the nodes as the first node that answers knows them. [`Self::list_nodes`] adds what
    /// only the other nodes know.
    pub async fn first_node_list(&self) -> Result<v1::ListNodesReply, CallError> {
        self.ask_first(ask).await
    }

    /// Returns the nodes as each node that answers knows them.
    pub async fn all_node_lists(&self) -> Vec<v1::ListNodesReply> {
        self.ask_all(RESPONSE_TIMEOUT, ask).await.replies
    }

    /// Fills in the relays' policy revisions by querying all nodes, because each relay reports its
    /// revision to only one node.
    pub async fn with_revisions(&self, mut list: v1::ListNodesReply) -> v1::ListNodesReply {
        let replies = self.all_node_lists().await;
        let mut known: BTreeMap<String, u64> = BTreeMap::new();
        for node in replies.into_iter().flat_map(|reply| reply.nodes) {
            let revision = known.entry(node.name).or_default();
            *revision = node.policy_revision.max(*revision);
        }
        for relay in list.nodes.iter_mut().filter(|n| n.kind() == Kind::Relay) {
            let revision = known.get(&relay.name).copied().unwrap_or_default();
            relay.policy_revision = revision.max(relay.policy_revision);
        }
        list
    }

    /// Lists all nodes, with the relays' policy revisions and the members that are unreachable.
    pub async fn list_nodes(&self) -> Result<v1::NodeOverview, CallError> {
        let list = self.first_node_list().await?;
        let (list, reports) = tokio::join!(self.with_revisions(list), self.peer_reports());
        let unreachable = list.nodes.iter().filter_map(|node| match reports.of(node)? {
            Reachability::Reachable => None,
            Reachability::Unreachable { since_ms } => {
                Some(v1::UnreachableNode { node_id: node.node_id, since_ms: since_ms.unwrap_or(0) })
            }
        });
        Ok(v1::NodeOverview { unreachable: unreachable.collect(), list: Some(list) })
    }
}

async fn ask(channel: NodeChannel) -> Result<Response<v1::ListNodesReply>, Status> {
    let mut client = AdminClient::new(channel);
    client.list_nodes(v1::ListNodesRequest {}).await
}
