//! Cluster membership: which nodes belong to the cluster, and which of them hold and lead each
//! group.
//!
//! A node joins ([`bootstrap`]), checks that it is still a member ([`peer_check`]) and reports its
//! readiness ([`readiness`]). Each leader moves its group towards the desired placement
//! ([`membership`], [`leadership`]) and [`report`]s the result to group 0. Replicas that were moved
//! away are deleted ([`reclaim`]). [`proposer`] sends a command to the leader of any group.
//! A node with a damaged volume may set it aside and join again ([`healing`]).
//! A node keeps the registry informed of its [`zone`], and watches for [`clock_jumps`].
//! A node with worse links than its peers leaves leadership to them ([`standing`]).
//! Operators learn of silent peers from [`reachability`], and of a lost majority from [`quorum`].
//!
//! It may import `raft` and no other folder of this crate.
pub(crate) mod bootstrap;
pub(crate) mod clock_jumps;
pub(crate) mod healing;
pub(crate) mod leadership;
pub(crate) mod membership;
pub(crate) mod peer_check;
pub(crate) mod proposer;
pub(crate) mod quorum;
pub(crate) mod reachability;
pub(crate) mod readiness;
pub(crate) mod reclaim;
pub(crate) mod report;
mod standing;
pub(crate) mod zone;

use sealane_runtime::{grpc, identity::Identity};
use sealane_wire::v1::cluster_client::ClusterClient;
use tonic::transport::Channel;

/// Creates a client for the `Cluster` service at `address`.
pub(crate) fn cluster_client(address: &str, tls: &Identity) -> anyhow::Result<ClusterClient<Channel>> {
    Ok(ClusterClient::new(grpc::channel(address, tls)?))
}
