//! Keeps a client away from the nodes that a `force-new-cluster` has left behind. They stop when they
//! meet their successor, but a client may reach both before that.
use crate::{Cluster, NodeChannel};
use std::{sync::Arc, time::Duration};
use tokio::sync::OnceCell;
use tonic::Status;

/// Why a node of an earlier incarnation counts as unreached.
pub(crate) const SUPERSEDED: &str =
    "it belongs to the cluster as it was before force-new-cluster: stop this node";
/// Timeout for the nodes' cluster ids. It is short, because a silent node delays every command by it.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The comparison of the cluster ids of a client's configured nodes. It is made once, before the
/// first call, and clones share it.
#[derive(Debug, Clone, Default)]
pub struct IncarnationCheck(Arc<OnceCell<Vec<String>>>);

impl IncarnationCheck {
    /// Returns the addresses of those `nodes` whose incarnation another of them supersedes.
    pub async fn superseded(&self, nodes: &Cluster) -> &[String] {
        if nodes.nodes.len() < 2 {
            return &[];
        }
        let compare = || async {
            let unreached = nodes.survey(TIMEOUT).await.unreached.into_iter();
            let superseded = unreached.filter(|node| node.cause == SUPERSEDED);
            superseded.map(|node| node.address).collect::<Vec<_>>()
        };
        self.0.get_or_init(compare).await.as_slice()
    }

    /// Returns `nodes` with channels on which a superseded node is unavailable.
    pub fn guard(&self, nodes: &Cluster) -> Cluster {
        let guarded = nodes.nodes.iter().map(|node| {
            let shared = Arc::new((self.clone(), nodes.clone(), node.clone()));
            let channel = NodeChannel::from_fn(move |request| {
                let shared = shared.clone();
                async move {
                    let (check, nodes, (address, channel)) = &*shared;
                    if check.superseded(nodes).await.contains(address) {
                        return Err(Status::unavailable(SUPERSEDED));
                    }
                    channel.send(request).await
                }
            });
            (node.0.clone(), channel)
        });
        Cluster::new(guarded.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{answered_by, cluster, hanging, reply, status};
    use std::future::ready;

    #[tokio::test(start_paused = true)]
    async fn a_superseded_node_is_neither_called_nor_merged() {
        let node = |id, cluster_id: &str| {
            let mut status = status(id, &[]);
            cluster_id.clone_into(&mut status.cluster_id);
            NodeChannel::from_fn(move |_| ready(Ok(reply(&status))))
        };
        let nodes = cluster([node(1, "c"), node(2, "c~2.1"), hanging()]);
        let merged = nodes.survey(TIMEOUT).await.status();
        assert_eq!(merged.map(|status| status.answered_by), Some(2));
        let guarded = IncarnationCheck::default().guard(&nodes);
        let call = |channel| async { answered_by(channel).await.map(tonic::Response::new) };
        assert_eq!(guarded.ask_first(call).await.ok(), Some(2));
    }
}
