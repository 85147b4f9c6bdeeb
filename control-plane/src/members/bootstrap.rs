//! How a node with an empty volume gets its identity, by bootstrapping a new cluster or joining
//! one.
//!
//! A cluster must be bootstrapped only once. The bootstrap node therefore waits until a majority of
//! the configured nodes, including itself, confirm that they belong to no cluster: unreachable
//! peers might be an existing quorum that is restarting. A node that finds a second one configured
//! to bootstrap exits with an error. Until it is a member, a node serves [`Candidate`].
//!
//! The metadata group allocates node ids, using the log index of the allocation. An id is stored on
//! the volume and never reused, so a node with a wiped volume is a new node.
use super::{cluster_client, healing, proposer::Proposer};
use crate::{config::ControlPlaneConfig, raft::Groups, registry::Registry};
use anyhow::Context;
use bytes::Bytes;
use futures_util::future::join_all;
use rand::RngCore;
use sealane_cluster_admin::access;
use sealane_runtime::{grpc, identity::Identity, world::Listener};
use sealane_store::{NodeIdentity, Store};
use sealane_types::{ClusterIncarnation, GroupId};
use sealane_wire::v1::{
    self,
    cluster_server::{Cluster as ClusterService, ClusterServer},
};
use std::{collections::BTreeSet, time::Duration};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, service::Routes};

/// The node id of the bootstrap node. Later ids are log indexes of the metadata group, which are
/// larger.
const BOOTSTRAP_NODE_ID: u64 = 1;
/// Timeout for one request to a peer.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause between two rounds of asking all peers.
const PAUSE: Duration = Duration::from_millis(250);
/// Time allowed for the candidate server to finish its replies once this node has become a member.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// This node's identity, and whether it is the bootstrap node.
#[derive(Debug)]
pub(crate) struct Membership {
    pub(crate) identity: NodeIdentity,
    /// Whether this is the bootstrap node, whose groups may still have to be initialized with it as
    /// their only member.
    pub(crate) is_bootstrap_node: bool,
}

/// Reads the node's identity from the volume, or obtains one by bootstrapping or joining a cluster.
pub(crate) async fn identity(config: &ControlPlaneConfig, tls: &Identity, store: &Store) -> anyhow::Result<Membership> {
    if let Some(identity) = store.identity()? {
        check_volume(store, &config.name, identity.node_id)
            .with_context(|| format!("dataDir: {}", config.data_dir.display()))?;
        let is_bootstrap_node = identity.node_id == BOOTSTRAP_NODE_ID;
        return Ok(Membership { identity, is_bootstrap_node });
    }
    let config = &healing::for_joining(config, store.files())?;
    let mut fresh = [0; 16];
    rand::rng().fill_bytes(&mut fresh);
    let incarnation = store.incarnation(fresh)?;
    let candidate = Routes::new(ClusterServer::new(Candidate { incarnation, founds: config.cluster.bootstrap }));
    let listener = Listener::bind(config.listen).await.with_context(|| format!("listen: {}", config.listen))?;
    let over = CancellationToken::new();
    let server = grpc::serve(listener, candidate, access::TABLE, tls.clone(), over.clone());
    tokio::pin!(server);
    let identity = tokio::select! {
        identity = bootstrap_or_join(config, tls, store, incarnation) => identity?,
        ended = &mut server => {
            ended?;
            anyhow::bail!("gRPC server ended");
        }
    };
    over.cancel();
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, server).await;
    Ok(identity)
}

/// Refuses an intact volume on which the node `name` must not run.
pub(crate) fn check_volume(store: &Store, name: &str, node_id: u64) -> anyhow::Result<()> {
    anyhow::ensure!(
        !store.is_in_succession()?,
        "control-plane force-new-cluster was interrupted on this volume: run it again"
    );
    store.check_not_superseded()?;
    belongs_to(name, node_id, &Registry::read(&store.group(GroupId::META))?)
}

/// Refuses a volume that belongs to a node with another name, as happens when volumes are swapped
/// or copied. A volume whose registry does not list its own node yet is accepted, because it has
/// only just joined.
pub(crate) fn belongs_to(name: &str, node_id: u64, registry: &Registry) -> anyhow::Result<()> {
    let owner = registry.nodes.get(&node_id).map_or(name, |n| n.name.as_str());
    anyhow::ensure!(
        owner == name,
        "this is the volume of {owner} (node {node_id}), not of {name}. Give each of them its own. If that of {name} \
         is lost, start {name} with an empty dataDir: it gets its replicas back as a new node. \
         A node that was only renamed needs its old name: it belongs to the volume"
    );
    Ok(())
}

async fn bootstrap_or_join(
    config: &ControlPlaneConfig,
    tls: &Identity,
    store: &Store,
    incarnation: [u8; 16],
) -> anyhow::Result<Membership> {
    let advertised = config.advertised();
    let mut nodes: BTreeSet<&str> = config.cluster.peers.iter().map(String::as_str).collect();
    nodes.insert(&advertised);
    let mut round = 0u32;
    loop {
        let mut member_seen = false;
        // The nodes that belong to no cluster. Count them by volume incarnation, because a peer
        // address may lead back to this node.
        let mut non_members = BTreeSet::from([Bytes::copy_from_slice(&incarnation)]);
        let peers = &config.cluster.peers;
        let mut replies = join_all(peers.iter().map(|address| identify(address, tls))).await;
        reject_superseded(&mut replies);
        for (address, reply) in peers.iter().zip(replies) {
            let clock = reply.as_ref().ok().and_then(|who| who.clock.clone());
            let answer = async { ask(config, tls, address, reply?, &incarnation).await };
            match answer.await {
                Ok(Answer::Joined(identity)) => {
                    super::clock_jumps::inherit(store, clock)?;
                    store.set_identity(&identity)?;
                    tracing::info!(node_id = identity.node_id, cluster = %identity.cluster_id, "joined the cluster");
                    return Ok(Membership { identity, is_bootstrap_node: false });
                }
                Ok(Answer::NoMember { incarnation, founds }) => {
                    let another = non_members.insert(incarnation);
                    anyhow::ensure!(
                        !(another && founds && config.cluster.bootstrap),
                        "cluster.bootstrap is true here and on {address}: each would found a cluster of its own. \
                         Leave it on one node only"
                    );
                }
                Err(e) => {
                    member_seen |= e.downcast_ref::<NotYet>().is_some();
                    if round.is_multiple_of(20) {
                        tracing::info!(
                            peer = %address,
                            reason = %format!("{e:#}"),
                            "cannot join through this peer yet"
                        );
                    }
                }
            }
        }
        if config.cluster.bootstrap && !member_seen && non_members.len() * 2 > nodes.len() {
            let mut id = [0; 8];
            rand::rng().fill_bytes(&mut id);
            let name = tls.workload().cluster.clone();
            let identity = NodeIdentity {
                cluster_id: format!("{name}-{}", data_encoding::HEXLOWER.encode(&id)),
                cluster_name: name,
                node_id: BOOTSTRAP_NODE_ID,
                shards: config.cluster.shards,
                replicas: config.cluster.replicas,
            };
            store.set_identity(&identity)?;
            tracing::info!(cluster = %identity.cluster_id, shards = identity.shards, "founded the cluster");
            return Ok(Membership { identity, is_bootstrap_node: true });
        }
        round = round.saturating_add(1);
        tokio::time::sleep(PAUSE).await;
    }
}

/// Makes this node the first member of all groups, and writes the cluster record. Both steps are
/// idempotent, so an interrupted bootstrap resumes.
pub(crate) async fn initialize_cluster(
    config: &ControlPlaneConfig,
    groups: &Groups,
    proposer: &Proposer,
    identity: &NodeIdentity,
) -> anyhow::Result<()> {
    groups.initialize(&config.advertised(), &config.name).await?;
    let recorded = sealane_state_machine::queries::cluster(&groups.meta().store().reader())?.is_some();
    if recorded {
        return Ok(());
    }
    let op = v1::command::Op::InitCluster(v1::InitClusterOp {
        cluster_id: identity.cluster_id.clone(),
        cluster_name: identity.cluster_name.clone(),
        shards: identity.shards,
        replicas: identity.replicas,
        first: Some(v1::NodeRecord {
            id: identity.node_id,
            name: config.name.clone(),
            address: config.advertised(),
            zone: config.zone.as_str().to_owned(),
            joined_at_ms: groups.clock().wall_ms(),
            ..Default::default()
        }),
    });
    proposer.propose(GroupId::META, op).await.map_err(|s| anyhow::anyhow!("bootstrap: {}", s.message()))?;
    Ok(())
}

/// The error for a peer that belongs to a cluster but could not allocate a node id right now.
#[derive(Debug, thiserror::Error)]
#[error("the cluster cannot take a node right now: {0}")]
struct NotYet(String);

/// The outcome of trying to join through one peer.
enum Answer {
    Joined(NodeIdentity),
    /// The peer belongs to no cluster.
    NoMember {
        incarnation: Bytes,
        /// Whether the peer is configured to bootstrap one.
        founds: bool,
    },
}

async fn identify(address: &str, tls: &Identity) -> anyhow::Result<v1::IdentifyReply> {
    let mut client = cluster_client(address, tls).context("address")?;
    within(client.identify(v1::IdentifyRequest::default())).await
}

/// Turns the replies of nodes whose cluster has a later incarnation among the peers into errors.
fn reject_superseded(replies: &mut [anyhow::Result<v1::IdentifyReply>]) {
    let answered = replies.iter().flatten();
    let ids: Vec<String> = answered.map(|who| who.cluster_id.clone()).collect();
    for reply in replies {
        let Ok(who) = reply else { continue };
        if let Some(successor) = ClusterIncarnation::superseding(&who.cluster_id, &ids) {
            *reply = Err(anyhow::anyhow!("its cluster was superseded by {successor}"));
        }
    }
}

/// Tries to join through the peer that has identified itself as `who`.
async fn ask(
    config: &ControlPlaneConfig,
    tls: &Identity,
    address: &str,
    who: v1::IdentifyReply,
    incarnation: &[u8; 16],
) -> anyhow::Result<Answer> {
    if !who.member {
        return Ok(Answer::NoMember { incarnation: who.incarnation, founds: who.founds });
    }
    let request = v1::JoinRequest {
        name: config.name.clone(),
        address: config.advertised(),
        incarnation: incarnation.to_vec().into(),
        zone: config.zone.as_str().to_owned(),
    };
    let mut client = cluster_client(address, tls).context("address")?;
    let reply = within(client.join(request)).await.map_err(|e| NotYet(format!("{e:#}")))?;
    Ok(Answer::Joined(NodeIdentity {
        cluster_id: reply.cluster_id,
        cluster_name: tls.workload().cluster.clone(),
        node_id: reply.node_id,
        shards: reply.shards,
        replicas: reply.replicas,
    }))
}

async fn within<T>(call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>) -> anyhow::Result<T> {
    let reply = tokio::time::timeout(PEER_TIMEOUT, call).await.context("no answer in time")?;
    reply.map(tonic::Response::into_inner).map_err(|s| anyhow::anyhow!("{}: {}", s.code(), s.message()))
}

/// The `Cluster` service of a node that is not a member yet. It answers only `Identify`.
#[derive(Debug)]
struct Candidate {
    incarnation: [u8; 16],
    founds: bool,
}

#[tonic::async_trait]
impl ClusterService for Candidate {
    async fn join(&self, _: Request<v1::JoinRequest>) -> Result<Response<v1::JoinReply>, Status> {
        Err(Status::unavailable("this node is no member yet"))
    }
    async fn identify(&self, _: Request<v1::IdentifyRequest>) -> Result<Response<v1::IdentifyReply>, Status> {
        Ok(Response::new(v1::IdentifyReply {
            incarnation: Bytes::copy_from_slice(&self.incarnation),
            founds: self.founds,
            ..v1::IdentifyReply::default()
        }))
    }
    async fn forward(&self, _: Request<v1::ForwardRequest>) -> Result<Response<v1::ForwardReply>, Status> {
        Err(Status::unavailable("this node is no member yet"))
    }
    async fn check_redundancy(
        &self,
        _: Request<v1::CheckRedundancyRequest>,
    ) -> Result<Response<v1::CheckRedundancyReply>, Status> {
        Err(Status::unavailable("this node is no member yet"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::tests::registry;
    use sealane_wire::v1::node_record::State;

    #[test]
    fn a_node_does_not_join_through_a_superseded_peer() {
        let mut replies =
            ["c", "", "c~2.1", "c"].map(|id| Ok(v1::IdentifyReply { cluster_id: id.into(), ..Default::default() }));
        reject_superseded(&mut replies);
        assert_eq!(replies.map(|r| r.is_ok()), [false, true, true, false]);
    }

    #[test]
    fn a_volume_belongs_to_the_name_under_which_its_node_joined() {
        let known = registry(&[(1, State::Active), (2, State::Active)], &[]);
        assert!(belongs_to("n2", 2, &known).is_ok());
        let swapped = belongs_to("n1", 2, &known).map_err(|e| e.to_string());
        assert!(swapped.is_err_and(|e| e.contains("the volume of n2 (node 2), not of n1")));
        assert!(belongs_to("n9", 9, &known).is_ok(), "it has just joined");
    }
}
