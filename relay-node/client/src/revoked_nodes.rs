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
    pub fn start(members: Members, identity: Identity, tasks: &TaskTracker, stop: CancellationToken) {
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

async fn follow(members: Members, identity: Identity) {
    let mut nodes: BTreeMap<String, Node> = BTreeMap::new();
    loop {
        let addresses = members.addresses();
        nodes.retain(|address, _| addresses.contains(address));
        for address in addresses.iter() {
            if !nodes.contains_key(address)
                && let Ok(channel) = members.dial(address)
            {
                let client = PkiClient::new(channel);
                let next_call = Instant::now();
                nodes.insert(address.clone(), Node { client, next_call });
            }
        }
        let mut replies: FuturesUnordered<_> = nodes.values_mut().map(Node::ask).collect();
        while let Some(reply) = replies.next().await {
            identity.revocations().adopt(reply.as_slice());
        }
        sleep(POLL_INTERVAL).await;
    }
}
