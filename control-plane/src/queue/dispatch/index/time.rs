//! The conversion of stored times, which come from the leaders' wall clocks, to the monotonic clock.
use crate::queue::dispatch::DeathLimit;
use sealane_runtime::clock::{Gaps, Now};
use sealane_wire::v1;

/// The current time and policy, with which stored wall-clock times are converted to monotonic
/// deadlines.
pub(crate) struct TimeContext<'a> {
    pub(crate) now: Now,
    pub(crate) gaps: Gaps,
    /// The duration of a lease in milliseconds, which is the same on all nodes.
    pub(crate) lease_ms: u64,
    pub(crate) death_limit: Option<DeathLimit>,
    /// Returns the longest retry delay for a destination after a given number of attempts, in
    /// milliseconds.
    pub(crate) longest: &'a dyn Fn(&str, u32) -> u64,
    /// Returns how long mail for a destination is retried while TLS fails, in milliseconds.
    pub(crate) tls_lifetime: &'a dyn Fn(&str) -> u64,
}

impl TimeContext<'_> {
    /// Returns the longest plausible wait for a recipient, in milliseconds: its retry delay or,
    /// before the first attempt, the time until the release that the sender requested.
    fn longest(&self, destination: &str, r: &v1::RecipientRecord, release_at_ms: u64) -> u64 {
        match r.attempts {
            0 => release_at_ms.saturating_sub(self.now.wall_ms),
            n => (self.longest)(destination, n).max(self.pause_ms(r).unwrap_or(0)),
        }
    }

    /// Returns the pause before a recipient's next attempt in milliseconds, if it is to be tried alone.
    pub(super) fn pause_ms(&self, r: &v1::RecipientRecord) -> Option<u64> {
        self.death_limit?.pause_ms(r.dead_holders)
    }

    /// Returns a recipient's remaining wait in milliseconds. It is capped at `longest`, in case a
    /// wrong clock stored a due time far in the future.
    pub(super) fn left(&self, destination: &str, r: &v1::RecipientRecord, release_at_ms: u64) -> u64 {
        let left = r.due_ms.saturating_sub(self.now.wall_ms);
        left.min(self.longest(destination, r, release_at_ms))
    }

    /// Returns whether a recipient may be included in an attempt now: it is due, or its due time is
    /// implausibly far ahead.
    pub(crate) fn is_attemptable(&self, destination: &str, r: &v1::RecipientRecord, release_at_ms: u64) -> bool {
        let left = r.due_ms.saturating_sub(self.now.wall_ms);
        left == 0 || left > self.longest(destination, r, release_at_ms)
    }
}
