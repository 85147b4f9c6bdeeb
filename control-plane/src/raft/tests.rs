//! Tests that run a real leader against a fake member.
use super::{Group, Groups, GroupsConfig, ProposeError, types::TypeConfig};
use bytes::Bytes;
use futures_util::{StreamExt, future::join_all, stream::unfold};
use openraft::{RaftMetrics, ServerState};
use sealane_cluster_admin::access;
use sealane_runtime::{
    clock::Clock,
    grpc,
    identity::{CONTROL_SERVER_NAME, Identity, IdentityConfig},
    world::Listener,
};
use sealane_state_machine::cluster_version::{CLUSTER_VERSION, reached};
use sealane_store::{Options, Store};
use sealane_test_kit::pki::{self, Authority};
use sealane_types::GroupId;
use sealane_wire::v1::{
    self, append_reply,
    command::Op,
    raft_server::{Raft, RaftServer},
    snapshot_frame::Frame,
};
use std::{
    collections::BTreeMap,
    path::Path,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

const LIMIT: Duration = Duration::from_secs(60);
const KEPT: u64 = 10;

/// Creates the workload identity of a control-plane node, with its files in `folder`.
fn identity(folder: &Path) -> Identity {
    let authority = Authority::new();
    let node = authority.issue_with(&[CONTROL_SERVER_NAME], |params| {
        pki::add_workload(params, "spiffe://c/control/node");
    });
    let write = |name: &str, text: String| {
        let path = folder.join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let config = IdentityConfig {
        certificate: write("tls.crt", node.certificate),
        key: write("tls.key", node.key),
        ca: write("ca.crt", authority.pem),
    };
    Identity::load(&config).unwrap()
}

/// A fake member that answers each append at once, and accepts snapshots at full speed.
#[derive(Debug, Clone)]
struct FakeMember {
    /// The cluster version that it reports in every reply.
    level: Arc<AtomicU32>,
    log: Arc<Mutex<Received>>,
    snapshots: mpsc::UnboundedSender<u64>,
    /// For the last heartbeat: the number of heartbeats on its stream so far, and its commit index.
    heartbeat: watch::Sender<(usize, u64)>,
}

impl FakeMember {
    /// Creates the member, and a channel with the log index of each snapshot that it receives.
    fn new() -> (Self, mpsc::UnboundedReceiver<u64>) {
        let (snapshots, taken) = mpsc::unbounded_channel();
        let member =
            Self { level: Arc::default(), log: Arc::default(), snapshots, heartbeat: watch::Sender::default() };
        (member, taken)
    }
}

#[derive(Debug, Default)]
struct Received {
    entries: BTreeMap<u64, v1::LogId>,
    last: Option<v1::LogId>,
    /// Whether each append acknowledges only one more entry. The member then lags for good once
    /// two entries have come in one request.
    is_slow: bool,
}

impl Received {
    fn take(&mut self, request: &v1::AppendRequest) -> v1::AppendReply {
        let new = request.entries.iter().filter_map(|e| e.id);
        self.entries.extend(new.map(|id| (id.index, id)));
        if !self.is_slow {
            self.last = self.entries.values().next_back().copied();
        } else if !request.entries.is_empty() {
            let next = self.last.map_or(0, |last| last.index + 1);
            self.last = self.entries.get(&next).copied().or(self.last);
        }
        v1::AppendReply {
            kind: append_reply::Kind::Success.into(),
            matched: self.last,
            applied: self.last.map_or(0, |last| last.index),
            ..Default::default()
        }
    }
}

#[tonic::async_trait]
impl Raft for FakeMember {
    type AppendStream = Pin<Box<dyn futures_util::Stream<Item = Result<v1::AppendReply, Status>> + Send>>;

    async fn append(
        &self,
        requests: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let log = self.log.clone();
        let level = self.level.clone();
        let heartbeat = self.heartbeat.clone();
        let mut heartbeats = 0;
        let replies = requests.into_inner().map(move |request| {
            let request = request?;
            if request.entries.is_empty() {
                heartbeats += 1;
                let committed = request.leader_commit.map_or(0, |id| id.index);
                heartbeat.send_replace((heartbeats, committed));
            }
            let mut reply = log.lock().unwrap().take(&request);
            reply.level = level.load(Ordering::Relaxed);
            Ok::<_, Status>(reply)
        });
        Ok(Response::new(Box::pin(replies)))
    }

    async fn snapshot(
        &self,
        frames: Request<Streaming<v1::SnapshotFrame>>,
    ) -> Result<Response<v1::SnapshotReply>, Status> {
        let frames = frames.into_inner();
        let frames = unfold(frames, |mut frames| async move {
            let frame = frames.message().await.ok()??.frame?;
            Some((frame, frames))
        });
        let frames: Vec<Frame> = frames.collect().await;
        let Some(Frame::Header(header)) = frames.first() else {
            return Err(Status::invalid_argument("frame: no header"));
        };
        assert_eq!(header.format, 2, "this member said what it has applied");
        self.log.lock().unwrap().last = header.last_applied;
        let index = header.last_applied.map_or(0, |l| l.index);
        self.snapshots.send(index).unwrap();
        Ok(Response::new(v1::SnapshotReply { vote: header.vote }))
    }

    async fn vote(&self, _: Request<v1::VoteRequest>) -> Result<Response<v1::VoteReply>, Status> {
        Err(Status::unimplemented("it has none"))
    }

    async fn pre_vote(&self, _: Request<v1::VoteRequest>) -> Result<Response<v1::VoteReply>, Status> {
        Err(Status::unimplemented("it has none"))
    }

    async fn transfer_leader(
        &self,
        _: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderReply>, Status> {
        Err(Status::unimplemented("it never leads"))
    }
}

/// Serves the fake member on a local port, and returns its address.
async fn serve(member: FakeMember, identity: Identity) -> String {
    let listener = Listener::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
    let Listener::Tcp(tcp) = &listener else {
        panic!("this world is the system's");
    };
    let address = tcp.local_addr().unwrap().to_string();
    let routes = tonic::service::Routes::new(RaftServer::new(member));
    let never = CancellationToken::new();
    tokio::spawn(grpc::serve(listener, routes, access::TABLE, identity, never));
    address
}

async fn add_entries(group: &Group, entries: usize) {
    let all = (0..entries).map(|_| {
        let nothing = Op::Sweep(v1::SweepOp::default());
        group.propose(nothing, Bytes::new())
    });
    join_all(all).await.into_iter().for_each(|entry| {
        entry.unwrap();
    });
}

/// Starts the groups of node 1 from `store`, with elections off.
async fn start_groups(store: &Store, identity: &Identity) -> Arc<Groups> {
    let (effects, _unread) = mpsc::channel(1);
    let config = GroupsConfig {
        cluster_id: "c".to_owned(),
        node_id: 1,
        shards: 1,
        replicas: 1,
        identity: identity.clone(),
        heartbeat: Duration::from_millis(150),
        election_min: Duration::from_millis(600),
        election_max: Duration::from_millis(1200),
        keep_entries: KEPT,
        keep_bytes: 1 << 30,
        clock: Arc::new(Clock::new(LIMIT)),
    };
    Groups::start(config, store, effects, watch::Sender::default()).await.unwrap()
}

/// Starts node 1 as the only voter and leader of its groups.
async fn leader(folder: &Path, identity: &Identity) -> (Arc<Groups>, Store) {
    let options = Options { on_fatal: Arc::new(|_| ()), ..Options::default() };
    let store = Store::open(&folder.join("volume"), options).unwrap();
    let groups = start_groups(&store, identity).await;
    let group = groups.group(GroupId(1)).unwrap();
    group.may_elect(true);
    groups.initialize("127.0.0.1:1", "leader").await.unwrap();
    let raft = group.inner.raft();
    let alone = raft.wait(Some(LIMIT));
    alone.current_leader(1, "it leads").await.unwrap();
    // Commit an entry, so that the initial membership is committed too.
    add_entries(&group, 1).await;
    (groups, store)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_slow_but_answers_does_not_keep_the_log_from_being_purged() {
    let folder = tempfile::tempdir().unwrap();
    let identity = identity(folder.path());
    let (groups, _store) = leader(folder.path(), &identity).await;
    let group = groups.group(GroupId(1)).unwrap();
    let raft = group.inner.raft();

    let (member, mut taken) = FakeMember::new();
    let log = member.log.clone();
    let address = serve(member, identity).await;
    group.add_learner(2, &address, "slow").await.unwrap();
    answered(&group).await;
    log.lock().unwrap().is_slow = true;
    add_entries(&group, 100).await;

    // The member never catches up, because a new entry is added for each one that it takes.
    let mut now = Instant::now();
    let begun = now;
    let snapshot = loop {
        group.compact(false, now).await;
        now += Duration::from_secs(6);
        add_entries(&group, 1).await;
        match timeout(Duration::from_millis(50), taken.recv()).await {
            Ok(snapshot) => break snapshot.unwrap(),
            Err(_) => assert!(begun.elapsed() < LIMIT, "{:?}", group.view()),
        }
    };
    assert!(snapshot > 100, "{snapshot}");
    let purged = |m: &RaftMetrics<TypeConfig>| m.purged.is_some_and(|at| at.index > 100 - KEPT);
    let rid = raft.wait(Some(LIMIT));
    rid.metrics(purged, "the log is purged").await.unwrap();
    groups.shutdown(Duration::ZERO).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_acknowledgements_of_a_member_that_was_left_behind_still_count() {
    let folder = tempfile::tempdir().unwrap();
    let identity = identity(folder.path());
    let (groups, _store) = leader(folder.path(), &identity).await;
    let group = groups.group(GroupId(1)).unwrap();
    let (member, _taken) = FakeMember::new();
    let address = serve(member, identity).await;
    group.inner.retention.snapshot_failed(2, Instant::now());
    group.add_learner(2, &address, "returned").await.unwrap();
    answered(&group).await;
    assert!(group.inner.retention.is_left_behind(2));
    groups.shutdown(Duration::ZERO).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_share_a_stream_and_say_what_is_committed() {
    let folder = tempfile::tempdir().unwrap();
    let identity = identity(folder.path());
    let (groups, _store) = leader(folder.path(), &identity).await;
    let group = groups.group(GroupId(1)).unwrap();
    let (member, _taken) = FakeMember::new();
    let mut heartbeat = member.heartbeat.subscribe();
    let address = serve(member, identity).await;
    group.add_learner(2, &address, "member").await.unwrap();
    answered(&group).await;
    let last = group.view().last_log;
    let received = heartbeat.wait_for(|(in_stream, committed)| *in_stream > 1 && *committed == last);
    timeout(LIMIT, received).await.unwrap().unwrap();
    groups.shutdown(Duration::ZERO).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ticks_resume_when_the_leader_falls_silent() {
    let folder = tempfile::tempdir().unwrap();
    let identity = identity(folder.path());
    let (before, store) = leader(folder.path(), &identity).await;
    before.shutdown(Duration::ZERO).await;

    // After a restart the only voter does not lead, and elects itself at its first tick.
    let groups = start_groups(&store, &identity).await;
    let group = groups.group(GroupId(1)).unwrap();
    let raft = group.inner.raft();
    // Stop the ticks as the ticker does on a follower that receives heartbeats.
    group.inner.note_leader();
    raft.runtime_config().tick(false);
    group.may_elect(true);
    let waits = raft.wait(Some(LIMIT));
    waits.state(ServerState::Leader, "it leads").await.unwrap();
    groups.shutdown(Duration::ZERO).await;
}

/// Proposes a command that needs cluster version 2, and returns the reason if it is refused.
async fn steer(group: &Group) -> Option<String> {
    let op = Op::Steer(v1::SteerOp::default());
    match group.propose(op, Bytes::new()).await {
        Ok(_) => None,
        Err(ProposeError::Older(why)) => Some(why),
        Err(other) => panic!("{other}"),
    }
}

/// Commits an entry, and waits until the fake member has acknowledged it.
async fn answered(group: &Group) {
    add_entries(group, 1).await;
    let last = group.view().last_log;
    let has = |m: &RaftMetrics<TypeConfig>| {
        let matched = m.replication.as_ref().and_then(|r| r.get(&2)?.as_ref());
        matched.is_some_and(|at| at.index >= last)
    };
    let raft = group.inner.raft();
    let waits = raft.wait(Some(LIMIT));
    waits.metrics(has, "the member has it").await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_writes_nothing_that_a_member_of_an_older_version_does_not_know() {
    let folder = tempfile::tempdir().unwrap();
    let identity = identity(folder.path());
    let (groups, _store) = leader(folder.path(), &identity).await;
    let group = groups.group(GroupId(1)).unwrap();
    let (member, _taken) = FakeMember::new();
    let level = member.level.clone();
    let address = serve(member, identity).await;
    group.add_learner(2, &address, "old").await.unwrap();
    let why = steer(&group).await.unwrap();
    assert!(why.starts_with("node 2 (old) "), "{why}");

    answered(&group).await;
    let why = steer(&group).await.unwrap();
    assert!(why.contains("runs an older version"), "{why}");
    let sweep = v1::SweepOp { history_messages: 9, ..Default::default() };
    // A sweep is still accepted, reduced to the fields that the older member knows.
    let swept = group.propose(Op::Sweep(sweep), Bytes::new()).await;
    group.record_cluster_version().await;
    assert!(swept.is_ok(), "{swept:?}");
    assert_eq!(reached(&group.store().reader()).unwrap(), 1);

    // With a member at cluster version 2, commands of version 2 are accepted, but nothing of
    // version 3 is written.
    level.store(2, Ordering::Relaxed);
    let understood = async {
        while steer(&group).await.is_some() {
            answered(&group).await;
        }
    };
    timeout(LIMIT, understood).await.unwrap();
    let death = v1::ReleaseOp { holder_died: true, ..Default::default() };
    let released = group.propose(Op::Release(death), Bytes::new()).await;
    assert!(released.is_ok(), "{released:?}");
    assert_eq!(reached(&group.store().reader()).unwrap(), 2);

    // The leader's own version is not recorded while the member is one version behind.
    level.store(CLUSTER_VERSION - 1, Ordering::Relaxed);
    answered(&group).await;
    group.record_cluster_version().await;
    assert_eq!(reached(&group.store().reader()).unwrap(), 2);
    assert!(group.is_known_below(3) && !group.is_known_below(2));

    level.store(CLUSTER_VERSION, Ordering::Relaxed);
    // Retry, because a reply with the older version may still be in flight.
    let upgraded = async {
        while reached(&group.store().reader()).unwrap() < CLUSTER_VERSION {
            answered(&group).await;
            group.record_cluster_version().await;
        }
    };
    timeout(LIMIT, upgraded).await.unwrap();
    assert!(!group.is_known_below(CLUSTER_VERSION));
    assert_eq!(steer(&group).await, None);
    groups.shutdown(Duration::ZERO).await;
}
