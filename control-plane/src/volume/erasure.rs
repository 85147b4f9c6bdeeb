//! Removes deleted data from the volume's files within `eraseWithin`, however quiet the node is.
//!
//! A round begins every half of that time. It notes what each group has applied, gives lagging
//! members a sixth of the time to fetch those entries, purges them, and lets the store rewrite the
//! files that hold deleted data. That leaves a third of the time for the rewriting. If nothing was
//! deleted and no mail has arrived since the last complete round began, a round changes no file.
use super::disk::Space;
use crate::{
    metrics::Metrics,
    raft::{Group, Groups},
};
use sealane_runtime::blocking;
use sealane_store::{Erasure, Store, StoreError};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// Interval between checks whether the logs have been purged.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum delay before a postponed erasure is tried again.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// What the tasks that rewrite a volume share.
#[derive(Clone)]
pub(crate) struct Volume {
    pub(crate) groups: Arc<Groups>,
    pub(crate) store: Arc<Store>,
    pub(crate) space: Space,
    pub(crate) metrics: Arc<Metrics>,
}

impl Volume {
    /// Returns the temporary space that an erasure may use, in bytes.
    pub(super) fn room(&self) -> Result<u64, StoreError> {
        let free = self.store.free_bytes()?;
        Ok(self.space.room(self.groups.is_full(), free) / 2)
    }
}

/// Returns why an erasure has to be repeated, or `None` if it is done.
pub(super) fn obstacle(outcome: Result<Erasure, StoreError>) -> Option<String> {
    Some(match outcome {
        Ok(Erasure::Done) => return None,
        Ok(Erasure::InUse) => "a backup or a snapshot transfer still holds the data".to_owned(),
        Ok(Erasure::NoSpace) => "the volume has too little free space".to_owned(),
        Err(e) => e.to_string(),
    })
}

/// Erases deleted data `within` the given time, until `stop`. Does nothing if that time is zero.
pub(crate) async fn run(volume: Volume, within: Duration, stop: CancellationToken) {
    if within.is_zero() {
        return;
    }
    let rounds = async {
        let mut done = None;
        loop {
            let next = Instant::now() + within / 2;
            let began_ms = volume.groups.clock().wall_ms();
            let work = Some(volume.store.erasure_work());
            if work == done || round(&volume, within).await {
                done = work;
                volume.metrics.erased_until(began_ms);
            }
            sleep_until(next).await;
        }
    };
    stop.run_until_cancelled(rounds).await;
}

/// Returns the index of the last entry that the store has applied. The group's view can be behind
/// it, and so behind a deletion that the store has counted. A failed read ends the process.
fn applied_index(group: &Group) -> u64 {
    let applied = blocking::in_place(|| group.store().applied());
    applied.ok().and_then(|a| a.last).map_or(0, |p| p.index)
}

/// Erases what has been deleted so far, and returns whether that includes its log entries.
async fn round(volume: &Volume, within: Duration) -> bool {
    let applied: Vec<_> = volume.groups.iter().map(|group| (group.clone(), applied_index(&group))).collect();
    sleep(within / 6).await;

    applied.iter().for_each(|(group, index)| group.expire(*index));
    // A replica that was emptied in the meantime has applied less.
    let is_purged = || {
        let mut views = applied.iter().map(|(group, index)| (group.view(), *index));
        views.all(|(view, index)| view.purged >= index.min(view.applied))
    };
    let retry = RETRY_INTERVAL.min(within / 12);
    let deadline = Instant::now() + retry;
    while !is_purged() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    let purged = is_purged();

    while let Some(cause) = erase(volume.clone()).await {
        tracing::warn!(cause, "deleted data is not erased yet, will retry");
        sleep(retry).await;
    }
    if purged {
        tracing::info!("deleted data was erased from the volume's files");
    } else {
        tracing::warn!("old log entries are not erased yet, because a member still needs them to catch up");
    }
    purged
}

/// Lets the store rewrite its files, and returns the [`obstacle`].
async fn erase(volume: Volume) -> Option<String> {
    let erased = blocking::run(move || volume.store.erase(volume.room()?)).await;
    erased.map_or_else(|e| Some(e.to_string()), obstacle)
}
