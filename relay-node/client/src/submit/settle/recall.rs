//! Looks up an idempotency key without submitting a message.
use super::{Settlement, Wake, send};
use crate::submit::Submitter;
use bytes::Bytes;
use sealane_types::MessageId;
use sealane_wire::v1::{self, submit_outcome::Kind, submit_request::Frame};
use tokio::time::Instant;

/// What the home shard knows about an idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyStatus {
    /// No message has the key.
    Unused,
    /// This message was accepted with the key and the same fingerprint. It is durable, and can no
    /// longer be withdrawn.
    Accepted(MessageId),
    /// A message with another fingerprint has the key.
    Conflict,
}

/// Asks the leader of the shard of `id` until it answers. `id` is new, and only identifies the
/// reply.
pub(in crate::submit) async fn recall(
    submitter: &Submitter,
    id: MessageId,
    key: &v1::IdempotencyKey,
    deadline: Instant,
) -> Option<KeyStatus> {
    let mut settlement = Settlement::new(submitter, id, 0);
    while Instant::now() < deadline {
        let Some(link) = settlement.leader() else {
            settlement.wait_for_view(deadline).await;
            continue;
        };
        // A shard stores keys only once all its members understand them.
        if !link.takes_idempotency_keys {
            return Some(KeyStatus::Unused);
        }
        let frame = Frame::Recall(v1::Recall { id: Bytes::copy_from_slice(id.as_bytes()), key: Some(key.clone()) });
        if send(&link, frame, deadline).await {
            match settlement.answer(&link, deadline, false).await {
                Wake::Reply(Kind::KeyUnused, _) => return Some(KeyStatus::Unused),
                Wake::Reply(Kind::KeyConflict, _) => return Some(KeyStatus::Conflict),
                Wake::Reply(Kind::Repeated, outcome) => {
                    let first = MessageId::from_slice(&outcome.first_id);
                    return first.ok().map(KeyStatus::Accepted);
                }
                Wake::Reply(..) | Wake::Elsewhere | Wake::Deadline => {}
            }
        }
        settlement.pause(deadline).await;
    }
    None
}
