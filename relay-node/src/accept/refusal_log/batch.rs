//! The next batch of refusals, and the limits on what enters it.
use prost::Message;
use sealane_runtime::accept::host;
use sealane_wire::v1::RefusalRecord;
use std::{collections::HashMap, mem, net::IpAddr, time::Duration};
use tokio::time::Instant;

/// The size at which a batch is full, in bytes.
const MAX_BYTES: usize = 256 << 10;
/// The number of refusals that are recorded for one unauthenticated client in each `QUOTA_PERIOD`,
/// so that it cannot push the refusals of all others out of the history.
const QUOTA: u32 = 1000;
const QUOTA_PERIOD: Duration = Duration::from_secs(3600);
/// Maximum number of clients whose quota is tracked. Only the size of a batch limits further ones.
const MAX_CLIENTS: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Pending {
    /// The refusals, without ids, each with its time.
    records: Vec<(Instant, RefusalRecord)>,
    bytes: usize,
    dropped: u64,
    /// The number of refusals recorded in this period, by IPv4 address or IPv6 network.
    recorded: HashMap<IpAddr, u32>,
    period_end: Option<Instant>,
}

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty() && self.dropped == 0
    }

    /// Adds a refusal if the limits allow it. Only then is its `record` made. `anonymous` is the
    /// address of a client that has a quota.
    pub(super) fn add(&mut self, anonymous: Option<IpAddr>, now: Instant, record: impl FnOnce() -> RefusalRecord) {
        let has_room = self.records.len() < RefusalRecord::MAX_BATCH && self.bytes < MAX_BYTES;
        if has_room && anonymous.is_none_or(|client| self.spend_quota(host(client), now)) {
            let record = record();
            self.bytes += record.encoded_len();
            self.records.push((now, record));
        } else {
            self.count_dropped(1);
        }
    }

    /// Returns whether the client had any quota left.
    fn spend_quota(&mut self, client: IpAddr, now: Instant) -> bool {
        if self.period_end.is_none_or(|end| now >= end) {
            self.recorded.clear();
            self.period_end = Some(now + QUOTA_PERIOD);
        }
        if self.recorded.len() >= MAX_CLIENTS && !self.recorded.contains_key(&client) {
            return true;
        }
        let count = self.recorded.entry(client).or_default();
        *count = count.saturating_add(1);
        *count <= QUOTA
    }

    pub(super) fn count_dropped(&mut self, refusals: u64) {
        self.dropped = self.dropped.saturating_add(refusals);
    }

    /// Returns the refusals, and the number of those that were dropped.
    pub(super) fn take(&mut self) -> (Vec<(Instant, RefusalRecord)>, u64) {
        self.bytes = 0;
        (mem::take(&mut self.records), mem::take(&mut self.dropped))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// Adds `count` refusals, and returns how many were kept and how many dropped.
    fn flood(pending: &mut Pending, client: Option<&str>, at: Instant, count: u32) -> (usize, u64) {
        let client = client.map(|address| address.parse().unwrap());
        for _ in 0..count {
            pending.add(client, at, RefusalRecord::default);
        }
        let (records, dropped) = pending.take();
        (records.len(), dropped)
    }

    #[test]
    fn one_client_exhausts_only_its_own_quota_and_only_for_an_hour() {
        let mut pending = Pending::default();
        let now = Instant::now();
        for (client, at, expected) in [
            (Some("2001:db8::1"), now, (500, 100)),
            (Some("2001:db8::2"), now, (500, 100)),
            (Some("2001:db8::3"), now, (0, 600)),
            (Some("192.0.2.1"), now, (500, 100)),
            (None, now, (500, 100)),
            (Some("2001:db8::1"), now + QUOTA_PERIOD, (500, 100)),
        ] {
            assert_eq!(flood(&mut pending, client, at, 600), expected, "{client:?}");
        }
        assert!(pending.is_empty());
    }

    #[test]
    fn a_batch_of_large_records_is_full_early() {
        let large = || RefusalRecord { reason: "x".repeat(4000), ..Default::default() };
        let mut pending = Pending::default();
        for _ in 0..100 {
            pending.add(None, Instant::now(), large);
        }
        assert_eq!(pending.take().1, 34);
    }
}
