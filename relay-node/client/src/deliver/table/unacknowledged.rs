//! Tracks delivery results that are not yet acknowledged. If the relay loses its connection to the
//! control plane before they are, those messages are delivered twice.
use super::{HeldLease, Key, LeaseTable, Tables};

impl HeldLease {
    pub(super) fn is_unacknowledged(&self) -> bool {
        self.sent.is_some() || !self.queued.is_empty()
    }
}

impl LeaseTable {
    pub(in crate::deliver) fn unacknowledged(&self) -> usize {
        let tables = self.lock();
        tables.held.values().filter(|h| h.is_unacknowledged()).count()
    }

    pub(in crate::deliver) async fn settled(&self) {
        self.until(|t| !t.held.values().any(HeldLease::is_unacknowledged)).await;
    }

    /// Waits until the node that granted `key` has fewer than `limit` leases with unacknowledged
    /// results. Long-running leases are not counted, so that one shard without a quorum does not
    /// block the node's other shards.
    pub(in crate::deliver) async fn until_recorded(&self, key: Key, limit: usize) {
        self.until(|t| {
            let from = t.held.get(&key).map(|h| h.from);
            let counts = |h: &&HeldLease| Some(h.from) == from && !h.is_long_running && h.is_unacknowledged();
            t.held.len() < limit || t.held.values().filter(counts).count() < limit
        })
        .await;
    }

    async fn until(&self, holds: impl Fn(&Tables) -> bool) {
        loop {
            let changed = self.settled.notified();
            if holds(&self.lock()) {
                return;
            }
            changed.await;
        }
    }
}
