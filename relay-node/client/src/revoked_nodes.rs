//! Follows the revocations of control-plane identities, so that a relay stops using a stolen node.
//!
//! All nodes are asked, because a revoked one does not learn of its own revocation, and may be the
//! one that serves the policy.
use crate::members::{Members, NodeChannel};
use futures_util::{StreamExt, stream::FuturesUnordered};
use sealane_runtime::identity::Identity;
use sealane_wire::v1::{self, pki_client::PkiClient};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::Code;

/// Pause between two rounds of calls.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for one call.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause before an older node is asked again. It refuses the call, and logs each refusal.
const OLDER_NODE_INTERVAL: Duration = Duration::from_secs(60);

/// A watcher of the revoked control-plane identities. It keeps the last list while no node is
/// reachable.
#[derive(Debug)]
pub struct RevokedNodesWatch;

impl RevokedNodesWatch {
    /// Keeps the revocations of `identity` current, until `stop` is cancelled.
    pub fn start(
        members: Members,
        identity: Identity,
        tasks: &TaskTracker,
        stop: CancellationToken,
    ) {
        tasks.spawn(async move { stop.run_until_cancelled(follow(members, identity)).await });
    }
}

struct Node {
    client: PkiClient<NodeChannel>,
    next_call: Instant,
}

impl Node {
    async fn ask(&mut self) -> Option<v1::ListRevokedNodesReply> {
        if Instant::now() < self.next_call {
            return None;
        }
        let request = v1::ListRevokedNodesRequest {};
        let reply = timeout(CALL_TIMEOUT, self.client.list_revoked_nodes(request)).await;
        match reply.ok()? {
            Ok(reply) => Some(reply.into_inner()),
            Err(status) => {
                if status.code() == Code::PermissionDenied {
                    self.next_call = Instant::now() + OLDER_NODE_INTERVAL;
                }
                tracing::debug!(error = %status, "no list of revoked nodes");
                None
            }
        }
    }
}

/// The cluster id and the revision of the list in force.
#[derive(Debug, Default)]
struct InForce(String, u64);

impl InForce {
    /// Returns the list of a reply if it supersedes the one in force. Revisions begin anew in a
    /// cluster that was restored from a backup.
    fn adopt(&mut self, reply: v1::ListRevokedNodesReply) -> Option<v1::RevocationList> {
        let list = reply.list?;
        if reply.cluster_id == self.0 && list.revision <= self.1 {
            return None;
        }
        *self = Self(reply.cluster_id, list.revision);
        Some(list)
    }
}

async fn follow(members: Members, identity: Identity) {
    let mut nodes: BTreeMap<String, Node> = BTreeMap::new();
    let mut in_force = InForce::default();
    loop {
        let addresses = members.addresses();
        nodes.retain(|address, _| addresses.contains(address));
        for address in addresses.iter() {
            if !nodes.contains_key(address)
                && let Ok(channel) = members.dial(address)
            {
                let (client, next_call) = (PkiClient::new(channel), Instant::now());
                nodes.insert(address.clone(), Node { client, next_call });
            }
        }
        let mut replies: FuturesUnordered<_> = nodes.values_mut().map(Node::ask).collect();
        while let Some(reply) = replies.next().await {
            if let Some(list) = reply.and_then(|reply| in_force.adopt(reply)) {
                identity.revocations().replace(list);
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_a_lagging_node_is_ignored_and_that_of_a_restored_cluster_is_not() {
        let mut in_force = InForce::default();
        let replies = [("a", 5), ("a", 0), ("a", 5), ("a", 6), ("b", 2)];
        let adopted = replies.map(|(cluster, revision)| {
            let reply = v1::ListRevokedNodesReply {
                cluster_id: cluster.into(),
                list: Some(v1::RevocationList {
                    revision,
                    revocations: Vec::new(),
                }),
            };
            in_force.adopt(reply).is_some()
        });
        assert_eq!(adopted, [true, false, false, true, true]);
    }
}
