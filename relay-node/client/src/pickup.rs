//! Access to the links and codes of pick-up, and to the messages that wait for it.
use crate::{
    any_node::AnyNode,
    members::{Members, NodeChannel},
};
use sealane_types::MessageId;
use sealane_wire::v1::{self, pickup_client::PickupClient as Calls, pickup_content::Frame};
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Response, Status, Streaming};

/// How long a call is repeated while no leader answers. It outlasts an election.
const RETRY_FOR: Duration = Duration::from_secs(15);
/// Timeout for reading a whole message.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of a frame of content, in bytes.
const MAX_FRAME_BYTES: usize = 8 << 20;

/// Why a call of the `Pickup` service failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PickupError {
    /// A control-plane node is of a version without pick-up.
    #[error("not all control-plane nodes support pick-up: upgrade them")]
    Unsupported,
    /// The message has left the queue, or is held.
    #[error("the message is not available")]
    Gone,
    /// No leader answered. A step may have been taken nevertheless.
    #[error("{0}")]
    Unavailable(String),
}

/// A client for the `Pickup` service. It finds the leaders, and waits for an election.
#[derive(Debug, Clone)]
pub struct PickupClient {
    /// Remembers the leader of group 0.
    steps: AnyNode,
    /// Has connections of its own, so that large messages do not delay steps.
    contents: AnyNode,
}

impl PickupClient {
    /// Creates a client that connects on first use.
    pub fn new(members: Members) -> Self {
        Self { steps: AnyNode::new(members.clone()), contents: AnyNode::new(members) }
    }

    /// Takes one step.
    ///
    /// # Cancel safety
    /// A dropped call leaves it unknown whether the step was taken.
    pub async fn advance(&self, op: &v1::PickupOp) -> Result<v1::PickupReply, PickupError> {
        let call = |channel: NodeChannel| async move { Calls::new(channel).advance(op.clone()).await };
        self.steps.ask_leader(RETRY_FOR, is_final, call).await.map_err(failure)
    }

    /// Returns the size in bytes of the message that waits for this recipient.
    pub async fn size(&self, id: MessageId, recipient: u32) -> Result<u64, PickupError> {
        Ok(self.open(id, recipient, true).await?.0)
    }

    /// Returns the message that waits for this recipient. The caller must have memory for its
    /// [`size`](Self::size).
    pub async fn read(&self, id: MessageId, recipient: u32) -> Result<Vec<u8>, PickupError> {
        let (size, mut frames) = self.open(id, recipient, false).await?;
        let size = usize::try_from(size).unwrap_or_default();
        let reading = async {
            let mut content = Vec::with_capacity(size);
            while let Some(next) = frames.message().await.map_err(failure)? {
                if let Some(Frame::Piece(piece)) = next.frame {
                    content.extend_from_slice(&piece.data);
                }
            }
            Ok::<_, PickupError>(content)
        };
        let incomplete = || PickupError::Unavailable("the content came in part".to_owned());
        let content = timeout(READ_TIMEOUT, reading).await;
        let content = content.map_err(|_| incomplete())??;
        if content.len() == size { Ok(content) } else { Err(incomplete()) }
    }

    /// Returns the size of a message, and the stream of its pieces.
    async fn open(
        &self,
        id: MessageId,
        recipient: u32,
        size_only: bool,
    ) -> Result<(u64, Streaming<v1::PickupContent>), PickupError> {
        let call = |channel: NodeChannel| async move {
            let request = v1::PickupContentRequest { message: id.as_bytes().to_vec().into(), recipient, size_only };
            let mut calls = Calls::new(channel).max_decoding_message_size(MAX_FRAME_BYTES);
            let mut frames = calls.read_content(request).await?.into_inner();
            match frames.message().await?.and_then(|first| first.frame) {
                Some(Frame::Size(size)) => Ok(Response::new((size, frames))),
                _ => Err(Status::internal("the content begins without its size")),
            }
        };
        self.contents.ask_leader(RETRY_FOR, is_final, call).await.map_err(failure)
    }
}

fn failure(status: Status) -> PickupError {
    match status.code() {
        Code::Unimplemented | Code::FailedPrecondition => PickupError::Unsupported,
        // A node of an older version refuses a method that its access table lacks.
        Code::PermissionDenied => PickupError::Unsupported,
        Code::NotFound => PickupError::Gone,
        _ => PickupError::Unavailable(status.message().to_owned()),
    }
}

/// Returns whether no other node would answer differently.
fn is_final(status: &Status) -> bool {
    !matches!(failure(status.clone()), PickupError::Unavailable(_))
}
