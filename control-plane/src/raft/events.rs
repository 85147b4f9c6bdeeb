//! Waiting for a shard's next event.
use super::groups::Group;
use openraft::async_runtime::WatchReceiver;
use sealane_runtime::blocking;
use sealane_state::{TableError, events};

impl Group {
    /// Waits until the local replica has an event after `position`, and returns `true`. Returns
    /// `false` if the replica has been stopped. Under load it returns at once, so a caller that
    /// prefers batches should pause between calls.
    ///
    /// It watches the applied index, which Raft publishes anyway. The state machine therefore pays
    /// nothing for waking anybody.
    ///
    /// # Cancel safety
    /// It changes nothing.
    pub async fn wait_for_event(&self, position: u64) -> Result<bool, TableError> {
        let mut metrics = self.inner.raft().metrics();
        let mut examined = None;
        loop {
            let applied = metrics.borrow_and_update().last_applied.map(|at| at.index);
            if examined != Some(applied) {
                examined = Some(applied);
                let range = blocking::in_place(|| events::range(&self.store().reader()))?;
                if range.is_some_and(|range| range.last > position) {
                    return Ok(true);
                }
            }
            if metrics.changed().await.is_err() {
                return Ok(false);
            }
        }
    }
}
