//! The gRPC `Raft` service, which receives the peers' requests to this node's groups.
//!
//! Cluster, group, sender and target of every request are checked before openraft sees it.
use super::{
    checked_peers::CheckedPeers, codec, groups::Groups, network::MAX_MESSAGE, state_machine::SnapshotData, types::*,
};
use futures_util::StreamExt;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, TransferLeaderRequest, VoteRequest};
use sealane_runtime::blocking;
use sealane_state_machine::cluster_version::CLUSTER_VERSION;
use sealane_store::{LogPosition, SnapshotStage};
use sealane_types::GroupId;
use sealane_wire::v1::{
    self,
    raft_server::{Raft as RaftService, RaftServer},
};
use std::{pin::Pin, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::Instant};
use tonic::{Request, Response, Status, Streaming};

/// How long a shard's snapshot waits for its turn, and the pause before one is refused for lack of
/// space.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(10);

/// Serves the Raft RPCs of all groups.
#[derive(Debug, Clone)]
pub struct RaftTransport {
    groups: Arc<Groups>,
    checked_peers: Arc<CheckedPeers>,
    /// Bytes that must remain free after a snapshot is installed.
    reserve: u64,
    /// The permit that lets only one shard's snapshot be received at a time. After a long absence
    /// every shard sends one, and each temporarily needs twice its size on disk.
    copying: Arc<Semaphore>,
}

impl RaftTransport {
    /// Creates the tonic server for the service.
    pub(crate) fn server(groups: Arc<Groups>, checked_peers: Arc<CheckedPeers>, reserve: u64) -> RaftServer<Self> {
        RaftServer::new(Self { groups, checked_peers, reserve, copying: Arc::new(Semaphore::new(1)) })
            .max_decoding_message_size(MAX_MESSAGE)
            .max_encoding_message_size(MAX_MESSAGE)
    }

    /// Validates a request's cluster, sender and target, and returns its group. Waits until the
    /// volume has been checked against the sender (see `CheckedPeers`).
    async fn group(&self, address: Option<&v1::RaftAddress>) -> Result<&super::groups::RaftGroup, Status> {
        let a = address.ok_or_else(|| Status::invalid_argument("address: missing"))?;
        if a.cluster_id != self.groups.cluster_id() {
            return Err(Status::permission_denied("address.cluster_id: another cluster"));
        }
        if a.to != self.groups.node_id() {
            return Err(Status::permission_denied(format!(
                "address.to: this is node {}, not {}",
                self.groups.node_id(),
                a.to
            )));
        }
        if a.from == a.to {
            return Err(Status::permission_denied("address.from: this node itself"));
        }
        if self.groups.registry().refused(a.from) {
            return Err(Status::permission_denied(format!(
                "address.from: node {} was removed from this cluster",
                a.from
            )));
        }
        if self.groups.removed() {
            return Err(Status::permission_denied("this node was removed"));
        }
        self.checked_peers.with(a.from).await;
        self.groups
            .raft_group(GroupId(a.group))
            .ok_or_else(|| Status::failed_precondition(format!("address.group: no group {}", a.group)))
    }

    /// Like `group`, but also checks that this node may vote.
    ///
    /// A node that was left out of the group does not vote, because its replica may have been
    /// emptied. One that was emptied and has rejoined refuses a candidate whose log ends before its
    /// own former log: it had acknowledged those entries, although its log no longer shows them.
    async fn voter(&self, request: &v1::VoteRequest) -> Result<&super::groups::RaftGroup, Status> {
        let group = self.group(request.address.as_ref()).await?;
        let membership = self.groups.group(group.id).and_then(|g| g.view().membership);
        if self.groups.registry().left_out(group.id, self.groups.node_id(), membership) {
            return Err(Status::failed_precondition("address.to: no member of this group"));
        }
        let had = blocking::in_place(|| group.store.emptied());
        if behind(request, had.map_err(|e| Status::internal(e.to_string()))?) {
            return Err(Status::failed_precondition("last_log: less than this replica had before it was emptied"));
        }
        Ok(group)
    }
}

/// Whether a candidate's log ends before `position`.
fn behind(candidate: &v1::VoteRequest, position: Option<LogPosition>) -> bool {
    let last = candidate.last_log.as_ref().map(codec::log_id_from_wire);
    last.as_ref().map(codec::position) < position
}

/// Returns the bytes that would remain free after installing the data staged so far.
fn left(stage: &SnapshotStage) -> Result<u64, Status> {
    blocking::in_place(|| stage.left()).map_err(|e| Status::internal(e.to_string()))
}

/// Refuses a snapshot that would leave fewer than `reserve` bytes free. A full volume ends the
/// process, and its next start may need space.
async fn spare(left: u64, reserve: u64) -> Result<(), Status> {
    if left >= reserve {
        return Ok(());
    }
    tracing::warn!(left, reserve, "no space for the copy of a shard: give the volume more");
    tokio::time::sleep(SNAPSHOT_WAIT).await;
    Err(Status::resource_exhausted("no space for the snapshot"))
}

fn bad(e: std::io::Error) -> Status {
    Status::invalid_argument(e.to_string())
}

fn stopped(e: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("raft stopped: {e}"))
}

fn append_request(r: v1::AppendRequest) -> std::io::Result<AppendEntriesRequest<TypeConfig>> {
    Ok(AppendEntriesRequest {
        vote: codec::vote_from_wire(r.vote)?,
        prev_log_id: r.prev.as_ref().map(codec::log_id_from_wire),
        entries: r.entries.into_iter().map(codec::entry_from_wire).collect::<std::io::Result<_>>()?,
        leader_commit: r.leader_commit.as_ref().map(codec::log_id_from_wire),
    })
}

fn append_reply(r: openraft::raft::StreamAppendResult<TypeConfig>, full: bool, applied: u64) -> v1::AppendReply {
    use v1::append_reply::Kind;
    let (kind, matched, vote) = match r {
        Ok(matched) => (Kind::Success, matched, None),
        Err(StreamAppendError::Conflict(at)) => (Kind::Conflict, Some(at), None),
        Err(StreamAppendError::HigherVote(v)) => (Kind::HigherVote, None, Some(v)),
    };
    v1::AppendReply {
        kind: kind.into(),
        matched: matched.as_ref().map(codec::wire_log_id),
        vote: vote.as_ref().map(codec::wire_vote),
        full,
        level: CLUSTER_VERSION,
        applied,
    }
}

fn vote_request(r: v1::VoteRequest) -> std::io::Result<VoteRequest<TypeConfig>> {
    Ok(VoteRequest {
        vote: codec::vote_from_wire(r.vote)?,
        last_log_id: r.last_log.as_ref().map(codec::log_id_from_wire),
        leadership_transfer: r.leadership_transfer,
    })
}

fn vote_reply(r: &openraft::raft::VoteResponse<TypeConfig>) -> v1::VoteReply {
    v1::VoteReply {
        vote: Some(codec::wire_vote(&r.vote)),
        granted: r.vote_granted,
        last_log: r.last_log_id.as_ref().map(codec::wire_log_id),
    }
}

#[tonic::async_trait]
impl RaftService for RaftTransport {
    type AppendStream = Pin<Box<dyn futures_util::Stream<Item = Result<v1::AppendReply, Status>> + Send>>;

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let mut frames = request.into_inner();
        // The first frame tells the group; the rest must be for the same one.
        let Some(first) = frames.message().await? else {
            return Ok(Response::new(Box::pin(futures_util::stream::empty())));
        };
        let group = self.group(first.address.as_ref()).await?;
        let raft = group.raft();
        let address = first.address.clone();
        let groups = self.groups.clone();
        let from = address.as_ref().map_or(0, |a| a.from);
        let admit = {
            let groups = groups.clone();
            let sync = group.sync.clone();
            let metrics = raft.metrics();
            move |frame: &v1::AppendRequest| {
                // Entries may have been under way for long, and a deposed leader may still send.
                if frame.entries.is_empty()
                    && frame.vote.is_some_and(|v| v.term >= metrics.borrow_watched().current_term)
                {
                    sync.note_report(frame.replica_state(), Instant::now());
                }
                groups.free_space().admits(frame)
            }
        };
        if !admit(&first) {
            return Err(Status::resource_exhausted("no space for more mail"));
        }
        let first = append_request(first).map_err(bad)?;
        let rest = frames
            .take_while(move |f| std::future::ready(f.as_ref().is_ok_and(&admit)))
            .filter_map(move |f| {
                let request = f
                    .ok()
                    .filter(|f| f.address == address && !groups.registry().refused(from))
                    .and_then(|f| append_request(f).ok());
                if request.is_none() {
                    tracing::warn!(from, "append frame refused: malformed, for another group or of a removed node");
                }
                std::future::ready(Some(request))
            })
            // A bad frame ends the stream; the sender starts a new one.
            .take_while(|r| std::future::ready(r.is_some()))
            .filter_map(std::future::ready);
        let input = futures_util::stream::once(std::future::ready(first)).chain(rest);
        let group = self.groups.shared_group(group.id);
        let groups = self.groups.clone();
        let metrics = raft.metrics();
        let output = raft.stream_append(input).map(move |r| {
            if let (Ok(Ok(_) | Err(StreamAppendError::Conflict(_))), Some(group)) = (&r, &group) {
                group.note_leader();
            }
            let applied = metrics.borrow_watched().last_applied.map_or(0, |l| l.index);
            r.map(|r| append_reply(r, groups.is_full(), applied)).map_err(stopped)
        });
        Ok(Response::new(Box::pin(output)))
    }

    async fn vote(&self, request: Request<v1::VoteRequest>) -> Result<Response<v1::VoteReply>, Status> {
        let r = request.into_inner();
        let group = self.voter(&r).await?;
        let reply = group.raft().vote(vote_request(r).map_err(bad)?).await.map_err(stopped)?;
        Ok(Response::new(vote_reply(&reply)))
    }

    async fn pre_vote(&self, request: Request<v1::VoteRequest>) -> Result<Response<v1::VoteReply>, Status> {
        let r = request.into_inner();
        let group = self.voter(&r).await?;
        let reply = group.raft().pre_vote(vote_request(r).map_err(bad)?).await.map_err(stopped)?;
        Ok(Response::new(vote_reply(&reply)))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotFrame>>,
    ) -> Result<Response<v1::SnapshotReply>, Status> {
        use v1::snapshot_frame::Frame;
        let mut frames = request.into_inner();
        let Some(v1::SnapshotFrame { frame: Some(Frame::Header(header)) }) = frames.message().await? else {
            return Err(Status::invalid_argument("frame: the first must be a header"));
        };
        if !matches!(header.format, 1 | 2) {
            return Err(Status::failed_precondition(format!("header.format: {} is not known", header.format)));
        }
        let group = self.group(header.address.as_ref()).await?;
        // The metadata group does not wait for its turn: it is small, and all other groups depend
        // on it.
        let _turn = if group.id == GroupId::META {
            None
        } else {
            let turn = tokio::time::timeout(SNAPSHOT_WAIT, self.copying.acquire()).await;
            Some(turn.map_err(|_| Status::resource_exhausted("another shard is copied"))?)
        };
        let vote = codec::vote_from_wire(header.vote).map_err(bad)?;
        let membership = codec::membership_from_wire(header.membership.unwrap_or_default()).map_err(bad)?;
        let meta = SnapshotMeta {
            last_log_id: header.last_applied.as_ref().map(codec::log_id_from_wire),
            last_membership: StoredMembership::new(
                header.membership_id.as_ref().map(codec::log_id_from_wire),
                membership,
            ),
        };
        // Take the Raft handle before staging reads the replica's applied index. If the replica is
        // emptied in between, this instance is retired and installs nothing.
        let raft = group.raft();
        let mut stage: SnapshotStage =
            blocking::in_place(|| group.store.stage_snapshot()).map_err(|e| Status::internal(e.to_string()))?;
        // Relax the reserve on a nearly full volume, because the snapshot replaces the current data
        // and may be what frees space. New mail must leave a fixed part, or the snapshots of a growing
        // queue would use up the reserve by halves.
        let relaxed = self.reserve.min(left(&stage)? / 2);
        let with_mail = relaxed.max(self.reserve / 4);
        let staged = loop {
            match frames.message().await?.and_then(|f| f.frame) {
                Some(Frame::Records(batch)) => {
                    stage = blocking::run(move || {
                        let records = batch
                            .records
                            .into_iter()
                            .map(|r| {
                                let table =
                                    u8::try_from(r.table).map_err(|_| "records.table: out of range".to_owned())?;
                                Ok(sealane_store::SnapshotRecord { table, key: r.key, value: r.value })
                            })
                            .collect::<Result<Vec<_>, String>>()?;
                        stage.write(&records, batch.crc32c).map_err(|e| e.to_string())?;
                        Ok::<_, String>(stage)
                    })
                    .await
                    .map_err(|e| Status::internal(e.to_string()))?
                    .map_err(Status::data_loss)?;
                    let left = left(&stage)?;
                    let reserve = if stage.has_bodies() { with_mail } else { relaxed };
                    spare(left, reserve).await?;
                }
                Some(Frame::End(end)) => {
                    break blocking::run(move || stage.finish(end.records, &end.sha256))
                        .await
                        .map_err(|e| Status::internal(e.to_string()))?
                        .map_err(|e| Status::data_loss(e.to_string()))?;
                }
                Some(Frame::Header(_)) => {
                    return Err(Status::invalid_argument("frame: a second header"));
                }
                None => return Err(Status::data_loss("snapshot ended early")),
            }
        };
        let snapshot = openraft::type_config::alias::SnapshotOf::<TypeConfig, SnapshotData> {
            meta,
            snapshot: SnapshotData::Incoming(staged),
        };
        let reply = raft.install_full_snapshot(vote, snapshot).await.map_err(stopped)?;
        Ok(Response::new(v1::SnapshotReply { vote: Some(codec::wire_vote(&reply.vote)) }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderReply>, Status> {
        let r = request.into_inner();
        let group = self.group(r.address.as_ref()).await?;
        let from = codec::vote_from_wire(r.from).map_err(bad)?;
        let request = TransferLeaderRequest::new(from, r.to, r.last_log.as_ref().map(codec::log_id_from_wire));
        let result = group.raft().handle_transfer_leader(request).await.map_err(stopped)?;
        let vote = group.raft().metrics().borrow_watched().vote;
        Ok(Response::new(v1::TransferLeaderReply { vote: Some(codec::wire_vote(&vote)), accepted: result.is_ok() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_candidate_lacks_what_an_emptied_replica_had() {
        let candidate = |last: Option<(u64, u64)>| v1::VoteRequest {
            last_log: last.map(|(term, index)| v1::LogId { term, node: 1, index }),
            ..Default::default()
        };
        let had = Some(LogPosition { term: 3, node: 2, index: 50 });
        assert!(behind(&candidate(None), had));
        assert!(behind(&candidate(Some((2, 900))), had));
        assert!(!behind(&candidate(Some((4, 10))), had));
        assert!(!behind(&candidate(None), None), "it never was emptied");
    }
}
