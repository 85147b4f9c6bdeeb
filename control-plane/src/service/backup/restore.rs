//! The restore stream of one shard. Each frame becomes an entry of the shard's log, and is answered
//! once that is synced on a majority and applied.
//!
//! Frames are committed one at a time, so the state machine's check of their order cannot race.
//! HTTP/2 flow control bounds the frames that are waiting.
use super::{BackupRpc, elsewhere, other_leader};
use crate::{
    raft::{Group, Groups, ProposeError, UnexpectedAnswer},
    service::refusal,
};
use bytes::Bytes;
use sealane_runtime::clock::Clock;
use sealane_state_machine::backup::restore::{caveats, is_unfinished};
use sealane_types::{CHUNK_SIZE, ShardId};
use sealane_wire::{
    FieldError, UNFINISHED_RESTORE_ADVICE, message_id,
    v1::{
        self, command::Op, command_reply::Result as Answer, restore_frame::Frame, restore_op::Step as Do,
        restore_reply::Frame as Reply,
    },
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{sync::mpsc, time::timeout};
use tonic::{Status, Streaming};

/// Timeout for receiving the next frame.
const FRAME_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for committing one entry. After it the outcome is unknown, and the client sends the
/// frame again.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(25);
/// Capacity of the reply channel. The restore waits when it is full.
const REPLIES: usize = 32;
/// Maximum number of deduplication records (fates) in one frame.
const MAX_DEDUPE_RECORDS: usize = 10_000;

type Replies = mpsc::Sender<Result<v1::RestoreReply, Status>>;

/// Refuses a call during a restore, with the `harm` that it would do. `meta` is group 0.
pub(crate) fn check_finished(meta: &Group, harm: &str) -> Result<(), Status> {
    if meta.read(is_unfinished)? {
        let why = format!("a restore has not finished, so {harm}: {UNFINISHED_RESTORE_ADVICE}");
        return Err(Status::failed_precondition(why));
    }
    Ok(())
}

/// Reads the hello frame, and spawns the task that restores the shard. Returns the channel of its
/// replies.
pub(crate) async fn serve(
    service: &BackupRpc,
    mut frames: Streaming<v1::RestoreFrame>,
) -> Result<mpsc::Receiver<Result<v1::RestoreReply, Status>>, Status> {
    let Some(Frame::Hello(hello)) = next(&mut frames).await? else {
        return Err(Status::invalid_argument("frame: the first must be a hello"));
    };
    let shard = ShardId::new(hello.shard).ok_or_else(|| Status::invalid_argument("hello.shard: needs 1 to 255"))?;
    let open = hello.open.ok_or_else(|| Status::invalid_argument("hello.open: missing"))?;
    let (tx, rx) = mpsc::channel(REPLIES);
    let Some(group) = service.local(shard.get())? else {
        let _ = send_reply(&tx, Reply::Elsewhere(elsewhere(None, None))).await;
        return Ok(rx);
    };
    let inherited = service.groups.meta().read(|meta| caveats(meta, &[]))?;
    adopt_gaps(service.groups.clock(), inherited.clock_jumps);
    let restore =
        Restore { groups: service.groups.clone(), group, backup: hello.backup, closing: service.closing.clone() };
    tokio::spawn(async move {
        if let Err(status) = restore.run(open, frames, &tx).await {
            let _ = tx.send(Err(status)).await;
        }
    });
    Ok(rx)
}

/// Makes `clock` skip the periods that the backed-up cluster skipped, because the stored times of
/// expiry do not include them. The node saves them, and the others learn them from it.
fn adopt_gaps(clock: &Clock, gaps: Vec<v1::ClockJump>) {
    let own = clock.state();
    clock.follow_peer(&v1::ClockState { gaps, ..own });
}

async fn next(frames: &mut Streaming<v1::RestoreFrame>) -> Result<Option<Frame>, Status> {
    let frame =
        timeout(FRAME_TIMEOUT, frames.message()).await.map_err(|_| Status::deadline_exceeded("no frame came"))??;
    Ok(frame.and_then(|f| f.frame))
}

/// Sends a reply. Returns `false` if the client has disconnected.
async fn send_reply(tx: &Replies, reply: Reply) -> bool {
    tx.send(Ok(v1::RestoreReply { frame: Some(reply) })).await.is_ok()
}

/// Validates the addresses of a restored message, because the state machine stores them unchecked.
/// A missing envelope is left for the state machine to refuse.
fn validate(message: &v1::RestoredMessage) -> Result<(), FieldError> {
    let record = message.record.as_ref();
    let envelope = record.and_then(|r| r.envelope.as_ref());
    envelope.map_or(Ok(()), v1::Envelope::validate)
}

struct Restore {
    groups: Arc<Groups>,
    group: Group,
    backup: Bytes,
    closing: Arc<AtomicBool>,
}

impl Restore {
    async fn run(
        &self,
        open: v1::RestoreOpen,
        mut frames: Streaming<v1::RestoreFrame>,
        tx: &Replies,
    ) -> Result<(), Status> {
        let mut entry = Some((self.step(Do::Open(open)), Bytes::new()));
        while let Some((op, body)) = entry.take() {
            let reply = self.commit(op, body).await?;
            let ended = matches!(reply, Reply::Elsewhere(_));
            if !send_reply(tx, reply).await || ended {
                return Ok(());
            }
            entry = next(&mut frames).await?.map(|f| self.entry(f)).transpose()?;
        }
        Ok(())
    }

    fn step(&self, step: Do) -> Op {
        Op::Restore(v1::RestoreOp { backup: self.backup.clone(), step: Some(step) })
    }

    /// Validates a frame, and converts it into a command and its body.
    fn entry(&self, frame: Frame) -> Result<(Op, Bytes), Status> {
        let too_large = |field: &str| Status::invalid_argument(format!("{field}: needs at most {CHUNK_SIZE} bytes"));
        Ok(match frame {
            Frame::Hello(_) => return Err(Status::invalid_argument("frame: a second hello")),
            Frame::Chunk(c) => {
                message_id("chunk.id", &c.id).map_err(|e| Status::invalid_argument(e.to_string()))?;
                let length = u32::try_from(c.data.len()).unwrap_or(u32::MAX);
                if c.data.len() > CHUNK_SIZE {
                    return Err(too_large("chunk.data"));
                }
                let op = v1::BodyChunkOp { id: c.id, seq: c.seq, length };
                (Op::Chunk(op), c.data)
            }
            Frame::Message(m) => {
                if m.body.len() > CHUNK_SIZE {
                    return Err(too_large("message.body"));
                }
                let message = m.message.ok_or_else(|| Status::invalid_argument("message.message: missing"))?;
                validate(&message).map_err(|e| Status::invalid_argument(e.to_string()))?;
                (self.step(Do::Message(message)), m.body)
            }
            Frame::Fates(f) => {
                let keys = f.keys.len() + f.moved_keys.len();
                if f.aborted.len() + f.finished.len() + keys > MAX_DEDUPE_RECORDS {
                    return Err(Status::invalid_argument(format!("fates: at most {MAX_DEDUPE_RECORDS}")));
                }
                (self.step(Do::Fates(f)), Bytes::new())
            }
            Frame::Rows(rows) => (self.step(Do::Rows(rows)), Bytes::new()),
            Frame::Close(c) => (self.step(Do::Close(c)), Bytes::new()),
        })
    }

    async fn commit(&self, op: Op, body: Bytes) -> Result<Reply, Status> {
        if self.closing.load(Ordering::Relaxed) {
            return Err(Status::unavailable("shutting down"));
        }
        let redirect = |leader| Ok(Reply::Elsewhere(elsewhere(Some(&self.group), leader)));
        if self.group.leading().is_none() {
            return redirect(other_leader(&self.groups, &self.group));
        }
        if self.groups.is_out_of_space(&self.group) {
            return Err(Status::resource_exhausted("the volume is nearly full"));
        }
        match timeout(COMMIT_TIMEOUT, self.group.propose(op, body)).await {
            Ok(Ok(committed)) => match committed.answer_or(refusal::failed_precondition)? {
                Answer::Restore(record) => Ok(Reply::Record(*record)),
                // `Aborted` means that the message's relay aborted it in this cluster. The chunk is
                // stored all the same, and the message decides later whether the abort stands.
                Answer::Chunk(_) | Answer::Aborted(_) => Ok(Reply::Chunk(v1::ChunkStored {})),
                _ => Err(UnexpectedAnswer.into()),
            },
            Ok(Err(ProposeError::NotLeader { leader })) => redirect(leader),
            Ok(Err(e @ ProposeError::TooLong(..))) => Err(Status::invalid_argument(e.to_string())),
            Ok(Err(e @ ProposeError::Older(..))) => Err(Status::failed_precondition(e.to_string())),
            Ok(Err(e)) => Err(Status::unavailable(e.to_string())),
            Err(_) => Err(Status::unavailable("no commit within the deadline")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_past_gaps_of_a_backup_add_to_no_age() {
        let clock = Clock::guarded(Duration::ZERO, None);
        let jump = |from_ms, to_ms| v1::ClockJump { noticed_ms: from_ms, from_ms, to_ms };
        adopt_gaps(&clock, vec![jump(100, 1000), jump(1001, u64::MAX)]);
        assert_eq!(clock.gaps().after(95, 10), 1005);
    }

    #[test]
    fn what_is_restored_has_addresses_that_would_be_taken_today() {
        let to = |mailbox: &str| v1::RestoredMessage {
            record: Some(v1::MessageRecord {
                envelope: Some(v1::Envelope {
                    recipients: vec![v1::Recipient {
                        mailbox: mailbox.into(),
                        orcpt: String::new(),
                        ..Default::default()
                    }],
                    ..v1::Envelope::default()
                }),
                ..v1::MessageRecord::default()
            }),
            ..v1::RestoredMessage::default()
        };
        assert_eq!(validate(&to("a@b.example")), Ok(()));
        let refused = validate(&to("a b@c.example")).map_err(|e| e.field);
        assert_eq!(refused, Err("envelope.recipients.mailbox"));
    }
}
