//! Chooses the shard for a message. A message id names its shard, so changing the shard changes the
//! id.
use sealane_client::SubmitClient;
use sealane_types::{MessageId, NodeId, ShardId};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, sleep};

/// The time before the deadline that is reserved for finding out whether a submission was
/// committed, or withdrawing it. No new submission starts within it.
pub(super) const SETTLE_TIMEOUT: Duration = Duration::from_secs(6);
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// Returns a new id on a shard that has a leader. If none has one, it uses shard 1, and the id is
/// replaced at submission if another shard gets a leader.
pub(super) fn choose_id(submit: &SubmitClient) -> MessageId {
    let shard = submit.choose_shard().or_else(|| ShardId::new(1)).expect("1 is a shard number");
    submit.new_id(shard)
}

/// The search for a shard that accepts one message. It continues only while the message has
/// certainly not been proposed to any shard.
#[derive(Debug)]
pub(super) struct ShardSearch {
    /// The time after which no further shard is tried.
    until: Instant,
    pause: Duration,
    /// Nodes that had no space for the message.
    full: BTreeSet<NodeId>,
    /// The home shard of the message's idempotency key. If there is one, no other shard is tried.
    home: Option<ShardId>,
}

impl ShardSearch {
    /// Starts a search for a message whose outcome must be known by `deadline`.
    pub(super) fn new(deadline: Instant, home: Option<ShardId>) -> Self {
        Self {
            until: deadline.checked_sub(SETTLE_TIMEOUT).unwrap_or(deadline),
            pause: FIRST_PAUSE,
            full: BTreeSet::new(),
            home,
        }
    }

    /// Backs off after the shard of `id` had no leader, and returns an id on a shard that has one.
    /// A message with a home shard gets a new id there. Returns `None` if time has run out.
    pub(super) async fn after_no_leader(&mut self, submit: &SubmitClient, id: MessageId) -> Option<MessageId> {
        sleep(self.pause).await;
        self.pause = (self.pause * 2).min(MAX_PAUSE);
        if Instant::now() >= self.until {
            return None;
        }
        if let Some(home) = self.home {
            return Some(submit.new_id(home));
        }
        let shard = submit.led_shard(self.until).await?;
        tracing::debug!(from = %id, shard = %shard, "the shard has no leader: trying another one");
        Some(submit.new_id(shard))
    }

    /// Returns an id on another shard after `node` reported a full disk. Returns `None` if all
    /// leaders are full, if the message has a home shard, or if time has run out.
    pub(super) fn after_no_space(&mut self, submit: &SubmitClient, id: MessageId, node: NodeId) -> Option<MessageId> {
        self.full.insert(node);
        if self.home.is_some() || Instant::now() >= self.until {
            return None;
        }
        let shard = submit.shard_excluding(&self.full)?;
        tracing::debug!(from = %id, %node, shard = %shard, "the node has no disk space: trying another shard");
        Some(submit.new_id(shard))
    }
}
