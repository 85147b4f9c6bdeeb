//! The clocks of a process.
//!
//! Durations (leases, backoff, retries) use the monotonic *steady* clock. Timestamps (log entries,
//! ids, message expiry) use the *wall* clock. To tolerate one wrong wall clock, control-plane nodes
//! send their readings to each other and to relays, and each process clamps its own to within five
//! seconds of the median. Of two middle values the earlier is used, because it is better to bounce
//! mail late than early.
//!
//! The median does not help a cluster of one node, or one whose clocks jump together. A control-plane
//! node therefore has a [guarded](Clock::guarded) clock, which follows a large jump only once it is
//! accepted. The skipped time is then one of the [`Gaps`].
mod gaps;
mod jump_guard;

pub use gaps::Gaps;

use crate::world;
use jump_guard::JumpGuard;
use sealane_records::v1;
use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::{sync::watch, time::Instant};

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

    /// Returns what the wall clock shows at a later time of the steady clock, unless it is set.
    pub fn wall_at(&self, steady_ms: u64) -> u64 {
        let elapsed = steady_ms.saturating_sub(self.steady_ms);
        self.wall_ms.saturating_add(elapsed)
    }
}

/// The time is not known, because the clock has jumped and the jump is not accepted yet.
#[derive(Debug, thiserror::Error)]
#[error("the clock has jumped, and the new time is not confirmed yet: see sealane doctor")]
pub struct Unconfirmed;

impl From<Unconfirmed> for tonic::Status {
    fn from(error: Unconfirmed) -> Self {
        Self::unavailable(error.to_string())
    }
}

/// The clocks of this process.
#[derive(Debug)]
pub struct Clock {
    zero: Instant,
    max_age_ms: u64,
    offsets: Mutex<Offsets>,
    /// Locked before `offsets`.
    guard: Option<Mutex<JumpGuard>>,
    doubt_changes: watch::Sender<()>,
}

impl Clock {
    /// Creates a clock that uses another node's reading for `max_age` after receiving it.
    pub fn new(max_age: Duration) -> Self {
        Self {
            zero: Instant::now(),
            max_age_ms: u64::try_from(max_age.as_millis()).unwrap_or(u64::MAX),
            offsets: Mutex::default(),
            guard: None,
            doubt_changes: watch::Sender::new(()),
        }
    }

    /// Like [`Self::new`], with a guard against jumps. `saved` is the last [`Self::state`] of the
    /// previous run. Without one, the present time is believed.
    pub fn guarded(max_age: Duration, saved: Option<&v1::ClockState>) -> Self {
        let mut clock = Self::new(max_age);
        let guard = saved.map(|saved| JumpGuard::resume(saved, clock.reading()));
        clock.guard = Some(Mutex::new(guard.unwrap_or_default()));
        clock
    }

    /// Milliseconds since this process began.
    pub fn steady_ms(&self) -> u64 {
        u64::try_from(self.zero.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Reads both clocks. The wall clock is corrected towards the cluster's median, and does not
    /// follow an unconfirmed jump.
    pub fn now(&self) -> Now {
        self.with_guard(|guard, reading| Now { wall_ms: guard.observe(reading), ..reading })
    }

    /// The wall clock's part of [`Self::now`].
    pub fn wall_ms(&self) -> u64 {
        self.now().wall_ms
    }

    /// Like [`Self::wall_ms`], for a time that is to be signed or promised to somebody.
    pub fn confirmed_ms(&self) -> Result<u64, Unconfirmed> {
        let state = self.state();
        state.unconfirmed.map_or(Ok(state.now_ms), |_| Err(Unconfirmed))
    }

    /// Returns the later of [`Self::wall_ms`] and an unconfirmed time, for uses in which only a time
    /// that is too early does harm.
    pub fn latest_ms(&self) -> u64 {
        self.with_guard(|guard, reading| guard.observe(reading).max(reading.wall_ms))
    }

    /// Returns the skipped periods. Read the time first, so that none before it can be missing.
    pub fn gaps(&self) -> Gaps {
        self.with_guard(|guard, _| guard.gaps().clone())
    }

    /// Returns the time before which everything is older than `age_ms` now. Gaps do not count.
    pub fn cut_off_ms(&self, age_ms: u64) -> u64 {
        let now_ms = self.wall_ms();
        self.gaps().before(now_ms, age_ms)
    }

    /// Returns the time, any unconfirmed jump, and the gaps.
    pub fn state(&self) -> v1::ClockState {
        self.with_guard(JumpGuard::state)
    }

    /// Returns how long the unconfirmed time has lasted, if there is one.
    pub fn unconfirmed_for(&self) -> Option<Duration> {
        let lasted_ms = self.with_guard(JumpGuard::unconfirmed_for_ms);
        lasted_ms.map(Duration::from_millis)
    }

    /// Follows the unconfirmed jump, if it leads to about `confirmed_ms`.
    pub fn accept(&self, confirmed_ms: u64) {
        self.with_guard(|guard, reading| guard.accept(confirmed_ms, reading));
    }

    /// Takes the [`Self::state`] of another node into account.
    pub fn follow_peer(&self, peer: &v1::ClockState) {
        self.with_guard(|guard, reading| guard.follow_peer(peer, reading));
    }

    /// Returns a channel that changes whenever a jump is noticed, accepted or undone.
    pub fn doubt_changes(&self) -> watch::Receiver<()> {
        self.doubt_changes.subscribe()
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

    /// Reads both clocks. The wall clock is corrected towards the cluster's median.
    fn reading(&self) -> Now {
        let steady_ms = self.steady_ms();
        let own = ahead(world::now_ms(), steady_ms);
        let corrected = self.lock().corrected(own, self.oldest(steady_ms));
        Now { wall_ms: u64::try_from(corrected).unwrap_or(0).saturating_add(steady_ms), steady_ms }
    }

    /// Calls `step` with the guard and a reading. An unguarded clock uses a new guard each time,
    /// which believes any reading.
    fn with_guard<T>(&self, step: impl FnOnce(&mut JumpGuard, Now) -> T) -> T {
        let Some(guard) = &self.guard else {
            return step(&mut JumpGuard::default(), self.reading());
        };
        let mut guard = guard.lock().unwrap_or_else(PoisonError::into_inner);
        let was_in_doubt = guard.is_in_doubt();
        let result = step(&mut guard, self.reading());
        if was_in_doubt != guard.is_in_doubt() {
            self.doubt_changes.send_replace(());
        }
        result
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
        self.0.values().filter(move |(_, at)| *at >= oldest).map(|(ahead, _)| *ahead)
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
        own.clamp(median.saturating_sub(TOLERANCE_MS), median.saturating_add(TOLERANCE_MS))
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
            assert_eq!(at(0, &[wrong, 7]), 0, "a right clock is not bent by {wrong}");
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
        let now = Now { wall_ms: 1_000, steady_ms: 5 };
        assert_eq!(now.steady_at(400), 5);
        assert_eq!(now.steady_at(1_100), 105);
        assert_eq!(now.steady_at(u64::MAX), u64::MAX - 1_000 + 5);
    }
}
