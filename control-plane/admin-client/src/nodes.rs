//! The list of control-plane and relay nodes.
use crate::text::{age, date};
use sealane_admin::{CallError, Cluster, NODE_TIMEOUT, NodeChannel};
use sealane_wire::v1::{self, admin_client::AdminClient};

/// Returns the nodes as the first node that answers knows them. [`Cluster::list_nodes`] adds what
/// only the other nodes know.
pub async fn list(cluster: &Cluster) -> Result<v1::ListNodesReply, CallError> {
    cluster.ask_first(ask).await
}

/// Returns the nodes as each node that answers knows them.
pub async fn list_of_each(cluster: &Cluster) -> Vec<v1::ListNodesReply> {
    cluster.ask_all(NODE_TIMEOUT, ask).await.replies
}

async fn ask(channel: NodeChannel) -> Result<tonic::Response<v1::ListNodesReply>, tonic::Status> {
    let mut client = AdminClient::new(channel);
    client.list_nodes(v1::ListNodesRequest {}).await
}

/// Describes an unreachable node in a sentence.
pub fn describe(node: &v1::NodeInfo, since_ms: Option<u64>, now_ms: u64) -> String {
    let v1::NodeInfo { name, address, .. } = node;
    match since_ms {
        Some(at) => {
            let (date, age) = (date(at), age(now_ms.saturating_sub(at)));
            format!("{name} ({address}) has been unreachable since {date} ({age})")
        }
        None => format!("{name} ({address}) is unreachable; no other node reports since when"),
    }
}
