//! The limits of brakes, the logins that they count, and the count itself.
use crate::v1;
use std::{fmt, time::Duration};

impl v1::SenderLogin {
    /// Returns the login of a `user` of a `submitter`, or `None` for mail without a submitter.
    pub fn new(submitter: &str, user: &str) -> Option<Self> {
        (!submitter.is_empty()).then(|| Self { submitter: submitter.to_owned(), user: user.to_lowercase() })
    }
}

/// Writes `SUBMITTER` or `SUBMITTER/USER`.
impl fmt::Display for v1::SenderLogin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.user.is_empty() { "" } else { "/" };
        write!(f, "{}{separator}{}", self.submitter, self.user)
    }
}

impl v1::EntryRecord {
    /// Returns the login that has handed the message in. What the cluster has written has none.
    pub fn login(&self) -> Option<v1::SenderLogin> {
        v1::SenderLogin::new(&self.submitter, &self.user).filter(|_| self.origin().is_none())
    }
}

impl v1::BrakeRecord {
    /// Whether it holds a message of its login. Mail past the limit is held even before the trip is stored, unless a
    /// person has ended the brake since its count began.
    pub fn holds(&self, entry: &v1::EntryRecord) -> bool {
        self.trip.is_some() || entry.over_limit_since_ms >= self.ended_ms.max(1)
    }
}

impl v1::BrakeLimit {
    /// The default of `max_held`.
    pub const DEFAULT_MAX_HELD: u64 = 10_000;

    /// Returns the number of held messages beyond which further mail is deferred.
    pub fn effective_max_held(&self) -> u64 {
        if self.max_held == 0 { Self::DEFAULT_MAX_HELD } else { self.max_held }
    }
}

impl v1::CountRecipientsRequest {
    /// Maximum number of logins in one request.
    pub const MAX_LOGINS: usize = 512;
}

/// The count of one login. Like the rate of an Access rule, it allows a burst of `most`, and then `most` per period.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Tally {
    count: v1::RecipientCount,
    /// The time of `count`, in Unix milliseconds.
    at_ms: u64,
}

impl Tally {
    /// Returns the count as of the last change.
    pub fn count(&self) -> v1::RecipientCount {
        self.count
    }

    /// Whether nothing counts any more.
    pub fn is_empty(&self) -> bool {
        self.count.level <= 0.0
    }

    /// Whether the recipients that were added last are past the limit.
    pub fn exceeds(&self, limit: &v1::BrakeLimit) -> bool {
        self.count.level > f64::from(limit.most)
    }

    /// Lets the level fall until `now_ms`, and then adds `recipients`.
    pub fn add(&mut self, limit: &v1::BrakeLimit, recipients: u32, now_ms: u64) {
        let elapsed = Duration::from_millis(now_ms.saturating_sub(self.at_ms));
        let periods = elapsed.div_duration_f64(Duration::from_millis(limit.per_ms.max(1)));
        self.count.level = (self.count.level - periods * f64::from(limit.most)).max(0.0);
        self.at_ms = now_ms;
        if self.is_empty() {
            self.count.since_ms = now_ms;
        }
        self.count.level += f64::from(recipients);
    }

    /// Takes over what another process has counted of the same mail, if that is more.
    pub fn merge(&mut self, other: v1::RecipientCount) {
        if other.level > self.count.level {
            let own = if self.is_empty() { u64::MAX } else { self.count.since_ms };
            self.count = v1::RecipientCount { level: other.level, since_ms: other.since_ms.min(own) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: v1::BrakeLimit = v1::BrakeLimit { most: 10, per_ms: 10_000, max_held: 0 };

    #[test]
    fn a_burst_of_the_limit_passes_and_then_its_rate() {
        let mut tally = Tally::default();
        for (recipients, now_ms, exceeds, since_ms) in
            [(10, 1000, false, 1000), (2, 3500, false, 1000), (1, 3500, true, 1000), (11, 60_000, true, 60_000)]
        {
            tally.add(&LIMIT, recipients, now_ms);
            assert_eq!((tally.exceeds(&LIMIT), tally.count().since_ms), (exceeds, since_ms), "{now_ms}");
        }
    }

    #[test]
    fn a_merged_count_is_as_old_as_its_oldest_part() {
        let mut tally = Tally::default();
        tally.add(&LIMIT, 3, 5000);
        tally.merge(v1::RecipientCount { level: 2.0, since_ms: 1 });
        assert_eq!(tally.count(), v1::RecipientCount { level: 3.0, since_ms: 5000 });
        tally.merge(v1::RecipientCount { level: 9.0, since_ms: 4000 });
        assert_eq!(tally.count(), v1::RecipientCount { level: 9.0, since_ms: 4000 });
    }
}
