//! The operator's gRPC client for a cluster's control plane.
//!
//! All nodes are queried concurrently, because each is authoritative for the groups that it leads.
//! Of their node lists, the newest is used. No connection is kept between passes, so a renewed
//! certificate takes effect at once.
use futures_util::future::join_all;
use sealane_plan::observed::MemberState;
use sealane_policy::MAX_RESPONSE_BYTES;
use sealane_runtime::{
    grpc,
    identity::{Identity, IdentityConfig},
};
use sealane_wire::v1::{
    self, admin_client::AdminClient, change_node_request::Action, pki_client::PkiClient, policy_client::PolicyClient,
};
use std::{
    collections::BTreeMap, fs::OpenOptions, future::Future, io::Write, os::unix::fs::OpenOptionsExt, path::Path,
    time::Duration,
};
use tonic::{Code, Status, transport::Channel};

/// Timeout for a node's answer to the status queries.
const QUERY_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout for a node's list of revoked nodes. A silent node delays every pass by it.
const REVOCATIONS_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for a change, which needs a quorum and may have to wait for an election.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for fetching the whole policy.
const POLICY_FETCH_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a reply that does not contain the policy, in bytes.
const MAX_REPLY_BYTES: usize = 8 << 20;

/// Why a call has no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// The cluster rejected the request, and a retry would not help.
    #[error("the control plane refused: {0}")]
    Refused(String),
    /// The state that the request was based on has changed since.
    #[error("the control plane has changed meanwhile: {0}")]
    Stale(String),
    /// No node answered.
    #[error("no control-plane node answered: {0}")]
    Unreachable(String),
}

/// The merged status of one Raft group.
#[derive(Debug, Clone)]
pub(crate) struct GroupReply {
    /// The most authoritative status that any node reported.
    pub(crate) status: v1::GroupStatus,
    /// Whether the status came from the group's leader.
    pub(crate) by_leader: bool,
}

/// The merged answers of all nodes.
#[derive(Debug, Default)]
pub(crate) struct ClusterReplies {
    /// The newest list of nodes.
    pub(crate) nodes: v1::ListNodesReply,
    pub(crate) cluster_id: String,
    /// The cluster's replication factor.
    pub(crate) replication_factor: u32,
    /// The highest policy revision that any node reported.
    pub(crate) policy_revision: u64,
    /// The most advanced state of a restore that any node reported.
    pub(crate) restore_state: v1::restore_record::State,
    /// The fingerprint of the key that each encrypted volume needs, by node id.
    pub(crate) volume_keys: BTreeMap<u64, String>,
    /// The status of each group, by group number.
    pub(crate) groups: BTreeMap<u32, GroupReply>,
    /// Ids of the nodes that answered.
    pub(crate) answered: Vec<u64>,
    /// Addresses that did not answer, and why.
    pub(crate) unreachable: Vec<(String, String)>,
}

impl ClusterReplies {
    /// Whether a status is that of a cluster unrelated to the one that has answered first.
    fn is_of_other_cluster(&self, status: &v1::ClusterStatusReply) -> bool {
        !self.answered.is_empty()
            && !sealane_types::ClusterIncarnation::of(&self.cluster_id).is_related_to(&status.cluster_id)
    }

    fn take(&mut self, nodes: v1::ListNodesReply, status: v1::ClusterStatusReply) {
        self.restore_state = self.restore_state.max(status.restore_state());
        if self.answered.is_empty() || nodes.registry_revision > self.nodes.registry_revision {
            self.nodes = nodes;
            self.cluster_id = status.cluster_id;
            self.replication_factor = status.replicas;
        }
        self.policy_revision = self.policy_revision.max(status.policy_revision);
        if !status.volume_key_fingerprint.is_empty() {
            self.volume_keys.insert(status.answered_by, status.volume_key_fingerprint);
        }
        for g in status.groups {
            let by_leader = g.leader != 0 && g.leader == status.answered_by;
            let rank = |g: &v1::GroupStatus, by_leader: bool| (g.term, by_leader, g.held);
            let better =
                self.groups.get(&g.group).is_none_or(|old| rank(&g, by_leader) > rank(&old.status, old.by_leader));
            if better {
                let group = g.group;
                self.groups.insert(group, GroupReply { status: g, by_leader });
            }
        }
        if !self.answered.contains(&status.answered_by) {
            self.answered.push(status.answered_by);
        }
    }
}

/// A client for one cluster's control plane.
#[derive(Debug)]
pub(crate) struct ControlPlane {
    identity: Identity,
    addresses: Vec<String>,
}

impl ControlPlane {
    /// Creates a client. `addresses` are the known nodes as host:port, from which the others are
    /// discovered.
    pub(crate) fn new(identity: Identity, addresses: Vec<String>) -> Self {
        Self { identity, addresses }
    }

    /// Queries all nodes, including those that it discovers from the answers. Returns the merged
    /// answers, or `None` if no node answered, and each unreachable address with its error.
    pub(crate) async fn query_control_plane(&mut self) -> (Option<ClusterReplies>, Vec<(String, String)>) {
        self.learn_revoked_nodes().await;
        let mut all = ClusterReplies::default();
        let mut asked: Vec<String> = Vec::new();
        // The second round queries the nodes discovered in the first.
        for _ in 0..2 {
            let round: Vec<String> = self.addresses.iter().filter(|a| !asked.contains(a)).cloned().collect();
            if round.is_empty() {
                break;
            }
            asked.extend(round.iter().cloned());
            for (address, answer) in round.iter().zip(join_all(round.iter().map(|a| self.query_node(a))).await) {
                match answer {
                    Ok((_, status)) if all.is_of_other_cluster(&status) => {
                        let ours = &all.cluster_id;
                        let other = &status.cluster_id;
                        let why = format!("it belongs to the cluster {other}, and not to {ours}");
                        all.unreachable.push((address.clone(), why));
                    }
                    Ok((nodes, status)) => all.take(nodes, status),
                    Err(why) => all.unreachable.push((address.clone(), why)),
                }
            }
            for n in &all.nodes.nodes {
                let state = MemberState::parse(&n.state);
                let member = n.node_id != 0 && !matches!(state, MemberState::Removed | MemberState::Lost);
                if member && !n.address.is_empty() && !self.addresses.contains(&n.address) {
                    self.addresses.push(n.address.clone());
                }
            }
        }
        let unreachable = all.unreachable.clone();
        self.addresses.retain(|a| !unreachable.iter().any(|(s, _)| s == a));
        ((!all.answered.is_empty()).then_some(all), unreachable)
    }

    /// Asks all known nodes which of them are revoked, so that those are not believed.
    async fn learn_revoked_nodes(&self) {
        let ask = |address: &String| {
            let channel = grpc::channel(address, &self.identity).ok();
            tokio::time::timeout(REVOCATIONS_TIMEOUT, async {
                let request = v1::ListRevokedNodesRequest {};
                let reply = PkiClient::new(channel?).list_revoked_nodes(request).await;
                Some(reply.ok()?.into_inner())
            })
        };
        let calls: Vec<_> = self.addresses.iter().map(ask).collect();
        let replies: Vec<_> = join_all(calls).await.into_iter().flatten().flatten().collect();
        self.identity.revocations().adopt(&replies);
    }

    async fn query_node(&self, address: &str) -> Result<(v1::ListNodesReply, v1::ClusterStatusReply), String> {
        let channel = grpc::channel(address, &self.identity).map_err(|e| format!("{e:#}"))?;
        let mut admin = AdminClient::new(channel).max_decoding_message_size(MAX_REPLY_BYTES);
        let both = async {
            let nodes = admin.list_nodes(v1::ListNodesRequest {}).await?.into_inner();
            let status = admin.cluster_status(v1::ClusterStatusRequest {}).await?;
            Ok::<_, Status>((nodes, status.into_inner()))
        };
        match tokio::time::timeout(QUERY_TIMEOUT, both).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(s)) => Err(cause(&s)),
            Err(_) => Err(format!("no answer within {QUERY_TIMEOUT:?}")),
        }
    }

    /// Adds or removes a member. Returns once the change is committed, before any replicas have
    /// moved.
    pub(crate) async fn change_node(&self, action: Action, node: &str) -> Result<u64, CallError> {
        let request =
            v1::ChangeNodeRequest { force: false, action: action.into(), node: node.to_owned(), with: String::new() };
        let reply = self
            .call_any_node(CHANGE_TIMEOUT, |channel| {
                let request = request.clone();
                async move { AdminClient::new(channel).change_node(request).await }
            })
            .await?;
        Ok(reply.node_id)
    }

    /// Raises the replication factor. Returns once the change is committed, before any replicas
    /// have been made.
    pub(crate) async fn want_copies(&self, copies: u32) -> Result<(), CallError> {
        let request = v1::WantCopiesRequest { copies };
        let call = |channel| async move { AdminClient::new(channel).want_copies(request).await };
        self.call_any_node(CHANGE_TIMEOUT, call).await.map(drop)
    }

    /// Fetches the current policy from the first node that answers.
    pub(crate) async fn policy(&self) -> Result<v1::PolicySet, CallError> {
        self.call_any_node(POLICY_FETCH_TIMEOUT, |channel| async move {
            PolicyClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES).get(v1::PolicyGetRequest {}).await
        })
        .await
    }

    /// Applies a policy change. Fails with [`CallError::Stale`] if `expected_revision` is not
    /// current.
    pub(crate) async fn apply_policy(
        &self,
        request: v1::PolicyApplyRequest,
    ) -> Result<v1::PolicyApplyReply, CallError> {
        let extra_timeout = sealane_policy::extra_timeout(sealane_policy::size(&request.documents));
        self.call_any_node(CHANGE_TIMEOUT + extra_timeout, |channel| {
            let request = request.clone();
            async move { PolicyClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES).apply(request).await }
        })
        .await
    }

    /// Fetches the record of the documents that come from RelayPolicies.
    pub(crate) async fn policy_owners(&self) -> Result<v1::PolicyOwners, CallError> {
        self.call_any_node(QUERY_TIMEOUT, |channel| async move {
            PolicyClient::new(channel)
                .max_decoding_message_size(MAX_RESPONSE_BYTES)
                .get_owners(v1::PolicyOwnersRequest {})
                .await
        })
        .await
    }

    /// Replaces or renews that record, and returns its new revision. Fails with
    /// [`CallError::Stale`] if it has changed since it was read.
    pub(crate) async fn set_policy_owners(&self, owners: &v1::PolicyOwners) -> Result<u64, CallError> {
        let set = |channel| async move { PolicyClient::new(channel).set_owners(owners.clone()).await };
        Ok(self.call_any_node(CHANGE_TIMEOUT, set).await?.revision)
    }

    /// Tries `call` on each node until one succeeds. Moves on after a timeout or a transient error,
    /// but not after a refusal.
    async fn call_any_node<T, F>(&self, deadline: Duration, call: impl Fn(Channel) -> F) -> Result<T, CallError>
    where
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let mut causes = Vec::new();
        for address in &self.addresses {
            let channel = match grpc::channel(address, &self.identity) {
                Ok(c) => c,
                Err(e) => {
                    causes.push(format!("{address}: {e:#}"));
                    continue;
                }
            };
            match tokio::time::timeout(deadline, call(channel)).await {
                Ok(Ok(r)) => return Ok(r.into_inner()),
                Ok(Err(s)) => match s.code() {
                    Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled | Code::DeadlineExceeded => {
                        causes.push(format!("{address}: {}", cause(&s)))
                    }
                    Code::Aborted => return Err(CallError::Stale(s.message().to_owned())),
                    _ => return Err(CallError::Refused(s.message().to_owned())),
                },
                Err(_) => causes.push(format!("{address}: no answer within {deadline:?}")),
            }
        }
        if causes.is_empty() {
            causes.push("no address is known".to_owned());
        }
        Err(CallError::Unreachable(causes.join("; ")))
    }
}

/// Returns the text of the innermost error, which tonic wraps in several layers.
fn cause(s: &Status) -> String {
    let mut text = s.message().to_owned();
    let mut source = std::error::Error::source(s);
    while let Some(e) = source {
        text = e.to_string();
        source = e.source();
    }
    text
}

/// Loads an identity from the PEM data of a Secret. The runtime reads identities only from files,
/// so the data passes through private temporary files, which are deleted before this returns.
pub(crate) fn identity(certificate: &[u8], key: &[u8], ca: &[u8]) -> anyhow::Result<Identity> {
    let folder = tempfile::tempdir()?;
    let write = |name: &str, text: &[u8]| {
        let path = folder.path().join(name);
        write_private(&path, text).map(|()| path)
    };
    Identity::load(&IdentityConfig {
        certificate: write("tls.crt", certificate)?,
        key: write("tls.key", key)?,
        ca: write("ca.crt", ca)?,
    })
}

fn write_private(path: &Path, text: &[u8]) -> std::io::Result<()> {
    let mut options = OpenOptions::new();
    let mut file = options.write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn status(by: u64, group: u32, leader: u64, term: u64) -> v1::ClusterStatusReply {
        v1::ClusterStatusReply {
            cluster_id: "c".to_owned(),
            answered_by: by,
            groups: vec![v1::GroupStatus {
                group,
                leader,
                term,
                held: true,
                quorum: leader == by,
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn list(revision: u64, states: &[&str]) -> v1::ListNodesReply {
        let node = |s: &&str| v1::NodeInfo { state: (*s).to_owned(), node_id: 1, ..Default::default() };
        v1::ListNodesReply {
            nodes: states.iter().map(node).collect(),
            registry_revision: revision,
            ..Default::default()
        }
    }

    #[test]
    fn the_leaders_status_and_the_newest_node_list_win() {
        let mut all = ClusterReplies::default();
        all.take(list(5, &["active"]), status(2, 1, 1, 7));
        assert!(!all.groups[&1].by_leader);
        all.take(list(6, &["active", "spare"]), status(1, 1, 1, 7));
        assert!(all.groups[&1].by_leader);
        all.take(list(4, &["active"]), status(3, 1, 3, 6));
        let g = &all.groups[&1];
        assert!(g.by_leader && g.status.leader == 1, "a deposed leader is not heard");
        all.take(list(6, &["active"]), status(4, 1, 0, 8));
        assert!(!all.groups[&1].by_leader, "a newer term has no leader yet");
        assert_eq!(all.nodes.nodes.len(), 2);
        assert_eq!(all.answered, [2, 1, 3, 4]);
    }
}
