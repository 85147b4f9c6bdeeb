//! The leader's part in idempotency keys: it keeps them from being ignored during an upgrade, and
//! answers look-ups.
use super::{SubmitStreams, outcome};
use bytes::Bytes;
use sealane_types::MessageId;
use sealane_wire::{
    gates, message_id,
    v1::{self, command::Op, submit_outcome::Kind},
};
use std::sync::atomic::Ordering;

impl SubmitStreams {
    /// Returns why an enqueue has to wait for an upgrade, if its key or its submitter's
    /// `deduplicate` would have no effect. A key that is only best effort is removed instead.
    pub(super) fn admit_key(&self, relay: &str, e: &mut v1::Enqueue) -> Result<(), &'static str> {
        if !e.knows_deduplicate
            && let Some(entry) = &e.entry
            && self.policy.current().parsed.submitters().deduplicates(&entry.submitter)
        {
            if !self.has_reported_older_relay.swap(true, Ordering::Relaxed) {
                tracing::error!(
                    relay,
                    submitter = entry.submitter.as_str(),
                    "deferring the mail of a submitter with deduplicate: upgrade this relay"
                );
            }
            return Err("the submitter has deduplicate, which this relay does not know: upgrade it");
        }
        if e.idempotency_key.is_some() && MessageId::from_slice(&e.id).is_ok_and(|id| self.predates_keys(id)) {
            return without_key(e);
        }
        Ok(())
    }

    /// Finds the message that has a key.
    pub(super) async fn recall(&self, r: v1::Recall) -> v1::SubmitOutcome {
        match message_id("recall.id", &r.id) {
            Ok(id) if self.predates_keys(id) => outcome(r.id, Kind::KeyUnused, String::new()),
            Ok(id) => {
                let op = Op::Recall(v1::RecallOp { key: r.key });
                self.propose(id, op, Bytes::new()).await
            }
            Err(e) => outcome(r.id, Kind::Rejected, e.to_string()),
        }
    }

    /// Whether the shard of `id` is known to be below the cluster version for keys, and so has none.
    fn predates_keys(&self, id: MessageId) -> bool {
        let group = self.groups.group(id.shard().group());
        group.is_some_and(|group| group.is_known_below(gates::IDEMPOTENCY_KEYS))
    }
}

/// Handles the key of an enqueue to a shard that cannot store it. A key that is only best effort is
/// removed, and any other makes the message wait.
fn without_key(e: &mut v1::Enqueue) -> Result<(), &'static str> {
    e.idempotency_key.take_if(|key| key.best_effort);
    if e.idempotency_key.is_some() {
        return Err("idempotency keys need cluster version 8: upgrade all nodes");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_shard_takes_a_message_only_without_a_key_that_nobody_asked_for() {
        for best_effort in [true, false] {
            let key = v1::IdempotencyKey { best_effort, ..Default::default() };
            let mut enqueue = v1::Enqueue { idempotency_key: Some(Box::new(key)), ..Default::default() };
            assert_eq!(without_key(&mut enqueue).is_ok(), best_effort);
            assert_eq!(enqueue.idempotency_key.is_none(), best_effort);
        }
    }
}
