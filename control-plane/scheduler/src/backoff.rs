//! The backoff of a destination, a hop, or a part of their mail, whose attempts are refused.

/// Length of the first pause, in milliseconds. Each further pause doubles, up to [`MAX_PAUSE_MS`].
const FIRST_PAUSE_MS: u64 = 1_000;
const MAX_PAUSE_MS: u64 = 300_000;
/// How long the backoff state of an idle destination is kept after its pause ends, in milliseconds.
const IDLE_RETENTION_MS: u64 = 3_600_000;
/// Minimum interval between two reductions of the ceiling by `Backoff::no_connection_slot`, in
/// milliseconds. Leases that are returned together thus count once.
const REDUCTION_INTERVAL_MS: u64 = 1_000;

/// The result of a delivery attempt, as far as it affects all mail that shares a backoff.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The destination accepted a message.
    Delivered,
    /// The attempt failed, and any other would have.
    Refused,
    /// The destination held a working SMTP session, even if it did not accept the message.
    Answered,
}

/// The backoff state of one destination: its current pause and its reduced concurrency limit.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Backoff {
    /// Number of consecutive pauses.
    refusals: u32,
    until_ms: u64,
    /// The reduced limit on concurrent leases. It is halved by a refusal and grows by one with each
    /// delivery. `None` if only the configured limit applies.
    ceiling: Option<u32>,
    /// Until this time, in milliseconds, `no_connection_slot` does not lower the ceiling again.
    next_reduction_ms: u64,
}

impl Backoff {
    /// Records the outcome of an attempt. If that starts a pause, returns the time at which the
    /// pause ends.
    pub(crate) fn note(&mut self, o: Outcome, limit: u32, now_ms: u64, jitter: u32) -> Option<u64> {
        match o {
            Outcome::Refused if now_ms < self.until_ms => None,
            Outcome::Refused => {
                let pause = FIRST_PAUSE_MS.checked_shl(self.refusals.min(20)).unwrap_or(MAX_PAUSE_MS).min(MAX_PAUSE_MS);
                // Jitter scales the pause to between 80 % and 120 %.
                let pause = pause * (800 + u64::from(jitter.min(999)) * 400 / 1000) / 1000;
                self.refusals = self.refusals.saturating_add(1);
                self.until_ms = now_ms.saturating_add(pause);
                self.ceiling = Some((self.ceiling.unwrap_or(limit).min(limit) / 2).max(1));
                Some(self.until_ms)
            }
            Outcome::Answered => {
                self.refusals = 0;
                None
            }
            Outcome::Delivered => {
                self.refusals = 0;
                self.ceiling = self.ceiling.map(|c| c + 1).filter(|c| *c < limit);
                None
            }
        }
    }

    /// Ends the pause early, so that one message can probe the destination at once. If that fails,
    /// the pauses start short again.
    pub(crate) fn lift_pause(&mut self) {
        self.refusals = self.refusals.min(1);
        self.until_ms = 0;
    }

    /// Halves the ceiling, because a relay returned a lease for lack of a connection slot at this
    /// destination. Successful deliveries raise the ceiling again.
    pub(crate) fn no_connection_slot(&mut self, limit: u32, now_ms: u64) {
        if now_ms >= self.next_reduction_ms {
            self.ceiling = Some((self.ceiling.unwrap_or(limit).min(limit) / 2).max(1));
            self.next_reduction_ms = now_ms.saturating_add(REDUCTION_INTERVAL_MS);
        }
    }

    /// Returns the number of concurrent leases allowed: none during a pause, then a single probe
    /// until the destination answers, then `limit` or the ceiling if that is lower.
    pub(crate) fn allows(&self, limit: u32, now_ms: u64) -> u32 {
        if now_ms < self.until_ms && self.refusals > 0 {
            0
        } else if self.refusals > 0 {
            limit.min(1)
        } else {
            self.ceiling.unwrap_or(limit).min(limit)
        }
    }

    /// Returns the time after which this state can be dropped if the destination stays idle, or
    /// `None` if there is no state worth keeping.
    pub(crate) fn remembered_until(&self) -> Option<u64> {
        let clear = self.refusals == 0 && self.ceiling.is_none();
        (!clear).then(|| self.until_ms.max(self.next_reduction_ms).saturating_add(IDLE_RETENTION_MS))
    }

    pub(crate) fn held_until(&self) -> Option<u64> {
        (self.refusals > 0).then_some(self.until_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_and_count_once_each() {
        let mut b = Backoff::default();
        assert_eq!(b.allows(20, 0), 20);
        assert_eq!(b.note(Outcome::Refused, 20, 0, 500), Some(1_000));
        // Attempts that were in flight together fail together, and must not lengthen the pause.
        assert_eq!(b.note(Outcome::Refused, 20, 10, 500), None);
        assert_eq!(b.allows(20, 999), 0);
        assert_eq!(b.allows(20, 1_000), 1);
        assert_eq!(b.note(Outcome::Refused, 20, 1_000, 500), Some(3_000));
        assert_eq!(b.note(Outcome::Refused, 20, 3_000, 0), Some(6_200));
        for _ in 0..40 {
            let until = b.until_ms;
            b.note(Outcome::Refused, 20, until, 999);
            assert!(b.until_ms - until <= MAX_PAUSE_MS * 12 / 10);
        }
        assert_eq!(b.note(Outcome::Answered, 20, u64::MAX, 0), None);
        assert_eq!(b.allows(20, 0), 1);
        for n in 2..20 {
            b.note(Outcome::Delivered, 20, 0, 0);
            assert_eq!(b.allows(20, 0), n);
        }
        b.note(Outcome::Delivered, 20, 0, 0);
        assert!(b.remembered_until().is_none());
        assert_eq!(b.allows(20, 0), 20);
    }
}
