//! The console's connections to the control-plane nodes, which all sessions share.
use crate::session::lock;
use futures_util::future::join_all;
use sealane_cluster_admin::{Cluster, NodeChannel, states::NodeState};
use sealane_runtime::{
    grpc,
    identity::{Identity, Person, Role},
};
use sealane_wire::v1::{self, admin_client::AdminClient};
use std::{sync::Mutex, time::Duration};
use tokio::time::{Instant, timeout};

/// How long a list of members, and the way to each, is used.
const MAX_AGE: Duration = Duration::from_secs(15);
/// Timeout for one node's list of members.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// The configured nodes, and the other members of their cluster.
///
/// The list is renewed by the request that finds it old, and not in the background, because a
/// console may call only in a person's name.
#[derive(Debug)]
pub(crate) struct Members {
    identity: Identity,
    configured: Vec<(String, NodeChannel)>,
    latest: Mutex<Latest>,
}

#[derive(Debug, Default)]
struct Latest {
    /// The last list that a node has given. It stays while none of the configured nodes answers.
    members: Vec<v1::NodeInfo>,
    /// The channels to all nodes, and when they were made.
    cluster: Option<(Cluster, Instant)>,
}

impl Members {
    pub(crate) fn new(identity: Identity, configured: Vec<(String, NodeChannel)>) -> Self {
        Self { identity, configured, latest: Mutex::default() }
    }

    /// Returns the name of the cluster in the console's certificate.
    pub(crate) fn cluster_name(&self) -> &str {
        &self.identity.workload().cluster
    }

    /// Returns all nodes, as `person` reaches them.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub(crate) async fn cluster(&self, person: &Person) -> Cluster {
        let latest = lock(&self.latest).cluster.clone();
        let cluster = match latest {
            Some((cluster, made)) if made.elapsed() < MAX_AGE => cluster,
            _ => Box::pin(self.renew(person)).await,
        };
        if self.acts_for_others() { cluster.acting_for(person) } else { cluster }
    }

    /// Whether the identity is that of a service, and not the person's own.
    fn acts_for_others(&self) -> bool {
        self.identity.workload().role == Role::Console
    }

    async fn renew(&self, person: &Person) -> Cluster {
        let mut configured = Cluster::new(self.configured.clone());
        if self.acts_for_others() {
            configured = configured.acting_for(person);
        }
        configured.learn_revoked_nodes(self.identity.revocations()).await;
        let mut calls = Vec::new();
        for (_, channel) in &self.configured {
            calls.push(list_members(if self.acts_for_others() { channel.acting_for(person) } else { channel.clone() }));
        }
        let lists = join_all(calls).await;

        let mut latest = lock(&self.latest);
        let mut nodes = Vec::new();
        let mut silent = Vec::new();
        for (node, list) in self.configured.iter().cloned().zip(&lists) {
            match list {
                Some(_) => nodes.push(node),
                None => silent.push(node),
            }
        }
        let lists = lists.into_iter().flatten();
        if let Some(newest) = lists.max_by_key(|list| list.registry_revision) {
            latest.members = newest.nodes;
        }
        nodes.extend(latest.members.iter().filter_map(|m| self.discovered(m)));
        // Some calls try one node after another, and should not wait for a silent one first.
        nodes.extend(silent);
        let cluster = Cluster::new(nodes);
        latest.cluster = Some((cluster.clone(), Instant::now()));
        cluster
    }

    /// Returns the way to a control-plane node whose address is not among the configured ones.
    fn discovered(&self, node: &v1::NodeInfo) -> Option<(String, NodeChannel)> {
        let is_configured = self.configured.iter().any(|(a, _)| *a == node.address);
        if is_configured || node.node_id == 0 || NodeState::of(node).is_gone() {
            return None;
        }
        let direct = grpc::channel(&node.address, &self.identity).ok()?;
        let entries = self.configured.iter().map(|(_, channel)| channel.clone());
        let channel = NodeChannel::discover(node.node_id, entries.collect(), direct.into());
        Some((node.address.clone(), channel))
    }
}

/// Returns `None` after any error, which the calls of the page will then meet and show.
async fn list_members(channel: NodeChannel) -> Option<v1::ListNodesReply> {
    let mut client = AdminClient::new(channel);
    let reply = timeout(LIST_TIMEOUT, client.list_nodes(v1::ListNodesRequest {})).await;
    Some(reply.ok()?.ok()?.into_inner())
}
