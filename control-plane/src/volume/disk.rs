//! Watches the volume: new mail is refused before it is full, and what mail took that is gone is
//! given back.
use crate::{metrics::Metrics, raft::Groups};
use sealane_runtime::blocking;
use sealane_store::{Store, StoreError};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Others may fill the volume within a second.
const LOOK: Duration = Duration::from_millis(200);
const TIDY: Duration = Duration::from_secs(2);
/// Space is reclaimed this often at most, and during a tenth of the time: what still waits may be
/// written again for it.
const RECLAIM: Duration = Duration::from_secs(30);
const IDLE_PER_BUSY: u32 = 9;

/// Stays free while space is given back where there is no ballast.
const LEFT: u64 = 128 << 20;

/// How many octets have to be free, and for what.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Space {
    /// For new mail.
    reserve: u64,
    /// While space is given back.
    left: u64,
}

impl Space {
    /// As configured.
    pub(crate) fn new(reserve: u64, ballast: u64) -> Self {
        // Who spends the ballast, with half as much free, still takes no new mail: that space is
        // not for it.
        let reserve = reserve.max(ballast.saturating_add(ballast / 4));
        let left = if ballast == 0 { LEFT } else { ballast / 2 };
        Self {
            reserve,
            left: left.min(reserve / 4),
        }
    }

    /// With so much free a node that was full takes new mail again.
    fn enough(self) -> u64 {
        self.reserve.saturating_add(self.reserve / 4)
    }

    /// Whether the volume is too full for new mail, if it `was` a moment ago. A ballast that was
    /// spent comes back first: new mail would take its space, and the next start could need it.
    fn is_full(self, was: bool, free: u64, missing_ballast: u64) -> bool {
        free < if was {
            self.enough().saturating_add(missing_ballast)
        } else {
            self.reserve
        }
    }

    /// What the database may take for a while to give more back. Where new mail is refused anyway
    /// most of the reserve is for this.
    fn room(self, full: bool, free: u64) -> u64 {
        free.saturating_sub(if full { self.left } else { self.enough() })
    }
}

/// Runs until `stop`.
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
        () = stop.cancelled() => {}
    }
}

async fn watch(groups: &Groups, store: &Store, space: Space, metrics: &Metrics) {
    loop {
        // `tidy` says what fails.
        if let Ok(free) = blocking::in_place(|| store.free_bytes()) {
            let was = groups.is_full();
            let full = space.is_full(was, free, store.missing_ballast());
            if full != was {
                tracing::warn!(
                    free,
                    reserve = space.reserve,
                    full,
                    "free space on the volume crossed the reserve"
                );
                groups.set_full(full);
                metrics.disk_full(full);
            }
            // Only now: new mail does not get this space.
            if full && let Err(e) = blocking::in_place(|| store.spend_ballast(free)) {
                tracing::warn!(error = %e, "the ballast stays, though its space is needed");
            }
        }
        tokio::time::sleep(LOOK).await;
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
            next = Instant::now() + RECLAIM.max(began.elapsed() * IDLE_PER_BUSY);
        }
        tokio::time::sleep(TIDY).await;
    }
}

fn tidy_once(store: &Store, space: Space, full: bool, reclaim: bool) -> Result<(), StoreError> {
    if let Err(e) = store.keep_ballast(space.enough()) {
        tracing::warn!(error = %e, "no ballast: a node whose volume is full cannot start again");
    }
    let free = store.free_bytes()?;
    let room = space.room(full, free);
    store.allow_copies(room / 2)?;
    // Without room only what surely fits: nothing else would ever make some.
    if reclaim && (room > 0 || store.in_memory()? <= free / 2) {
        store.reclaim((room / 2).max(free / 4))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPACE: Space = Space {
        reserve: 400,
        left: 100,
    };

    #[test]
    fn who_was_full_takes_mail_again_only_above_a_reserve_and_a_quarter() {
        assert!(!SPACE.is_full(false, 400, 0));
        assert!(SPACE.is_full(false, 399, 0));
        assert!(SPACE.is_full(true, 499, 0));
        assert!(!SPACE.is_full(true, 500, 0));
        assert!(SPACE.is_full(true, 599, 100), "the ballast comes first");
        assert!(!SPACE.is_full(true, 600, 100));
    }

    #[test]
    fn what_the_database_takes_for_a_while_never_makes_the_volume_full() {
        assert_eq!(SPACE.room(false, 499), 0);
        assert_eq!(SPACE.room(false, 700), 200);
        assert_eq!(
            SPACE.room(true, 399),
            299,
            "there is no mail to keep it for"
        );
        assert_eq!(SPACE.room(true, 99), 0);
    }

    #[test]
    fn a_full_volume_has_room_to_give_space_back_or_spends_its_ballast_and_takes_no_mail() {
        const MIB: u64 = 1 << 20;
        for reserve in [0, 128 * MIB, 512 * MIB, 10_000 * MIB] {
            for ballast in [64 * MIB, 256 * MIB, 1000 * MIB] {
                let space = Space::new(reserve, ballast);
                // From here on `Ballast::spend` keeps it.
                let kept = ballast / 2 + 1;
                assert!(space.room(true, kept) > 0, "{space:?}");
                assert!(space.is_full(true, kept + ballast, ballast), "{space:?}");
            }
        }
    }
}
