//! How much of their quotas submitters use, as far as this relay knows.
//!
//! The estimate is the last reading from the shards' leaders, plus what this relay has accepted
//! since. A reading is taken only when a submitter with a quota sends, so other mail pays nothing.
use crate::memory::cache;
use moka::sync::Cache;
use sealane_client::UsageClient;
use sealane_policy::Quota;
use sealane_wire::v1;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// How long a reading is used. Other relays' mail can exceed a quota for this long.
const MAX_READING_AGE: Duration = Duration::from_secs(1);
/// The capacity of the cache of estimates.
const MAX_SUBMITTERS: u64 = 16_384;

/// An amount of mail in the queue.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WaitingMail {
    /// The number of messages.
    pub messages: u64,
    /// Their total size in bytes.
    pub bytes: u64,
}

impl WaitingMail {
    fn plus(self, other: Self) -> Self {
        Self { messages: self.messages.saturating_add(other.messages), bytes: self.bytes.saturating_add(other.bytes) }
    }

    fn minus(self, other: Self) -> Self {
        Self { messages: self.messages.saturating_sub(other.messages), bytes: self.bytes.saturating_sub(other.bytes) }
    }
}

/// A submitter's quota, and the mail that counts against it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaUsage {
    /// The limits in the policy.
    pub quota: Quota,
    /// The submitter's mail in the queue of the whole cluster.
    pub waiting: WaitingMail,
}

impl QuotaUsage {
    /// Whether further mail is deferred.
    pub fn is_reached(&self) -> bool {
        let WaitingMail { messages, bytes } = self.waiting;
        self.quota.is_reached(messages, bytes)
    }
}

/// What is known of one submitter's waiting mail.
#[derive(Debug, Default)]
struct Estimate {
    /// The latest reading of each shard. A shard without a leader keeps its previous one.
    shards: BTreeMap<u32, WaitingMail>,
    read_at: Option<Instant>,
    /// The mail that this relay has accepted since it began the last reading.
    accepted: WaitingMail,
}

impl Estimate {
    fn usage(&self, quota: Quota) -> QuotaUsage {
        let shards = self.shards.values().copied();
        let waiting = shards.fold(self.accepted, WaitingMail::plus);
        QuotaUsage { quota, waiting }
    }

    /// Returns the usage, unless a new reading is needed. Recently accepted mail has probably been
    /// delivered already, so it causes a reading, and not a refusal.
    fn current(&self, quota: Quota, now: Instant) -> Option<QuotaUsage> {
        let usage = self.usage(quota);
        let is_fresh = self.read_at.is_some_and(|at| now < at + MAX_READING_AGE);
        let is_doubtful = usage.is_reached() && self.accepted.messages > 0;
        (is_fresh && !is_doubtful).then_some(usage)
    }

    /// Records a reading, which includes the mail that had been `accepted` when it began.
    fn record(&mut self, reading: &[v1::ShardUsage], accepted: WaitingMail, now: Instant) {
        for shard in reading {
            let messages = shard.messages;
            let bytes = shard.bytes;
            let waiting = WaitingMail { messages, bytes };
            self.shards.insert(shard.shard, waiting);
        }
        self.accepted = self.accepted.minus(accepted);
        self.read_at = Some(now);
    }
}

#[derive(Debug, Default)]
struct Submitter {
    estimate: Mutex<Estimate>,
    /// Held during a reading, so that concurrent transactions share one.
    reading: tokio::sync::Mutex<()>,
}

impl Submitter {
    fn estimate(&self) -> MutexGuard<'_, Estimate> {
        self.estimate.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The estimates for all submitters with a quota that have sent through this relay.
#[derive(Debug)]
pub(super) struct Quotas {
    cluster: UsageClient,
    submitters: Cache<String, Arc<Submitter>>,
}

impl Quotas {
    pub(super) fn new(cluster: UsageClient) -> Self {
        Self { cluster, submitters: cache::lru(MAX_SUBMITTERS) }
    }

    /// Returns the submitter's use of `quota`. It waits for at most two readings.
    ///
    /// # Cancel safety
    /// A cancelled call changes nothing.
    pub(super) async fn usage(&self, name: &str, quota: Quota) -> QuotaUsage {
        let submitter = self.submitters.get_with_by_ref(name, Arc::default);
        let asked_at = Instant::now();
        let current = submitter.estimate().current(quota, asked_at);
        if let Some(usage) = current {
            return usage;
        }
        let _reading = submitter.reading.lock().await;
        let accepted = {
            let estimate = submitter.estimate();
            if estimate.read_at.is_some_and(|at| at > asked_at) {
                return estimate.usage(quota);
            }
            estimate.accepted
        };
        let reading = Box::pin(self.cluster.waiting(name)).await;
        let mut estimate = submitter.estimate();
        estimate.record(&reading, accepted, Instant::now());
        estimate.usage(quota)
    }

    /// Counts an accepted message of `bytes` until the next reading.
    pub(super) fn count_accepted(&self, name: &str, bytes: u64) {
        if let Some(submitter) = self.submitters.get(name) {
            let mut estimate = submitter.estimate();
            estimate.accepted = estimate.accepted.plus(WaitingMail { messages: 1, bytes });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::num::NonZeroU64;

    const QUOTA: Quota = Quota { messages: NonZeroU64::new(5), bytes: None };

    fn mail(messages: u64) -> WaitingMail {
        let bytes = 100 * messages;
        WaitingMail { messages, bytes }
    }

    fn in_shard(shard: u32, messages: u64) -> v1::ShardUsage {
        v1::ShardUsage { shard, messages, bytes: 100 * messages }
    }

    fn waiting(estimate: &Estimate, now: Instant) -> Option<WaitingMail> {
        estimate.current(QUOTA, now).map(|usage| usage.waiting)
    }

    #[test]
    fn a_reading_is_used_for_a_second_even_if_the_quota_is_reached() {
        let mut estimate = Estimate::default();
        let now = Instant::now();
        assert_eq!(waiting(&estimate, now), None);
        estimate.record(&[in_shard(1, 2), in_shard(2, 4)], mail(0), now);
        assert_eq!(waiting(&estimate, now + MAX_READING_AGE / 2), Some(mail(6)));
        assert_eq!(waiting(&estimate, now + MAX_READING_AGE), None);
    }

    #[test]
    fn mail_that_may_have_left_already_causes_a_reading_and_no_refusal() {
        let mut estimate = Estimate::default();
        let now = Instant::now();
        estimate.record(&[in_shard(1, 1)], mail(0), now);
        estimate.accepted = mail(3);
        assert_eq!(waiting(&estimate, now), Some(mail(4)));
        estimate.accepted = mail(4);
        assert_eq!(waiting(&estimate, now), None);
        // Another message is accepted while the leaders are asked.
        estimate.accepted = mail(5);
        estimate.record(&[in_shard(1, 0)], mail(4), now);
        assert_eq!(waiting(&estimate, now), Some(mail(1)));
    }

    #[test]
    fn a_shard_without_a_leader_keeps_its_last_reading() {
        let mut estimate = Estimate::default();
        let now = Instant::now();
        estimate.record(&[in_shard(1, 2), in_shard(2, 4)], mail(0), now);
        estimate.record(&[in_shard(1, 1)], mail(0), now);
        assert_eq!(waiting(&estimate, now), Some(mail(5)));
    }
}
