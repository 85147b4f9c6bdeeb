//! Parses the states that the admin API reports as text. Only the states on which a client bases a
//! decision have a variant. For display, commands pass the original text through.
use sealane_wire::v1;

/// The membership state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeState {
    /// The node's volume is lost, and the node waits for its replacement.
    Lost,
    /// The node has left the cluster permanently.
    Removed,
    /// Any other state, such as active, spare or leaving, or one from a newer version.
    Other,
}

impl NodeState {
    pub fn of(node: &v1::NodeInfo) -> Self {
        match node.state.as_str() {
            "lost" => Self::Lost,
            "removed" => Self::Removed,
            _ => Self::Other,
        }
    }

    /// Whether the node will never answer again.
    pub fn is_gone(self) -> bool {
        matches!(self, Self::Lost | Self::Removed)
    }
}

/// The delivery state of a queued message's recipient.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecipientState {
    Held,
    Deferred,
    /// The recipient was delivered, has failed or has expired.
    Finished,
    /// Any other state, such as due or leased, or one from a newer version.
    Other,
}

impl RecipientState {
    pub fn of(recipient: &v1::QueuedRecipient) -> Self {
        match recipient.state.as_str() {
            "held" => Self::Held,
            "deferred" => Self::Deferred,
            "delivered" | "failed" | "expired" => Self::Finished,
            _ => Self::Other,
        }
    }

    /// Whether the recipient has no final outcome yet.
    pub fn is_pending(self) -> bool {
        self != Self::Finished
    }
}
