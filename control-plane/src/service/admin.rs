//! The `Admin` gRPC service, which answers operators' requests from this node's state. The methods
//! on messages are implemented in `messages` and `content`.
mod replacement;
mod replication_factor;

use super::{caller::actor, queue::content::Pieces, refusal};
use crate::{
    caller_view::CallerView,
    config::check_key_file,
    members::{healing::upkeep::kept_volume, proposer::Proposer, reachability::Reachability},
    policy_view::PolicyView,
    queue::{deliver::ResultRecorder, dispatch::Dispatch},
    raft::{Group, Groups, unreadable},
    registry::Registry,
};
use sealane_cluster_admin::OtherNodes;
use sealane_runtime::{blocking, grpc::Peer};
use sealane_state_machine::queries;
use sealane_store::Store;
use sealane_types::{AccessScope, GroupId};
use sealane_wire::v1::{self, admin_server::Admin as AdminService, command::Op};
use std::{path::PathBuf, sync::Arc, time::Duration};
use tonic::{Request, Response, Status};

/// How long to wait for a committed change of the metadata group to be applied on this node.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// Polling interval during that wait (`APPLY_TIMEOUT`).
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum size of an audit record's detail in a reply, in bytes. A policy change may name a
/// hundred thousand documents.
const MAX_DETAIL_BYTES: usize = 3 << 20;

/// The implementation of the `Admin` service.
#[derive(Debug, Clone)]
pub(crate) struct AdminRpc {
    pub(crate) groups: Arc<Groups>,
    pub(crate) policy: PolicyView,
    pub(crate) dispatch: Dispatch,
    pub(crate) recorder: Arc<ResultRecorder>,
    pub(crate) cluster_name: String,
    pub(crate) proposer: Proposer,
    pub(crate) reachability: Arc<Reachability>,
    pub(crate) store: Arc<Store>,
    pub(crate) data_dir: PathBuf,
    pub(crate) key_file: Option<PathBuf>,
    /// The address in this node's configuration.
    pub(crate) advertised: String,
    pub(crate) ports: sealane_runtime::ports::Ports,
}

impl AdminRpc {
    /// Returns the status of a group. The size and age of its queue are left out unless `scope` is
    /// all mail.
    fn group_status(&self, group: &Group, registry: &Registry, scope: &AccessScope) -> Result<v1::GroupStatus, Status> {
        let v = group.view();
        let wanted = registry.placement.get(&group.id()).cloned();
        let held = self.groups.holds(group.id()) || group.id() == GroupId::META;
        if let Some(r) = registry.reports.get(&group.id()).filter(|_| !held) {
            return Ok(v1::GroupStatus {
                group: group.id().0,
                leader: r.leader,
                term: r.term,
                voters: r.voters.clone(),
                learners: r.learners.clone(),
                wanted: wanted.unwrap_or_default(),
                ..Default::default()
            });
        }
        let mut s = v1::GroupStatus {
            group: group.id().0,
            leader: v.leader.unwrap_or(0),
            term: v.term,
            last_log_index: v.last_log,
            applied_index: v.applied,
            purged_index: v.purged,
            voters: v.voters.into_iter().collect(),
            learners: v.learners.into_iter().collect(),
            quorum: v.quorum,
            replicas: v.replicas,
            wanted: wanted.unwrap_or_default(),
            held,
            ..Default::default()
        };
        if group.id() != GroupId::META && !scope.is_limited() {
            let reader = group.store().reader();
            s.waiting = queries::count(&reader).map_err(unreadable)?;
            let oldest = queries::oldest(&reader, None).map_err(unreadable)?;
            let now = self.groups.clock().wall_ms();
            s.oldest_age_ms = oldest.map_or(0, |id| now.saturating_sub(id.time_ms()));
        }
        Ok(s)
    }

    /// Returns the fingerprint of the volume's key, and what is wrong with the key file now. A key
    /// command is not run, because it may take a minute.
    fn volume_key(&self) -> Option<(String, String)> {
        let fingerprint = self.store.encryption()?.fingerprint;
        let file = self.key_file.as_ref();
        let problem = file.and_then(|file| check_key_file(file, &fingerprint).err());
        Some((fingerprint, problem.map(|e| e.to_string()).unwrap_or_default()))
    }

    /// Returns a group, or an error if it does not exist or this node holds no replica of it.
    pub(super) fn held(&self, id: GroupId) -> Result<Group, Status> {
        let group = self.groups.group(id);
        let group = group.ok_or_else(|| Status::not_found(format!("shard {id} does not exist")))?;
        if id != GroupId::META && !self.groups.holds(id) {
            return Err(Status::unavailable(format!("this node does not hold shard {id}")));
        }
        Ok(group)
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = Group> + '_ {
        self.groups.iter().filter(|g| g.id() != GroupId::META)
    }
}

#[tonic::async_trait]
impl AdminService for AdminRpc {
    async fn cluster_status(
        &self,
        request: Request<v1::ClusterStatusRequest>,
    ) -> Result<Response<v1::ClusterStatusReply>, Status> {
        let caller = Peer::of(request.extensions())?;
        let registry = self.groups.registry();
        let groups = blocking::in_place(|| {
            self.groups.iter().map(|g| self.group_status(&g, &registry, caller.scope())).collect::<Result<_, _>>()
        })?;
        let (restore, key, kept_volume) = blocking::in_place(|| {
            let meta = self.groups.meta().store().reader();
            (queries::restore(&meta), self.volume_key(), kept_volume(self.store.files(), &self.data_dir))
        });
        let (volume_key_fingerprint, volume_key_problem) = key.unwrap_or_default();
        Ok(Response::new(v1::ClusterStatusReply {
            cluster_id: self.groups.cluster_id().to_owned(),
            cluster_name: self.cluster_name.clone(),
            answered_by: self.groups.node_id(),
            groups,
            policy_revision: self.policy.current().parsed.revision(),
            replicas: self.groups.replicas(),
            registry_revision: registry.revision,
            shortage: registry.shortage().unwrap_or_default(),
            now_ms: sealane_runtime::world::now_ms(),
            volume_full: self.groups.is_full(),
            wanted_replicas: registry.wanted_replicas(),
            restore_state: restore.map_err(unreadable)?.unwrap_or_default().state,
            volume_key_fingerprint,
            volume_key_problem,
            closed_ports: self.ports.closed(),
            identity_expires_ms: self.proposer.identity.expires_ms(),
            advertised: self.advertised.clone(),
            kept_volume,
        }))
    }

    async fn want_copies(
        &self,
        request: Request<v1::WantCopiesRequest>,
    ) -> Result<Response<v1::WantCopiesReply>, Status> {
        replication_factor::want(self, request).await
    }

    async fn list_nodes(&self, _: Request<v1::ListNodesRequest>) -> Result<Response<v1::ListNodesReply>, Status> {
        use v1::node_info::Kind;
        let registry = self.groups.registry();
        let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let cluster_version = self.groups.recorded_version();
        let mut nodes: Vec<v1::NodeInfo> = registry
            .nodes
            .values()
            .map(|n| {
                let (replicas, leads) = registry.actual(n.id);
                let (wanted_replicas, wanted_leads) = registry.planned(n.id);
                let meta = registry.reports.get(&GroupId::META);
                let leads_meta = meta.is_some_and(|r| r.leader == n.id);
                v1::NodeInfo {
                    kind: Kind::ControlPlane.into(),
                    state: registry.describe_state(n.id),
                    leads: number(leads + usize::from(leads_meta)),
                    name: n.name.clone(),
                    node_id: n.id,
                    address: n.address.clone(),
                    connected_since_ms: n.joined_at_ms,
                    replicas: number(replicas),
                    wanted_replicas: number(wanted_replicas),
                    shard_leads: number(leads),
                    wanted_shard_leads: number(wanted_leads),
                    zone: n.zone.clone(),
                    cluster_version,
                    ..Default::default()
                }
            })
            .collect();
        let needed = self.policy.current().needed;
        nodes.extend(self.dispatch.relays().into_iter().map(|r| {
            let cluster_version = self.dispatch.relay_version(&r.name);
            v1::NodeInfo {
                kind: Kind::Relay.into(),
                policy_revision: self.policy.watchers.revision(&r.name),
                name: r.name,
                state: "connected".to_owned(),
                connected_since_ms: r.since_ms,
                cluster_version,
                outdated: needed.objection(cluster_version).unwrap_or_default(),
                ..Default::default()
            }
        }));
        Ok(Response::new(v1::ListNodesReply {
            nodes,
            settled: registry.settled(),
            registry_revision: registry.revision,
            zone_spread: Some(registry.zone_spread()),
        }))
    }

    async fn list_peers(&self, _: Request<v1::ListPeersRequest>) -> Result<Response<v1::ListPeersReply>, Status> {
        let peers = self.reachability.refreshed().await;
        Ok(Response::new(v1::ListPeersReply {
            answered_by: self.groups.node_id(),
            cluster_id: self.groups.cluster_id().to_owned(),
            peers: peers.ok_or_else(|| Status::unavailable("the peers were not asked in time"))?,
        }))
    }

    async fn list_failing_routes(
        &self,
        _: Request<v1::ListFailingRoutesRequest>,
    ) -> Result<Response<v1::ListFailingRoutesReply>, Status> {
        let reply = blocking::in_place(|| self.dispatch.failing_routes());
        Ok(Response::new(reply))
    }

    async fn list_queue(&self, request: Request<v1::ListQueueRequest>) -> Result<Response<v1::ListQueueReply>, Status> {
        let view = CallerView::of(&request)?;
        blocking::in_place(|| self.list(request.get_ref(), &view)).map(Response::new)
    }

    async fn show_message(
        &self,
        request: Request<v1::ShowMessageRequest>,
    ) -> Result<Response<v1::ShowMessageReply>, Status> {
        let view = CallerView::of(&request)?;
        self.show(request.get_ref(), &view).map(Response::new)
    }

    async fn summarize_queue(
        &self,
        request: Request<v1::SummarizeQueueRequest>,
    ) -> Result<Response<v1::SummarizeQueueReply>, Status> {
        let view = CallerView::of(&request)?;
        self.summarize(request.into_inner(), &view).map(Response::new)
    }

    async fn change_messages(
        &self,
        request: Request<v1::ChangeMessagesRequest>,
    ) -> Result<Response<v1::ChangeMessagesReply>, Status> {
        let actor = actor(&request);
        let view = CallerView::of(&request)?;
        let changed = self.change(request.into_inner(), &actor, &view).await;
        changed.map(Response::new)
    }

    async fn change_link(
        &self,
        request: Request<v1::ChangeLinkRequest>,
    ) -> Result<Response<v1::ChangeLinkReply>, Status> {
        let actor = actor(&request);
        let view = CallerView::of(&request)?;
        let changed = Box::pin(AdminRpc::change_link(self, request.get_ref(), &actor, &view)).await;
        changed.map(Response::new)
    }

    async fn hold_destination(
        &self,
        request: Request<v1::HoldDestinationRequest>,
    ) -> Result<Response<v1::HoldDestinationReply>, Status> {
        let actor = actor(&request);
        let held = AdminRpc::hold_destination(self, request.into_inner(), actor).await;
        held.map(Response::new)
    }

    type ReadMessageStream = Pieces;

    async fn read_message(
        &self,
        request: Request<v1::ReadMessageRequest>,
    ) -> Result<Response<Self::ReadMessageStream>, Status> {
        let actor = actor(&request);
        let view = CallerView::of(&request)?;
        let content = self.content(request.into_inner(), actor, &view).await;
        content.map(Response::new)
    }

    async fn change_node(
        &self,
        request: Request<v1::ChangeNodeRequest>,
    ) -> Result<Response<v1::ChangeNodeReply>, Status> {
        use v1::{change_node_op::Action as Decided, change_node_request::Action as Asked};
        let actor = actor(&request);
        let (_, extensions, r) = request.into_parts();
        if r.node.is_empty() {
            return Err(Status::invalid_argument("node: empty"));
        }
        if r.action() == Asked::Replace && !r.force {
            let cluster = OtherNodes::of(&extensions)?;
            Box::pin(replacement::check(&cluster, &self.groups.registry(), &r.node, &r.with)).await?;
        }
        let action = match r.action() {
            Asked::Add => Decided::Add,
            Asked::Remove => Decided::Remove,
            Asked::Replace => Decided::Replace,
            Asked::Unspecified => {
                return Err(Status::invalid_argument("action: ADD, REMOVE or REPLACE"));
            }
        };
        let op = Op::ChangeNode(v1::ChangeNodeOp { action: action.into(), node: r.node, with: r.with, actor });
        let committed = self.proposer.propose(GroupId::META, op).await?;
        // Wait until the change is applied locally, so that the caller's next request to this node
        // sees it.
        let seen = async {
            while self.groups.meta().view().applied < committed.index {
                tokio::time::sleep(APPLY_POLL_INTERVAL).await;
            }
        };
        let _late = tokio::time::timeout(APPLY_TIMEOUT, seen).await;
        self.groups.refresh_registry();
        let node: v1::NodeAllocated = committed.answer_or(refusal::failed_precondition)?;
        Ok(Response::new(v1::ChangeNodeReply { node_id: node.node_id }))
    }

    async fn list_audit(&self, request: Request<v1::ListAuditRequest>) -> Result<Response<v1::ListAuditReply>, Status> {
        let r = request.into_inner();
        let group = self.held(GroupId(r.group))?;
        let found = group.read(|tables| queries::audit(tables, r.after))?;
        let entries = found.into_iter().map(|(index, record)| v1::AuditEntry {
            index,
            at_ms: record.at_ms,
            actor: record.actor,
            action: record.action,
            detail: shown(record.detail),
        });
        Ok(Response::new(v1::ListAuditReply { entries: entries.collect() }))
    }
}

/// Truncates an audit record's detail to `MAX_DETAIL_BYTES` bytes.
fn shown(mut detail: String) -> String {
    if detail.len() > MAX_DETAIL_BYTES {
        detail.truncate(detail.floor_char_boundary(MAX_DETAIL_BYTES));
        detail.push('…');
    }
    detail
}
