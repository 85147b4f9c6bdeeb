//! Asks all nodes for their status, which shows whom to ask about each group.
use crate::{
    Answers, CallError, Cluster, NODE_TIMEOUT, NodeChannel,
    cluster::{unreached_node, within},
    preflight::SUPERSEDED,
};
use futures_util::future::join_all;
use sealane_runtime::world;
use sealane_types::ClusterIncarnation;
use sealane_wire::v1::{self, admin_client::AdminClient};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::{Instant, sleep};
use tonic::Status;

/// How long [`Cluster::settled_survey`] waits for a change of leader to end.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(3);
const SETTLE_INTERVAL: Duration = Duration::from_millis(200);

/// The status of each node that answered.
#[derive(Debug, Default)]
pub struct Survey {
    /// Each node once, under the first of its addresses that answered.
    nodes: Vec<SurveyedNode>,
    pub unreached: Vec<v1::UnreachedNode>,
    /// Those of `unreached` that answered for another cluster than the first node.
    pub of_other_clusters: Vec<v1::UnreachedNode>,
}

#[derive(Debug)]
pub(crate) struct SurveyedNode {
    pub(crate) address: String,
    pub(crate) channel: NodeChannel,
    status: v1::ClusterStatusReply,
    /// Our wall-clock time when the status arrived.
    received_ms: u64,
}

impl Cluster {
    /// Asks all nodes for their status, and waits up to `timeout` for them. A node whose
    /// incarnation of the cluster another one supersedes counts as unreached, and so does a node of
    /// another cluster than the first that answers.
    pub async fn survey(&self, timeout: Duration) -> Survey {
        let mut calls = Vec::new();
        for (address, channel) in &self.nodes {
            calls.push(ask(address.clone(), channel.clone(), timeout));
        }
        let mut survey = Survey::default();
        let outcomes = join_all(calls).await;
        let answered = outcomes.iter().flatten();
        let ids: Vec<String> = answered.map(|n| n.status.cluster_id.clone()).collect();
        let is_superseded = |id: &str| ClusterIncarnation::superseding(id, &ids).is_some();
        for outcome in outcomes {
            match outcome {
                Ok(node) if is_superseded(&node.status.cluster_id) => {
                    let why = Status::unavailable(SUPERSEDED);
                    survey.unreached.push(unreached_node(&node.address, &why));
                }
                Ok(node) => survey.add(node),
                Err(unreached) => survey.unreached.push(unreached),
            }
        }
        survey
    }

    /// Like [`Self::survey`], for a report on the cluster's health. It asks again while a group
    /// changes its leader, because a healthy group has no quorum for a moment then.
    pub async fn settled_survey(&self, timeout: Duration) -> Survey {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        loop {
            let survey = self.survey(timeout).await;
            if !survey.is_changing_leader() || Instant::now() >= deadline {
                return survey;
            }
            sleep(SETTLE_INTERVAL).await;
        }
    }

    /// Takes a survey for an operation that needs at least one node.
    pub(crate) async fn reach(&self) -> Result<Survey, CallError> {
        let survey = self.survey(NODE_TIMEOUT).await;
        if survey.nodes.is_empty() {
            return Err(CallError::Unreachable(survey.unreached));
        }
        Ok(survey)
    }
}

async fn ask(address: String, channel: NodeChannel, timeout: Duration) -> Result<SurveyedNode, v1::UnreachedNode> {
    let mut client = AdminClient::new(channel.clone());
    let call = client.cluster_status(v1::ClusterStatusRequest {});
    match within(timeout, call).await {
        Ok(status) => Ok(SurveyedNode { address, channel, status, received_ms: world::now_ms() }),
        Err(status) => Err(unreached_node(&address, &status)),
    }
}

impl Survey {
    fn add(&mut self, node: SurveyedNode) {
        if let Some(first) = self.nodes.first()
            && first.status.cluster_id != node.status.cluster_id
        {
            let other = v1::UnreachedNode {
                cause: format!(
                    "it belongs to the cluster {}, but {} to the cluster {}",
                    node.status.cluster_id, first.address, first.status.cluster_id
                ),
                address: node.address,
            };
            self.of_other_clusters.push(other.clone());
            return self.unreached.push(other);
        }
        let id = node.status.answered_by;
        if self.nodes.iter().all(|known| known.status.answered_by != id) {
            self.nodes.push(node);
        }
    }

    /// Returns the status of the first node that answered, with the most authoritative status of
    /// each group: the one with the highest term, and then the leader's.
    pub fn status(&self) -> Option<v1::ClusterStatusReply> {
        let mut groups = BTreeMap::new();
        for SurveyedNode { status, .. } in &self.nodes {
            for group in &status.groups {
                let rank = (group.term, group.leader == status.answered_by, group.held);
                if groups.get(&group.group).is_none_or(|(best, _)| rank > *best) {
                    groups.insert(group.group, (rank, group));
                }
            }
        }
        Some(v1::ClusterStatusReply {
            groups: groups.into_values().map(|(_, g)| g.clone()).collect(),
            ..self.nodes.first()?.status.clone()
        })
    }

    /// Returns the ids of the nodes that answered.
    pub fn answered(&self) -> BTreeSet<u64> {
        self.nodes.iter().map(|n| n.status.answered_by).collect()
    }

    /// Whether a group is between two leaders, and the nodes that it waits for are running.
    fn is_changing_leader(&self) -> bool {
        let answered = self.answered();
        self.status().unwrap_or_default().groups.iter().any(|group| {
            let running = group.voters.iter().filter(|n| answered.contains(n));
            (!group.quorum && running.count() * 2 > group.voters.len())
                || group.pending_voters().any(|n| answered.contains(&n))
        })
    }

    /// Returns the addresses of the nodes that refuse new mail because their volume is full.
    pub fn full(&self) -> Vec<String> {
        let full = self.nodes.iter().filter(|node| node.status.volume_full);
        full.map(|node| node.address.clone()).collect()
    }

    /// Returns each node's address, and when its identity expires in Unix milliseconds. Older nodes are
    /// left out.
    pub fn identity_expiries(&self) -> Vec<(String, u64)> {
        let known = self.nodes.iter().filter(|n| n.status.identity_expires_ms > 0);
        known.map(|n| (n.address.clone(), n.status.identity_expires_ms)).collect()
    }

    /// Returns the ports that nodes cannot listen on, each with its node's address.
    pub fn closed_ports(&self) -> Vec<(String, v1::ClosedPort)> {
        let all =
            self.nodes.iter().flat_map(|n| n.status.closed_ports.iter().map(|port| (n.address.clone(), port.clone())));
        all.collect()
    }

    /// Returns each node's id, the address at which it has answered, and the one that its configuration advertises.
    pub fn addresses(&self) -> Vec<(u64, String, String)> {
        self.nodes.iter().map(|n| (n.status.answered_by, n.address.clone(), n.status.advertised.clone())).collect()
    }

    /// Returns the id of each node that keeps a damaged volume, and that volume.
    pub fn kept_volumes(&self) -> Vec<(u64, v1::KeptVolume)> {
        self.nodes.iter().filter_map(|n| Some((n.status.answered_by, n.status.kept_volume.clone()?))).collect()
    }

    /// Returns a group that has a majority of running replicas in sync only together with `node`.
    pub fn group_that_needs(&self, node: u64) -> Option<v1::GroupStatus> {
        let answered = self.answered();
        self.status()?.groups.into_iter().find(|group| {
            let works = |id: &&u64| answered.contains(id) && group.out_of_sync(**id).is_none();
            let working: Vec<&u64> = group.voters.iter().filter(works).collect();
            working.contains(&&node) && (working.len() - 1) * 2 <= group.voters.len()
        })
    }

    /// Describes each node whose key file would no longer open its volume.
    pub fn lost_keys(&self) -> Vec<String> {
        let describe = |node: &SurveyedNode| {
            let key = &node.status.volume_key_fingerprint;
            let problem = &node.status.volume_key_problem;
            (!problem.is_empty())
                .then(|| format!("{} cannot start again without the key {key}: {problem}", node.address))
        };
        self.nodes.iter().filter_map(describe).collect()
    }

    /// Returns each node's address, and how far its clock is from ours, in milliseconds. Older
    /// nodes do not report their time, and are left out.
    pub fn clock_skews(&self) -> Vec<(String, u64)> {
        let known = self.nodes.iter().filter(|node| node.status.now_ms > 0);
        let skews = known.map(|n| (n.address.clone(), n.status.now_ms.abs_diff(n.received_ms)));
        skews.collect()
    }

    /// Maps each group to its leader or, failing that, to a node with a replica. The leader is
    /// preferred, because only it knows why mail is waiting.
    pub(crate) fn holders(&self) -> BTreeMap<u32, &SurveyedNode> {
        let mut best = BTreeMap::new();
        for node in &self.nodes {
            for group in node.status.groups.iter().filter(|group| group.held) {
                // Compare terms too, because a deposed leader may still claim to lead.
                let rank = (group.leader == node.status.answered_by, group.term);
                if best.get(&group.group).is_none_or(|(known, _)| rank > *known) {
                    best.insert(group.group, (rank, node));
                }
            }
        }
        best.into_iter().map(|(g, (_, node))| (g, node)).collect()
    }

    /// Like [`Self::holders`], for the shards among `wanted`, or for all if that is empty.
    pub(crate) fn shard_holders(&self, wanted: &[u32]) -> BTreeMap<u32, &SurveyedNode> {
        let mut holders = self.holders();
        holders.retain(|group, _| is_wanted(*group, wanted));
        holders
    }

    /// Returns the gaps of a reply that has `covered` some of the `wanted` shards. An empty
    /// `wanted` means all shards.
    pub(crate) fn gaps(&self, wanted: &[u32], covered: impl IntoIterator<Item = u32>) -> v1::Gaps {
        let groups = self.nodes.iter().flat_map(|node| &node.status.groups);
        let mut missing: BTreeSet<u32> = groups.map(|group| group.group).collect();
        for shard in covered {
            missing.remove(&shard);
        }
        missing.retain(|group| is_wanted(*group, wanted));
        v1::Gaps { missing_shards: missing.into_iter().collect(), unreached: self.unreached.clone() }
    }

    /// Makes `call` once on each node that answered. Those that fail now count as unreached, and
    /// at least one must not.
    pub(crate) async fn ask_again<T, F>(&mut self, call: impl Fn(NodeChannel) -> F) -> Result<Vec<T>, CallError>
    where
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let mut nodes = Vec::new();
        for node in &self.nodes {
            nodes.push((node.address.clone(), node.channel.clone()));
        }
        let Answers { replies, unreached } = Cluster::new(nodes).ask_all(NODE_TIMEOUT, call).await;
        self.unreached.extend(unreached);
        if replies.is_empty() {
            return Err(CallError::Unreachable(self.unreached.clone()));
        }
        Ok(replies)
    }
}

fn is_wanted(group: u32, shards: &[u32]) -> bool {
    group != 0 && (shards.is_empty() || shards.contains(&group))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster, dead, reply, status};
    use sealane_wire::v1::replica_status::State;
    use std::future::ready;

    /// A node of a group of three, whose new leader gets a quorum and a reply from node 3 at these times.
    fn electing(id: u64, quorum_at: Instant, reply_at: Instant) -> NodeChannel {
        NodeChannel::from_fn(move |_| {
            let mut status = status(id, &[(0, 1, 2)]);
            let group = &mut status.groups[0];
            let now = Instant::now();
            group.voters = vec![1, 2, 3];
            group.quorum = now >= quorum_at;
            group.replicas.extend((now < reply_at).then(|| v1::ReplicaStatus {
                node_id: 3,
                state: State::Pending.into(),
                lag: None,
            }));
            ready(Ok(reply(&status)))
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_report_waits_for_an_election_but_not_for_nodes_that_are_down() {
        for (running, quorum, reply, waited) in [(3, 0, 0, 0), (3, 1, 2, 2), (2, 1, 2, 1), (1, 1, 2, 0), (3, 60, 60, 3)]
        {
            let start = Instant::now();
            let at = |second| start + Duration::from_secs(second);
            let nodes = cluster((1..=running).map(|id| electing(id, at(quorum), at(reply))));
            nodes.settled_survey(NODE_TIMEOUT).await;
            assert_eq!(start.elapsed().as_secs(), waited, "{running} nodes");
        }
    }

    #[test]
    fn the_newest_leader_of_a_shard_is_preferred_over_other_replicas() {
        let mut survey = Survey::default();
        for status in [status(1, &[(0, 1, 1), (1, 1, 4), (2, 3, 1)]), status(2, &[(1, 2, 5), (2, 3, 1)])] {
            survey.add(SurveyedNode {
                address: format!("a{}", status.answered_by),
                channel: dead(),
                status,
                received_ms: 0,
            });
        }
        let holders = survey.shard_holders(&[]);
        let best: Vec<_> = holders.iter().map(|(g, n)| (*g, &*n.address)).collect();
        assert_eq!(best, [(1, "a2"), (2, "a1")]);
        assert_eq!(survey.gaps(&[], holders.into_keys()).missing_shards, [3]);
        let merged = survey.status().unwrap_or_default().groups;
        assert_eq!(merged.iter().map(|g| g.leader).collect::<Vec<_>>(), [1, 2, 3, 0]);
    }
}
