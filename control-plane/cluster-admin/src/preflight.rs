//! Keeps a client away from the nodes that it must not believe: those that are revoked, and those that
//! a `force-new-cluster` has left behind. The latter stop when they meet their successor, but a client
//! may reach both before that. A client whose addresses lead to two clusters uses neither.
use crate::{Cluster, NodeChannel};
use futures_util::future::join_all;
use sealane_runtime::revocations::Revocations;
use sealane_wire::v1::{self, pki_client::PkiClient};
use std::{sync::Arc, time::Duration};
use tokio::{sync::OnceCell, time::timeout};
use tonic::Status;

/// Why a node of an earlier incarnation counts as unreached.
pub(crate) const SUPERSEDED: &str = "it belongs to the cluster as it was before force-new-cluster: stop this node";
/// What to do if rebuilt machines have bootstrapped a second cluster.
pub const TWO_CLUSTERS_ADVICE: &str = "Look at each with --control ADDRESS. If rebuilt machines have \
    bootstrapped one by mistake, stop them and empty their volumes: see docs/lone-survivor.md";
/// Timeout for the nodes' answers. It is short, because a silent node delays every command by it.
const TIMEOUT: Duration = Duration::from_millis(500);

impl Cluster {
    /// Asks all nodes which control-plane nodes are revoked, and puts the answer in force.
    pub async fn learn_revoked_nodes(&self, revocations: &Revocations) {
        let mut calls = Vec::new();
        for (_, channel) in &self.nodes {
            let mut client = PkiClient::new(channel.clone());
            calls
                .push(timeout(TIMEOUT, async move { client.list_revoked_nodes(v1::ListRevokedNodesRequest {}).await }));
        }
        let replies = join_all(calls).await.into_iter().flatten().flatten();
        revocations.adopt(&replies.map(tonic::Response::into_inner).collect::<Vec<_>>());
    }
}

/// The addresses that lead to superseded nodes, or the refusal to choose between two clusters.
type Verdict = Result<Vec<String>, Status>;

/// What a client asks its configured nodes once, before its first call. Clones share the answers.
#[derive(Debug, Clone, Default)]
pub struct Preflight {
    superseded: Arc<OnceCell<Verdict>>,
    /// The revoked nodes. The client's identity has to enforce this list.
    pub revocations: Arc<Revocations>,
}

impl Preflight {
    /// Learns of revoked nodes, and returns the addresses of those `nodes` whose incarnation another
    /// of them supersedes. Incarnations are compared only if the caller `may_see_status`, because the
    /// nodes log each refusal. Fails if the nodes belong to two clusters.
    pub async fn run(&self, nodes: &Cluster, may_see_status: bool) -> Result<&[String], Status> {
        let compare = async {
            if nodes.nodes.len() < 2 || !may_see_status {
                return Ok(Vec::new());
            }
            let survey = nodes.survey(TIMEOUT).await;
            if let Some(v1::UnreachedNode { address, cause }) = survey.of_other_clusters.first() {
                return Err(Status::failed_precondition(format!(
                    "the addresses lead to two clusters. {address}: {cause}. {TWO_CLUSTERS_ADVICE}"
                )));
            }
            let superseded = survey.unreached.into_iter().filter(|node| node.cause == SUPERSEDED);
            Ok(superseded.map(|node| node.address).collect::<Vec<_>>())
        };
        let learn = nodes.learn_revoked_nodes(&self.revocations);
        let both = || Box::pin(async { tokio::join!(compare, learn).0 });
        let verdict = self.superseded.get_or_init(both).await;
        verdict.as_deref().map_err(Status::clone)
    }

    /// Returns `nodes` with channels that wait for [`Self::run`], and on which a superseded node is
    /// unavailable.
    pub fn guard(&self, nodes: &Cluster, may_see_status: bool) -> Cluster {
        let guarded = nodes.nodes.iter().map(|node| {
            let shared = Arc::new((self.clone(), nodes.clone(), node.clone()));
            let channel = NodeChannel::from_fn(move |request| {
                let shared = shared.clone();
                async move {
                    let (check, nodes, (address, channel)) = &*shared;
                    if check.run(nodes, may_see_status).await?.contains(address) {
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
        let guarded = Preflight::default().guard(&nodes, true);
        let call = |channel| async { answered_by(channel).await.map(tonic::Response::new) };
        assert_eq!(guarded.ask_first(call).await.ok(), Some(2));
    }
}
