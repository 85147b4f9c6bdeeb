//! Watches the volume's free space. New mail is refused before the volume fills up, and the space
//! of deleted mail is reclaimed.
use crate::{
    metrics::Metrics,
    raft::{FreeSpace, Groups},
};
use sealane_runtime::blocking;
use sealane_state_machine::queries;
use sealane_store::{Store, StoreError};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Interval between checks of the free space. It is short, because other writers can fill the
/// volume within a second.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const TIDY_INTERVAL: Duration = Duration::from_secs(2);
/// Minimum interval between two reclaims, which may rewrite queued mail. `IDLE_PER_BUSY` also
/// limits them to a tenth of the time.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(30);
const IDLE_PER_BUSY: u32 = 9;
/// Interval between checks whether a snapshot could free space on a full follower.
const RELIEF_INTERVAL: Duration = Duration::from_secs(60);

/// Bytes that stay free during a reclaim if no ballast is configured.
const LEFT: u64 = 128 << 20;

/// The free-space thresholds of a volume, in bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Space {
    /// Free space below which new mail is refused.
    reserve: u64,
    /// Free space that a reclaim must leave untouched on a full volume.
    left: u64,
}

impl Space {
    /// Derives the thresholds from the configured reserve and ballast size.
    pub(crate) fn new(reserve: u64, ballast: u64) -> Self {
        // Keep the reserve well above the ballast, so that the space freed by deleting the ballast
        // is not used for new mail.
        let reserve = reserve.max(ballast.saturating_add(ballast / 4));
        let left = if ballast == 0 { LEFT } else { ballast / 2 };
        Self { reserve, left: left.min(reserve / 4) }
    }

    /// Returns the free space at which a full node accepts new mail again.
    fn enough(self) -> u64 {
        self.reserve.saturating_add(self.reserve / 4)
    }

    /// Returns whether the volume is too full for new mail, with hysteresis on the previous answer
    /// `was`. A deleted ballast must fit again first, because the next start may need it.
    fn is_full(self, was: bool, free: u64, missing_ballast: u64) -> bool {
        free < if was { self.enough().saturating_add(missing_ballast) } else { self.reserve }
    }

    /// Returns the bytes of new mail that fit before the node refuses any. A deleted ballast will be
    /// created again, so its space does not count.
    pub(crate) fn available(self, full: bool, free: u64, missing_ballast: u64) -> u64 {
        if full {
            return 0;
        }
        free.saturating_sub(self.reserve.saturating_add(missing_ballast))
    }

    /// Returns the bytes that the database may use temporarily to reclaim space. While new mail is
    /// refused anyway, this includes most of the reserve.
    pub(super) fn room(self, full: bool, free: u64) -> u64 {
        free.saturating_sub(if full { self.left } else { self.enough() })
    }
}

/// Watches and reclaims the volume's space, until `stop`.
pub(crate) async fn run(
    groups: Arc<Groups>,
    store: Arc<Store>,
    space: Space,
    metrics: Arc<Metrics>,
    stop: CancellationToken,
) {
    tokio::select! {
        () = watch(&groups, &store, space, &metrics) => {}
        () = tidy(&groups, &store, space) => {}
        () = relieve_followers(&groups) => {}
        () = stop.cancelled() => {}
    }
}

async fn watch(groups: &Groups, store: &Store, space: Space, metrics: &Metrics) {
    loop {
        // Ignore errors here, because `tidy` logs them.
        if let Ok(free) = blocking::in_place(|| store.free_bytes()) {
            let was = groups.is_full();
            let full = space.is_full(was, free, store.missing_ballast());
            groups.set_free_space(if !full {
                FreeSpace::Enough
            } else if space.room(full, free) > 0 {
                FreeSpace::Reserve
            } else {
                FreeSpace::Exhausted
            });
            if full != was {
                tracing::warn!(free, reserve = space.reserve, full, "free space on the volume crossed the reserve");
                metrics.disk_full(full);
            }
            // Delete the ballast only after the volume is marked as full, so that new mail cannot
            // take its space.
            if full && let Err(e) = blocking::in_place(|| store.release_ballast(free)) {
                tracing::warn!(error = %e, "the ballast stays, though its space is needed");
            }
        }
        groups.metronome().sleep(POLL_INTERVAL).await;
    }
}

/// Lets the full followers of this node's shards delete the mail that has been delivered since they
/// stopped taking entries. Only a snapshot tells them, so the log is purged unless the queue grows.
async fn relieve_followers(groups: &Groups) {
    let mut lengths = BTreeMap::new();
    loop {
        groups.metronome().sleep(RELIEF_INTERVAL).await;
        for group in groups.iter() {
            let view = group.view();
            if !group.has_stalled_follower(&view) {
                lengths.remove(&group.id());
            } else if let Ok(now) = blocking::in_place(|| queries::count(&group.store().reader()))
                && lengths.insert(group.id(), now) >= Some(now)
            {
                group.expire(view.applied);
            }
        }
    }
}

async fn tidy(groups: &Groups, store: &Arc<Store>, space: Space) {
    let mut next = Instant::now();
    loop {
        let full = groups.is_full();
        let reclaim = full && Instant::now() >= next;
        let began = Instant::now();
        let volume = store.clone();
        let done = blocking::run(move || tidy_once(&volume, space, full, reclaim)).await;
        if let Ok(Err(e)) = done {
            tracing::warn!(error = %e, "no space was given back");
        }
        if reclaim {
            next = Instant::now() + RECLAIM_INTERVAL.max(began.elapsed() * IDLE_PER_BUSY);
        }
        tokio::time::sleep(TIDY_INTERVAL).await;
    }
}

fn tidy_once(store: &Store, space: Space, full: bool, reclaim: bool) -> Result<(), StoreError> {
    if let Err(e) = store.ensure_ballast(space.enough()) {
        tracing::warn!(error = %e, "no ballast: a node whose volume is full cannot start again");
    }
    let free = store.free_bytes()?;
    let room = space.room(full, free);
    store.allow_garbage_collection(room / 2)?;
    // Without any room, reclaim only if the flush certainly fits. Nothing else would ever free
    // space.
    if reclaim && (room > 0 || store.unflushed_bytes()? <= free / 2) {
        store.reclaim((room / 2).max(free / 4))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPACE: Space = Space { reserve: 400, left: 100 };

    #[test]
    fn a_full_volume_accepts_mail_again_only_a_quarter_above_the_reserve() {
        assert!(!SPACE.is_full(false, 400, 0));
        assert!(SPACE.is_full(false, 399, 0));
        assert!(SPACE.is_full(true, 499, 0));
        assert!(!SPACE.is_full(true, 500, 0));
        assert!(SPACE.is_full(true, 599, 100), "the ballast comes first");
        assert!(!SPACE.is_full(true, 600, 100));
    }

    #[test]
    fn the_space_for_new_mail_ends_where_the_volume_counts_as_full() {
        assert_eq!(SPACE.available(false, 1000, 0), 600);
        assert_eq!(SPACE.available(false, 1000, 100), 500);
        assert_eq!(SPACE.available(false, 399, 0), 0);
        assert_eq!(SPACE.available(true, 499, 0), 0);
    }

    #[test]
    fn what_the_database_takes_for_a_while_never_makes_the_volume_full() {
        assert_eq!(SPACE.room(false, 499), 0);
        assert_eq!(SPACE.room(false, 700), 200);
        assert_eq!(SPACE.room(true, 399), 299, "there is no mail to keep it for");
        assert_eq!(SPACE.room(true, 99), 0);
    }

    #[test]
    fn a_full_volume_has_room_to_give_space_back_or_spends_its_ballast_and_takes_no_mail() {
        const MIB: u64 = 1 << 20;
        for reserve in [0, 128 * MIB, 512 * MIB, 10_000 * MIB] {
            for ballast in [64 * MIB, 256 * MIB, 1000 * MIB] {
                let space = Space::new(reserve, ballast);
                // The least free space at which `Ballast::spend` keeps the file.
                let kept = ballast / 2 + 1;
                assert!(space.room(true, kept) > 0, "{space:?}");
                assert!(space.is_full(true, kept + ballast, ballast), "{space:?}");
            }
        }
    }
}
