//! The metrics of webhooks. The values of the label `webhook` are names from the policy.
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
};
use sealane_webhook::Outcome;

const DELIVERED: &str = "delivered";
const REFUSED: &str = "refused";
const UNAVAILABLE: &str = "unavailable";
const OUTCOMES: [&str; 3] = [DELIVERED, REFUSED, UNAVAILABLE];

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct WebhookLabel {
    webhook: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AttemptLabels {
    webhook: String,
    outcome: &'static str,
}

fn label(webhook: &str) -> WebhookLabel {
    let webhook = webhook.to_owned();
    WebhookLabel { webhook }
}

fn attempt_labels(webhook: &str, outcome: &'static str) -> AttemptLabels {
    let webhook = webhook.to_owned();
    AttemptLabels { webhook, outcome }
}

sealane_runtime::metric_set! {
    #[derive(Debug)]
    pub(crate) struct WebhookMetrics {
        /// Attempts to post an event to a webhook, by outcome: delivered, unavailable or refused
        "sealane_webhook_attempts" => attempts: Family<AttemptLabels, Counter>,
        /// Events that were given up, or left the log before they reached the webhook; some of the
        /// latter may not have matched its filters
        "sealane_webhook_lost_events" => lost: Family<WebhookLabel, Counter>,
        /// Events that wait for a webhook, in shards that this node leads, including those that
        /// have yet to be compared with its filters
        "sealane_webhook_backlog" => backlog: Family<WebhookLabel, Gauge>,
        /// Age of the oldest event that waits for a webhook; 0 if there is none
        "sealane_webhook_oldest_age_seconds" => oldest_seconds: Family<WebhookLabel, Gauge>,
    }
}

impl WebhookMetrics {
    /// Creates the counters of a webhook at zero, so that an alert notices their first increase.
    pub(crate) fn add(&self, webhook: &str) {
        for outcome in OUTCOMES {
            let labels = attempt_labels(webhook, outcome);
            self.attempts.get_or_create(&labels).inc_by(0);
        }
        self.lost.get_or_create(&label(webhook)).inc_by(0);
    }

    /// Removes all series of a webhook. Senders that are still stopping do not bring them back.
    pub(crate) fn remove(&self, webhook: &str) {
        for outcome in OUTCOMES {
            self.attempts.remove(&attempt_labels(webhook, outcome));
        }
        let label = label(webhook);
        self.lost.remove(&label);
        self.backlog.remove(&label);
        self.oldest_seconds.remove(&label);
    }

    pub(crate) fn attempt(&self, webhook: &str, outcome: &Outcome) {
        let outcome = match outcome {
            Outcome::Delivered => DELIVERED,
            Outcome::Refused(_) => REFUSED,
            Outcome::Unavailable(_) => UNAVAILABLE,
            Outcome::Skipped | Outcome::Overtaken => return,
        };
        if let Some(counter) = self.attempts.get(&attempt_labels(webhook, outcome)) {
            counter.inc();
        }
    }

    pub(crate) fn lost(&self, webhook: &str, events: u64) {
        if let Some(counter) = self.lost.get(&label(webhook)) {
            counter.inc_by(events);
        }
    }

    pub(crate) fn backlog(&self, webhook: &str, events: u64, oldest_age_ms: u64) {
        let label = label(webhook);
        let number = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        self.backlog.get_or_create(&label).set(number(events));
        let seconds = number(oldest_age_ms / 1000);
        self.oldest_seconds.get_or_create(&label).set(seconds);
    }
}
