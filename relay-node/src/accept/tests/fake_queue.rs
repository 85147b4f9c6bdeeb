//! A fake control plane, which records submissions in memory and answers them with a fixed verdict.
use sealane_types::MessageId;
use sealane_wire::v1::{
    self, queue_server::Queue, submit_outcome::Kind, submit_reply::Frame as Reply, submit_request::Frame,
};
use std::{
    ops::RangeInclusive,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};
use tokio::sync::{mpsc, watch};
use tokio_stream::{Stream, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming};

/// The messages that were acknowledged as durable, with their reassembled bodies.
pub(crate) type StoredMessage = Arc<Mutex<Vec<(v1::Enqueue, Vec<u8>)>>>;

/// A fake control-plane node that leads some shards, and records the messages that it receives.
pub(crate) struct FakeQueue {
    pub(crate) kept: StoredMessage,
    /// The answer to every submission. With `Unknown`, no outcome is ever determined.
    pub(crate) verdict: Kind,
    pub(crate) node: u64,
    pub(crate) leads: RangeInclusive<u32>,
    /// Whether the node advertises that its disk is full.
    pub(crate) full: watch::Receiver<bool>,
    /// The number of withdrawals (aborts) received, shared by all nodes.
    pub(crate) aborts: Arc<AtomicUsize>,
}

/// Returns the answer if a stored message has `key`, and sets `first_id` to that message's id.
fn look_up(kept: &StoredMessage, key: Option<&v1::IdempotencyKey>, first_id: &mut bytes::Bytes) -> Option<Kind> {
    let key = key?;
    let kept = kept.lock().unwrap();
    let (id, stored) = kept.iter().find_map(|(e, _)| {
        let stored = e.idempotency_key.as_deref()?;
        (stored.digest == key.digest).then_some((&e.id, stored))
    })?;
    first_id.clone_from(id);
    Some(if stored.fingerprint == key.fingerprint { Kind::Repeated } else { Kind::KeyConflict })
}

type Out<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl Queue for FakeQueue {
    type SubmitStream = Out<v1::SubmitReply>;
    type DeliverStream = Out<v1::DeliverEvent>;
    type FetchBodyStream = Out<v1::BodyPiece>;

    async fn submit(&self, r: Request<Streaming<v1::SubmitRequest>>) -> Result<Response<Self::SubmitStream>, Status> {
        let mut frames = r.into_inner();
        let kept = self.kept.clone();
        let verdict = self.verdict;
        let aborts = self.aborts.clone();
        // A submission for a shard that another node leads must not be acknowledged here.
        let ours = self.leads.clone();
        let (tx, rx) = mpsc::channel(64);
        let reply = |frame| Ok(v1::SubmitReply { frame: Some(frame) });
        tx.send(reply(Reply::Hello(v1::ServerHello {
            node_id: self.node,
            takes_last_chunks: true,
            takes_idempotency_keys: true,
            shards: 8,
            ..Default::default()
        })))
        .await
        .unwrap();
        let leads = self.leads.clone();
        let mut disk = self.full.clone();
        let claimed = tx.clone();
        tokio::spawn(async move {
            loop {
                let full = *disk.borrow_and_update();
                let claim = |shard| v1::LeaderClaim {
                    shard,
                    term: 1,
                    full,
                    // The other shards are like those of an older cluster version.
                    takes_checksum: shard % 2 == 0,
                };
                let claims = leads.clone().map(claim).collect();
                let leading = reply(Reply::Leading(v1::Leading { claims }));
                if claimed.send(leading).await.is_err() || disk.changed().await.is_err() {
                    return;
                }
            }
        });
        tokio::spawn(async move {
            let mut pieces: Vec<(bytes::Bytes, u32, bytes::Bytes)> = Vec::new();
            while let Ok(Some(v1::SubmitRequest { frame: Some(frame) })) = frames.message().await {
                let mut first_id = bytes::Bytes::new();
                let (id, seq, kind) = match frame {
                    Frame::Hello(_) => continue,
                    Frame::Recall(r) => {
                        let found = look_up(&kept, r.key.as_ref(), &mut first_id);
                        (r.id, 0, found.unwrap_or(Kind::KeyUnused))
                    }
                    Frame::Abort(a) => {
                        aborts.fetch_add(1, Ordering::Relaxed);
                        let kind = match verdict {
                            Kind::Unknown => verdict,
                            _ => Kind::Aborted,
                        };
                        (a.id, 0, kind)
                    }
                    Frame::Chunk(c) => {
                        pieces.push((c.id.clone(), c.seq, c.data));
                        let kind = match verdict {
                            Kind::StorageFull => verdict,
                            _ => Kind::ChunkDurable,
                        };
                        (c.id, c.seq, kind)
                    }
                    Frame::Enqueue(e) => {
                        let id = e.id.clone();
                        let shard = MessageId::from_slice(&id).unwrap().shard();
                        assert!(ours.contains(&shard.get()));
                        let mut body = e.body.to_vec();
                        let mut own: Vec<_> = pieces.iter().filter(|(i, ..)| *i == id).cloned().collect();
                        own.sort_by_key(|(_, seq, _)| *seq);
                        assert_eq!(own.len() + e.last_chunks.len(), e.chunks as usize);
                        own.iter().for_each(|(_, _, data)| body.extend_from_slice(data));
                        body.extend(e.last_chunks.concat());
                        let check = sealane_wire::BodyCheck::of(&body);
                        assert_eq!(e.crc32c, check.crc32c);
                        assert!(e.sha256 == check.sha256 || (e.sha256.is_empty() && shard.get().is_multiple_of(2)));
                        assert_eq!(body.len() as u64, e.size);
                        let found = look_up(&kept, e.idempotency_key.as_deref(), &mut first_id);
                        let verdict = found.unwrap_or(verdict);
                        if verdict == Kind::Durable {
                            kept.lock().unwrap().push((e, body));
                        }
                        (id, 0, verdict)
                    }
                };
                let outcome = v1::SubmitOutcome { id, kind: kind.into(), seq, first_id, ..Default::default() };
                if tx.send(reply(Reply::Outcome(outcome))).await.is_err() {
                    return;
                }
            }
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(rx))))
    }
    async fn deliver(
        &self,
        _: Request<Streaming<v1::DeliverRequest>>,
    ) -> Result<Response<Self::DeliverStream>, Status> {
        Err(Status::unimplemented("not here"))
    }
    async fn fetch_body(&self, _: Request<v1::FetchBodyRequest>) -> Result<Response<Self::FetchBodyStream>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn deal_shares(&self, _: Request<v1::ShareRequest>) -> Result<Response<v1::ShareReply>, Status> {
        Err(Status::unimplemented("not here"))
    }
}
