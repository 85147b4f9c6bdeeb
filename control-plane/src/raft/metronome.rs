//! A common time base for a node's periodic tasks.
//!
//! Waking a thread costs an idle node more than the work that a task then does. Tasks whose
//! deadlines are multiples of their periods from one origin often share a wake-up.
use std::time::Duration;
use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep};

/// The origin from which a node's periodic tasks count their periods.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Metronome(Instant);

impl Metronome {
    pub(super) fn start() -> Self {
        Self(Instant::now())
    }

    /// Sleeps until the next multiple of `period`, which is at most `period` away.
    pub(crate) fn sleep(self, period: Duration) -> Sleep {
        tokio::time::sleep_until(self.next_multiple(period, Instant::now()))
    }

    /// Returns the first multiple of `period` that is later than `after`.
    pub(super) fn next_multiple(self, period: Duration, after: Instant) -> Instant {
        let past = (after - self.0).as_nanos().checked_rem(period.as_nanos());
        let past = past.and_then(|nanos| u64::try_from(nanos).ok());
        after + period - Duration::from_nanos(past.unwrap_or(0))
    }

    /// Returns an interval that ticks at once, and then at the multiples of `period`. It skips
    /// missed ticks.
    pub(crate) fn interval(self, period: Duration) -> Interval {
        let mut interval = tokio::time::interval_at(self.0, period);
        interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
        interval
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn tasks_that_begin_at_different_times_wake_together() {
        let ms = Duration::from_millis;
        let metronome = Metronome::start();
        tokio::time::advance(ms(70)).await;
        assert_eq!(metronome.sleep(ms(50)).deadline(), metronome.0 + ms(100));
        let mut interval = metronome.interval(ms(100));
        interval.tick().await;
        assert_eq!(interval.tick().await, metronome.0 + ms(100));
        assert_eq!(metronome.sleep(ms(50)).deadline(), metronome.0 + ms(150));
    }
}
