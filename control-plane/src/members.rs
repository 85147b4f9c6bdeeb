//! Who belongs to the cluster, who holds and leads which group, and how this node finds them.
//!
//! A node joins ([`bootstrap`]), asks whether it still belongs ([`standing`]) and says when it is
//! of use ([`readiness`]). Leaders bring their groups to the placement ([`membership`],
//! [`leadership`]) and [`report`] what became of it; what moved away is deleted ([`reclaim`]).
//! [`proposer`] reaches the leader of any group.
//!
//! It may import `raft` and no other folder of this crate.
pub(crate) mod bootstrap;
pub(crate) mod leadership;
pub(crate) mod membership;
pub(crate) mod proposer;
pub(crate) mod readiness;
pub(crate) mod reclaim;
pub(crate) mod report;
pub(crate) mod standing;

use sealane_runtime::{grpc, identity::Identity};
use sealane_wire::v1::cluster_client::ClusterClient;
use tonic::transport::Channel;

/// A client of the `Cluster` service at `address`.
pub(crate) fn cluster_client(
    address: &str,
    tls: &Identity,
) -> anyhow::Result<ClusterClient<Channel>> {
    Ok(ClusterClient::new(grpc::channel(address, tls)?))
}
