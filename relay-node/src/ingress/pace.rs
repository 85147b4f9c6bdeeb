//! Enforces a minimum transfer rate and a maximum duration for message content.
use std::{mem, time::Duration};
use tokio::time::Instant;

/// The minimum transfer rate applies only after this much time spent waiting for the client.
const GRACE_PERIOD: Duration = Duration::from_secs(30);
/// The maximum time from DATA to the final dot.
///
/// The queue discards orphaned pieces, and the outcome of a message id, after an hour. This limit
/// is shorter by the largest `sessions.enqueueTimeout` plus five minutes for clock skew, so that a
/// message's first pieces still exist when its end arrives.
const MAX_DURATION: Duration = Duration::from_secs(50 * 60);

/// The transfer statistics of the message that is being received.
#[derive(Debug)]
pub(super) struct Pace {
    began: Instant,
    /// The total time spent waiting for the client. The rate is `arrived` bytes over this time.
    waited: Duration,
    arrived: u64,
    /// The time spent waiting since bytes last arrived.
    silent: Duration,
}

impl Pace {
    /// Starts measuring a new message.
    pub(super) fn new() -> Self {
        Self { began: Instant::now(), waited: Duration::ZERO, arrived: 0, silent: Duration::ZERO }
    }

    /// Returns the time spent waiting since bytes last arrived.
    pub(super) fn silence(&self) -> Duration {
        self.silent
    }

    /// Records a wait during which no bytes arrived.
    pub(super) fn nothing(&mut self, waited: Duration) {
        self.silent += waited;
    }

    /// Records that `bytes` bytes arrived after a wait. Returns false if the client averages less
    /// than `minimum_rate` bytes per second, or the message has taken too long.
    pub(super) fn came(&mut self, bytes: usize, waited: Duration, minimum_rate: u64) -> bool {
        self.waited += mem::take(&mut self.silent) + waited;
        self.arrived = self.arrived.saturating_add(bytes as u64);
        let needed = self.waited.as_secs().saturating_mul(minimum_rate);
        let fast = self.waited <= GRACE_PERIOD || self.arrived >= needed;
        fast && self.began.elapsed() <= MAX_DURATION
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
    async fn silence_counts_as_time_that_bytes_took() {
        let mut pace = Pace::new();
        assert!(pace.came(1, GRACE_PERIOD, 512));
        pace.nothing(MINUTE);
        assert_eq!(pace.silence(), MINUTE);
        assert!(!pace.came(512 * 89, Duration::ZERO, 512));
        assert!(pace.came(512, Duration::ZERO, 512));
        assert_eq!(pace.silence(), Duration::ZERO);
    }
}
