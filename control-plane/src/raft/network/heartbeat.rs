//! Heartbeats to one peer share a stream. openraft asks for a new one each time, and opening a
//! stream costs several times as much as the heartbeat.
use super::{Network, append_request, rpc_error, status_error};
use crate::raft::types::TypeConfig;
use openraft::{
    errors::RPCError,
    raft::{AppendEntriesRequest, StreamAppendResult},
};
use sealane_wire::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// An append stream that owes no answer.
#[derive(Debug)]
pub(super) struct Heartbeats {
    requests: mpsc::Sender<v1::AppendRequest>,
    replies: tonic::Streaming<v1::AppendReply>,
}

impl Network {
    /// # Cancel safety
    /// The stream ends with a cancelled call, so a late answer never counts for the next heartbeat.
    pub(super) async fn heartbeat(
        &mut self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let request = append_request(&self.to, request);
        let mut stream = match self.heartbeats.take() {
            Some(open) if open.requests.try_send(request.clone()).is_ok() => open,
            _ => {
                // The peer takes the call only when it has the first request.
                let (requests, queued) = mpsc::channel(1);
                requests.try_send(request).map_err(rpc_error)?;
                let replies = self.open(ReceiverStream::new(queued)).await?;
                Heartbeats { requests, replies }
            }
        };
        let reply = stream.replies.message().await.map_err(status_error)?;
        let result = self.answered(reply.ok_or_else(|| rpc_error("the peer ended the stream"))?)?;
        // The peer ends the stream after any other answer.
        self.heartbeats = result.is_ok().then_some(stream);
        Ok(result)
    }
}
