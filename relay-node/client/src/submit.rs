//! The submission client, which enqueues accepted messages in the control plane.
mod link;
mod replies;
mod settle;
mod upload;

pub use settle::{Content, Durable, Grant, KeyStatus, Submission, SubmitError};
pub use upload::{Upload, UploadError};

use crate::{
    leaders::{Leaders, View},
    members::Members,
};
use bytes::Bytes;
use rand::Rng;
pub(crate) use replies::InFlight;
use replies::ReplyRouter;
use sealane_runtime::clock::Clock;
use sealane_types::{CHUNK_SIZE, DAY_SECONDS, MessageId, NodeId, ShardId, TraceContext};
use sealane_wire::{BodyHasher, v1};
use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{sync::watch, time::Instant};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

fn fresh_id(shard: ShardId, now_ms: u64) -> MessageId {
    let mut random = [0; 9];
    rand::rng().fill(&mut random);
    MessageId::new(shard, now_ms, random)
}

/// How long a node's clock reading is used. It is long because readings come only in hellos.
const CLOCK_READING_MAX_AGE: Duration = Duration::from_secs(7 * DAY_SECONDS);

/// A client that enqueues messages at the leader of their shard. Cheap to clone.
#[derive(Debug, Clone)]
pub struct SubmitClient(Arc<Submitter>);

#[derive(Debug)]
pub(crate) struct Submitter {
    pub(crate) leaders: Leaders,
    pub(crate) answers: ReplyRouter,
    /// The number of shard choices made so far, used to spread messages over nodes.
    chosen: AtomicUsize,
    /// The number of shards, which never changes. It is 0 until the first hello.
    shards: AtomicU32,
    pub(crate) clock: Clock,
    withdrawals: TaskTracker,
    /// The reason why the cluster accepts no mail, from the latest hello. Empty if there is none.
    shortage: Mutex<String>,
    /// The nodes whose latest hello asked for subjects.
    subject_keepers: Mutex<BTreeSet<u64>>,
    /// Whether there is such a node. Every message reads this.
    keeps_subjects: AtomicBool,
}

impl Submitter {
    fn note_shortage(&self, reason: &str) {
        let mut known = self.shortage.lock().unwrap_or_else(PoisonError::into_inner);
        reason.clone_into(&mut known);
    }

    fn note_subjects(&self, node: u64, keeps_subjects: bool) {
        let keepers = self.subject_keepers.lock();
        let mut keepers = keepers.unwrap_or_else(PoisonError::into_inner);
        if keeps_subjects {
            keepers.insert(node);
        } else {
            keepers.remove(&node);
        }
        let is_any = !keepers.is_empty();
        self.keeps_subjects.store(is_any, Ordering::Relaxed);
    }
}

/// Milliseconds for which one node is preferred for new mail before the next takes its turn. This must be
/// several times the commit latency, or all shards would be busy at once and batch poorly.
const TURN_MS: u64 = 1_000;

impl SubmitClient {
    /// Keeps a stream open to every control-plane node until `stop` is cancelled.
    pub fn start(relay: &str, members: Members, tasks: &TaskTracker, stop: CancellationToken) -> Self {
        let submitter = Arc::new(Submitter {
            leaders: Leaders::default(),
            answers: ReplyRouter::default(),
            chosen: AtomicUsize::new(0),
            shards: AtomicU32::new(0),
            clock: Clock::new(CLOCK_READING_MAX_AGE),
            withdrawals: TaskTracker::new(),
            shortage: Mutex::default(),
            subject_keepers: Mutex::default(),
            keeps_subjects: AtomicBool::default(),
        });
        let supervisor = link::Supervisor::new(relay.to_owned(), members, submitter.clone());
        tasks.spawn(async move { stop.run_until_cancelled(supervisor.run()).await });
        Self(submitter)
    }

    /// Creates a message id on `shard` with the current time. A shard remembers an id's outcome
    /// only while the id's timestamp is recent, so the control plane's time is used if our clock is
    /// far off.
    pub fn new_id(&self, shard: ShardId) -> MessageId {
        fresh_id(shard, self.0.clock.wall_ms())
    }

    /// Chooses a shard that has a leader. Nodes take turns by wall-clock time, so that all relays
    /// prefer the same node. See [`View::choose`].
    pub fn choose_shard(&self) -> Option<ShardId> {
        let turn = usize::try_from(self.0.clock.wall_ms() / TURN_MS).unwrap_or(0);
        let message = self.0.chosen.fetch_add(1, Ordering::Relaxed);
        let view = self.0.leaders.view();
        self.0.answers.waiting(|waiting| view.choose(turn, message, waiting))
    }

    /// Returns the shard to which every relay assigns `hash`, whether or not it has a leader.
    /// Returns `None` until a node has told how many shards there are.
    pub fn home_shard(&self, hash: u32) -> Option<ShardId> {
        let shards = self.0.shards.load(Ordering::Relaxed);
        ShardId::new(hash.checked_rem(shards)? + 1)
    }

    /// Waits until any shard has a leader; `None` at the deadline.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn led_shard(&self, deadline: Instant) -> Option<ShardId> {
        let mut views = self.0.leaders.subscribe();
        let led = views.wait_for(|v| !v.led.is_empty());
        tokio::time::timeout_at(deadline, led).await.ok()?.ok()?;
        self.choose_shard()
    }

    /// Chooses a shard that accepts new mail and whose leader is not in `nodes`.
    pub fn shard_excluding(&self, nodes: &BTreeSet<NodeId>) -> Option<ShardId> {
        let message = self.0.chosen.fetch_add(1, Ordering::Relaxed);
        self.0.leaders.view().excluding(nodes, message)
    }

    /// Whether at least one shard has a leader and every leader is out of disk space.
    pub fn is_full(&self) -> bool {
        self.0.leaders.view().full
    }

    /// Returns the control plane's human-readable reason for accepting no mail. Empty if it has
    /// reported none.
    pub fn shortage(&self) -> String {
        let known = self.0.shortage.lock();
        known.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether any node has `history.subjects` set. The others discard the subjects that they get.
    pub fn keeps_subjects(&self) -> bool {
        self.0.keeps_subjects.load(Ordering::Relaxed)
    }

    /// Returns the number of nodes that lead at least one shard.
    pub fn leading_nodes(&self) -> usize {
        self.0.leaders.view().nodes()
    }

    /// Returns the number of shards that have a leader.
    pub fn led_shards(&self) -> usize {
        self.0.leaders.view().led.len()
    }

    /// Subscribes to changes of the shard leaders.
    pub fn changes(&self) -> LeaderChanges {
        LeaderChanges(self.0.leaders.subscribe())
    }

    /// The node that leads `shard`, if one is known.
    pub fn leader(&self, shard: ShardId) -> Option<NodeId> {
        self.0.leaders.view().leaders.get(&shard).map(|l| l.link.node)
    }

    /// Returns a hasher for the body of a message on `shard`. It computes the SHA-256 only until that
    /// shard does without.
    pub fn body_hasher(&self, shard: ShardId) -> BodyHasher {
        match self.0.leaders.view().leaders.get(&shard) {
            Some(leader) if leader.takes_checksum => BodyHasher::default(),
            _ => BodyHasher::with_sha256(),
        }
    }

    /// Enqueues one message, and tries to establish a definite outcome before `deadline`.
    ///
    /// # Cancel safety
    /// Not cancel safe: after a cancellation the outcome is unknown.
    pub async fn submit(&self, submission: Submission, deadline: Instant) -> Result<Durable, SubmitError> {
        settle::submit(&self.0, submission, None, deadline).await
    }

    /// Like [`Self::submit`], but enqueues nothing if another message has the idempotency `key`.
    /// With a key, the submission's id must be on its home shard.
    ///
    /// # Cancel safety
    /// Not cancel safe: after a cancellation the outcome is unknown.
    pub async fn submit_with_key(
        &self,
        submission: Submission,
        key: Option<&v1::IdempotencyKey>,
        deadline: Instant,
    ) -> Result<Durable, SubmitError> {
        settle::submit(&self.0, submission, key, deadline).await
    }

    /// Asks the shard `home` which message has `key`. Returns `None` if it has not answered by the
    /// deadline.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn recall(&self, home: ShardId, key: &v1::IdempotencyKey, deadline: Instant) -> Option<KeyStatus> {
        settle::recall(&self.0, self.new_id(home), key, deadline).await
    }

    /// Keeps trying to withdraw a message after [`SubmitError::Unknown`], in the background for up
    /// to ten minutes. The SMTP client got no reply and will resend, so this avoids a duplicate.
    pub fn withdraw(&self, id: MessageId) {
        let withdrawal = settle::withdraw(self.0.clone(), id);
        self.0.withdrawals.spawn(withdrawal);
    }

    /// Waits for all background withdrawals to end. Call it at shutdown, after the last submission.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn withdrawn(&self) {
        self.0.withdrawals.close();
        self.0.withdrawals.wait().await;
    }

    /// Starts uploading a body that is too large to send with its envelope. Call it at most once
    /// per `id`. The chunks become a message only when the result of [`Upload::finish`] is passed
    /// to [`Self::submit`]; otherwise the control plane discards them.
    pub fn begin_upload(&self, id: MessageId, trace: TraceContext) -> Upload {
        Upload::new(self.0.clone(), id, trace)
    }

    /// Prepares a complete body for [`Self::submit`]. If it is larger than two chunks, all chunks
    /// but the last are uploaded first.
    ///
    /// # Cancel safety
    /// Cancel safe: chunks that were already uploaded are withdrawn.
    pub async fn upload(&self, id: MessageId, mut body: Bytes, deadline: Instant) -> Result<Content, UploadError> {
        if body.len() <= 2 * CHUNK_SIZE {
            let first = body.split_to(body.len().min(CHUNK_SIZE));
            return Ok(Content::at_once(first, body));
        }
        let mut upload = self.begin_upload(id, TraceContext::default());
        while body.len() > CHUNK_SIZE {
            upload.push(body.split_to(CHUNK_SIZE), (), deadline).await?;
        }
        upload.finish(body).await
    }
}

/// A subscription to changes of the shard leaders.
#[derive(Debug)]
pub struct LeaderChanges(watch::Receiver<Arc<View>>);

impl LeaderChanges {
    /// Waits for the next change. Returns `false` if the client has been dropped.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn changed(&mut self) -> bool {
        self.0.changed().await.is_ok()
    }
}
