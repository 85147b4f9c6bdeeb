//! Tracks the remaining time of a lease on the monotonic clock.
use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// The expiry of a lease, shared between an attempt and its renewal loop. A lost lease cannot be
/// renewed.
#[derive(Debug, Clone)]
pub struct LeaseClock {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    /// The expiry time, or `None` if the lease was lost.
    end: Option<Instant>,
    /// Whether a final dot has been sent, or is about to be.
    committed: bool,
}

impl LeaseClock {
    /// Creates the clock for a lease that was received at `received` and lasts `length` from then.
    pub fn new(received: Instant, length: Duration) -> Self {
        let state = State { end: Some(received + length), committed: false };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a renewal: the lease lasts `length` from `asked`, the moment before the request was
    /// sent.
    pub fn renewed(&self, asked: Instant, length: Duration) {
        if let Some(end) = self.lock().end.as_mut() {
            *end = (*end).max(asked + length);
        }
    }

    /// Marks the lease as lost. Returns true if no final dot has been sent, so the attempt should
    /// be aborted. Returns false if one has, so its outcome must still be reported.
    pub fn lost(&self) -> bool {
        let mut state = self.lock();
        state.end = None;
        !state.committed
    }

    /// Returns the time left, which is zero if the lease is lost or has expired.
    pub fn remaining(&self) -> Duration {
        self.lock().remaining()
    }

    /// Returns whether more than `margin` is left.
    pub fn holds(&self, margin: Duration) -> bool {
        self.remaining() > margin
    }

    /// Checks [`Self::holds`] just before the final dot, which cannot be undone. On success the
    /// lease is marked as committed, and stays so even if the check fails for a later transaction.
    pub fn commit(&self, margin: Duration) -> bool {
        let mut state = self.lock();
        let holds = state.remaining() > margin;
        state.committed |= holds;
        holds
    }
}

impl State {
    fn remaining(&self) -> Duration {
        self.end.map_or(Duration::ZERO, |end| end.saturating_duration_since(Instant::now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test]
    async fn a_lost_lease_is_not_renewed() {
        let now = Instant::now();
        let clock = LeaseClock::new(now, 60 * SECOND);
        assert!(clock.holds(2 * SECOND));
        clock.lost();
        clock.renewed(now, 60 * SECOND);
        assert_eq!(clock.remaining(), Duration::ZERO);
    }

    #[tokio::test]
    async fn what_was_committed_is_finished_and_nothing_is_committed_without_a_lease() {
        let clock = LeaseClock::new(Instant::now(), 60 * SECOND);
        assert!(!clock.commit(61 * SECOND) && clock.commit(2 * SECOND));
        assert!(!clock.commit(61 * SECOND), "another one is too late");
        assert!(!clock.lost(), "the final dot is on its way");
        let clock = LeaseClock::new(Instant::now(), 60 * SECOND);
        assert!(clock.lost(), "nothing is on its way");
        assert!(!clock.commit(Duration::ZERO));
    }

    #[tokio::test]
    async fn the_margin_counts_as_over() {
        let clock = LeaseClock::new(Instant::now(), SECOND);
        assert!(!clock.holds(2 * SECOND));
        clock.renewed(Instant::now(), 60 * SECOND);
        assert!(clock.holds(2 * SECOND));
    }
}
