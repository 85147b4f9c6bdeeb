//! The `Queue.Submit` stream, on which relays submit accepted messages to the log.
//!
//! Each frame is charged to the node's in-flight budget before the next is read, so that
//! backpressure reaches the relay through HTTP/2 flow control. The proposals run concurrently, and
//! each gets exactly one reply.
mod idempotency;

use super::{dispatch::Dispatch, hello};
use crate::{
    members::leadership::LeaderAdvertisements,
    metrics::Metrics,
    policy_view::PolicyView,
    raft::{Committed, Groups, ProposeError, UnexpectedAnswer},
};
use bytes::Bytes;
use futures_util::future::{join, join_all};
use sealane_mutants::mutant;
use sealane_runtime::telemetry;
use sealane_types::{CHUNK_SIZE, MessageId};
use sealane_wire::{
    BodyHasher, FieldError, message_id,
    v1::{self, command::Op, command_reply::Result as Answer, submit_outcome::Kind, submit_request::Frame},
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::task::TaskTracker;
use tonic::{Status, Streaming};
use tracing::{Instrument, field, info_span};

/// Bytes per semaphore permit of the in-flight budget.
const UNIT: usize = 1024;
/// Timeout for a proposal, after which its outcome is reported as unknown.
const PROPOSE_DEADLINE: Duration = Duration::from_secs(25);
/// Maximum number of body chunks that an enqueue frame may carry.
const LAST_CHUNKS: u32 = 2;
/// Capacity of the reply channel to one relay. Senders wait when it is full.
const REPLIES: usize = 1024;

/// The Submit streams of all relays; one per node.
#[derive(Debug)]
pub(crate) struct SubmitStreams {
    pub(crate) groups: Arc<Groups>,
    pub(crate) policy: PolicyView,
    pub(crate) advertisements: LeaderAdvertisements,
    pub(crate) metrics: Arc<Metrics>,
    dispatch: Dispatch,
    lease: Duration,
    budget: Arc<Semaphore>,
    keeps_subjects: bool,
    /// Whether the log has named a relay that is too old for `deduplicate`.
    has_reported_older_relay: AtomicBool,
    /// Set on shutdown: new mail is refused, proposals under way finish.
    pub(crate) closing: Arc<AtomicBool>,
}

/// The conditions under which the node admits new mail.
#[derive(Debug)]
pub(crate) struct Admission {
    /// Maximum bytes of message bodies that the node processes at once.
    pub(crate) in_flight: usize,
    /// Whether the subjects that relays send are stored.
    pub(crate) keeps_subjects: bool,
    /// Set on shutdown, after which new mail is refused.
    pub(crate) closing: Arc<AtomicBool>,
}

impl SubmitStreams {
    pub(crate) fn new(
        groups: Arc<Groups>,
        policy: PolicyView,
        advertisements: LeaderAdvertisements,
        metrics: Arc<Metrics>,
        dispatch: Dispatch,
        lease: Duration,
        admission: Admission,
    ) -> Arc<Self> {
        let budget = Arc::new(Semaphore::new((admission.in_flight / UNIT).min(Semaphore::MAX_PERMITS)));
        Arc::new(Self {
            groups,
            policy,
            advertisements,
            metrics,
            dispatch,
            lease,
            budget,
            keeps_subjects: admission.keeps_subjects,
            has_reported_older_relay: AtomicBool::new(false),
            closing: admission.closing,
        })
    }

    fn hello(&self) -> v1::ServerHello {
        v1::ServerHello { keeps_subjects: self.keeps_subjects, ..hello(&self.groups) }
    }

    /// Serves one stream until the relay, which has the cluster version `version`, ends it.
    pub(crate) fn serve(
        self: Arc<Self>,
        relay: String,
        version: u32,
        mut frames: Streaming<v1::SubmitRequest>,
    ) -> mpsc::Receiver<Result<v1::SubmitReply, Status>> {
        use v1::submit_reply::Frame as Reply;
        let (tx, rx) = mpsc::channel(REPLIES);
        let relay: Arc<str> = relay.into();
        tokio::spawn(async move {
            let reply = |frame| Ok(v1::SubmitReply { frame: Some(frame) });
            let mut nodes = self.groups.follow_registry();
            let mut announced = nodes.borrow_and_update().revision;
            let mut doubt_changes = self.groups.clock().doubt_changes();
            let first = self.hello();
            if tx.send(reply(Reply::Hello(first))).await.is_err() {
                return;
            }
            let mut advertisements = self.advertisements.subscribe();
            advertisements.mark_changed();
            let tasks = TaskTracker::new();
            let removed = self.groups.until_removed();
            tokio::pin!(removed);
            loop {
                tokio::select! {
                    () = &mut removed => break,
                    changed = advertisements.changed() => {
                        if changed.is_err() { break; }
                        let leading = advertisements.borrow_and_update().as_ref().clone();
                        if tx.send(reply(Reply::Leading(leading))).await.is_err() { break; }
                    }
                    changed = nodes.changed() => {
                        if changed.is_err() { break; }
                        let revision = nodes.borrow_and_update().revision;
                        if std::mem::replace(&mut announced, revision) == revision { continue; }
                        let again = self.hello();
                        if tx.send(reply(Reply::Hello(again))).await.is_err() { break; }
                    }
                    Ok(()) = doubt_changes.changed() => {
                        if tx.send(reply(Reply::Hello(self.hello()))).await.is_err() { break; }
                    }
                    frame = frames.message() => {
                        let Ok(Some(v1::SubmitRequest { frame: Some(frame) })) = frame else { break };
                        let Some(permit) = self.acquire_budget(bytes(&frame)).await else { break };
                        let streams = self.clone();
                        let tx = tx.clone();
                        let relay = relay.clone();
                        tasks.spawn(async move {
                            let outcome = match frame {
                                Frame::Hello(_) => return,
                                Frame::Enqueue(e) => streams.enqueue(&relay, version, e).await,
                                Frame::Chunk(c) => streams.chunk(c).await,
                                Frame::Abort(a) => streams.abort(a).await,
                                Frame::Recall(r) => streams.recall(r).await,
                            };
                            drop(permit);
                            let frame = Reply::Outcome(outcome);
                            // If the relay has disconnected, it will retry with the same id.
                            let _ = tx.send(Ok(v1::SubmitReply { frame: Some(frame) })).await;
                        });
                    }
                }
            }
            tasks.close();
            tasks.wait().await;
        });
        rx
    }

    async fn acquire_budget(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let units = u32::try_from(bytes / UNIT + 1).ok()?;
        self.budget.clone().acquire_many_owned(units).await.ok()
    }

    async fn enqueue(&self, relay: &str, version: u32, mut e: v1::Enqueue) -> v1::SubmitOutcome {
        let outdated = self.policy.current().needed.objection(version);
        let objection = self.policy.absence().map(Into::into).or(outdated);
        if let Some(why) = objection.or_else(|| self.admit_key(relay, &mut e).err().map(Into::into)) {
            self.metrics.enqueue(Kind::Unavailable, Duration::ZERO);
            return outcome(e.id, Kind::Unavailable, why);
        }
        // Record the relay under its authenticated name, which the dispatcher uses to prefer it for
        // the first attempt.
        if let Some(entry) = &mut e.entry {
            relay.clone_into(&mut entry.relay);
            if entry.over_limit_since_ms > 0 {
                self.dispatch.brakes().limit_mark(entry, self.groups.clock().wall_ms());
            }
            // A relay sends subjects to all nodes if any of them asks for them.
            if !self.keeps_subjects {
                entry.remove_subject_and_name();
            }
        }
        let span = info_span!(
            "queue.enqueue",
            message.id = field::Empty,
            message.size = e.size,
            shard = field::Empty,
            outcome = field::Empty
        );
        if let Some(trace) = e.trace.clone() {
            telemetry::set_parent(&span, &trace.into());
        }
        async {
            let started = Instant::now();
            let raw = e.id.clone();
            let wanted = e.lease;
            let checked =
                verify_checksum(&e).and_then(|()| last_chunks(&e)).and_then(|last| Ok((last, self.enqueue_op(e)?)));
            let outcome = match checked {
                Ok((last, (id, mut op, body))) => {
                    let span = tracing::Span::current();
                    span.record("message.id", field::display(id));
                    span.record("shard", id.shard().get());
                    let reserved = wanted && self.reserve(id, relay, &mut op);
                    // Both joins poll in order, so the chunks precede their message in the log. All
                    // of them share one round of replication.
                    let pieces = join_all(last.into_iter().map(|piece| self.chunk(piece)));
                    let message = self.propose(id, Op::Enqueue(op), body);
                    let (pieces, message) = join(pieces, message).await;
                    let outcome = combine_outcomes(pieces, message);
                    if reserved && (outcome.kind() != Kind::Durable || outcome.lease_epoch == 0) {
                        self.dispatch.unreserve(id, relay);
                    }
                    outcome
                }
                Err(error) => outcome(raw, Kind::Rejected, error.to_string()),
            };
            tracing::Span::current().record("outcome", outcome.kind().as_str_name());
            self.metrics.enqueue(outcome.kind(), started.elapsed());
            outcome
        }
        .instrument(span)
        .await
    }

    /// Tries to reserve an immediate delivery by the submitting relay, and if that succeeds adds
    /// the lease to the enqueue command.
    fn reserve(&self, id: MessageId, relay: &str, op: &mut v1::EnqueueOp) -> bool {
        let now = self.groups.clock().wall_ms();
        let due = op.envelope.as_ref().filter(|e| e.release_at_ms <= now);
        let (Some(envelope), Some(entry)) = (due, &op.entry) else {
            return false;
        };
        let reserved = self.dispatch.reserve(id, envelope, entry, relay);
        if reserved {
            let lease = u64::try_from(self.lease.as_millis()).unwrap_or(u64::MAX);
            relay.clone_into(&mut op.holder);
            op.lease_until_ms = self.groups.clock().wall_ms().saturating_add(lease);
        }
        reserved
    }

    fn enqueue_op(&self, e: v1::Enqueue) -> Result<(MessageId, v1::EnqueueOp, Bytes), FieldError> {
        let id = message_id("enqueue.id", &e.id)?;
        let envelope = e.envelope.ok_or_else(|| FieldError::new("enqueue.envelope", "missing"))?;
        envelope.validate()?;
        if e.entry.is_none() {
            return Err(FieldError::new("enqueue.entry", "missing: every message has an entry record"));
        }
        let shard = self.groups.group(id.shard().group());
        let suffices = e.crc32c.is_some() && shard.is_some_and(|shard| shard.takes_checksum());
        if e.sha256.len() != 32 && !(e.sha256.is_empty() && suffices) {
            return Err(FieldError::new("enqueue.sha256", "needs 32 bytes"));
        }
        if e.body.len() > CHUNK_SIZE {
            return Err(FieldError::new("enqueue.body", "above 1 MiB: send it in chunks"));
        }
        let lifetime = lifetime_ms(&self.policy, &envelope);
        // The lifetime counts from the release time of held-back mail, but ends no later than a
        // DELIVERBY deadline in return mode.
        let begins = self.groups.clock().wall_ms().max(envelope.release_at_ms);
        let back = envelope.bounce_at_ms().unwrap_or(u64::MAX);
        let op = v1::EnqueueOp {
            id: e.id,
            envelope: Some(envelope),
            entry: e.entry,
            trace: e.trace,
            size: e.size,
            sha256: e.sha256,
            crc32c: e.crc32c,
            chunks: e.chunks,
            expires_at_ms: begins.saturating_add(lifetime).min(back),
            holder: String::new(),
            lease_until_ms: 0,
            idempotency_key: e.idempotency_key,
        };
        Ok((id, op, e.body))
    }

    async fn chunk(&self, c: v1::Chunk) -> v1::SubmitOutcome {
        let span = info_span!("queue.chunk", seq = c.seq, bytes = c.data.len());
        if let Some(trace) = c.trace.clone() {
            telemetry::set_parent(&span, &trace.into());
        }
        async {
            let seq = c.seq;
            let mut o = match message_id("chunk.id", &c.id) {
                Err(e) => outcome(c.id, Kind::Rejected, e.to_string()),
                Ok(_) if c.data.is_empty() || c.data.len() > CHUNK_SIZE => {
                    outcome(c.id, Kind::Rejected, "chunk.data: needs 1 byte to 1 MiB".into())
                }
                Ok(id) => {
                    let length = u32::try_from(c.data.len()).unwrap_or(u32::MAX);
                    let op = Op::Chunk(v1::BodyChunkOp { id: c.id, seq, length });
                    self.propose(id, op, c.data).await
                }
            };
            o.seq = seq;
            o
        }
        .instrument(span)
        .await
    }

    async fn abort(&self, a: v1::Abort) -> v1::SubmitOutcome {
        match message_id("abort.id", &a.id) {
            Ok(id) => self.propose(id, Op::Abort(v1::AbortOp { id: a.id }), Bytes::new()).await,
            Err(e) => outcome(a.id, Kind::Rejected, e.to_string()),
        }
    }

    async fn propose(&self, id: MessageId, op: Op, body: Bytes) -> v1::SubmitOutcome {
        let raw = Bytes::copy_from_slice(id.as_bytes());
        let Some(group) = self.groups.group(id.shard().group()) else {
            return outcome(raw, Kind::Rejected, format!("id: shard {} does not exist", id.shard()));
        };
        // An abort resolves an earlier proposal, so it skips the checks for shutdown and
        // leadership.
        let adds = !matches!(op, Op::Abort(_));
        if adds && self.closing.load(Ordering::Relaxed) {
            return outcome(raw, Kind::Unavailable, "shutting down".into());
        }
        if adds && group.leading().is_none() {
            let mut o = outcome(raw, Kind::NotLeader, String::new());
            o.leader_hint = group.view().leader.unwrap_or(0);
            return o;
        }
        if takes_space(&body) && self.groups.is_out_of_space(&group) {
            return outcome(raw, Kind::StorageFull, "the volume is nearly full".into());
        }
        if mutant!(AcksBeforeCommit) && matches!(op, Op::Enqueue(_)) {
            tokio::spawn(async move { group.propose(op, body).await });
            return outcome(raw, Kind::Durable, String::new());
        }
        match tokio::time::timeout(PROPOSE_DEADLINE, group.propose(op, body)).await {
            Ok(Ok(committed)) => {
                if let Some(Answer::Enqueued(e)) = &committed.reply.result
                    && e.duplicate
                {
                    self.metrics.enqueue_repeated();
                }
                answer(raw, committed, self.lease)
            }
            Ok(Err(ProposeError::NotLeader { leader })) => {
                let mut o = outcome(raw, Kind::NotLeader, String::new());
                o.leader_hint = leader.unwrap_or(0);
                o
            }
            Ok(Err(ProposeError::Unavailable(why) | ProposeError::Older(why))) => outcome(raw, Kind::Unavailable, why),
            Ok(Err(e @ ProposeError::TooLong(..))) => outcome(raw, Kind::Rejected, e.to_string()),
            Ok(Err(ProposeError::Unknown(why))) => outcome(raw, unknown(), why),
            Err(_) => outcome(raw, unknown(), "no commit within the deadline".into()),
        }
    }
}

/// Returns the bytes of message content in a frame.
fn bytes(frame: &Frame) -> usize {
    match frame {
        Frame::Chunk(c) => c.data.len(),
        Frame::Enqueue(e) => e.last_chunks.iter().chain([&e.body]).map(Bytes::len).sum(),
        Frame::Hello(_) | Frame::Abort(_) | Frame::Recall(_) => 0,
    }
}

/// Verifies the checksum of a body that is wholly in this frame. A damaged one is then refused while its
/// client can still send it again, instead of being found at its delivery.
fn verify_checksum(e: &v1::Enqueue) -> Result<(), FieldError> {
    if e.crc32c.is_none() || usize::try_from(e.chunks) != Ok(e.last_chunks.len()) {
        return Ok(());
    }
    let mut hasher = BodyHasher::default();
    for piece in e.last_chunks.iter().chain([&e.body]) {
        hasher.update(piece);
    }
    if hasher.finish().crc32c != e.crc32c {
        let why = "does not match the body: test the memory of the relay node and of this node";
        return Err(FieldError::new("enqueue.crc32c", why));
    }
    Ok(())
}

/// Validates the final chunks that an enqueue frame carries, and gives them their sequence numbers.
fn last_chunks(e: &v1::Enqueue) -> Result<Vec<v1::Chunk>, FieldError> {
    let came = u32::try_from(e.last_chunks.len()).unwrap_or(u32::MAX);
    if came > LAST_CHUNKS.min(e.chunks) {
        let why = "more than two, or more than `chunks` counts: send the others before";
        return Err(FieldError::new("enqueue.last_chunks", why));
    }
    let numbered = e.last_chunks.iter().zip(e.chunks - came..);
    let piece =
        |(data, seq): (&Bytes, u32)| v1::Chunk { id: e.id.clone(), seq, data: data.clone(), trace: e.trace.clone() };
    Ok(numbered.map(piece).collect())
}

/// Combines the outcomes of an enqueue and its chunks into one reply. If a failed chunk made the
/// shard reject the message, the relay gets the chunk's failure instead, which may be temporary.
fn combine_outcomes(pieces: Vec<v1::SubmitOutcome>, message: v1::SubmitOutcome) -> v1::SubmitOutcome {
    match pieces.into_iter().find(|p| p.kind() != Kind::ChunkDurable) {
        Some(cause) if message.kind() == Kind::Rejected => v1::SubmitOutcome { seq: 0, ..cause },
        _ => message,
    }
}

/// Returns whether a proposal must be refused on a full volume. One without content is allowed,
/// because it only aborts a message or completes one whose chunks are already stored.
fn takes_space(body: &Bytes) -> bool {
    !body.is_empty()
}

/// Returns the longest queue lifetime among the recipients' destinations and their links for pick-up, in milliseconds.
fn lifetime_ms(policy: &PolicyView, envelope: &v1::Envelope) -> u64 {
    let policy = policy.current().parsed;
    let lifetimes = envelope.recipients.iter().map(|r| policy.retry(&r.domain()).lifetime_ms);
    envelope.pickup_lifetime_ms(lifetimes.max().unwrap_or(0))
}

fn outcome(id: Bytes, kind: Kind, detail: String) -> v1::SubmitOutcome {
    v1::SubmitOutcome {
        id,
        kind: kind.into(),
        detail,
        seq: 0,
        leader_hint: 0,
        lease_epoch: 0,
        lease_ms: 0,
        first_id: Bytes::new(),
    }
}

/// Returns the outcome for a proposal that may be in some replica's log and may still be committed.
fn unknown() -> Kind {
    if mutant!(DeniesUnknownOutcome) {
        return Kind::Unavailable;
    }
    Kind::Unknown
}

fn answer(id: Bytes, committed: Committed, lease: Duration) -> v1::SubmitOutcome {
    match committed.reply.result {
        Some(Answer::Enqueued(e)) => v1::SubmitOutcome {
            lease_epoch: e.lease_epoch,
            // Send the full duration, because the relay counts it from before its first request.
            lease_ms: u64::try_from(lease.as_millis()).unwrap_or(u64::MAX),
            ..outcome(id, Kind::Durable, String::new())
        },
        Some(Answer::RepeatedId(first_id)) => {
            v1::SubmitOutcome { first_id, ..outcome(id, Kind::Repeated, String::new()) }
        }
        Some(Answer::KeyConflict(_)) => outcome(id, Kind::KeyConflict, String::new()),
        Some(Answer::KeyUnused(_)) => outcome(id, Kind::KeyUnused, String::new()),
        Some(Answer::Chunk(_)) => outcome(id, Kind::ChunkDurable, String::new()),
        Some(Answer::Aborted(_)) if mutant!(AcksWithdrawnEnqueue) => outcome(id, Kind::Durable, String::new()),
        Some(Answer::Aborted(_)) => outcome(id, Kind::Aborted, String::new()),
        Some(Answer::Refused(r)) => outcome(id, Kind::Rejected, format!("{}: {}", r.field, r.reason)),
        _ => outcome(id, Kind::Rejected, UnexpectedAnswer.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn where_there_is_no_space_a_message_whose_pieces_are_here_still_ends() {
        assert!(takes_space(&Bytes::from_static(b"mail, or a piece of it")));
        assert!(!takes_space(&Bytes::new()));
    }

    #[test]
    fn a_body_that_was_damaged_on_its_way_is_refused_if_it_is_all_here() {
        let enqueue = |body: &'static str, last: &[&'static str], chunks| v1::Enqueue {
            crc32c: sealane_wire::BodyCheck::of(b"mail").crc32c,
            body: body.into(),
            last_chunks: last.iter().copied().map(Bytes::from).collect(),
            chunks,
            ..Default::default()
        };
        for (e, is_taken) in [
            (enqueue("mail", &[], 0), true),
            (enqueue("mall", &[], 0), false),
            (enqueue("", &["ma", "il"], 2), true),
            (enqueue("", &["ma", "ll"], 2), false),
            (enqueue("", &["il"], 2), true),
        ] {
            assert_eq!(verify_checksum(&e).is_ok(), is_taken, "{e:?}");
        }
    }

    #[test]
    fn the_pieces_of_an_enqueue_are_the_last_ones_and_few() {
        let numbers = |chunks, came| {
            let e = v1::Enqueue { chunks, last_chunks: vec![Bytes::from_static(b"piece"); came], ..Default::default() };
            let pieces = last_chunks(&e).ok()?;
            Some(pieces.iter().map(|piece| piece.seq).collect::<Vec<_>>())
        };
        assert_eq!(numbers(0, 0), Some(vec![]));
        assert_eq!(numbers(2, 2), Some(vec![0, 1]));
        assert_eq!(numbers(5, 1), Some(vec![4]));
        assert_eq!([numbers(1, 2), numbers(5, 3)], [None, None]);
    }

    #[test]
    fn a_message_that_lacks_its_last_piece_is_answered_with_the_cause() {
        use Kind::{ChunkDurable, Durable, Rejected, StorageFull, Unknown};
        for (piece, message, expected) in [
            (ChunkDurable, Durable, Durable),
            (ChunkDurable, Rejected, Rejected),
            (StorageFull, Rejected, StorageFull),
            (Unknown, Rejected, Unknown),
            // On a retry the message may already be stored, so its own outcome wins.
            (StorageFull, Durable, Durable),
            (StorageFull, Unknown, Unknown),
        ] {
            let reply = |kind, seq| v1::SubmitOutcome { seq, ..outcome(Bytes::new(), kind, String::new()) };
            let pieces = vec![reply(ChunkDurable, 2), reply(piece, 3)];
            assert_eq!(combine_outcomes(pieces, reply(message, 0)), reply(expected, 0));
        }
    }
}
