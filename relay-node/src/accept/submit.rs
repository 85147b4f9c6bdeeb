//! Submits a message to the queue, in pieces or whole. This is the only place that creates a
//! [`Durable`].
mod handover;
mod shard_choice;

pub use handover::Handover;

use super::{IdempotencyKey, Refused, header::Prefix};
use crate::{
    memory::{body_cache::Collected, budget::Reservation},
    metrics::Refusal,
};
use bytes::Bytes;
use sealane_client::{Content, KeyStatus, Submission, SubmitClient, SubmitError, Upload, UploadError};
use sealane_smtp::Durable;
use sealane_types::{MessageId, Reply, ShardId, TraceContext};
use sealane_wire::{BodyCheck, BodyHasher, v1};
use shard_choice::{SETTLE_TIMEOUT, ShardSearch, choose_id};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// The timeout for looking up the idempotency key of a refused message. It outlasts an election.
const RECALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The client of the queue, which all messages share.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) client: SubmitClient,
    pub(super) handover: Handover,
    /// The timeout for uploading one piece, and for the final submission of a message.
    pub(super) timeout: Duration,
}

impl Queue {
    /// Looks up the `key` of a message that was refused with `reply`. Returns the first message if it
    /// was accepted before, a refusal that replaces `reply`, or `None` if `reply` stands.
    pub(super) async fn recall(&self, key: &IdempotencyKey, reply: &Reply) -> Option<Result<Durable, Refused>> {
        let deadline = Instant::now() + RECALL_TIMEOUT;
        let status = match self.client.home_shard(key.home()) {
            Some(home) => self.client.recall(home, key.wire(), deadline).await,
            None => None,
        };
        match status {
            Some(KeyStatus::Accepted(id)) => Some(Ok(Durable::acknowledged(id))),
            Some(KeyStatus::Conflict) => Some(Err(Refused::key_conflict())),
            // A rejection would tell the client that its message was not sent, which is not known.
            None if reply.code >= 500 => Some(Err(unavailable(&self.client.shortage()))),
            Some(KeyStatus::Unused) | None => None,
        }
    }
}

/// The result of a submission that was not refused.
#[derive(Debug)]
pub(super) enum Submitted {
    /// A majority of the replicas has synced the message.
    Durable(Durable),
    /// The message was accepted before with the same idempotency key, and nothing was queued.
    Repeated(Durable),
    /// The queue confirmed neither the message nor its withdrawal. The client must get no reply.
    Unknown,
}

/// What is left to submit when all content has arrived.
#[derive(Debug)]
pub(super) struct WholeMessage {
    pub(super) envelope: v1::Envelope,
    pub(super) entry: v1::EntryRecord,
    /// The total size in bytes, including the pieces that were uploaded earlier.
    pub(super) size: u64,
    /// The first piece of a message that has two, neither of which was sent ahead.
    pub(super) first: Option<Bytes>,
    pub(super) last: Bytes,
    pub(super) key: Option<IdempotencyKey>,
}

/// The submission of one message.
#[derive(Debug)]
pub(super) struct Enqueue {
    queue: Arc<Queue>,
    trace: TraceContext,
    /// The message id, which names the shard. Until the first piece is durable, it is replaced if
    /// that shard cannot accept the message.
    id: MessageId,
    /// The home shard of the message's idempotency key. The message goes there or nowhere.
    home: Option<ShardId>,
    /// The idempotency key, once the message is complete.
    key: Option<IdempotencyKey>,
    /// The upload, once a piece has been sent ahead of the envelope, and the checksum of its pieces.
    upload: Option<(Upload, BodyHasher)>,
    /// The pieces sent so far, kept so that this relay can deliver the message without fetching it.
    sent: Collected,
}

impl Enqueue {
    /// Begins a submission. `home` is the hash that chooses the shard of a message with a key.
    pub(super) fn new(queue: Arc<Queue>, trace: TraceContext, home: Option<u32>) -> Result<Self, Refused> {
        let client = &queue.client;
        let home = home.map(|hash| client.home_shard(hash).ok_or_else(|| unavailable("")));
        let home = home.transpose()?;
        Ok(Self {
            id: home.map_or_else(|| choose_id(client), |home| client.new_id(home)),
            home,
            key: None,
            sent: queue.handover.kept.collect(),
            queue,
            trace,
            upload: None,
        })
    }

    pub(super) fn id(&self) -> MessageId {
        self.id
    }

    /// Whether a piece was sent ahead of the envelope.
    pub(super) fn has_begun(&self) -> bool {
        self.upload.is_some()
    }

    /// Returns the deadline for a request to the queue that begins now.
    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + self.queue.timeout
    }

    /// Abandons the upload of the pieces that were sent ahead.
    pub(super) fn abandon(&mut self) {
        self.upload = None;
    }

    /// Sends a piece ahead of its envelope. `reservation` is freed when the piece is durable.
    pub(super) async fn send_piece(
        &mut self,
        mut piece: Bytes,
        reservation: Option<Reservation>,
        prefix: &mut Prefix,
        deadline: Instant,
    ) -> Result<(), Refused> {
        if piece.is_empty() {
            return Ok(());
        }
        if let Some((upload, hasher)) = &mut self.upload {
            hasher.update(&piece);
            self.sent.push(&piece);
            let pushed = upload.push(piece, reservation, deadline).await;
            return pushed.map_err(|e| upload_failed(self.id, &e));
        }
        // The first piece fixes the shard, so try other shards until one accepts it.
        let client = &self.queue.client;
        let mut search = ShardSearch::new(deadline, self.home);
        loop {
            let mut upload = client.begin_upload(self.id, self.trace.clone());
            let mut hasher = client.body_hasher(self.id.shard());
            hasher.update(&piece);
            match upload.push(piece.clone(), (), deadline).await {
                Ok(()) => {
                    self.sent.push(&piece);
                    self.upload = Some((upload, hasher));
                    return Ok(());
                }
                Err(UploadError::NotProposed(_)) => {
                    let other = search.after_no_leader(client, self.id).await;
                    self.id = other.ok_or_else(|| unavailable(&client.shortage()))?;
                }
                Err(UploadError::StorageFull(node)) => {
                    let other = search.after_no_space(client, self.id, node);
                    self.id = other.ok_or_else(Refused::no_space)?;
                }
                Err(e) => return Err(upload_failed(self.id, &e)),
            }
            piece = prefix.rename(&piece, self.id);
        }
    }

    /// Submits the envelope with the rest of the content, and waits for the result.
    pub(super) async fn finish(&mut self, message: WholeMessage, prefix: &mut Prefix) -> Result<Submitted, Refused> {
        let submission = Submission {
            id: self.id,
            envelope: message.envelope,
            entry: v1::EntryRecord { relay_trace: prefix.relay_trace(), ..message.entry },
            trace: self.trace.clone(),
            size: message.size,
            // `submit_rest` or `submit_at_once` fills in the remaining fields.
            check: BodyCheck::default(),
            content: Content::Inline(Bytes::new()),
            lease: false,
        };
        self.key = message.key;
        let last = message.last;
        match (self.upload.take(), message.first) {
            (Some(upload), _) => self.submit_rest(submission, upload, last).await,
            (None, Some(first)) => self.submit_at_once(submission, first, last, prefix).await,
            (None, None) => self.submit_at_once(submission, last, Bytes::new(), prefix).await,
        }
    }

    /// Submits the envelope and the last piece to the shard that already has the earlier pieces.
    async fn submit_rest(
        &mut self,
        mut submission: Submission,
        (mut upload, mut hasher): (Upload, BodyHasher),
        last: Bytes,
    ) -> Result<Submitted, Refused> {
        let deadline = self.deadline();
        let Queue { client, handover, .. } = &*self.queue;
        hasher.update(&last);
        self.sent.push(&last);
        let content = upload.finish(last).await;
        submission.content = content.map_err(|e| upload_failed(self.id, &e))?;
        submission.check = hasher.finish();
        submission.lease = self.sent.is_whole() && handover.wanted(&submission);
        let settled = if deadline.saturating_duration_since(Instant::now()) < SETTLE_TIMEOUT {
            Err(SubmitError::Transient("too late to be settled".into()))
        } else {
            let key = self.key.as_ref().map(IdempotencyKey::wire);
            client.submit_with_key(submission.clone(), key, deadline).await
        };
        self.withdraw_pieces(&settled);
        if let Ok(durable) = &settled
            && let Some(reading) = handover.accepted(&submission, durable, &mut self.sent)
        {
            Box::pin(reading.finish()).await;
        }
        self.outcome(settled)
    }

    /// Submits a message of which no piece has been uploaded yet, to any shard that accepts it.
    async fn submit_at_once(
        &mut self,
        mut submission: Submission,
        mut first: Bytes,
        rest: Bytes,
        prefix: &mut Prefix,
    ) -> Result<Submitted, Refused> {
        let Queue { client, handover, .. } = &*self.queue;
        submission.lease = handover.wanted(&submission);
        if submission.lease && !submission.entry.submitter.is_empty() {
            handover.signing_queue.admit().await;
        }
        let deadline = self.deadline();
        let key = self.key.as_ref().map(IdempotencyKey::wire);
        let mut search = ShardSearch::new(deadline, key.and(self.home));
        loop {
            let mut hasher = client.body_hasher(self.id.shard());
            hasher.update(&first);
            hasher.update(&rest);
            submission.check = hasher.finish();
            submission.content = Content::at_once(first.clone(), rest.clone());
            let settled = client.submit_with_key(submission.clone(), key, deadline).await;
            if !rest.is_empty() {
                self.withdraw_pieces(&settled);
            }
            match settled {
                Err(SubmitError::NotProposed(_)) => {
                    let other = search.after_no_leader(client, self.id).await;
                    self.id = other.ok_or_else(|| unavailable(&client.shortage()))?;
                }
                Err(SubmitError::StorageFull(node)) => {
                    let other = search.after_no_space(client, self.id, node);
                    self.id = other.ok_or_else(Refused::no_space)?;
                }
                settled => {
                    if let Ok(durable) = &settled {
                        self.sent.push(&first);
                        self.sent.push(&rest);
                        let reading = handover.accepted(&submission, durable, &mut self.sent);
                        if let Some(reading) = reading {
                            Box::pin(reading.finish()).await;
                        }
                    }
                    return self.outcome(settled);
                }
            }
            first = prefix.rename(&first, self.id);
            submission.id = self.id;
            submission.entry.relay_trace = prefix.relay_trace();
        }
    }

    /// Withdraws the uploaded pieces of a refused message, which would otherwise occupy disk space
    /// for an hour.
    fn withdraw_pieces(&self, settled: &Result<sealane_client::Durable, SubmitError>) {
        // The entry that finds a key in use deletes the pieces itself.
        let is_released = matches!(settled, Err(SubmitError::Repeated(_) | SubmitError::KeyConflict));
        if !is_released && !matches!(settled, Ok(_) | Err(SubmitError::Unknown)) {
            self.queue.client.withdraw(self.id);
        }
    }

    fn outcome(&self, settled: Result<sealane_client::Durable, SubmitError>) -> Result<Submitted, Refused> {
        match settled {
            Ok(durable) => Ok(Submitted::Durable(Durable::acknowledged(durable.id()))),
            Err(SubmitError::Repeated(id)) => Ok(Submitted::Repeated(Durable::acknowledged(id))),
            Err(SubmitError::KeyConflict) => Err(Refused::key_conflict()),
            Err(SubmitError::Unknown) => {
                // A client that gets no reply will send the message again, so withdraw this copy
                // to avoid a duplicate.
                self.queue.client.withdraw(self.id);
                Ok(Submitted::Unknown)
            }
            Err(SubmitError::StorageFull(_)) => Err(Refused::no_space()),
            Err(e @ SubmitError::Rejected(_)) => {
                // The fault is ours and not the message's, so defer it instead of rejecting it.
                tracing::error!(message_id = %self.id, error = %e, "the queue rejects a message");
                Err(unavailable(""))
            }
            Err(e @ (SubmitError::NotProposed(_) | SubmitError::Transient(_))) => {
                tracing::debug!(message_id = %self.id, error = %e, "not enqueued");
                Err(unavailable(&self.queue.client.shortage()))
            }
        }
    }
}

fn upload_failed(id: MessageId, e: &UploadError) -> Refused {
    match e {
        UploadError::StorageFull(_) => Refused::no_space(),
        UploadError::Rejected(_) => {
            tracing::error!(message_id = %id, error = %e, "the queue rejects a piece of a message");
            unavailable("")
        }
        UploadError::NotProposed(_) | UploadError::Transient(_) => unavailable(""),
    }
}

/// Defers a message that the queue did not take. `shortage` is what the cluster lacks, if known.
fn unavailable(shortage: &str) -> Refused {
    let mut text = "Mail queue not available, try again later".to_owned();
    if !shortage.is_empty() {
        text = format!("{text}: {shortage}");
    }
    Refused::new(Refusal::Queue, 451, (4, 3, 0), &text)
}
