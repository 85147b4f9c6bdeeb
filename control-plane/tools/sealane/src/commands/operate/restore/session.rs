//! The stream that restores one shard.
use crate::connect::leaders::AttemptError;
use sealane_cluster_admin::NodeChannel;
use sealane_wire::v1::{self, backup_client::BackupClient, restore_frame::Frame, restore_reply::Frame as Reply};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Timeout for each reply from a shard's leader.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of unacknowledged frames per shard.
const MAX_UNACKNOWLEDGED_FRAMES: usize = 8;

/// A restore stream to the leader of one shard.
pub(super) struct Session {
    frames: mpsc::Sender<v1::RestoreFrame>,
    replies: Streaming<v1::RestoreReply>,
    /// Number of frames that were sent but not yet acknowledged.
    unacknowledged: usize,
    /// The shard's restore progress, as last reported.
    pub(super) record: v1::RestoreRecord,
}

impl Session {
    /// Opens the stream, which begins the shard's restore or finds it begun.
    pub(super) async fn open(channel: NodeChannel, hello: v1::RestoreHello) -> Result<Self, AttemptError> {
        let (frames, rx) = mpsc::channel(1);
        let hello = Frame::Hello(hello);
        let first = v1::RestoreFrame { frame: Some(hello) };
        frames.try_send(first).map_err(anyhow::Error::from)?;
        let mut client = BackupClient::new(channel);
        let call = client.restore_shard(ReceiverStream::new(rx));
        let replies = tokio::time::timeout(RESPONSE_TIMEOUT, call)
            .await
            .map_err(|_| AttemptError::retry("no answer"))??
            .into_inner();
        let mut session = Self { frames, replies, unacknowledged: 1, record: v1::RestoreRecord::default() };
        session.reply().await?;
        Ok(session)
    }

    /// Waits for the next reply, and updates `record` if the reply has one.
    async fn reply(&mut self) -> Result<(), AttemptError> {
        let next = tokio::time::timeout(RESPONSE_TIMEOUT, self.replies.message()).await;
        match next.map_err(|_| AttemptError::retry("no answer"))??.and_then(|r| r.frame) {
            Some(Reply::Record(record)) => self.record = record,
            Some(Reply::Chunk(_)) => {}
            Some(Reply::Elsewhere(e)) => return Err(AttemptError::redirect(e)),
            None => return Err(AttemptError::retry("the stream ended early")),
        }
        self.unacknowledged = self.unacknowledged.saturating_sub(1);
        Ok(())
    }

    pub(super) async fn send(&mut self, frame: Frame) -> Result<(), AttemptError> {
        while self.unacknowledged >= MAX_UNACKNOWLEDGED_FRAMES {
            self.reply().await?;
        }
        let frame = v1::RestoreFrame { frame: Some(frame) };
        if self.frames.send(frame).await.is_err() {
            // The stream has closed. Drain the replies to get the error that explains why.
            loop {
                self.reply().await?;
            }
        }
        self.unacknowledged += 1;
        Ok(())
    }

    pub(super) async fn wait_for_acknowledgements(&mut self) -> Result<(), AttemptError> {
        while self.unacknowledged > 0 {
            self.reply().await?;
        }
        Ok(())
    }
}
