//! Arithmetic on the counts of mail in an interval.
use crate::v1;
use sealane_types::DAY_MS;

impl v1::TrafficBucket {
    /// The length of a stored bucket's interval, in milliseconds. Intervals begin at multiples of
    /// it. It is part of the disk format.
    pub const INTERVAL_MS: u64 = 300_000;
    /// How far back the stored buckets reach, in milliseconds. It is part of the disk format.
    pub const WINDOW_MS: u64 = DAY_MS;

    /// Returns a bucket without counts for the interval that begins at `start_ms`.
    pub fn empty(start_ms: u64) -> Self {
        Self { start_ms, ..Self::default() }
    }

    /// Adds the counts of `other`, whatever its interval.
    pub fn add_counts(&mut self, other: &Self) {
        *self = Self {
            start_ms: self.start_ms,
            accepted: self.accepted.saturating_add(other.accepted),
            delivered: self.delivered.saturating_add(other.delivered),
            deferred: self.deferred.saturating_add(other.deferred),
            bounced: self.bounced.saturating_add(other.bounced),
            refused: self.refused.saturating_add(other.refused),
            tls_dane: self.tls_dane.saturating_add(other.tls_dane),
            tls_ca: self.tls_ca.saturating_add(other.tls_ca),
            tls_pinned: self.tls_pinned.saturating_add(other.tls_pinned),
            tls_unverified: self.tls_unverified.saturating_add(other.tls_unverified),
            local: self.local.saturating_add(other.local),
        };
    }
}
