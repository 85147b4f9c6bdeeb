//! The latest report of each relay on its surroundings, for `sealane doctor`. Reports are kept in
//! memory only, because relays repeat them. So is the request to test a tenant, which its caller repeats.
//!
//! It imports no other folder.
use sealane_wire::v1;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// How long a report is valid. A relay repeats its report every 15 seconds.
const LIFETIME: Duration = Duration::from_secs(60);
/// Maximum number of reports. Those of further relays are dropped.
const MAX_REPORTS: usize = 1024;

/// How long a request to test a tenant is valid.
const TEST_LIFETIME: Duration = Duration::from_secs(10);

/// Each report with the time of its arrival, by relay.
type ReportTable = BTreeMap<String, (v1::RelayReport, Instant)>;

#[derive(Debug, Default)]
pub(crate) struct RelayReports {
    reports: Mutex<ReportTable>,
    /// The test with the time of its latest request.
    test: Mutex<Option<(v1::TenantTest, Instant)>>,
}

impl RelayReports {
    /// Begins or prolongs a test. Returns false if another one is running.
    pub(crate) fn ask_for_test(&self, test: v1::TenantTest, now: Instant) -> bool {
        let mut running = self.valid_test(now);
        let is_free = running.as_ref().is_none_or(|(other, _)| other.id == test.id);
        if is_free {
            *running = Some((test, now));
        }
        is_free
    }

    pub(crate) fn test(&self, now: Instant) -> Option<v1::TenantTest> {
        self.valid_test(now).as_ref().map(|(test, _)| test.clone())
    }

    fn valid_test(&self, now: Instant) -> MutexGuard<'_, Option<(v1::TenantTest, Instant)>> {
        let mut test = self.test.lock().unwrap_or_else(PoisonError::into_inner);
        test.take_if(|(_, asked)| now.duration_since(*asked) >= TEST_LIFETIME);
        test
    }

    /// Replaces the report of `report.relay`.
    pub(crate) fn put(&self, report: v1::RelayReport, now: Instant) {
        let mut table = self.valid(now);
        if table.len() < MAX_REPORTS || table.contains_key(&report.relay) {
            table.insert(report.relay.clone(), (report, now));
        }
    }

    /// Returns the valid reports of `relays`, in their order.
    pub(crate) fn of(&self, relays: impl Iterator<Item = String>, now: Instant) -> Vec<v1::RelayReport> {
        let table = self.valid(now);
        let found = relays.filter_map(|relay| table.get(&relay));
        found.map(|(report, _)| report.clone()).collect()
    }

    fn valid(&self, now: Instant) -> MutexGuard<'_, ReportTable> {
        let mut table = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        table.retain(|_, (_, arrived)| now.duration_since(*arrived) < LIFETIME);
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_test_runs_at_a_time_and_ends_without_its_caller() {
        let reports = RelayReports::default();
        let start = Instant::now();
        let ask = |id, now| reports.ask_for_test(v1::TenantTest { id, ..Default::default() }, now);
        assert!(ask(1, start) && !ask(2, start) && ask(1, start + TEST_LIFETIME / 2));
        assert!(reports.test(start + TEST_LIFETIME).is_some());
        assert!(reports.test(start + 2 * TEST_LIFETIME).is_none() && ask(2, start + 2 * TEST_LIFETIME));
    }

    #[test]
    fn reports_are_bounded_in_number_and_age() {
        let reports = RelayReports::default();
        let start = Instant::now();
        let put = |n: usize, now| {
            let report = v1::RelayReport { relay: n.to_string(), ..Default::default() };
            reports.put(report, now);
        };
        let count = |now| {
            let relays = (0..=MAX_REPORTS).map(|n| n.to_string());
            reports.of(relays, now).len()
        };
        (0..=MAX_REPORTS).for_each(|n| put(n, start));
        assert_eq!(count(start), MAX_REPORTS);
        put(0, start + LIFETIME / 2);
        assert_eq!(count(start + LIFETIME), 1);
    }
}
