//! Uploads the chunks of a large message before its envelope is enqueued.
use super::{Content, Submitter, replies::Registration, settle::send};
use crate::{backoff::Backoff, leaders::Link};
use bytes::Bytes;
use sealane_types::{CHUNK_SIZE, MessageId, NodeId, TraceContext};
use sealane_wire::v1::{self, submit_outcome::Kind, submit_request::Frame};
use std::sync::Arc;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

/// Maximum number of unacknowledged chunks while the next one is being received.
const MAX_CHUNKS_IN_FLIGHT: usize = 2;

/// Why a chunk was not stored. In all these cases the message is not accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UploadError {
    /// The first chunk could not be proposed to the shard's log. Try another shard with a new id.
    #[error("not proposed: {0}")]
    NotProposed(String),
    /// The chunk was not stored before the deadline, or the upload was aborted. Reply 451.
    #[error("not stored in time: {0}")]
    Transient(String),
    /// The shard's leader, this node, is out of disk space. If this was the first chunk, try
    /// another leader's shard with a new id. Otherwise reply 452.
    #[error("node {0} is out of space")]
    StorageFull(NodeId),
    /// The control plane rejects the chunk as invalid. The text names the field.
    #[error("rejected: {0}")]
    Rejected(String),
}

/// An upload of body chunks, in order. Dropping it before [`Self::finish`] succeeds aborts it.
///
/// A message is enqueued only after `finish`, and an id has at most one upload. So an abort from
/// here can never remove an accepted message.
#[derive(Debug)]
pub struct Upload {
    submitter: Arc<Submitter>,
    id: MessageId,
    trace: TraceContext,
    next: u32,
    /// Set once `finish` succeeds. The chunks may then belong to a message, and must not be
    /// aborted.
    finished: bool,
    pieces: JoinSet<Result<(), UploadError>>,
}

impl Upload {
    pub(super) fn new(submitter: Arc<Submitter>, id: MessageId, trace: TraceContext) -> Self {
        Self { submitter, id, trace, next: 0, finished: false, pieces: JoinSet::new() }
    }

    /// Returns the id of the message that the chunks belong to.
    pub fn id(&self) -> MessageId {
        self.id
    }

    /// Uploads the next chunk, of 1 byte to 1 MiB. `paid`, such as a memory permit, is dropped when
    /// the chunk is stored or has failed. Waits until the first chunk is durable; for later ones,
    /// waits only while more than two are unacknowledged. After an error, abandon the upload.
    ///
    /// # Cancel safety
    /// Not cancel safe.
    pub async fn push<P: Send + 'static>(
        &mut self,
        data: Bytes,
        paid: P,
        deadline: Instant,
    ) -> Result<(), UploadError> {
        if data.is_empty() || data.len() > CHUNK_SIZE {
            return Err(UploadError::Rejected("chunk.data: needs 1 byte to 1 MiB".into()));
        }
        let seq = self.next;
        self.next = seq.checked_add(1).ok_or_else(|| UploadError::Rejected("too many pieces".into()))?;
        let submitter = self.submitter.clone();
        let id = self.id;
        let chunk =
            v1::Chunk { id: Bytes::copy_from_slice(id.as_bytes()), seq, data, trace: Some(self.trace.clone().into()) };
        self.pieces.spawn(async move {
            let mut registration = submitter.answers.register(id, seq);
            let stored = store(&submitter, &mut registration, id, chunk, deadline).await;
            drop(paid);
            stored
        });
        if seq > 0 {
            return self.settle(MAX_CHUNKS_IN_FLIGHT).await;
        }
        let settled = self.settle(0).await;
        if let Err(UploadError::NotProposed(_) | UploadError::StorageFull(_)) = settled {
            // Nothing was stored, so `drop` need not send an Abort.
            self.next = 0;
        }
        settled
    }

    /// Waits until all chunks are durable. `last` is the rest of the body, at most 1 MiB. It is
    /// sent with the envelope, which saves a round of replication.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn finish(&mut self, last: Bytes) -> Result<Content, UploadError> {
        self.settle(0).await?;
        self.finished = true;
        Ok(Content::Pieces { ahead: self.next, last: Vec::from_iter(Some(last).filter(|last| !last.is_empty())) })
    }

    async fn settle(&mut self, room: usize) -> Result<(), UploadError> {
        while self.pieces.len() > room {
            match self.pieces.join_next().await {
                Some(Ok(stored)) => stored?,
                Some(Err(e)) => return Err(UploadError::Transient(e.to_string())),
                None => break,
            }
        }
        Ok(())
    }
}

impl Drop for Upload {
    /// Aborts an unfinished upload to free its disk space. If the Abort is lost, the control plane
    /// discards the chunks after an hour. Chunks that arrive after the Abort are refused.
    fn drop(&mut self) {
        if self.finished || self.next == 0 {
            return;
        }
        if let Some(leader) = self.submitter.leaders.view().leaders.get(&self.id.shard()) {
            let frame = Frame::Abort(v1::Abort { id: Bytes::copy_from_slice(self.id.as_bytes()) });
            let request = v1::SubmitRequest { frame: Some(frame) };
            let _ = leader.link.frames.try_send(request);
        }
    }
}

/// Sends one chunk until it is durable. Resending is safe, because id and sequence number identify
/// it.
pub(super) async fn store(
    submitter: &Submitter,
    registration: &mut Registration<'_>,
    id: MessageId,
    chunk: v1::Chunk,
    deadline: Instant,
) -> Result<(), UploadError> {
    let mut views = submitter.leaders.subscribe();
    let mut backoff = Backoff::resend();
    let mut clean = true;
    let mut reason = "no leader".to_owned();
    while Instant::now() < deadline {
        let link: Option<Link> = views.borrow_and_update().leaders.get(&id.shard()).map(|l| l.link.clone());
        let Some(link) = link else {
            if chunk.seq == 0 && clean {
                return Err(UploadError::NotProposed(reason));
            }
            tokio::select! {
                _ = views.changed() => {}
                () = sleep_until(deadline) => {}
            }
            continue;
        };
        if !send(&link, Frame::Chunk(chunk.clone()), deadline).await {
            sleep_until((Instant::now() + backoff.pause()).min(deadline)).await;
            continue;
        }
        let answer = loop {
            tokio::select! {
                biased;
                Some(a) = registration.answers.recv() => {
                    if a.generation == link.generation || a.outcome.kind() == Kind::ChunkDurable {
                        break Some(a.outcome);
                    }
                }
                () = link.broken.cancelled() => break None,
                _ = views.changed() => {
                    let now = views.borrow().leaders.get(&id.shard()).map(|l| l.link.generation);
                    if now.is_some_and(|g| g != link.generation) { break None; }
                }
                () = sleep_until(deadline) => break None,
            }
        };
        let Some(answer) = answer else {
            clean = false;
            continue;
        };
        match answer.kind() {
            Kind::ChunkDurable | Kind::Durable => return Ok(()),
            Kind::Rejected => return Err(UploadError::Rejected(answer.detail)),
            Kind::Aborted => return Err(UploadError::Transient("aborted".into())),
            Kind::StorageFull => return Err(UploadError::StorageFull(link.node)),
            kind @ (Kind::NotLeader | Kind::Unavailable) => {
                let why = if answer.detail.is_empty() { kind.as_str_name().to_owned() } else { answer.detail };
                if chunk.seq == 0 && clean {
                    return Err(UploadError::NotProposed(why));
                }
                reason = why;
            }
            // The replies about keys do not apply to a chunk.
            Kind::Unknown | Kind::Unspecified | Kind::Repeated | Kind::KeyConflict | Kind::KeyUnused => {
                clean = false;
                reason = answer.detail;
            }
        }
        sleep_until((Instant::now() + backoff.pause()).min(deadline)).await;
    }
    Err(UploadError::Transient(reason))
}
