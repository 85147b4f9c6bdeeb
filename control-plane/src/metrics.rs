//! Prometheus metrics of a control-plane node. Labels come from closed sets, or are the names of
//! policy documents.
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

/// The metrics of one node.
#[derive(Debug)]
pub(crate) struct Metrics {
    enqueues: Family<OutcomeLabel, Counter>,
    enqueue_seconds: Histogram,
    enqueues_repeated: Counter,
    results: Family<OutcomeLabel, Counter>,
    leases: Counter,
    leases_expired: Counter,
    dsns: Counter,
    pub(crate) submitters: SubmitterMetrics,
    watchdog: Family<KindLabel, Counter>,
    queue_depth: Family<ShardLabel, Gauge>,
    queue_oldest_seconds: Family<ShardLabel, Gauge>,
    leads: Family<ShardLabel, Gauge>,
    replicas: replicas::ReplicaMetrics,
    relays: Gauge,
    coordinator: Gauge,
    quota_requests: Counter,
    quota_destinations: Gauge,
    clock_wrong: Gauge,
    clock_unconfirmed: Gauge,
    expiring: Gauge,
    disk_full: Gauge,
    scrubbed: Counter,
    scrub_passes: Counter,
    pub(crate) webhooks: webhooks::WebhookMetrics,
    pub(crate) suppressions_dropped: Counter,
    encrypted: Gauge,
    converted: Counter,
    erased_until: Gauge,
    watched_messages: Family<DestinationLabel, Gauge>,
    watched_oldest_seconds: Family<DestinationLabel, Gauge>,
}

impl Metrics {
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let m = Self {
            enqueues: Family::default(),
            enqueue_seconds: Histogram::new(exponential_buckets(0.0005, 2.0, 16)),
            enqueues_repeated: Counter::default(),
            results: Family::default(),
            leases: Counter::default(),
            leases_expired: Counter::default(),
            dsns: Counter::default(),
            submitters: SubmitterMetrics::default(),
            watchdog: Family::default(),
            queue_depth: Family::default(),
            queue_oldest_seconds: Family::default(),
            leads: Family::default(),
            replicas: replicas::ReplicaMetrics::new(registry),
            relays: Gauge::default(),
            coordinator: Gauge::default(),
            quota_requests: Counter::default(),
            quota_destinations: Gauge::default(),
            clock_wrong: Gauge::default(),
            clock_unconfirmed: Gauge::default(),
            expiring: Gauge::default(),
            disk_full: Gauge::default(),
            scrubbed: Counter::default(),
            scrub_passes: Counter::default(),
            webhooks: webhooks::WebhookMetrics::default(),
            suppressions_dropped: Counter::default(),
            encrypted: Gauge::default(),
            converted: Counter::default(),
            erased_until: Gauge::default(),
            watched_messages: Family::default(),
            watched_oldest_seconds: Family::default(),
        };
        let r = registry.sub_registry_with_prefix("sealane");
        r.register("enqueue", "Enqueue requests by outcome", m.enqueues.clone());
        r.register(
            "enqueue_seconds",
            "From enqueue frame to answer",
            m.enqueue_seconds.clone(),
        );
        r.register(
            "enqueues_repeated",
            "Questions about messages that were durable already: their first answer was lost",
            m.enqueues_repeated.clone(),
        );
        r.register(
            "recipient_results",
            "Recorded recipient results by outcome",
            m.results.clone(),
        );
        m.webhooks.register(r);
        r.register(
            "suppressions_dropped",
            "Bounces and complaints that were not listed, because a suppression list is full",
            m.suppressions_dropped.clone(),
        );
        r.register("leases", "Leases granted", m.leases.clone());
        r.register(
            "leases_expired",
            "Leases taken back because their holder went silent",
            m.leases_expired.clone(),
        );
        r.register("dsns", "Reports to senders enqueued", m.dsns.clone());
        m.submitters.register(r);
        r.register(
            "watchdog_findings",
            "Messages that nobody looked after, by what was wrong; anything but 0 is worth a report",
            m.watchdog.clone(),
        );
        // Create the series at zero, or an alert on an increase would miss the first finding.
        for kind in WATCHDOG_KINDS {
            m.watchdog.get_or_create(&KindLabel { kind }).inc_by(0);
        }
        r.register(
            "queue_depth",
            "Messages in a shard that this node leads",
            m.queue_depth.clone(),
        );
        r.register(
            "queue_oldest_age_seconds",
            "Age of the oldest message in a shard that this node leads",
            m.queue_oldest_seconds.clone(),
        );
        r.register(
            "shard_leader",
            "1 if this node leads the shard",
            m.leads.clone(),
        );
        r.register(
            "relays_connected",
            "Relay nodes with a delivery stream to this node",
            m.relays.clone(),
        );
        r.register(
            "shares_dealer",
            "1 if this node deals the shares of destinations",
            m.coordinator.clone(),
        );
        r.register(
            "shares_questions",
            "Questions for shares answered by this node",
            m.quota_requests.clone(),
        );
        r.register(
            "shares_destinations",
            "Destinations in use whose shares this node deals",
            m.quota_destinations.clone(),
        );
        r.register(
            "policy_expiring",
            "Certificates, lists and keys of the policy that are expired, or will be within 30 days",
            m.expiring.clone(),
        );
        r.register(
            "clock_wrong_milliseconds",
            "How far this machine's clock is from what most nodes' clocks show; 0: it is gone by",
            m.clock_wrong.clone(),
        );
        r.register(
            "clock_unconfirmed",
            "1 while the clock has jumped and this node goes by its old time",
            m.clock_unconfirmed.clone(),
        );
        r.register(
            "disk_full",
            "1 if this node takes no new mail for want of disk space",
            m.disk_full.clone(),
        );
        r.register(
            "scrubbed_octets",
            "Bytes of the volume that were read in search of damage",
            m.scrubbed.clone(),
        );
        r.register(
            "scrub_passes",
            "Passes over the whole volume that found no damage",
            m.scrub_passes.clone(),
        );
        r.register(
            "volume_encrypted",
            "1 if every value on the volume is encrypted",
            m.encrypted.clone(),
        );
        r.register(
            "volume_converted_bytes",
            "Bytes that the encryption of existing data has gone through",
            m.converted.clone(),
        );
        r.register("volume_erased_until_seconds", "Unix time before which deleted data is gone from the volume's files; 0 until the first erasure", m.erased_until.clone());
        r.register(
            "watched_messages",
            "Messages that wait for a watched destination, in shards that this node leads",
            m.watched_messages.clone(),
        );
        r.register(
            "watched_oldest_age_seconds",
            "Age of the oldest of them; 0: there is none",
            m.watched_oldest_seconds.clone(),
        );
        m
    }

    /// Sets the number of queued messages for a watched destination and the age of the oldest.
    /// `None` removes its series.
    pub(crate) fn watched(&self, destination: &str, waiting: Option<(u64, Duration)>) {
        let label = DestinationLabel {
            destination: destination.to_owned(),
        };
        let Some((messages, oldest)) = waiting else {
            self.watched_messages.remove(&label);
            self.watched_oldest_seconds.remove(&label);
            return;
        };
        let number = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        (self.watched_messages.get_or_create(&label)).set(number(messages));
        (self.watched_oldest_seconds.get_or_create(&label)).set(number(oldest.as_secs()));
    }

    pub(crate) fn enqueue(&self, kind: Kind, took: Duration) {
        self.enqueues
            .get_or_create(&OutcomeLabel {
                outcome: kind.as_str_name(),
            })
            .inc();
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
    /// Counts bytes that the encryption of existing data has gone through.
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
        self.quota_destinations
            .set(i64::try_from(destinations).unwrap_or(i64::MAX));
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
        self.leads
            .get_or_create(&label)
            .set(i64::from(led.is_some()));
        match led {
            Some((depth, oldest)) => {
                self.queue_depth
                    .get_or_create(&label)
                    .set(i64::try_from(depth).unwrap_or(i64::MAX));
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
