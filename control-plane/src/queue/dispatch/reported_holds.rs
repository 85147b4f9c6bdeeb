//! The holds that relays have read from other nodes.
//!
//! A node that cannot reach the leader of group 0 may still lead a shard, and would go on leasing mail for
//! a destination that has been held since. A report only adds holds, so a relay can release no mail.
use sealane_wire::v1;

/// How long a report counts, in milliseconds. A relay repeats it every two to four seconds.
const LIFETIME_MS: u64 = 15_000;

/// The latest report, and when it arrived on the monotonic clock, in milliseconds.
#[derive(Debug, Default)]
pub(super) struct ReportedHolds(Option<(v1::HeldDestinations, u64)>);

impl ReportedHolds {
    /// Keeps `report` unless a later one is known. Returns whether the destinations have changed.
    pub(super) fn add(&mut self, report: v1::HeldDestinations, now_ms: u64) -> bool {
        if self.0.as_ref().is_some_and(|(known, _)| known.applied_index > report.applied_index) {
            return false;
        }
        let has_changed = self.destinations() != report.destinations;
        self.0 = Some((report, now_ms));
        has_changed
    }

    /// Drops a report that is old, or that the local replica has caught up with. Returns whether it had holds.
    pub(super) fn expire(&mut self, applied_index: impl FnOnce() -> u64, now_ms: u64) -> bool {
        let expired = self.0.take_if(|(report, at_ms)| {
            now_ms.saturating_sub(*at_ms) >= LIFETIME_MS || report.applied_index <= applied_index()
        });
        expired.is_some_and(|(report, _)| !report.destinations.is_empty())
    }

    pub(super) fn destinations(&self) -> &[String] {
        self.0.as_ref().map_or(&[], |(report, _)| &report.destinations)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_report_counts_until_it_is_old_or_the_replica_has_caught_up() {
        let report =
            |applied_index, name: &str| v1::HeldDestinations { applied_index, destinations: vec![name.into()] };
        let mut holds = ReportedHolds::default();
        for (applied_index, now_ms) in [(9, 0), (8, LIFETIME_MS)] {
            assert!(holds.add(report(9, "a.example"), 0));
            assert!(!holds.add(report(8, "b.example"), 0));
            assert!(!holds.expire(|| 8, LIFETIME_MS - 1));
            assert_eq!(holds.destinations(), ["a.example"]);
            assert!(holds.expire(|| applied_index, now_ms));
            assert!(holds.destinations().is_empty());
        }
    }
}
