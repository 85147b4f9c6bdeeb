//! The proof of durability that the server session requires before it replies 250 to a message.
use sealane_types::MessageId;

/// Proof that a message is fsynced on a majority of its shard's replicas. It is created only where
/// the queue's acknowledgement arrives, and the server session cannot reply 250 to a message
/// without it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Durable(MessageId);

impl Durable {
    /// Creates the proof. Call this only after the queue has acknowledged `id` as durable.
    pub fn acknowledged(id: MessageId) -> Self {
        Self(id)
    }
    /// Returns the id of the message.
    pub fn id(&self) -> MessageId {
        self.0
    }
}
