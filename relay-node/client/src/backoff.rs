//! Exponential backoff between retries.
use rand::Rng;
use std::time::Duration;

/// A retry delay that doubles from `first` up to `last`. Each pause is a random 50 to 100 % of the
/// current delay, so that clients do not all retry at once.
#[derive(Debug)]
pub(crate) struct Backoff {
    first: Duration,
    last: Duration,
    next: Duration,
}

impl Backoff {
    pub(crate) fn new(first: Duration, last: Duration) -> Self {
        Self { first, last, next: first }
    }
    /// Backoff for reconnecting to the control plane.
    pub(crate) fn connect() -> Self {
        Self::new(Duration::from_millis(100), Duration::from_secs(2))
    }
    /// Backoff for resending a frame after a temporary refusal.
    pub(crate) fn resend() -> Self {
        Self::new(Duration::from_millis(20), Duration::from_millis(500))
    }
    pub(crate) fn reset(&mut self) {
        self.next = self.first;
    }
    pub(crate) fn pause(&mut self) -> Duration {
        let pause = self.next;
        self.next = (self.next * 2).min(self.last);
        pause.mul_f64(rand::rng().random_range(0.5..1.0))
    }
}
