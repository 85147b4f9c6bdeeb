//! The status of the cluster's Raft groups, clocks and volumes.
use crate::unreached::{Unreachable, causes};
use sealane_cluster_admin::Cluster;
use sealane_wire::v1;
use std::{collections::BTreeSet, time::Duration};

/// Timeout for one node's status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the name of a group: "meta", or such as "shard 3".
pub fn group_name(group: &v1::GroupStatus) -> String {
    match group.group {
        0 => "meta".to_owned(),
        n => format!("shard {n}"),
    }
}

/// Whether a group's voters are exactly those that the placement assigns to it.
pub fn placed(g: &v1::GroupStatus) -> bool {
    g.voters.len() == g.wanted.len() && g.wanted.iter().all(|n| g.voters.contains(n))
}

/// The cluster's status, merged from all reachable nodes.
#[derive(Debug, Default)]
pub struct ClusterView {
    /// The reply of the first node that answered.
    pub head: v1::ClusterStatusReply,
    /// The most authoritative status of each Raft group.
    pub groups: Vec<v1::GroupStatus>,
    /// The ids of the nodes that answered.
    pub answered: BTreeSet<u64>,
    /// The unreachable nodes, each with its error.
    pub causes: Vec<String>,
    /// Each node's address, and how far its clock is from this machine's, in milliseconds. Older
    /// nodes do not report their time, and are left out.
    pub clock_skews: Vec<(String, u64)>,
    /// The nodes that refuse new mail because their volume is full.
    pub full: Vec<String>,
    /// A description of each node whose key file would no longer open its volume.
    pub lost_keys: Vec<String>,
    /// Each node's address, and when its identity expires in Unix milliseconds.
    pub identity_expiries: Vec<(String, u64)>,
    /// Each node's id, the address at which it has answered, and the one that its configuration advertises.
    pub addresses: Vec<(u64, String, String)>,
    /// The id of each node that keeps a damaged volume, and that volume.
    pub kept_volumes: Vec<(u64, v1::KeptVolume)>,
    /// The ports that nodes cannot listen on, each with its node's address.
    pub closed_ports: Vec<(String, v1::ClosedPort)>,
    /// Those of `causes` that are about a node of another cluster.
    pub other_clusters: Vec<String>,
}

/// Queries every node. It needs no quorum, and fails only if no node answers.
pub async fn gather(cluster: &Cluster) -> Result<ClusterView, Unreachable> {
    let survey = cluster.settled_survey(STATUS_TIMEOUT).await;
    let Some(head) = survey.status() else {
        return Err(Unreachable::new(&survey.unreached));
    };
    Ok(ClusterView {
        groups: head.groups.clone(),
        head,
        answered: survey.answered(),
        causes: causes(&survey.unreached),
        clock_skews: survey.clock_skews(),
        full: survey.full(),
        lost_keys: survey.lost_keys(),
        identity_expiries: survey.identity_expiries(),
        addresses: survey.addresses(),
        kept_volumes: survey.kept_volumes(),
        closed_ports: survey.closed_ports(),
        other_clusters: causes(&survey.of_other_clusters),
    })
}
