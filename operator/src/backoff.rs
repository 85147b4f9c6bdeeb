//! Exponential backoff for failed reconciliation passes, kept separately for each resource.
use rand::Rng;
use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
    time::Duration,
};

const MIN_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(60);

/// The current retry delay of each resource. It doubles with every failure, and a success resets
/// it.
#[derive(Debug, Default)]
pub(crate) struct Backoff(Mutex<HashMap<String, Duration>>);

impl Backoff {
    /// Records a failure of `key`, and returns the delay before its retry. The delay is jittered
    /// down by up to half, so that retries do not coincide.
    pub(crate) fn failed(&self, key: &str) -> Duration {
        let mut pauses = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let pause = pauses.get(key).copied().unwrap_or(MIN_DELAY);
        pauses.insert(key.to_owned(), (pause * 2).min(MAX_DELAY));
        pause.mul_f64(rand::rng().random_range(0.5..1.0))
    }

    pub(crate) fn succeeded(&self, key: &str) {
        let mut pauses = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        pauses.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_a_minute_and_reset_on_success() {
        let b = Backoff::default();
        assert!(b.failed("a") <= MIN_DELAY);
        for _ in 0..10 {
            b.failed("a");
        }
        let long = b.failed("a");
        assert!(long >= MAX_DELAY / 2 && long <= MAX_DELAY);
        assert!(b.failed("b") <= MIN_DELAY, "others have their own");
        b.succeeded("a");
        assert!(b.failed("a") <= MIN_DELAY);
    }
}
