//! Prometheus metrics of a control-plane node. Labels come from closed sets, or are the names of
//! policy documents.
mod findings;
pub(crate) mod replicas;
mod submitters;
mod webhooks;

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};
use sealane_wire::v1::submit_outcome::Kind;
use std::time::Duration;
use submitters::SubmitterMetrics;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabel {
    outcome: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KindLabel {
    kind: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ShardLabel {
    shard: u32,
}

/// The name of a Destination document that enables `watch`. At most [`WATCHED`] values are used.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DestinationLabel {
    destination: String,
}

/// Maximum number of destinations with their own metrics.
pub(crate) const WATCHED: usize = 100;

/// The label values for the watchdog's findings: a message that was not expired in time, a lease
/// that was not revoked, and a message missing from the delivery index.
pub(crate) const WATCHDOG_KINDS: [&str; 3] = ["expired", "lease_over", "unindexed"];

sealane_runtime::metric_set! {
    /// The metrics of one node.
    #[derive(Debug)]
    pub(crate) struct Metrics {
        /// Enqueue requests by outcome
        "sealane_enqueue" => enqueues: Family<OutcomeLabel, Counter>,
        /// Time from an enqueue request to its reply
        "sealane_enqueue_seconds" => enqueue_seconds: Histogram = Histogram::new(exponential_buckets(0.0005, 2.0, 16)),
        /// Enqueue requests for messages that were already durable, because the first reply was
        /// lost
        "sealane_enqueues_repeated" => enqueues_repeated: Counter,
        /// Recorded recipient results by outcome
        "sealane_recipient_results" => results: Family<OutcomeLabel, Counter>,
        /// Leases granted
        "sealane_leases" => leases: Counter,
        /// Leases revoked because their relay node did not renew them
        "sealane_leases_expired" => leases_expired: Counter,
        /// Bounces and other DSNs that were enqueued
        "sealane_dsns" => dsns: Counter,
        /// Bounces and other DSNs that could not be delivered, so that a sender was not told
        "sealane_dsns_lost" => dsns_lost: Counter,
        /// Queued messages that were not scheduled, by kind; please report any value but 0
        "sealane_watchdog_findings" => watchdog: Family<KindLabel, Counter>,
        /// Messages in a shard that this node leads
        "sealane_queue_depth" => queue_depth: Family<ShardLabel, Gauge>,
        /// Age of the oldest message in a shard that this node leads
        "sealane_queue_oldest_age_seconds" => queue_oldest_seconds: Family<ShardLabel, Gauge>,
        /// 1 if this node leads the shard
        "sealane_shard_leader" => leads: Family<ShardLabel, Gauge>,
        /// Relay nodes with a delivery stream to this node
        "sealane_relays_connected" => relays: Gauge,
        /// 1 if this node is the quota coordinator, which divides the limits of destinations
        "sealane_shares_dealer" => coordinator: Gauge,
        /// Requests for destination quotas that this node answered
        "sealane_shares_questions" => quota_requests: Counter,
        /// Destinations in use whose quotas this node coordinates
        "sealane_shares_destinations" => quota_destinations: Gauge,
        /// Offset of this machine's clock from that of most nodes; 0 while the clock is trusted
        "sealane_clock_wrong_milliseconds" => clock_wrong: Gauge,
        /// 1 while the clock has jumped and this node goes by its old time
        "sealane_clock_unconfirmed" => clock_unconfirmed: Gauge,
        /// Certificates, lists and keys of the policy that are expired, or will be within 30 days
        "sealane_policy_expiring" => expiring: Gauge,
        /// 1 if this node refuses new mail for lack of disk space
        "sealane_disk_full" => disk_full: Gauge,
        /// Bytes of the volume that were read in search of damage
        "sealane_scrubbed_octets" => scrubbed: Counter,
        /// Passes over the whole volume that found no damage
        "sealane_scrub_passes" => scrub_passes: Counter,
        /// Bounces and complaints that were not listed, because a suppression list is full
        "sealane_suppressions_dropped" => pub(crate) suppressions_dropped: Counter,
        /// 1 if every value on the volume is encrypted
        "sealane_volume_encrypted" => encrypted: Gauge,
        /// 1 if the volume has the layout in which erasure rewrites only what was deleted
        "sealane_volume_erasable" => erasable: Gauge,
        /// Bytes that the encryption or conversion of existing data has gone through
        "sealane_volume_converted_bytes" => converted: Counter,
        /// Unix time before which deleted data is gone from the volume's files; 0 until the first
        /// erasure
        "sealane_volume_erased_until_seconds" => erased_until: Gauge,
        /// Messages that wait for a watched destination, in shards that this node leads
        "sealane_watched_messages" => watched_messages: Family<DestinationLabel, Gauge>,
        /// Age of the oldest message that waits for a watched destination; 0 if there is none
        "sealane_watched_oldest_age_seconds" => watched_oldest_seconds: Family<DestinationLabel, Gauge>,
    } with {
        pub(crate) submitters: SubmitterMetrics,
        pub(crate) findings: findings::FindingMetrics,
        replicas: replicas::ReplicaMetrics,
        pub(crate) webhooks: webhooks::WebhookMetrics,
    }
}

impl Metrics {
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let m = Self::register(registry);
        for kind in WATCHDOG_KINDS {
            m.watchdog.get_or_create(&KindLabel { kind }).inc_by(0);
        }
        m
    }

    /// Sets the number of queued messages for a watched destination and the age of the oldest.
    /// `None` removes its series.
    pub(crate) fn watched(&self, destination: &str, waiting: Option<(u64, Duration)>) {
        let label = DestinationLabel { destination: destination.to_owned() };
        let Some((messages, oldest)) = waiting else {
            self.watched_messages.remove(&label);
            self.watched_oldest_seconds.remove(&label);
            return;
        };
        let number = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        self.watched_messages.get_or_create(&label).set(number(messages));
        self.watched_oldest_seconds.get_or_create(&label).set(number(oldest.as_secs()));
    }

    pub(crate) fn enqueue(&self, kind: Kind, took: Duration) {
        self.enqueues.get_or_create(&OutcomeLabel { outcome: kind.as_str_name() }).inc();
        self.enqueue_seconds.observe(took.as_secs_f64());
    }
    pub(crate) fn enqueue_repeated(&self) {
        self.enqueues_repeated.inc();
    }
    pub(crate) fn result(&self, outcome: &'static str) {
        self.results.get_or_create(&OutcomeLabel { outcome }).inc();
    }
    pub(crate) fn leased(&self, n: u64) {
        self.leases.inc_by(n);
    }
    pub(crate) fn lease_expired(&self, n: u64) {
        self.leases_expired.inc_by(n);
    }
    pub(crate) fn dsn(&self) {
        self.dsns.inc();
    }

    pub(crate) fn dsn_lost(&self) {
        self.dsns_lost.inc();
    }
    pub(crate) fn watchdog(&self, kind: &'static str) {
        self.watchdog.get_or_create(&KindLabel { kind }).inc();
    }
    /// Counts bytes that the scrub has read and verified.
    pub(crate) fn scrubbed(&self, bytes: u64) {
        self.scrubbed.inc_by(bytes);
    }
    /// Counts a completed scrub pass.
    pub(crate) fn scrub_passed(&self) {
        self.scrub_passes.inc();
    }
    /// Sets whether every value on the volume is encrypted.
    pub(crate) fn encrypted(&self, complete: bool) {
        self.encrypted.set(complete.into());
    }
    /// Sets whether the volume has the erasable layout.
    pub(crate) fn erasable(&self, complete: bool) {
        self.erasable.set(complete.into());
    }
    /// Counts bytes that the encryption or conversion of existing data has gone through.
    pub(crate) fn converted(&self, bytes: u64) {
        self.converted.inc_by(bytes);
    }
    /// Sets the Unix time, in milliseconds, before which deleted data has been erased.
    pub(crate) fn erased_until(&self, ms: u64) {
        self.erased_until.set((ms / 1000).cast_signed());
    }
    /// Sets the local clock's offset from the majority's, in milliseconds; 0 means that the local
    /// clock is trusted.
    pub(crate) fn clock(&self, skew_ms: i64) {
        self.clock_wrong.set(skew_ms);
    }

    pub(crate) fn clock_unconfirmed(&self, is_unconfirmed: bool) {
        self.clock_unconfirmed.set(i64::from(is_unconfirmed));
    }
    /// Sets the number of certificates, revocation lists and keys in the policy that have expired
    /// or will soon.
    pub(crate) fn expiring(&self, parts: usize) {
        self.expiring.set(i64::try_from(parts).unwrap_or(i64::MAX));
    }
    /// Sets whether new mail is refused for lack of disk space.
    pub(crate) fn disk_full(&self, full: bool) {
        self.disk_full.set(i64::from(full));
    }
    pub(crate) fn relays(&self, n: usize) {
        self.relays.set(i64::try_from(n).unwrap_or(i64::MAX));
    }
    /// Counts an answered quota request, and sets the number of destinations in use.
    pub(crate) fn quota_request(&self, destinations: usize) {
        self.quota_requests.inc();
        self.quota_destinations.set(i64::try_from(destinations).unwrap_or(i64::MAX));
    }
    /// Sets whether this node is the quota coordinator.
    pub(crate) fn coordinator(&self, is_coordinator: bool) {
        if self.coordinator.set(i64::from(is_coordinator)) != 0 && !is_coordinator {
            self.quota_destinations.set(0);
        }
    }
    /// Sets a shard's queue depth and the age of its oldest message. `None` means that this node
    /// does not lead it.
    pub(crate) fn shard(&self, shard: u32, led: Option<(u64, Duration)>) {
        let label = ShardLabel { shard };
        self.leads.get_or_create(&label).set(i64::from(led.is_some()));
        match led {
            Some((depth, oldest)) => {
                self.queue_depth.get_or_create(&label).set(i64::try_from(depth).unwrap_or(i64::MAX));
                self.queue_oldest_seconds
                    .get_or_create(&label)
                    .set(i64::try_from(oldest.as_secs()).unwrap_or(i64::MAX));
            }
            None => {
                self.queue_depth.remove(&label);
                self.queue_oldest_seconds.remove(&label);
            }
        }
    }
}
