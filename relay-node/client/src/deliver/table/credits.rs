//! Returns credits to the nodes, so that each grants as many leases as this relay has room for.
use super::{CREDIT_BATCH, CREDIT_RESET_INTERVAL, HeldLease, Key, LONG_RUNNING_PER_CREDIT, Link, Tables};
use sealane_types::NodeId;
use sealane_wire::v1::{self, deliver_request::Frame};
use tokio::time::Instant;

impl Tables {
    /// Removes a finished lease and returns its credit, unless that was already done.
    pub(super) fn end(&mut self, key: Key) {
        self.renewals.remove(&key);
        if let Some(h) = self.held.remove(&key).filter(|h| !h.is_long_running) {
            self.credit(h.from, h.generation, 1);
        }
    }

    /// Marks a lease as long-running and returns its credit early, so that stalling next hops do
    /// not block other mail. Does nothing if the node already has too many such leases.
    pub(super) fn mark_long_running(&mut self, key: Key) {
        let Some(held) = self.held.get(&key).filter(|h| !h.is_long_running) else {
            return;
        };
        let node = held.from;
        let generation = held.generation;
        let credits = self.links.get(&node).map_or(0, |l| l.credits);
        if self.count(node, generation, true) >= credits.saturating_mul(LONG_RUNNING_PER_CREDIT) {
            return;
        }
        if let Some(held) = self.held.get_mut(&key) {
            held.is_long_running = true;
        }
        self.credit(node, generation, 1);
    }

    /// Counts the leases from one stream that are long-running (if `long_running`), or that are not.
    pub(super) fn count(&self, node: NodeId, generation: u64, long_running: bool) -> u32 {
        let such = |h: &&HeldLease| h.from == node && h.generation == generation && h.is_long_running == long_running;
        u32::try_from(self.held.values().filter(such).count()).unwrap_or(u32::MAX)
    }

    pub(super) fn credit(&mut self, node: NodeId, generation: u64, leases: u32) {
        if let Some(link) = self.links.get_mut(&node).filter(|l| l.generation == generation) {
            link.credit += leases;
            // Batch credits, because one frame per lease would double the number of frames. The
            // next scan sends any remainder.
            if link.credit >= CREDIT_BATCH {
                self.send_credit(node);
            }
        }
    }

    /// Periodically resets a node's credits to the maximum minus the leases that we hold from it.
    /// Credits can leak, for example when an enqueue reply with a lease is lost. Leases in flight
    /// during the reset are not counted, so the node has that many extra credits until the next
    /// one.
    pub(super) fn reset_credits_if_due(&mut self, node: NodeId) {
        let due = |l: &Link| l.counted.elapsed() >= CREDIT_RESET_INTERVAL;
        if !self.paused && self.links.get(&node).is_some_and(due) {
            self.reset_credits(node);
        }
    }

    /// Withdraws the credits of all nodes, and gives them anew unless the relay takes no leases.
    pub(super) fn reset_all_credits(&mut self) {
        for node in self.links.keys().copied().collect::<Vec<_>>() {
            self.reset_credits(node);
            self.send_credit(node);
        }
    }

    fn reset_credits(&mut self, node: NodeId) {
        let Some(link) = self.links.get(&node) else {
            return;
        };
        let held = self.count(node, link.generation, false);
        let free = link.credits.saturating_sub(held);
        // A credit of 0 withdraws all credits that the node has.
        if self.send(node, Frame::Credit(v1::Credit { leases: 0 }))
            && let Some(link) = self.links.get_mut(&node)
        {
            link.credit = free;
            link.counted = Instant::now();
        }
    }

    /// Sends the pending credits. If the stream is full, the next scan tries again.
    pub(super) fn send_credit(&mut self, node: NodeId) {
        let Some(leases) = self
            .links
            .get(&node)
            .map(|l| l.credit)
            .filter(|n| *n > 0 && !self.paused && !self.suspended && !self.outdated)
        else {
            return;
        };
        if self.send(node, Frame::Credit(v1::Credit { leases }))
            && let Some(link) = self.links.get_mut(&node)
        {
            link.credit = 0;
        }
    }
}
