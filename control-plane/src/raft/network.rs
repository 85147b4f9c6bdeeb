//! openraft's network over the gRPC `Raft` service.
//!
//! All groups share three connections per peer address: one for log entries, one for heartbeats so
//! that a large body never delays them, and one for snapshots.
mod commits;
mod heartbeat;
mod log_stream;
mod revocable;
mod snapshot;

use super::{
    cluster_version::PeerVersions,
    codec,
    disk_space::Volumes,
    replica_sync::ReplicaSync,
    retention::Retention,
    state_machine::SnapshotData,
    types::{Entry, Peer, TypeConfig, Vote},
};
use futures_util::{Stream, StreamExt, stream};
use heartbeat::Heartbeats;
use openraft::{
    OptionalSend, RaftNetworkFactory,
    base::{BoxFuture, BoxStream},
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, v2::RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError, StreamAppendResult,
        TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    type_config::alias::SnapshotOf,
};
use sealane_mutants::mutant;
use sealane_runtime::identity::Identity;
use sealane_store::GroupStore;
use sealane_types::GroupId;
use sealane_wire::{
    spliced::carrying,
    v1::{self, raft_client::RaftClient},
};
use std::{collections::HashMap, fmt::Display, future::Future, sync::Arc, time::Duration};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::transport::Channel;

/// Maximum size of a gRPC message between nodes, in bytes. An entry of the metadata group may
/// contain a whole policy.
pub(crate) const MAX_MESSAGE: usize = sealane_policy::MAX_REQUEST + (1 << 20);
/// Timeout for a peer's reply to an append, after which the stream is reopened.
const ANSWER_DEADLINE: Duration = Duration::from_secs(10);
/// Additional back-off after a peer has refused entries for lack of space. Each attempt sends them
/// again.
const NO_SPACE_BACKOFF: Duration = Duration::from_secs(1);
/// Initial back-off after a stream could not be opened. It is doubled at most [`DOUBLINGS`] times.
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);
const DOUBLINGS: u32 = 4;
/// Minimum timeout for a vote, a single append or a leadership transfer, even if openraft asks for
/// less.
const SHORT_DEADLINE: Duration = Duration::from_secs(2);

/// A peer's reply to an append, or the reason why there is none.
type AppendOutcome = Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Lane {
    Log,
    Heartbeat,
    Snapshot,
}

/// This node's identity on the Raft network, and its connections to the peers.
#[derive(Debug)]
pub(super) struct Connections {
    pub(super) cluster_id: String,
    pub(super) node_id: u64,
    identity: Identity,
    channels: std::sync::Mutex<HashMap<(String, Lane), Channel>>,
    /// One permit per peer address, so that only one shard's snapshot is sent there at a time. Data
    /// of further snapshots would fill the connection's window and starve the active one.
    copying: std::sync::Mutex<HashMap<String, Arc<Semaphore>>>,
    pub(super) volumes: Arc<Volumes>,
    pub(super) peer_versions: Arc<PeerVersions>,
}

impl Connections {
    pub(super) fn new(cluster_id: String, node_id: u64, identity: Identity) -> Arc<Self> {
        Arc::new(Self {
            cluster_id,
            node_id,
            identity,
            channels: Default::default(),
            copying: Default::default(),
            volumes: Default::default(),
            peer_versions: Default::default(),
        })
    }

    /// Takes the permit for sending a shard's snapshot to `address`. Returns `None` if another
    /// transfer holds it.
    fn turn(&self, address: &str) -> Option<OwnedSemaphorePermit> {
        let mut all = self.copying.lock().expect("no panic while held");
        let turn = all.entry(address.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(1)));
        turn.clone().try_acquire_owned().ok()
    }

    fn channel(&self, address: &str, lane: Lane) -> Result<Channel, Unreachable<TypeConfig>> {
        let mut channels = self.channels.lock().expect("no panic while held");
        if let Some(channel) = channels.get(&(address.to_owned(), lane)) {
            return Ok(channel.clone());
        }
        let channel = sealane_runtime::grpc::channel(address, &self.identity)
            .map_err(|e| Unreachable::from_string(format!("{address}: {e}")))?;
        channels.insert((address.to_owned(), lane), channel.clone());
        Ok(channel)
    }

    fn client(&self, address: &str, lane: Lane) -> Result<RaftClient<Channel>, Unreachable<TypeConfig>> {
        Ok(RaftClient::new(self.channel(address, lane)?)
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE))
    }
}

/// The factory for one group's network clients.
#[derive(Debug, Clone)]
pub(super) struct NetworkFactory {
    connections: Arc<Connections>,
    group: GroupId,
    store: GroupStore,
    retention: Arc<Retention>,
    sync: Arc<ReplicaSync>,
}

impl NetworkFactory {
    pub(super) fn new(
        connections: Arc<Connections>,
        group: GroupId,
        store: GroupStore,
        retention: Arc<Retention>,
        sync: Arc<ReplicaSync>,
    ) -> Self {
        Self { connections, group, store, retention, sync }
    }

    fn network(&self, target: u64, node: &Peer, lane: Lane) -> Network {
        let from = self.connections.node_id;
        // openraft never asks for a client to the local node (storage rule P16). If it did, the
        // transport's address check would refuse the request.
        Network {
            connections: self.connections.clone(),
            store: self.store.clone(),
            retention: self.retention.clone(),
            sync: self.sync.clone(),
            address: node.address.clone(),
            lane,
            refused: 0,
            heartbeats: None,
            to: v1::RaftAddress {
                cluster_id: self.connections.cluster_id.clone(),
                group: self.group.0,
                from,
                to: target,
            },
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for NetworkFactory {
    type Network = Network;

    async fn new_client(&mut self, target: u64, node: &Peer) -> Network {
        self.network(target, node, Lane::Log)
    }
    async fn new_heartbeat_client(&mut self, target: u64, node: &Peer) -> Network {
        self.network(target, node, Lane::Heartbeat)
    }
    async fn new_snapshot_client(&mut self, target: u64, node: &Peer) -> Network {
        self.network(target, node, Lane::Snapshot)
    }
}

/// A client of one group on one peer.
#[derive(Debug)]
pub(super) struct Network {
    connections: Arc<Connections>,
    store: GroupStore,
    retention: Arc<Retention>,
    sync: Arc<ReplicaSync>,
    address: String,
    lane: Lane,
    /// The number of consecutive failures to open an append stream.
    refused: u32,
    heartbeats: Option<Heartbeats>,
    to: v1::RaftAddress,
}

fn rpc_error(e: impl Display) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string(e))
}

/// Converts a gRPC status. If the peer is down or refuses for now, the result is `Unreachable`,
/// which makes openraft back off.
fn status_error(s: tonic::Status) -> RPCError<TypeConfig> {
    match s.code() {
        tonic::Code::Unavailable
        | tonic::Code::ResourceExhausted
        | tonic::Code::PermissionDenied
        | tonic::Code::FailedPrecondition => RPCError::Unreachable(Unreachable::from_string(s)),
        _ => rpc_error(s),
    }
}

fn append_request(to: &v1::RaftAddress, sync: &ReplicaSync, r: &AppendEntriesRequest<TypeConfig>) -> v1::AppendRequest {
    v1::AppendRequest {
        address: Some(to.clone()),
        vote: Some(codec::wire_vote(&r.vote)),
        prev: r.prev_log_id.as_ref().map(codec::wire_log_id),
        entries: r.entries.iter().map(|e: &Entry| codec::wire_entry(e)).collect(),
        leader_commit: r.leader_commit.as_ref().map(codec::wire_log_id),
        replica_state: sync.state_of(to.to).into(),
    }
}

/// Returns the total size of the entries in a request, in bytes.
fn bytes(request: &v1::AppendRequest) -> usize {
    request.entries.iter().map(|e| e.header.len() + e.body.len()).sum()
}

fn append_result(r: v1::AppendReply) -> AppendOutcome {
    use v1::append_reply::Kind;
    let matched = r.matched.as_ref().map(codec::log_id_from_wire);
    match Kind::try_from(r.kind) {
        Ok(Kind::Success | Kind::Partial) => Ok(Ok(matched)),
        Ok(Kind::Conflict) => match matched {
            Some(at) => Ok(Err(StreamAppendError::Conflict(at))),
            None => Err(rpc_error("conflict without position")),
        },
        Ok(Kind::HigherVote) => {
            Ok(Err(StreamAppendError::HigherVote(codec::vote_from_wire(r.vote).map_err(rpc_error)?)))
        }
        _ => Err(rpc_error("append reply of unknown kind")),
    }
}

impl Network {
    /// Checks that the peer's release supports the cluster version of this group's log. Heartbeats
    /// are always allowed, because their replies reveal an upgrade.
    fn may_have_log(&self) -> Result<(), tonic::Status> {
        match self.lane {
            Lane::Heartbeat => Ok(()),
            _ => self.connections.peer_versions.check_peer(self.to.to, &self.store),
        }
    }

    fn client(&self) -> Result<RaftClient<Channel>, RPCError<TypeConfig>> {
        self.connections.client(&self.address, self.lane).map_err(RPCError::Unreachable)
    }

    /// Opens an append stream, and backs off after a failure. openraft retries at once, because its
    /// own back-off lives in the request stream, which is not polled until the peer accepts the
    /// call. A dead peer refuses within microseconds, so this would otherwise spin.
    ///
    /// The peer accepts the call once it has read the first request. `timeout` ends that wait.
    async fn open<S>(
        &mut self,
        requests: S,
        timeout: impl Future<Output = ()>,
    ) -> Result<tonic::Streaming<v1::AppendReply>, RPCError<TypeConfig>>
    where
        S: Stream<Item = v1::AppendRequest> + Send + 'static,
    {
        let channel = self.connections.channel(&self.address, self.lane);
        let channel = channel.map_err(RPCError::Unreachable)?;
        let mut client = RaftClient::new(carrying(channel, requests));
        let allowed = self.may_have_log();
        let call = async { client.append(allowed.map(|()| stream::empty())?).await };
        let answer = tokio::select! {
            biased;
            answer = call => Some(answer),
            () = timeout => None,
        };
        let error = match answer {
            Some(Ok(r)) => {
                self.refused = 0;
                return Ok(r.into_inner());
            }
            Some(Err(s)) => {
                if s.code() == tonic::Code::ResourceExhausted {
                    tokio::time::sleep(NO_SPACE_BACKOFF).await;
                }
                status_error(s)
            }
            None => rpc_error("no stream within the deadline"),
        };
        if !mutant!(SpinsOnRefusedStream) {
            tokio::time::sleep(INITIAL_BACKOFF * (1 << self.refused.min(DOUBLINGS))).await;
        }
        self.refused = self.refused.saturating_add(1);
        Err(error)
    }

    /// Converts an append reply, and records the peer's disk state, cluster version and applied
    /// index. openraft gets every reply as it is, or it could not tell what the peer needs.
    fn answered(&self, reply: v1::AppendReply) -> AppendOutcome {
        let peer = self.to.to;
        self.connections.volumes.note_peer(peer, reply.full);
        self.connections.peer_versions.note(peer, reply.level);
        self.retention.note_applied(peer, reply.applied);
        let result = append_result(reply)?;
        if mutant!(IgnoresReturnedReplica) && result.is_ok() && self.retention.is_left_behind(peer) {
            return Err(rpc_error("it lags more than the log is kept for"));
        }
        Ok(result)
    }

    async fn within<T>(
        deadline: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, RPCError<TypeConfig>> {
        match tokio::time::timeout(deadline, call).await {
            Ok(Ok(r)) => Ok(r.into_inner()),
            Ok(Err(s)) => Err(status_error(s)),
            Err(_) => Err(rpc_error(format!("no answer within {deadline:?}"))),
        }
    }

    fn vote_request(&self, rpc: VoteRequest<TypeConfig>) -> v1::VoteRequest {
        v1::VoteRequest {
            address: Some(self.to.clone()),
            vote: Some(codec::wire_vote(&rpc.vote)),
            last_log: rpc.last_log_id.as_ref().map(codec::wire_log_id),
            leadership_transfer: rpc.leadership_transfer,
        }
    }
}

fn vote_reply(r: v1::VoteReply) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
    let vote: Vote = codec::vote_from_wire(r.vote).map_err(rpc_error)?;
    Ok(VoteResponse::new(vote, r.last_log.as_ref().map(codec::log_id_from_wire), r.granted))
}

impl RaftNetworkV2<TypeConfig> for Network {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = append_request(&self.to, &self.sync, &rpc);
        let mut client = self.client()?;
        let call = async {
            let mut replies = client.append(stream::iter([request])).await?.into_inner();
            let reply = replies.message().await?;
            reply.map(tonic::Response::new).ok_or_else(|| tonic::Status::unavailable("stream ended without an answer"))
        };
        let reply = Self::within(option.hard_ttl().max(SHORT_DEADLINE), call).await?;
        Ok(append_result(reply)?.into())
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendOutcome>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if self.lane == Lane::Heartbeat {
                let answers = stream::unfold((self, input), |(network, mut input)| async move {
                    let answer = network.heartbeat(&input.next().await?).await;
                    Some((answer, (network, input)))
                });
                return Ok(Box::pin(answers) as BoxStream<'s, _>);
            }
            self.stream_log(Box::pin(input)).await
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = self.vote_request(rpc);
        let mut client = self.client()?;
        vote_reply(Self::within(option.hard_ttl().max(SHORT_DEADLINE), client.vote(request)).await?)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = self.vote_request(rpc);
        let mut client = self.client()?;
        vote_reply(Self::within(option.hard_ttl().max(SHORT_DEADLINE), client.pre_vote(request)).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        self.ask_applied(vote).await;
        if let Err(older) = self.may_have_log() {
            return Err(StreamingError::Unreachable(Unreachable::from_string(older)));
        }
        // The metadata group does not wait for the permit: it is small, and all other groups depend
        // on it.
        let turn = self.connections.turn(&self.address);
        if turn.is_none() && self.to.group != GroupId::META.0 {
            let busy = Unreachable::from_string("another shard is on its way there");
            return Err(StreamingError::Unreachable(busy));
        }
        // openraft resumes replication after this position, even if the snapshot actually sent is
        // newer.
        let last = snapshot.meta.last_log_id.as_ref().map_or(0, |l| l.index);
        self.retention.copying(self.to.to, last);
        let sent = self.send_snapshot(vote, snapshot, cancel).await;
        if sent.is_err() {
            self.retention.snapshot_failed(self.to.to, tokio::time::Instant::now());
        }
        sent
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let request = v1::TransferLeaderRequest {
            address: Some(self.to.clone()),
            from: Some(codec::wire_vote(req.from_leader())),
            to: *req.to_node_id(),
            last_log: req.last_log_id().map(codec::wire_log_id),
        };
        let mut client = self.client()?;
        let reply = Self::within(option.hard_ttl().max(SHORT_DEADLINE), client.transfer_leader(request)).await?;
        if reply.accepted {
            return Ok(Ok(()));
        }
        let actual = codec::vote_from_wire(reply.vote).map_err(rpc_error)?;
        Ok(Err(TransferLeaderError::VoteChanged { expected: *req.from_leader(), actual }))
    }
}
