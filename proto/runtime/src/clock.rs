//! The clocks of a process.
//!
//! Durations (leases, backoff, retries) use the monotonic *steady* clock. Timestamps (log entries,
//! ids, message expiry) use the *wall* clock. To tolerate one wrong wall clock, control-plane nodes
//! send their readings to each other and to relays, and each process clamps its own to within five
//! seconds of the median. Of two middle values the earlier is used, because it is better to bounce
//! mail late than early.
use crate::world;
use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// How far our wall clock may be from the median before it is corrected, in milliseconds.
const TOLERANCE_MS: i64 = 5_000;
/// The longest round trip in milliseconds for which another node's clock reading is still used.
const MAX_ROUND_TRIP_MS: u64 = 2_000;

/// Both clocks at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Now {
    /// Time of day, milliseconds since the epoch.
    pub wall_ms: u64,
    /// Milliseconds since this process began.
    pub steady_ms: u64,
}

impl Now {
    /// Converts a wall-clock time to the steady clock. A time in the past gives the present.
    pub fn steady_at(&self, wall_ms: u64) -> u64 {
        let left = wall_ms.saturating_sub(self.wall_ms);
        self.steady_ms.saturating_add(left)
    }
}

/// The clocks of this process.
#[derive(Debug)]
pub struct Clock {
    zero: Instant,
    max_age_ms: u64,
    offsets: Mutex<Offsets>,
}

impl Clock {
    /// Creates a clock that uses another node's reading for `max_age` after receiving it.
    pub fn new(max_age: Duration) -> Self {
        Self {
            zero: Instant::now(),
            max_age_ms: u64::try_from(max_age.as_millis()).unwrap_or(u64::MAX),
            offsets: Mutex::default(),
        }
    }

    /// Milliseconds since this process began.
    pub fn steady_ms(&self) -> u64 {
        u64::try_from(self.zero.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Reads both clocks. The wall clock is corrected towards the cluster's median.
    pub fn now(&self) -> Now {
        let steady_ms = self.steady_ms();
        let own = ahead(world::now_ms(), steady_ms);
        let corrected = self.lock().corrected(own, self.oldest(steady_ms));
        Now {
            wall_ms: u64::try_from(corrected)
                .unwrap_or(0)
                .saturating_add(steady_ms),
            steady_ms,
        }
    }

    /// The wall clock's part of [`Self::now`].
    pub fn wall_ms(&self) -> u64 {
        self.now().wall_ms
    }

    /// Returns how many milliseconds the system clock is ahead of the corrected time; 0 if they
    /// agree.
    pub fn skew_ms(&self) -> i64 {
        let own = i64::try_from(world::now_ms()).unwrap_or(i64::MAX);
        let off = own.saturating_sub(i64::try_from(self.wall_ms()).unwrap_or(i64::MAX));
        // Ignore 1 ms, because the two clocks were not read at the same moment.
        if off.abs() <= 1 { 0 } else { off }
    }

    /// Whether there is a fresh clock reading from another node.
    pub fn is_compared(&self) -> bool {
        let steady_ms = self.steady_ms();
        let oldest = self.oldest(steady_ms);
        self.lock().since(oldest).next().is_some()
    }

    /// Records the wall-clock reading of `node`, taken between these two times of our steady clock.
    pub fn record_reading(&self, node: u64, wall_ms: u64, (asked, answered): (u64, u64)) {
        let took = answered.saturating_sub(asked);
        if took <= MAX_ROUND_TRIP_MS {
            let offset = ahead(wall_ms, asked.saturating_add(took / 2));
            self.lock().0.insert(node, (offset, answered));
        }
    }

    fn oldest(&self, steady_ms: u64) -> u64 {
        steady_ms.saturating_sub(self.max_age_ms)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Offsets> {
        self.offsets.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn ahead(wall_ms: u64, steady_ms: u64) -> i64 {
    let wall = i64::try_from(wall_ms).unwrap_or(i64::MAX);
    wall.saturating_sub(i64::try_from(steady_ms).unwrap_or(i64::MAX))
}

/// For each other node: its wall clock minus our steady clock, and when that was measured.
#[derive(Debug, Default)]
struct Offsets(BTreeMap<u64, (i64, u64)>);

impl Offsets {
    fn since(&self, oldest: u64) -> impl Iterator<Item = i64> {
        let all = self.0.values();
        all.filter(move |(_, at)| *at >= oldest)
            .map(|(ahead, _)| *ahead)
    }

    fn corrected(&self, own: i64, oldest: u64) -> i64 {
        let mut all: Vec<i64> = self.since(oldest).collect();
        if all.is_empty() {
            return own;
        }
        all.push(own);
        all.sort_unstable();
        let middle = (all.len() - 1) / 2;
        let median = all.get(middle).copied().unwrap_or(own);
        own.clamp(
            median.saturating_sub(TOLERANCE_MS),
            median.saturating_add(TOLERANCE_MS),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;
    const YEARS: i64 = 10 * 365 * 24 * HOUR;

    fn offsets(of: &[i64]) -> Offsets {
        let all = of.iter().zip(2u64..);
        Offsets(all.map(|(o, node)| (node, (*o, 0))).collect())
    }

    #[test]
    fn one_wrong_clock_of_three_is_outvoted_in_both_directions() {
        for wrong in [HOUR, -HOUR, YEARS, -YEARS] {
            let at = |own: i64, others: &[i64]| offsets(others).corrected(own, 0);
            assert!(at(wrong, &[0, 7]).abs() <= TOLERANCE_MS + 7, "{wrong}");
            assert_eq!(
                at(0, &[wrong, 7]),
                0,
                "a right clock is not bent by {wrong}"
            );
        }
    }

    #[test]
    fn clocks_that_agree_are_left_alone() {
        assert_eq!(offsets(&[300, -200]).corrected(900, 0), 900);
    }

    #[test]
    fn of_two_clocks_the_earlier_counts() {
        assert_eq!(offsets(&[0]).corrected(YEARS, 0), TOLERANCE_MS);
        assert_eq!(offsets(&[YEARS]).corrected(0, 0), 0);
    }

    #[test]
    fn without_fresh_readings_only_the_local_clock_counts() {
        assert_eq!(Offsets::default().corrected(YEARS, 0), YEARS);
        let old = offsets(&[0, 0]);
        assert_eq!(old.corrected(YEARS, 1), YEARS);
    }

    #[test]
    fn a_time_that_is_over_is_now_and_a_far_one_does_not_overflow() {
        let now = Now {
            wall_ms: 1_000,
            steady_ms: 5,
        };
        assert_eq!(now.steady_at(400), 5);
        assert_eq!(now.steady_at(1_100), 105);
        assert_eq!(now.steady_at(u64::MAX), u64::MAX - 1_000 + 5);
    }
}
