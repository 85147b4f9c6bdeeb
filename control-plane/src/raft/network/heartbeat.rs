//! Sends all heartbeats to one peer over a single stream. openraft would open a new stream for
//! each, which costs several times as much as the heartbeat itself.
use super::{ANSWER_DEADLINE, AppendOutcome, Network, append_request, rpc_error, status_error};
use crate::raft::types::TypeConfig;
use openraft::raft::AppendEntriesRequest;
use sealane_wire::v1;
use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;

/// An open append stream with no outstanding request, kept for the next heartbeat.
#[derive(Debug)]
pub(super) struct Heartbeats {
    requests: mpsc::Sender<v1::AppendRequest>,
    replies: tonic::Streaming<v1::AppendReply>,
}

impl Network {
    /// Sends one heartbeat, reusing the open stream if there is one.
    ///
    /// # Cancel safety
    /// Cancelling the call drops the stream, so a late reply never counts for the next heartbeat.
    pub(super) async fn heartbeat(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> AppendOutcome {
        let request = append_request(&self.to, &self.sync, request);
        let mut stream = match self.heartbeats.take() {
            Some(open) if open.requests.try_send(request.clone()).is_ok() => open,
            _ => {
                // Queue the request first, because the peer accepts the call only after it has read
                // one.
                let (requests, queued) = mpsc::channel(1);
                requests.try_send(request).map_err(rpc_error)?;
                let replies = self.open(ReceiverStream::new(queued), sleep(ANSWER_DEADLINE)).await?;
                Heartbeats { requests, replies }
            }
        };
        let reply = stream.replies.message().await.map_err(status_error)?;
        let result = self.answered(reply.ok_or_else(|| rpc_error("the peer ended the stream"))?)?;
        // Keep the stream only after a success, because the peer closes it after any other reply.
        self.heartbeats = result.is_ok().then_some(stream);
        Ok(result)
    }
}
