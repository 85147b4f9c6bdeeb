//! A token bucket in integer arithmetic.

/// One token costs this many units; a rate of one per minute adds one unit per millisecond.
const COST: u64 = 60_000;

/// A token bucket that holds one second's worth of tokens, and at least one.
#[derive(Debug, Clone, Copy)]
pub struct Bucket {
    units: u64,
    at_ms: u64,
}

fn capacity(per_minute: u32) -> u64 {
    (u64::from(per_minute) * 1000).max(COST)
}

impl Bucket {
    /// Creates an empty bucket that begins to fill at `at_ms`, which may be in the future.
    pub fn empty_at(at_ms: u64) -> Self {
        Self { units: 0, at_ms }
    }

    /// Refills the bucket at the given rate, and returns the number of tokens in it.
    pub fn available(&mut self, per_minute: u32, now_ms: u64) -> u32 {
        let passed = now_ms.saturating_sub(self.at_ms);
        self.units = self.units.saturating_add(passed.saturating_mul(u64::from(per_minute))).min(capacity(per_minute));
        self.at_ms = self.at_ms.max(now_ms);
        u32::try_from(self.units / COST).unwrap_or(u32::MAX)
    }

    /// Removes `tokens` from the bucket.
    pub fn take(&mut self, tokens: u32) {
        self.units = self.units.saturating_sub(u64::from(tokens) * COST);
    }

    /// Whether the bucket is full, in which case its state need not be kept.
    pub fn is_full(&mut self, per_minute: u32, now_ms: u64) -> bool {
        self.available(per_minute, now_ms);
        self.units >= capacity(per_minute)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn tokens_never_exceed_the_rate_plus_a_one_second_burst(
            rate in 1u32..6000,
            steps in prop::collection::vec((0u64..400, 0u32..20), 1..400),
        ) {
            let start = 1_000_000;
            let mut b = Bucket::empty_at(start);
            let mut now = start;
            let mut taken = 0u64;
            for (pause, wanted) in steps {
                now += pause;
                let n = b.available(rate, now).min(wanted);
                b.take(n);
                taken += u64::from(n);
                let max = (now - start) * u64::from(rate) / COST + 1;
                prop_assert!(taken <= max, "{taken} of {max}");
                prop_assert!(u64::from(b.available(rate, now)) <= (u64::from(rate) / 60).max(1));
            }
        }
    }
}
