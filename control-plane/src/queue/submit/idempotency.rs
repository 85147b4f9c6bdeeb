//! The leader's part in idempotency keys: it keeps them from being ignored during an upgrade, and
//! answers look-ups.
use super::{SubmitStreams, outcome};
use bytes::Bytes;
use sealane_state::idempotency::MIN_CLUSTER_VERSION;
use sealane_types::MessageId;
use sealane_wire::{
    message_id,
    v1::{self, command::Op, submit_outcome::Kind},
};
use std::sync::atomic::Ordering;

impl SubmitStreams {
    /// Returns why an enqueue has to wait for an upgrade, if its key or its submitter's
    /// `deduplicate` would have no effect. A key that is only best effort is removed instead.
    pub(super) fn admit_key(&self, relay: &str, e: &mut v1::Enqueue) -> Result<(), &'static str> {
        if !e.knows_deduplicate
            && let Some(entry) = &e.entry
            && self.policy.current().parsed.deduplicates(&entry.submitter)
        {
            if !self.has_reported_older_relay.swap(true, Ordering::Relaxed) {
                tracing::error!(
                    relay,
                    submitter = entry.submitter.as_str(),
                    "deferring the mail of a submitter with deduplicate: upgrade this relay"
                );
            }
            return Err(
                "the submitter has deduplicate, which this relay does not know: upgrade it",
            );
        }
        let Some(key) = &e.idempotency_key else {
            return Ok(());
        };
        if !MessageId::from_slice(&e.id).is_ok_and(|id| self.predates_keys(id)) {
            return Ok(());
        }
        if !key.best_effort {
            return Err("idempotency keys need cluster version 8: upgrade all nodes");
        }
        e.idempotency_key = None;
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

    /// Whether the shard of `id` is known to be below the cluster version for keys, and so has
    /// none. Only its leader can tell, because a follower may not have applied all entries.
    fn predates_keys(&self, id: MessageId) -> bool {
        let Some(group) = self.groups.group(id.shard().group()) else {
            return false;
        };
        let is_below = || {
            let version = group.recorded_version();
            version.is_ok_and(|version| version < MIN_CLUSTER_VERSION)
        };
        // The first reading spares most mail the look at the leadership. Only the second one is
        // certain to include the entries of earlier leaders.
        is_below() && group.leading().is_some() && is_below()
    }
}
