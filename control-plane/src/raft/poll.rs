//! The timer of a periodic task that has little to do on an idle node.
use super::metronome::Metronome;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The period of an idle task. It is a multiple of the default heartbeat, for which the node wakes anyway.
const IDLE_PERIOD: Duration = Duration::from_millis(300);
/// How long a task keeps its own period after its last activity.
const ACTIVE_TIME: Duration = Duration::from_secs(1);

/// An interval that ticks at its own period after an activity, and otherwise at [`IDLE_PERIOD`].
#[derive(Debug)]
pub(crate) struct Poll {
    metronome: Metronome,
    period: Duration,
    last_tick: Instant,
    active_until: Instant,
}

impl Metronome {
    /// Returns a poll that begins as active.
    pub(crate) fn poll(self, period: Duration) -> Poll {
        let now = Instant::now();
        Poll { metronome: self, period, last_tick: now, active_until: now + ACTIVE_TIME }
    }
}

impl Poll {
    pub(crate) fn note_activity(&mut self) {
        self.active_until = Instant::now() + ACTIVE_TIME;
    }

    /// Waits for the next tick. It skips missed ticks.
    ///
    /// # Cancel safety
    /// A cancelled call loses no tick.
    pub(crate) async fn tick(&mut self) {
        let period = if self.last_tick < self.active_until { self.period } else { IDLE_PERIOD };
        sleep_until(self.metronome.next_multiple(period, self.last_tick)).await;
        self.last_tick = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_poll_slows_down_without_activity_and_catches_up_at_once_with_it() {
        let ms = Duration::from_millis;
        let began = Instant::now();
        let mut poll = Metronome::start().poll(ms(250));
        for expected in [250, 500, 750, 1000, 1200, 1500] {
            poll.tick().await;
            assert_eq!(began.elapsed(), ms(expected));
        }
        assert!(tokio::time::timeout(ms(270), poll.tick()).await.is_err());
        poll.note_activity();
        for expected in [1770, 2000] {
            poll.tick().await;
            assert_eq!(began.elapsed(), ms(expected));
        }
    }
}
