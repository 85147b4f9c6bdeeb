//! Enqueues a message and establishes an outcome that can be reported to the SMTP client.
//!
//! 1. Until `deadline - ABORT_WINDOW`, send the Enqueue to the shard's leader. Resend it with the
//!    same id after a lost stream, a leader change or a temporary failure.
//! 2. Then, if an Enqueue may have been proposed, send Abort until the shard replies that the id is
//!    aborted (a transient failure) or durable.
//! 3. At the deadline, the outcome is unknown. The caller sends the SMTP client no reply, and
//!    continues step 2 in the background with [`withdraw`].
//!
//! A "durable" reply to an Enqueue is conclusive only until an Abort is sent, because an Abort
//! removes a message that was never leased. Replies do not identify their request. So after an
//! Abort, the message is durable only if every outstanding request on the stream gets that reply.
//!
//! A reply that another message has the idempotency key is conclusive at any time and on any
//! stream, because the entry that caused it has also aborted this id.
mod recall;

pub use recall::KeyStatus;
pub(super) use recall::recall;

use super::{Submitter, UploadError, replies::Registration, upload::store};
use crate::{
    backoff::Backoff,
    leaders::{Link, View},
};
use bytes::Bytes;
use sealane_mutants::mutant;
use sealane_types::{MessageId, NodeId, TraceContext};
use sealane_wire::v1::{self, submit_outcome::Kind, submit_request::Frame};
use std::{mem, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

/// How long before the deadline an enqueue without an outcome is aborted.
const ABORT_WINDOW: Duration = Duration::from_secs(5);
/// How long a background withdrawal keeps trying after the outcome was reported as unknown.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(600);

/// A message that the relay has accepted and wants to enqueue.
#[derive(Debug, Clone)]
pub struct Submission {
    /// The message's permanent id, which also determines its shard.
    pub id: MessageId,
    /// The sender and recipients.
    pub envelope: v1::Envelope,
    /// The record of who submitted the message, and which policy allowed it (INV-2).
    pub entry: v1::EntryRecord,
    /// The tracing context of the span that received the message.
    pub trace: TraceContext,
    /// Size of the whole content in bytes, including trace fields.
    pub size: u64,
    /// What the whole content must match. See [`super::SubmitClient::body_hasher`].
    pub check: sealane_wire::BodyCheck,
    /// The content, or the part of it that was not uploaded beforehand.
    pub content: Content,
    /// Whether to request a lease with the enqueue, because this relay can deliver at once.
    pub lease: bool,
}

/// How a message's content reaches the control plane.
#[derive(Debug, Clone)]
pub enum Content {
    /// Content of at most 1 MiB, sent with the envelope.
    Inline(Bytes),
    /// Content in chunks of 1 byte to 1 MiB each.
    Pieces {
        /// The number of chunks that an [`super::Upload`] has already stored.
        ahead: u32,
        /// The final chunks, at most two, which are sent with the envelope.
        last: Vec<Bytes>,
    },
}

impl Content {
    /// Creates content of one or two chunks that is sent with the envelope. `rest` may be empty.
    pub fn at_once(first: Bytes, rest: Bytes) -> Self {
        if rest.is_empty() {
            return Self::Inline(first);
        }
        let last = vec![first, rest];
        Self::Pieces { ahead: 0, last }
    }
}

/// Proof that a message is synced to disk on a majority of its shard's replicas, and applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub struct Durable {
    id: MessageId,
    grant: Option<Grant>,
}

impl Durable {
    /// Returns the id of the stored message.
    pub fn id(&self) -> MessageId {
        self.id
    }
    /// Returns the lease that came with the enqueue, if one was requested and granted.
    pub fn grant(&self) -> Option<Grant> {
        self.grant
    }
}

/// A lease on all recipients of a message, granted to this relay along with the enqueue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grant {
    /// The lease's epoch, which fences off earlier lease holders.
    pub epoch: u64,
    /// The lease's duration, counted from `since`.
    pub length: Duration,
    /// An instant before the leader granted the lease.
    pub since: Instant,
    /// The node that granted the lease.
    pub node: NodeId,
}

/// Why a submission did not produce a [`Durable`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// The shard is unavailable and nothing was proposed to its log. Try another shard with a new
    /// id.
    #[error("not proposed: {0}")]
    NotProposed(String),
    /// The message was not accepted, and never will be under this id. Reply 451.
    #[error("not accepted: {0}")]
    Transient(String),
    /// The shard's leader, this node, is out of disk space, and nothing was proposed. Try another
    /// leader's shard with a new id, or reply 452.
    #[error("node {0} is out of space")]
    StorageFull(NodeId),
    /// The control plane rejects the request as invalid. The text names the field.
    #[error("rejected: {0}")]
    Rejected(String),
    /// The same message was accepted before with this idempotency key, and is durable under this
    /// id. Nothing was enqueued. Reply 250.
    #[error("accepted before as {0}")]
    Repeated(MessageId),
    /// Another message has this idempotency key. Nothing was enqueued.
    #[error("another message has the idempotency key")]
    KeyConflict,
    /// The message may or may not be durable, so the SMTP client must not get any reply.
    #[error("outcome unknown")]
    Unknown,
}

pub(super) async fn submit(
    submitter: &Submitter,
    submission: Submission,
    key: Option<&v1::IdempotencyKey>,
    deadline: Instant,
) -> Result<Durable, SubmitError> {
    let ahead = match submission.content {
        Content::Inline(_) => 0,
        Content::Pieces { ahead, .. } => ahead,
    };
    let mut settlement = Settlement::new(submitter, submission.id, ahead);
    let abort_at = deadline.checked_sub(ABORT_WINDOW).unwrap_or(deadline);
    match settlement.enqueue(submission, key, abort_at).await {
        Some(outcome) => outcome,
        None => settlement.abort(deadline).await,
    }
}

/// Aborts a message of unknown outcome as soon as its shard has a leader again. The message stays
/// queued if its delivery has already begun.
pub(super) async fn withdraw(submitter: Arc<Submitter>, id: MessageId) {
    let mut settlement = Settlement::new(&submitter, id, 0);
    let settled = settlement.abort(Instant::now() + WITHDRAW_TIMEOUT).await;
    tracing::debug!(message_id = %id, ?settled, "an outcome that was unknown");
}

/// The state of one message's enqueue, until its outcome is established.
struct Settlement<'a> {
    submitter: &'a Submitter,
    id: MessageId,
    /// Chunks already stored on the shard. If there are any, the message cannot move to another.
    ahead: u32,
    views: watch::Receiver<Arc<View>>,
    registration: Registration<'a>,
    /// Enqueues that may have been proposed: they were sent and not definitely refused.
    unsettled: u32,
    /// The number of unanswered Enqueues on each stream, by stream generation.
    owed: Vec<(u64, u32)>,
    /// The time before the first frame was sent. A granted lease counts from here.
    since: Instant,
    backoff: Backoff,
}

/// The event that ended a wait for a reply.
enum Wake {
    Reply(Kind, v1::SubmitOutcome),
    /// The stream broke, or the shard has a new leader.
    Elsewhere,
    Deadline,
}

impl<'a> Settlement<'a> {
    fn new(submitter: &'a Submitter, id: MessageId, ahead: u32) -> Self {
        Self {
            submitter,
            id,
            ahead,
            views: submitter.leaders.subscribe(),
            registration: submitter.answers.register(id, 0),
            unsettled: 0,
            owed: Vec::new(),
            since: Instant::now(),
            backoff: Backoff::resend(),
        }
    }

    /// Sends the Enqueue until there is an outcome. Returns `None` if time ran out and an Enqueue
    /// may have been proposed.
    async fn enqueue(
        &mut self,
        submission: Submission,
        key: Option<&v1::IdempotencyKey>,
        until: Instant,
    ) -> Option<Result<Durable, SubmitError>> {
        let mut reason = "no leader".to_owned();
        let mut frame = enqueue_frame(submission, key);
        loop {
            let Some(link) = self.leader() else {
                if self.unsettled == 0 && self.ahead == 0 {
                    return Some(Err(SubmitError::NotProposed(reason)));
                }
                if !self.wait_for_view(until).await {
                    break;
                }
                continue;
            };
            if !link.takes_idempotency_keys && key.is_some_and(|key| !key.best_effort) {
                "the leader does not know idempotency keys".clone_into(&mut reason);
                if !self.wait_for_view(until).await {
                    break;
                }
                continue;
            }
            if !link.takes_last_chunks && !frame.last_chunks.is_empty() {
                // Boxed so that this rare path does not enlarge the future of every submission.
                match Box::pin(self.send_ahead(&mut frame, until)).await {
                    Ok(()) => continue,
                    Err(UploadError::StorageFull(node)) if self.unsettled == 0 => {
                        return Some(Err(SubmitError::StorageFull(node)));
                    }
                    Err(UploadError::NotProposed(why)) if self.unsettled == 0 => {
                        return Some(Err(SubmitError::NotProposed(why)));
                    }
                    Err(e) => reason = e.to_string(),
                }
                break;
            }
            if !send(&link, Frame::Enqueue(frame.clone()), until).await {
                if Instant::now() >= until {
                    break;
                }
                // The stream broke before the frame was sent. Wait for its node to leave the view.
                self.pause(until).await;
                continue;
            }
            self.unsettled += 1;
            self.owe(link.generation);
            match self.answer(&link, until, false).await {
                Wake::Reply(Kind::Durable, outcome) => {
                    return Some(Ok(self.durable(link.node, &outcome)));
                }
                Wake::Reply(Kind::Aborted, _) => {
                    return Some(Err(SubmitError::Transient("aborted".into())));
                }
                Wake::Reply(Kind::Repeated | Kind::KeyConflict, outcome) => {
                    return Some(Err(key_in_use(&outcome)));
                }
                Wake::Reply(Kind::Rejected, outcome) => {
                    return Some(Err(SubmitError::Rejected(outcome.detail)));
                }
                Wake::Reply(
                    kind @ (Kind::NotLeader | Kind::Unavailable | Kind::StorageFull),
                    v1::SubmitOutcome { detail, .. },
                ) => {
                    self.unsettled -= 1;
                    if self.unsettled == 0 && kind == Kind::StorageFull {
                        return Some(Err(SubmitError::StorageFull(link.node)));
                    }
                    if self.unsettled == 0 && self.ahead == 0 {
                        let why = if detail.is_empty() { kind.as_str_name().to_owned() } else { detail };
                        return Some(Err(SubmitError::NotProposed(why)));
                    }
                    reason = detail;
                    self.pause(until).await;
                }
                Wake::Reply(..) => self.pause(until).await,
                Wake::Elsewhere if mutant!(DeniesLostAnswer) && self.ahead == 0 => {
                    return Some(Err(SubmitError::NotProposed("the stream broke".into())));
                }
                Wake::Elsewhere => {}
                Wake::Deadline => break,
            }
            if Instant::now() >= until {
                break;
            }
        }
        (self.unsettled == 0).then_some(Err(SubmitError::Transient(reason)))
    }

    /// Takes the final chunks out of `frame` and uploads them separately, for an older leader that
    /// does not accept chunks in an Enqueue.
    async fn send_ahead(&mut self, frame: &mut v1::Enqueue, until: Instant) -> Result<(), UploadError> {
        let last = mem::take(&mut frame.last_chunks);
        for (data, seq) in last.into_iter().zip(self.ahead..) {
            let chunk = v1::Chunk { id: frame.id.clone(), seq, data, trace: frame.trace.clone() };
            // Chunk 0 and the Enqueue share sequence number 0, and so share a registration.
            let mut own = (seq > 0).then(|| self.submitter.answers.register(self.id, seq));
            let registration = own.as_mut().unwrap_or(&mut self.registration);
            store(self.submitter, registration, self.id, chunk, until).await?;
            self.ahead += 1;
        }
        Ok(())
    }

    async fn abort(&mut self, deadline: Instant) -> Result<Durable, SubmitError> {
        self.backoff.reset();
        while Instant::now() < deadline {
            let Some(link) = self.leader() else {
                self.wait_for_view(deadline).await;
                continue;
            };
            let frame = Frame::Abort(v1::Abort { id: Bytes::copy_from_slice(self.id.as_bytes()) });
            if !send(&link, frame, deadline).await {
                self.pause(deadline).await;
                continue;
            }
            // Expect one reply to the Abort, and one to each unanswered Enqueue on this stream.
            let mut owed = 1 + self.owed.iter().find(|(g, _)| *g == link.generation).map_or(0, |(_, n)| *n);
            let mut durable = true;
            while owed > 0 {
                match self.answer(&link, deadline, true).await {
                    Wake::Reply(Kind::Aborted, _) => {
                        return Err(SubmitError::Transient("no outcome in time; withdrawn".into()));
                    }
                    Wake::Reply(Kind::Repeated | Kind::KeyConflict, outcome) => {
                        return Err(key_in_use(&outcome));
                    }
                    Wake::Reply(kind, _) => {
                        owed -= 1;
                        durable &= kind == Kind::Durable;
                    }
                    Wake::Elsewhere => {
                        durable = false;
                        break;
                    }
                    Wake::Deadline => return Err(SubmitError::Unknown),
                }
            }
            if durable {
                // Ignore any lease from the enqueue, because we have since asked to abort it.
                return Ok(Durable { id: self.id, grant: None });
            }
            self.pause(deadline).await;
        }
        Err(SubmitError::Unknown)
    }

    fn durable(&self, node: NodeId, outcome: &v1::SubmitOutcome) -> Durable {
        let grant = (outcome.lease_epoch > 0).then(|| Grant {
            epoch: outcome.lease_epoch,
            length: Duration::from_millis(outcome.lease_ms),
            since: self.since,
            node,
        });
        Durable { id: self.id, grant }
    }

    fn leader(&mut self) -> Option<Link> {
        let view = self.views.borrow_and_update();
        view.leaders.get(&self.id.shard()).map(|l| l.link.clone())
    }

    fn owe(&mut self, generation: u64) {
        match self.owed.iter_mut().find(|(g, _)| *g == generation) {
            Some((_, n)) => *n += 1,
            None => self.owed.push((generation, 1)),
        }
    }

    /// Waits for the next reply on `link`, or for a conclusive reply on any stream.
    async fn answer(&mut self, link: &Link, until: Instant, aborting: bool) -> Wake {
        loop {
            tokio::select! {
                biased;
                Some(a) = self.registration.answers.recv() => {
                    let kind = a.outcome.kind();
                    let owes = self.owed.iter_mut().find(|(g, n)| *g == a.generation && *n > 0);
                    let enqueue_owed = owes.map(|(_, n)| *n -= 1).is_some();
                    if kind == Kind::ChunkDurable {
                        continue;
                    }
                    let is_conclusive = matches!(kind, Kind::Aborted | Kind::Repeated | Kind::KeyConflict)
                        || (kind == Kind::Durable && enqueue_owed && !aborting);
                    if a.generation == link.generation || is_conclusive {
                        return Wake::Reply(kind, a.outcome);
                    }
                }
                () = link.broken.cancelled() => {
                    self.owed.retain(|(g, _)| *g != link.generation);
                    return Wake::Elsewhere;
                }
                _ = self.views.changed() => {
                    let now = self.views.borrow().leaders.get(&self.id.shard()).map(|l| l.link.generation);
                    if now.is_some_and(|g| g != link.generation) {
                        return Wake::Elsewhere;
                    }
                }
                () = sleep_until(until) => return Wake::Deadline,
            }
        }
    }

    /// Waits for a change of leaders. Returns `false` if `until` is reached first.
    async fn wait_for_view(&mut self, until: Instant) -> bool {
        tokio::select! {
            _ = self.views.changed() => true,
            () = sleep_until(until) => false,
        }
    }

    async fn pause(&mut self, until: Instant) {
        let pause = Instant::now() + self.backoff.pause();
        sleep_until(pause.min(until)).await;
    }
}

/// Queues a frame on the stream. Returns `false` if the stream breaks or `until` is reached first.
pub(super) async fn send(link: &Link, frame: Frame, until: Instant) -> bool {
    let request = v1::SubmitRequest { frame: Some(frame) };
    // Fast path: the channel usually has room.
    let request = match link.frames.try_send(request) {
        Ok(()) => return true,
        Err(tokio::sync::mpsc::error::TrySendError::Closed(_)) => return false,
        Err(tokio::sync::mpsc::error::TrySendError::Full(r)) => r,
    };
    tokio::select! {
        permit = link.frames.reserve() => permit.map(|p| p.send(request)).is_ok(),
        () = link.broken.cancelled() => false,
        () = sleep_until(until) => false,
    }
}

/// Returns the error for a reply that another message has the idempotency key.
fn key_in_use(outcome: &v1::SubmitOutcome) -> SubmitError {
    if outcome.kind() == Kind::KeyConflict {
        return SubmitError::KeyConflict;
    }
    MessageId::from_slice(&outcome.first_id).map_or(SubmitError::Unknown, SubmitError::Repeated)
}

fn enqueue_frame(s: Submission, key: Option<&v1::IdempotencyKey>) -> v1::Enqueue {
    let (body, ahead, last_chunks) = match s.content {
        Content::Inline(body) => (body, 0, Vec::new()),
        Content::Pieces { ahead, last } => (Bytes::new(), ahead, last),
    };
    let last = u32::try_from(last_chunks.len()).unwrap_or(u32::MAX);
    v1::Enqueue {
        id: Bytes::copy_from_slice(s.id.as_bytes()),
        envelope: Some(s.envelope),
        entry: Some(s.entry),
        trace: Some(s.trace.into()),
        size: s.size,
        sha256: s.check.sha256,
        crc32c: s.check.crc32c,
        body,
        chunks: ahead.saturating_add(last),
        lease: s.lease,
        idempotency_key: key.cloned().map(Box::new),
        knows_deduplicate: true,
        last_chunks,
    }
}
