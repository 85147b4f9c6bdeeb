//! The `Cluster` gRPC service: joining nodes, identifying them, and forwarding proposals to a
//! group's leader.
pub(crate) mod acme;
pub(crate) mod capacity;
pub(crate) mod clock;
pub(crate) mod encryption;
pub(crate) mod monitoring;
pub(crate) mod pki;
pub(crate) mod relay_health;
pub(crate) mod throttle;
pub(crate) mod transport;

use crate::{
    members::{
        cluster_client,
        healing::redundancy,
        peer_check,
        proposer::{Proposer, VERSION_HEADER},
        reachability::Reachability,
    },
    raft::{Group, Groups, ProposeError, codec},
    service::refusal,
};
use prost::Message;
use sealane_runtime::blocking;
use sealane_store::Store;
use sealane_types::{ClusterIncarnation, GroupId};
use sealane_wire::v1::{self, cluster_server::Cluster as ClusterService};
use std::{sync::Arc, time::Duration};
use tonic::{Request, Response, Status, metadata::MetadataValue};

/// The implementation of the `Cluster` service.
#[derive(Debug, Clone)]
pub(crate) struct ClusterRpc {
    pub(crate) proposer: Proposer,
    pub(crate) reachability: Arc<Reachability>,
    pub(crate) store: Arc<Store>,
}

/// Timeout for checking whether an existing node is still running.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(1);

impl ClusterRpc {
    /// Returns the id of a running node that has the joining node's name but another volume.
    /// Allowing the join would remove that node permanently.
    async fn namesake(&self, r: &v1::JoinRequest) -> Option<u64> {
        let groups = &self.proposer.groups;
        let known = groups.registry();
        if known.nodes.values().any(|n| n.incarnation == r.incarnation) {
            return None;
        }
        let mut newest = known.nodes.values().rev();
        let old = newest.find(|n| n.name == r.name && !known.refused(n.id))?;
        if old.id == groups.node_id() {
            return Some(old.id);
        }
        let mut client = cluster_client(&old.address, &self.proposer.identity).ok()?;
        let asked = client.identify(v1::IdentifyRequest::default());
        let who = tokio::time::timeout(LIVENESS_TIMEOUT, asked).await.ok()?.ok()?;
        let who = who.into_inner();
        let is_old = who.member && who.node_id == old.id && who.cluster_id == groups.cluster_id();
        is_old.then_some(old.id)
    }
}

/// Returns the log positions that `node` has durably acknowledged, for each group that this node
/// leads or once led.
fn durable(groups: &Groups, node: u64) -> Vec<v1::DurableLog> {
    let of = |g: Group| {
        let all = [g.witnessed(), g.store().read_witnessed().ok()];
        let known = all.iter().flatten().filter_map(|of| of.get(&node));
        Some(v1::DurableLog { group: g.id().0, last: Some(codec::wire_position(known.max()?)) })
    };
    groups.iter().filter_map(of).collect()
}

#[tonic::async_trait]
impl ClusterService for ClusterRpc {
    async fn join(&self, request: Request<v1::JoinRequest>) -> Result<Response<v1::JoinReply>, Status> {
        let r = request.into_inner();
        if r.incarnation.len() != 16 {
            return Err(Status::invalid_argument("incarnation: needs 16 bytes"));
        }
        if r.address.is_empty() {
            return Err(Status::invalid_argument("address: empty"));
        }
        if let Some(node) = self.namesake(&r).await {
            return Err(Status::failed_precondition(format!(
                "name: node {node} runs as {} with a volume of its own. \
                 Give this node another name, or end that one first",
                r.name
            )));
        }
        let op = v1::command::Op::AllocateNode(v1::AllocateNodeOp {
            name: r.name,
            address: r.address,
            incarnation: r.incarnation,
            zone: r.zone,
        });
        let v1::NodeAllocated { cluster_id, node_id, shards, replicas } =
            self.proposer.ask_or(GroupId::META, op, refusal::failed_precondition).await?;
        Ok(Response::new(v1::JoinReply { cluster_id, node_id, shards, replicas }))
    }

    async fn identify(&self, request: Request<v1::IdentifyRequest>) -> Result<Response<v1::IdentifyReply>, Status> {
        let groups = &self.proposer.groups;
        let asked = request.into_inner();
        if ClusterIncarnation::of(groups.cluster_id()).supersedes(&asked.cluster_id) {
            // Answer under the caller's cluster id, so that a version without incarnations stops too.
            return Ok(Response::new(v1::IdentifyReply {
                cluster_id: asked.cluster_id,
                node_id: groups.node_id(),
                member: true,
                removed: true,
                successor: groups.cluster_id().to_owned(),
                ..v1::IdentifyReply::default()
            }));
        }
        if ClusterIncarnation::of(&asked.cluster_id).supersedes(groups.cluster_id()) {
            peer_check::retire(&self.store, &asked.cluster_id);
            groups.expel();
        }
        let ours = asked.cluster_id == groups.cluster_id();
        if ours {
            self.reachability.called_by(asked.node_id, groups.clock().now());
        }
        Ok(Response::new(v1::IdentifyReply {
            cluster_id: groups.cluster_id().to_owned(),
            node_id: groups.node_id(),
            member: true,
            removed: ours && groups.registry().refused(asked.node_id),
            durable: if ours { durable(groups, asked.node_id) } else { Vec::new() },
            now_ms: sealane_runtime::world::now_ms(),
            clock: Some(groups.clock().state()),
            links: self.reachability.links(groups.node_id()),
            ..v1::IdentifyReply::default()
        }))
    }

    async fn check_redundancy(
        &self,
        request: Request<v1::CheckRedundancyRequest>,
    ) -> Result<Response<v1::CheckRedundancyReply>, Status> {
        Ok(Response::new(redundancy::check(&self.proposer.groups, &request.get_ref().name).await))
    }

    async fn forward(&self, request: Request<v1::ForwardRequest>) -> Result<Response<v1::ForwardReply>, Status> {
        let r = request.into_inner();
        let groups = &self.proposer.groups;
        if r.cluster_id != groups.cluster_id() {
            return Err(Status::permission_denied("cluster_id: another cluster"));
        }
        let group = groups.group(GroupId(r.group)).ok_or_else(|| Status::invalid_argument("group: unknown"))?;
        // Decode only to validate, and drop the result at once. A policy is slow to decode and
        // takes much memory.
        blocking::in_place(|| v1::Command::decode(r.command.clone()))
            .map_err(|e| Status::invalid_argument(format!("command: {e}")))?
            .op
            .ok_or_else(no_command)?;
        match group.propose_encoded(&r.command).await {
            Ok(c) => Ok(Response::new(v1::ForwardReply {
                response: c.reply.encode_to_vec().into(),
                log_index: c.index,
                not_leader: false,
            })),
            Err(ProposeError::NotLeader { .. }) => {
                Ok(Response::new(v1::ForwardReply { not_leader: true, ..Default::default() }))
            }
            Err(e @ ProposeError::Older(..)) => Err(Status::failed_precondition(e.to_string())),
            Err(e) => Err(Status::unavailable(e.to_string())),
        }
    }
}

/// Builds the refusal of an empty command. It carries this node's cluster version, which forwarding
/// nodes query in this way.
fn no_command() -> Status {
    let mut refusal = Status::invalid_argument("command.op: missing");
    let version = MetadataValue::from(sealane_state_machine::cluster_version::CLUSTER_VERSION);
    refusal.metadata_mut().insert(VERSION_HEADER, version);
    refusal
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::proposer::version_in;

    #[test]
    fn the_refusal_of_an_empty_command_carries_the_cluster_version() {
        assert_eq!(version_in(&no_command()), sealane_state_machine::cluster_version::CLUSTER_VERSION);
        let of_version_1 = Status::invalid_argument("command.op: missing");
        assert_eq!(version_in(&of_version_1), 1);
    }
}
