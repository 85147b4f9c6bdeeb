//! How fast a body comes, and how long it may take.
use std::{mem, time::Duration};
use tokio::time::Instant;

/// The minimum data rate is asked for after this much waiting.
const GRACE: Duration = Duration::from_secs(30);
/// From DATA to the final dot. The queue forgets pieces without a message, and what became of an
/// id, after an hour. This is less by the longest `sessions.enqueueTimeout`, and by five minutes
/// for clocks that differ: who sent everything must not hear then that it is gone.
const LONGEST: Duration = Duration::from_secs(50 * 60);

/// Of the body that comes.
#[derive(Debug)]
pub(super) struct Pace {
    began: Instant,
    /// Spent waiting for octets, and octets that came.
    waited: Duration,
    arrived: u64,
    /// Spent waiting since the last of them.
    silent: Duration,
}

impl Pace {
    /// It begins now.
    pub(super) fn new() -> Self {
        Self {
            began: Instant::now(),
            waited: Duration::ZERO,
            arrived: 0,
            silent: Duration::ZERO,
        }
    }

    /// How long nothing came.
    pub(super) fn silence(&self) -> Duration {
        self.silent
    }

    /// Nothing came for so much longer.
    pub(super) fn nothing(&mut self, waited: Duration) {
        self.silent += waited;
    }

    /// Octets came after so much more waiting. False: the peer is too slow, fewer than
    /// `minimum_rate` a second or for too long.
    pub(super) fn came(&mut self, octets: usize, waited: Duration, minimum_rate: u64) -> bool {
        self.waited += mem::take(&mut self.silent) + waited;
        self.arrived = self.arrived.saturating_add(octets as u64);
        let needed = self.waited.as_secs().saturating_mul(minimum_rate);
        let fast = self.waited <= GRACE || self.arrived >= needed;
        fast && self.began.elapsed() <= LONGEST
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    const MINUTE: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_body_ends_before_the_queue_forgets_its_beginning() {
        let mut pace = Pace::new();
        advance(MINUTE * 49).await;
        assert!(pace.came(1 << 20, MINUTE, 512));
        advance(MINUTE * 2).await;
        assert!(!pace.came(1 << 20, MINUTE, 512));
    }

    #[tokio::test(start_paused = true)]
    async fn silence_counts_as_time_that_octets_took() {
        let mut pace = Pace::new();
        assert!(pace.came(1, GRACE, 512));
        pace.nothing(MINUTE);
        assert_eq!(pace.silence(), MINUTE);
        assert!(!pace.came(512 * 89, Duration::ZERO, 512));
        assert!(pace.came(512, Duration::ZERO, 512));
        assert_eq!(pace.silence(), Duration::ZERO);
    }
}
