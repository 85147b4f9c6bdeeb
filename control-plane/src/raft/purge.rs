//! Purges a group's log as far as [`super::retention`] allows.
use super::groups::Group;
use openraft::async_runtime::WatchReceiver;
use std::collections::BTreeMap;

/// Minimum number of entries worth a purge, unless they are large or the volume is full.
const PURGE_AT_LEAST: u64 = 32;

impl Group {
    /// Lets [`Self::compact`] purge the entries up to `index`, however few they are. A member that
    /// lacks them and does not catch up gets a snapshot.
    pub(crate) fn expire(&self, index: u64) {
        self.inner.retention.expire(index);
    }

    /// Purges the applied entries that every member has, and those beyond the limits kept for
    /// lagging members. If the volume is `full`, it also purges entries that a member would need
    /// after a snapshot. This is cheap, because a snapshot here is only a log position.
    ///
    /// Purging early pays off: a body that is deleted while it is only in the WAL is never written
    /// again.
    pub async fn compact(&self, full: bool, now: tokio::time::Instant) {
        let v = self.view();
        let retention = &self.inner.retention;
        // A member that has acknowledged nothing to this leader may need the whole log.
        let others: BTreeMap<u64, u64> = v
            .replicas
            .iter()
            .map(|r| r.node_id)
            .filter(|n| *n != self.node_id)
            .map(|n| (n, v.matched.get(&n).copied().unwrap_or(0)))
            .collect();
        if !v.replicas.is_empty() {
            retention.settle(others.values().copied().min().unwrap_or(v.applied));
        }
        let by_count = v.applied.saturating_sub(self.keep_entries);
        let by_size = self.inner.store.oldest_within(self.keep_bytes);
        let beyond = by_count.max(by_size).max(retention.expired());
        retention.exceed(beyond.min(v.applied));
        for member in retention.leave_behind(&others, v.applied, now) {
            tracing::info!(
                group = %self.id(),
                member,
                "a member does not catch up: the log is kept for it only within the limits"
            );
        }
        let limit = retention.limit(&others);
        let needed = if full { u64::MAX } else { limit };
        let old = retention.settled().max(beyond);
        let upto = old.min(v.applied).min(needed);
        let urgent = full || v.purged < retention.expired() || self.inner.store.is_long(v.purged, upto);
        let worth = if urgent { 1 } else { PURGE_AT_LEAST };
        if upto.saturating_sub(v.purged) < worth {
            return;
        }
        let raft = self.inner.raft();
        // openraft purges only up to its last snapshot, and builds the next one in the background.
        // The next call purges the rest.
        let snapshot = raft.metrics().borrow_watched().snapshot;
        let purgeable = upto.min(snapshot.map_or(0, |at| at.index));
        let trigger = raft.trigger();
        let asked = async {
            trigger.snapshot().await?;
            trigger.purge_log(upto).await
        };
        match asked.await {
            Ok(()) => retention.note_purge(purgeable),
            Err(e) => tracing::warn!(group = %self.id(), error = %e, "log not compacted"),
        }
    }
}
